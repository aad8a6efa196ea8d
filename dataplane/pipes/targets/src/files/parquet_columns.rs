//! The columns of a pipe's Parquet files: those of the manifest, and those that are inferred from the records.

use std::borrow::Cow;
use std::sync::Arc;

use anabranch_crds::DesiredPipe;
use anabranch_crds::pipe::{ColumnSource, Mapping, Metadata, S3Target};
use anabranch_pipes_records::json::Node;
use anabranch_pipes_records::mapping::{Column, Columns, DataType, FieldPath, UnmappedFields};
use anabranch_pipes_records::{DeliveryError, RecordError, UserRecord};
use parking_lot::Mutex;
use serde_json::json;
use tracing::warn;

use super::inference::{Inference, InferredColumns, Widened};
use super::prepared::prepare_values;
use super::rows::Table;
use crate::state::ShardStates;

#[derive(Debug)]
pub(super) struct ParquetColumns {
    declared: Arc<Table>,
    inferred: Option<Inferred>,
}

/// What it takes to infer the columns that the manifest does not declare.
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
    paths: Vec<MappedColumn>,
    mapping: Mapping,
}

#[derive(Debug)]
struct MappedColumn {
    name: String,
    path: FieldPath,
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
        let paths = mapping
            .iter()
            .filter(|(name, _)| is_inferred(name))
            .map(|(name, source)| MappedColumn {
                name: name.clone(),
                path: FieldPath::new(source.field.as_ref().unwrap_or(name)),
            })
            .collect();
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
                .is_some_and(|field| inferred.is_taken(field))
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
            let mut inference = inferred.inference.lock();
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
        self.inferred.as_ref()?.widened.lock().clone()
    }
}

impl Inferred {
    fn admit(&self, root: Node<'_>) -> Result<(), RecordError> {
        let own = root.fields().filter(|(name, _)| !self.is_taken(name));
        let mapped = self
            .paths
            .iter()
            .filter_map(|column| Some((Cow::from(&column.name), column.path.find(root)?)));
        let fields: Vec<_> = own.chain(mapped).collect();

        let mut inference = self.inference.lock();
        if fields.is_empty() && inference.is_empty() && self.declared.list().is_empty() {
            return Err(RecordError::NoField);
        }
        inference.admit(&fields)
    }

    fn announce(&self, before: &InferredColumns, after: &InferredColumns) {
        for Widened { column, from, to } in after.widened_since(before) {
            // The name of an inferred column comes from a record, so only the status has it.
            warn!(pipe = self.pipe, from, to, "column widened");
            let sentence = format!("the column {column:?} changed from {from} to {to}");
            *self.widened.lock() = Some(sentence);
        }
    }

    /// Whether the manifest says what the column with this name has.
    fn is_taken(&self, name: &str) -> bool {
        let is_declared = || self.declared.ignoring_case(name).is_some();
        self.mapping.contains_key(name) || !self.declared.list().is_empty() && is_declared()
    }
}

/// The stored columns that the manifest does not declare.
async fn load(
    states: &dyn ShardStates,
    declared: &Columns,
) -> Result<InferredColumns, DeliveryError> {
    let Some(entry) = states.load_columns().await? else {
        return Ok(InferredColumns::default());
    };
    let mut stored: InferredColumns = entry.decode()?;
    stored
        .columns
        .retain(|(name, _)| declared.ignoring_case(name).is_none());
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
            .any(|column| column.name.to_lowercase() == name.to_lowercase());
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
