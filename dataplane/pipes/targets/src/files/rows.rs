//! Turns records into Arrow rows, for Parquet files.

use std::sync::Arc;

use anabranch_crds::pipe::Mapping;
use anabranch_pipes_records::mapping::{Column, Mapper};
use anabranch_pipes_records::{DeliveryError, RecordError, RejectedRecord, Rejection, UserRecord};
use arrow_array::RecordBatch;
use arrow_schema::{ArrowError, Fields, Schema, SchemaRef};

use super::arrays::{arrays, columns_of, field_of};
use super::prepared::{is_prepared, values};

/// The most data of the records that are encoded together.
const CHUNK_BYTES_MAX: usize = 1 << 20;
const CHUNK_RECORDS_MAX: usize = 4_096;
/// A missing value takes memory too, so wide tables get fewer rows at a time.
const CHUNK_VALUES_MAX: usize = 1 << 17;

/// The columns of a file.
#[derive(Debug)]
pub(super) struct Table {
    pub(super) mapper: Mapper,
    pub(super) schema: SchemaRef,
}

/// Why records that were checked cannot be encoded.
#[derive(Debug, thiserror::Error)]
pub(super) enum EncodeError {
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Arrow(#[from] ArrowError),
    #[error(transparent)]
    Parquet(#[from] parquet::errors::ParquetError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

impl From<EncodeError> for DeliveryError {
    fn from(error: EncodeError) -> Self {
        Self::Target(format!("cannot encode a file: {error}"))
    }
}

impl Table {
    pub(super) fn of_columns(
        columns: Vec<Column>,
        mapping: &Mapping,
    ) -> Result<Self, DeliveryError> {
        let fields: Fields = columns.iter().map(field_of).collect();
        Ok(Self {
            mapper: Mapper::for_files(columns, mapping)?,
            schema: Arc::new(Schema::new(fields)),
        })
    }

    pub(super) fn of_schema(schema: Schema, mapping: &Mapping) -> Result<Self, DeliveryError> {
        let columns = columns_of(schema.fields())
            .map_err(|error| DeliveryError::Configuration(error.to_string()))?;
        Ok(Self {
            mapper: Mapper::for_files(columns, mapping)?,
            schema: Arc::new(schema),
        })
    }

    /// The number of columns, with the nested ones.
    pub(super) fn width(&self) -> usize {
        self.schema.flattened_fields().len()
    }

    pub(super) fn rows<'a>(
        &self,
        records: impl IntoIterator<Item = &'a UserRecord>,
    ) -> Result<RecordBatch, EncodeError> {
        let rows = records
            .into_iter()
            .map(|record| values(&self.mapper, record))
            .collect::<Result<Vec<_>, _>>()?;
        let rows: Vec<_> = rows.iter().map(Vec::as_slice).collect();
        let arrays = arrays(self.schema.fields(), &rows)?;
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), arrays)?)
    }
}

/// Fails with the records that are not rows of a table.
pub(super) fn rejections(mapper: &Mapper, records: &[UserRecord]) -> Result<(), DeliveryError> {
    reject(records, |record| {
        let is_new = !is_prepared(mapper, record);
        is_new.then(|| mapper.row(record).err()).flatten()
    })
}

/// Fails with the records that have an `error`.
pub(super) fn reject(
    records: &[UserRecord],
    error: impl Fn(&UserRecord) -> Option<RecordError>,
) -> Result<(), DeliveryError> {
    let errors = records.iter().map(error);
    let found = errors.enumerate().filter_map(|(offset, error)| {
        Some(RejectedRecord {
            offset,
            reason: error?.to_string(),
        })
    });
    match found.collect::<Vec<_>>() {
        found if found.is_empty() => Ok(()),
        found => Err(DeliveryError::Record(Rejection::Found(found))),
    }
}

/// Splits records so that encoding each part takes little time and memory. `width` is the number of columns.
pub(super) fn chunks<'a, 'b>(
    mut records: &'a [&'b UserRecord],
    width: usize,
) -> Vec<&'a [&'b UserRecord]> {
    let count_max = (CHUNK_VALUES_MAX / width.max(1)).clamp(1, CHUNK_RECORDS_MAX);
    let mut chunks = Vec::new();
    while !records.is_empty() {
        let mut bytes = 0;
        let fitting = records.iter().take(count_max).take_while(|record| {
            bytes += record.data.len();
            bytes <= CHUNK_BYTES_MAX
        });
        let chunk;
        (chunk, records) = records.split_at(fitting.count().max(1));
        chunks.push(chunk);
    }
    chunks
}
