//! Encodes records as a Parquet file.
//!
//! **Invariant:** the bounds of a column hold for each of its values, so a reader that skips by them misses no row.

use std::sync::Arc;

use anabranch_crds::pipe::{Compression, TableCompression};
use anabranch_pipes_records::UserRecord;
use arrow_array::cast::AsArray as _;
use arrow_array::types::{Float32Type, Float64Type};
use arrow_array::{Array, ArrayRef};
use arrow_schema::DataType;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::{Compression as Codec, GzipLevel, ZstdLevel};
use parquet::file::metadata::ParquetMetaData;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder};
use tokio::task::spawn_blocking;

use super::rows::{EncodeError, Table, chunks};

pub(super) struct ParquetFile {
    pub(super) bytes: Vec<u8>,
    pub(super) metadata: ParquetMetaData,
    /// How many values are NaN, for each column of `metadata`.
    pub(super) nan_counts: Vec<u64>,
}

/// How the files of a table are written.
pub(super) struct ParquetFormat {
    pub(super) table: Arc<Table>,
    pub(super) codec: Codec,
    /// Its properties are replaced.
    pub(super) options: ArrowWriterOptions,
}

impl ParquetFormat {
    /// The caller holds a [`super::encoding_permit`].
    pub(super) async fn encode(&self, records: &[&UserRecord]) -> Result<ParquetFile, EncodeError> {
        let mut properties = WriterProperties::builder()
            .set_compression(self.codec)
            .set_created_by("anabranch".to_owned());
        let file = self.encode_with(properties.clone(), records).await?;
        if file.nan_counts.iter().all(|count| *count == 0) {
            return Ok(file);
        }

        // Bounds leave out NaN, which SQL engines sort above all numbers. The writer takes its properties before the first row.
        let columns = file.metadata.file_metadata().schema_descr().columns();
        for (column, count) in columns.iter().zip(&file.nan_counts) {
            if *count > 0 {
                let path = column.path().clone();
                properties =
                    properties.set_column_statistics_enabled(path, EnabledStatistics::None);
            }
        }
        drop(file);
        self.encode_with(properties, records).await
    }

    /// Another thread encodes a few records at a time, so no copy of all of them is made.
    async fn encode_with(
        &self,
        properties: WriterPropertiesBuilder,
        records: &[&UserRecord],
    ) -> Result<ParquetFile, EncodeError> {
        let schema = Arc::clone(&self.table.schema);
        let options = self.options.clone().with_properties(properties.build());
        let mut encoder = Box::new(Encoder {
            table: Arc::clone(&self.table),
            writer: ArrowWriter::try_new_with_options(Vec::new(), schema, options)?,
            nan_counts: Vec::new(),
        });
        for chunk in chunks(records, self.table.width()) {
            let chunk: Vec<UserRecord> = chunk.iter().copied().cloned().collect();
            encoder = spawn_blocking(move || encoder.add(&chunk).map(|()| encoder)).await??;
        }
        spawn_blocking(move || encoder.finish()).await?
    }
}

struct Encoder {
    table: Arc<Table>,
    writer: ArrowWriter<Vec<u8>>,
    nan_counts: Vec<u64>,
}

impl Encoder {
    fn add(&mut self, records: &[UserRecord]) -> Result<(), EncodeError> {
        let rows = self.table.rows(records)?;
        let counts = nan_counts(rows.columns());
        self.nan_counts.resize(counts.len(), 0);
        for (total, count) in self.nan_counts.iter_mut().zip(counts) {
            *total += count as u64;
        }
        Ok(self.writer.write(&rows)?)
    }

    fn finish(mut self) -> Result<ParquetFile, EncodeError> {
        let metadata = self.writer.finish()?;
        Ok(ParquetFile {
            bytes: std::mem::take(self.writer.inner_mut()),
            metadata,
            nan_counts: self.nan_counts,
        })
    }
}

/// One count for each array that is not nested, in the order of the columns of Parquet.
fn nan_counts(arrays: &[ArrayRef]) -> Vec<usize> {
    let counts = arrays.iter().flat_map(|array| match array.data_type() {
        DataType::Struct(_) => nan_counts(array.as_struct().columns()),
        DataType::Map(..) => nan_counts(array.as_map().entries().columns()),
        DataType::List(_) => nan_counts(std::slice::from_ref(array.as_list::<i32>().values())),
        DataType::Float32 => {
            let values = array.as_primitive::<Float32Type>().iter().flatten();
            vec![values.filter(|value| value.is_nan()).count()]
        }
        DataType::Float64 => {
            let values = array.as_primitive::<Float64Type>().iter().flatten();
            vec![values.filter(|value| value.is_nan()).count()]
        }
        _ => vec![0],
    });
    counts.collect()
}

pub(super) fn codec(compression: Compression) -> Codec {
    match compression {
        Compression::None => Codec::UNCOMPRESSED,
        Compression::Gzip => Codec::GZIP(GzipLevel::default()),
        Compression::Zstd => Codec::ZSTD(ZstdLevel::default()),
    }
}

pub(super) fn table_codec(compression: Option<TableCompression>) -> Codec {
    match compression {
        Some(TableCompression::None) => Codec::UNCOMPRESSED,
        Some(TableCompression::Snappy) => Codec::SNAPPY,
        Some(TableCompression::Zstd) | None => codec(Compression::Zstd),
    }
}
