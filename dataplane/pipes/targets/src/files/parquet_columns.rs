//! The columns of a pipe's Parquet files: those of the manifest, and those that the schemas of the records give, or
//! that are inferred from the records.

use std::borrow::Cow;
use std::sync::Arc;

use anabranch_crds::DesiredPipe;
use anabranch_crds::pipe::{ColumnSource, Mapping, Metadata, S3Target};
use anabranch_formats::FieldType;
use anabranch_pipes_records::mapping::{
    Column, Columns, DataType, FieldPath, Mapper, UnmappedFields,
};
use anabranch_pipes_records::{DeliveryError, RecordError, UserRecord};
use parking_lot::Mutex;
use serde_json::json;

use super::inference::{Inference, InferredColumns, column_of};
use super::prepared::prepare_values;
use super::rows::{Table, reject, rejections};
use super::schema_columns::SchemaColumns;
use crate::state::ShardStates;

#[derive(Debug)]
pub(super) struct ParquetColumns {
    declared: Arc<Table>,
    inferred: Option<Inferred>,
}

/// What it takes to infer the columns that the manifest does not declare.
#[derive(Debug)]
struct Inferred {
    inference: Mutex<Inference>,
    /// Replaces `inference` if the records have schemas.
    of_schemas: Option<Mutex<OfSchemas>>,
    /// Held while the stored columns are read and replaced. A replay writes files beside the pipe.
    stored: tokio::sync::Mutex<Stored>,
    states: Arc<dyn ShardStates>,
    declared: Columns,
    /// The inferred columns that `mapping` gives a path.
    paths: Vec<MappedColumn>,
    /// Has the declared columns and those of `paths`, which take any value. It checks records before their types are known.
    named: Mapper,
    mapping: Mapping,
}

#[derive(Debug)]
struct OfSchemas {
    columns: SchemaColumns,
    /// Has those columns and the declared ones.
    table: Arc<Table>,
}

