//! The columns of a pipe's Parquet files: those of the manifest, and those that are inferred from the records.

use std::borrow::Cow;
use std::sync::{Arc, Mutex, PoisonError};

use anabranch_crds::DesiredPipe;
use anabranch_crds::pipe::{ColumnSource, Mapping, Metadata, S3Target};
use anabranch_wire::versioned_json::decode;
use serde_json::json;
use tracing::warn;

use super::inference::{Inference, InferredColumns};
use super::prepared::prepare_values;
use super::rows::Table;
use crate::batch::UserRecord;
use crate::decode::RecordError;
use crate::json::Node;
use crate::mapping::{Column, Columns, DataType, FieldPath, UnmappedFields};
use crate::targets::{DeliveryError, ShardStates};

#[derive(Debug)]
pub(super) struct ParquetColumns {
    declared: Arc<Table>,
    inferred: Option<Inferred>,
}

#[derive(Debug)]
struct Inferred {
    pipe: String,
    inference: Mutex<Inference>,
    /// Held while the stored columns are read and replaced. A replay writes files beside the pipe.
    storing: tokio::sync::Mutex<()>,
    /// The last change of a type, for the status.
    widened: Mutex<Option<String>>,
    states: Arc<dyn ShardStates>,
    declared: Columns,
    /// The inferred columns that `mapping` gives a path.
    paths: Vec<(String, FieldPath)>,
    mapping: Mapping,
}

impl ParquetColumns {
    pub(super) async fn open(
        pipe: &DesiredPipe,
        settings: &S3Target,
        states: Arc<dyn ShardStates>,
    ) -> Result<Self, DeliveryError> {
        let mapping = &pipe.mapping;
        let declared = declared_columns(settings, mapping)?;
        if !settings
            .infer_columns
            .unwrap_or(settings.columns.is_empty())
        {
            if declared.is_empty() {
                let message = "Parquet files need columns: set columns, or remove inferColumns";
                return Err(DeliveryError::Configuration(message.to_owned()));
            }
            return Ok(Self {
                declared: Arc::new(Table::of_columns(declared, mapping)?),
                inferred: None,
            });
        }
        let declared = Columns::new(declared);
        let stored = load(&*states, &declared).await?;
        let is_inferred = |name: &String| declared.ignoring_case(name).is_none();
        let paths = mapping.iter().filter(|(name, _)| is_inferred(name));
        let paths = paths.map(|(name, source)| {
            (
                name.clone(),
                FieldPath::new(source.field.as_ref().unwrap_or(name)),
            )
        });
        let paths = paths.collect();
        Ok(Self {
            declared: Arc::new(table(&declared, &InferredColumns::default(), mapping)?),
            inferred: Some(Inferred {
                pipe: pipe.name.clone(),
                inference: Mutex::new(Inference::new(&stored)),
                storing: tokio::sync::Mutex::new(()),
                widened: Mutex::new(None),
                states,
                declared,
                paths,
                mapping: mapping.clone(),
            }),
        })
    }

    pub(super) fn check(
        &self,
        record: &mut UserRecord,
        unmapped: &UnmappedFields,
    ) -> Result<(), RecordError> {
        let mapper = &self.declared.mapper;
        let Some(inferred) = &self.inferred else {
            return prepare_values(mapper, record, unmapped);
        };
        if mapper.columns().is_empty() {
            return inferred.admit(record.object()?);
        }
        let mut left_out = mapper.any_row(record)?.unmapped;
        if let Ok(root) = record.object() {
            inferred.admit(root)?;
        }
        left_out.retain(|path| {
            path.split('.')
                .next()
                .is_some_and(|it| inferred.is_taken(it))
        });
        unmapped.count(&left_out);
        Ok(())
    }

    /// The columns for the records that were checked. Their types are stored before any file has them.
    pub(super) async fn table(&self) -> Result<Arc<Table>, DeliveryError> {
        let Some(inferred) = &self.inferred else {
            return Ok(Arc::clone(&self.declared));
        };
        let _storing = inferred.storing.lock().await;
        // Other workers of the pipe add and widen columns too.
        let stored = load(&*inferred.states, &inferred.declared).await?;
        let columns = {
            let mut inference = inferred.lock();
            inference.merge(&stored);
            inference.fix(inferred.declared.list().is_empty())
        };
        if stored != columns {
            inferred.states.store_columns(json!(columns)).await?;
            inferred.announce(&stored, &columns);
        }
        table(&inferred.declared, &columns, &inferred.mapping).map(Arc::new)
    }