/// What this worker knows of the columns in the state of the pipe.
#[derive(Debug)]
struct Stored {
    columns: InferredColumns,
    /// Whether another worker has ever changed them. Records that were admitted before may not fit its types.
    has_other_writer: bool,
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
        has_schemas: bool,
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
        let paths: Vec<_> = mapping
            .iter()
            .filter(|(name, _)| is_inferred(name))
            .map(|(name, source)| MappedColumn {
                name: name.clone(),
                path: FieldPath::new(source.field.as_ref().unwrap_or(name)),
            })
            .collect();
        let untyped = paths
            .iter()
            .map(|it| Column::optional(&it.name, DataType::Json));
        let named = declared.list().iter().cloned().chain(untyped).collect();
        let of_schemas = OfSchemas {
            columns: SchemaColumns::new(stored.clone()),
            table: Arc::new(table(&declared, &stored, mapping)?),
        };
        Ok(Self {
            declared: Arc::new(table(&declared, &InferredColumns::default(), mapping)?),
            inferred: Some(Inferred {
                inference: Mutex::new(Inference::new(&stored)),
                of_schemas: has_schemas.then(|| Mutex::new(of_schemas)),
                stored: tokio::sync::Mutex::new(Stored {
                    columns: stored,
                    has_other_writer: false,
                }),
                states,
                declared,
                paths,
                named: Mapper::for_files(named, mapping)?,
                mapping: mapping.clone(),
            }),
        })
    }

    pub(super) fn check(
        &self,
        record: &mut UserRecord,
        unmapped: &UnmappedFields,
    ) -> Result<(), RecordError> {
        let Some(inferred) = &self.inferred else {
            return prepare_values(&self.declared.mapper, record, unmapped);
        };
        if let Some(of_schemas) = &inferred.of_schemas {
            let table = inferred.table_for(&mut of_schemas.lock(), record)?;
            return prepare_values(&table.mapper, record, unmapped);
        }
        let mapper = &inferred.named;
        if mapper.columns().is_empty() {
            return inferred.admit(record);
        }

        let row = mapper.any_row(record)?;
        if record.object().is_ok() {
            inferred.admit(record)?;
        }

        unmapped.count_values(mapper, &row.values);
        let mut left_out = row.unmapped;
        left_out.retain(|path| {
            path.split('.')
                .next()
                .is_some_and(|field| inferred.is_taken(field))
        });
        unmapped.count(&left_out);
        Ok(())
    }

    /// The columns for the records that were checked. Their types are stored before any file has them.
    pub(super) async fn table(&self, records: &[UserRecord]) -> Result<Arc<Table>, DeliveryError> {
        let Some(inferred) = &self.inferred else {
            return Ok(Arc::clone(&self.declared));
        };
        let mut known = inferred.stored.lock().await;
        let stored = load(&*inferred.states, &inferred.declared).await?;
        if let Some(of_schemas) = &inferred.of_schemas {
            let (columns, table) = {
                let mut own = of_schemas.lock();
                if own.columns.merge_stored(&stored) {
                    own.table = inferred.table_of(&own.columns)?;
                }
                (own.columns.all().clone(), Arc::clone(&own.table))
            };
            rejections(&table.mapper, records)?;
            if stored != columns {
                inferred.states.store_columns(json!(columns)).await?;
            }
            return Ok(table);
        }
        known.has_other_writer |= stored != known.columns;
        if known.has_other_writer {
            inferred.inference.lock().merge(&stored);
            reject(records, |record| {
                record
                    .object()
                    .ok()
                    .and_then(|_| inferred.admit(record).err())
            })?;
        }

        let needs_column = inferred.declared.list().is_empty();
        let columns = inferred.inference.lock().fix(needs_column);
        if stored != columns {
            inferred.states.store_columns(json!(columns)).await?;
        }
        known.columns = columns;
        table(&inferred.declared, &known.columns, &inferred.mapping).map(Arc::new)
    }

    /// Whether the files have a column with this name if a record has such a field.
    pub(super) fn takes(&self, name: &str) -> bool {
        let mut declared = self.declared.mapper.columns().iter();
        self.inferred.is_some() || declared.any(|column| column.name.eq_ignore_ascii_case(name))
    }
}

impl Inferred {
    /// The table, with the columns for the schema of `record`.
    fn table_for(
        &self,
        own: &mut OfSchemas,
        record: &UserRecord,
    ) -> Result<Arc<Table>, RecordError> {
        if let Some(kind) = record.kind.as_ref().filter(|kind| own.columns.is_new(kind)) {
            let FieldType::Struct(fields) = &**kind else {
                return Err(RecordError::NotObject);
            };
            let plain = fields
                .iter()
                .filter(|(name, _)| !self.is_taken(name))
                .cloned();
            // A path into JSON text leaves the schema.
            let mapped = self.paths.iter().map(|column| {
                let found = column.path.find_type(kind).cloned();
                (column.name.clone(), found.unwrap_or(FieldType::String))
            });
            if own.columns.add(kind, plain.chain(mapped).collect())? {
                let table = self.table_of(&own.columns);
                own.table = table.map_err(|error| RecordError::Schema(error.to_string()))?;
            }
        }
        Ok(Arc::clone(&own.table))
    }

    fn table_of(&self, columns: &SchemaColumns) -> Result<Arc<Table>, DeliveryError> {
        table(&self.declared, columns.all(), &self.mapping).map(Arc::new)
    }

    fn admit(&self, record: &UserRecord) -> Result<(), RecordError> {
        let root = record.object()?;
        let own = root.fields().filter(|(name, _)| !self.is_taken(name));
        let mapped = self.paths.iter().filter_map(|column| {
            Some((
                Cow::from(&column.name),
                column.path.find(root, &record.parsed)?,
            ))
        });
        let fields: Vec<_> = own.chain(mapped).collect();

        let mut inference = self.inference.lock();
        if fields.is_empty() && inference.is_empty() && self.declared.list().is_empty() {
            return Err(RecordError::NoField);
        }
        inference.admit(&fields)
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
        .map(|(name, kind)| column_of(kind, name));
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