    /// A sentence about the last column whose type has changed.
    pub(super) fn widened(&self) -> Option<String> {
        let widened = self.inferred.as_ref()?.widened.lock();
        widened.unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Inferred {
    fn admit(&self, root: Node<'_>) -> Result<(), RecordError> {
        let own = root.fields().filter(|(name, _)| !self.is_taken(name));
        let mapped = self.paths.iter();
        let mapped = mapped.filter_map(|(name, path)| Some((Cow::from(name), path.find(root)?)));
        let fields: Vec<_> = own.chain(mapped).collect();
        let mut inference = self.lock();
        if fields.is_empty() && inference.is_empty() && self.declared.list().is_empty() {
            return Err(RecordError::NoField);
        }
        inference.admit(&fields)
    }

    fn announce(&self, before: &InferredColumns, after: &InferredColumns) {
        for (column, from, to) in after.widened_since(before) {
            warn!(pipe = self.pipe, ?column, from, to, "column widened");
            let sentence = format!("the column {column:?} changed from {from} to {to}");
            *self.widened.lock().unwrap_or_else(PoisonError::into_inner) = Some(sentence);
        }
    }

    /// Whether the manifest says what the column with this name has.
    fn is_taken(&self, name: &str) -> bool {
        let is_declared = || self.declared.ignoring_case(name).is_some();
        self.mapping.contains_key(name) || !self.declared.list().is_empty() && is_declared()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Inference> {
        self.inference
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// The stored columns that the manifest does not declare.
async fn load(
    states: &dyn ShardStates,
    declared: &Columns,
) -> Result<InferredColumns, DeliveryError> {
    let Some((name, value)) = states.load_columns().await? else {
        return Ok(InferredColumns::default());
    };
    let stored = decode::<InferredColumns>(&name, &value);
    let mut stored = stored.map_err(|error| DeliveryError::Configuration(error.to_string()))?;
    (stored.columns).retain(|(name, _)| declared.ignoring_case(name).is_none());
    Ok(stored)
}

fn table(
    declared: &Columns,
    inferred: &InferredColumns,
    mapping: &Mapping,
) -> Result<Table, DeliveryError> {
    let mut mapping = mapping.clone();
    let names: Vec<_> = inferred.columns.iter().map(|(name, _)| name).collect();
    mapping.retain(|name, _| declared.ignoring_case(name).is_some() || names.contains(&name));
    let inferred = inferred
        .columns
        .iter()
        .map(|(name, kind)| kind.column(name));
    let columns = declared.list().iter().cloned().chain(inferred);
    Table::of_columns(columns.collect(), &mapping)
}

/// `columns`, and the entries of `mapping` that tell their type.
fn declared_columns(settings: &S3Target, mapping: &Mapping) -> Result<Vec<Column>, DeliveryError> {
    let mut columns = Vec::new();
    for (name, kind) in &settings.columns {
        let parsed = DataType::parse(&kind.0).ok_or_else(|| {
            let message = format!(
                "the type {} of the column {name} is not valid: correct it",
                kind.0
            );
            DeliveryError::Configuration(message)
        })?;
        columns.push(Column::optional(name, parsed));
    }
    for (name, source) in mapping {
        let is_declared = columns
            .iter()
            .any(|it| it.name.to_lowercase() == name.to_lowercase());
        let kind = implied_type(source).filter(|_| !is_declared);
        columns.extend(kind.map(|kind| Column::optional(name, kind)));
    }
    Ok(columns)
}

fn implied_type(source: &ColumnSource) -> Option<DataType> {
    match source.metadata {
        Some(Metadata::ArrivalTime) => Some(DataType::Timestamp),
        Some(Metadata::SubSequenceNumber) => Some(DataType::BigInt),
        Some(_) => Some(DataType::Text),
        None if source.epoch_unit.is_some() => Some(DataType::Timestamp),
        None => source.encoding.map(|_| DataType::Binary),
    }
}
