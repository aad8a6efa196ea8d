//! Writes the data files of an Iceberg table, one for each partition. No reader sees them before a commit.

use std::collections::HashMap;
use std::sync::Arc;

use anabranch_pipes_records::UserRecord;
use arrow_array::RecordBatch;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use iceberg::spec::{DataFile, DataFileFormat, PartitionKey, Struct, TableMetadata};
use iceberg::writer::base_writer::data_file_writer::DataFileWriterBuilder;
use iceberg::writer::file_writer::ParquetWriterBuilder;
use iceberg::writer::file_writer::location_generator::{
    DefaultFileNameGenerator, DefaultLocationGenerator, LocationGenerator,
};
use iceberg::writer::file_writer::rolling_writer::RollingFileWriterBuilder;
use iceberg::writer::{IcebergWriter as _, IcebergWriterBuilder as _};
use iceberg::{Error, ErrorKind, Result};
use parquet::basic::Compression as Codec;
use tokio::task::yield_now;

use super::concurrency;
use super::encoding::{encoding_permit, parquet_properties};
use super::iceberg_partitions::Partitions;
use super::rows::{Table, chunks};

/// Stores limit the length of a name. Readers take the values of a partition from the manifest, so its folder can be left out.
const FOLDER_BYTES_MAX: usize = 255;

#[derive(Clone, Debug)]
struct ShortLocations(DefaultLocationGenerator);

impl LocationGenerator for ShortLocations {
    fn generate_location(&self, partition: Option<&PartitionKey>, file: &str) -> String {
        let partition = partition.filter(|key| {
            !key.spec().is_unpartitioned() && key.to_path().len() <= FOLDER_BYTES_MAX
        });
        self.0.generate_location(partition, file)
    }
}

/// Writes files whose names start with `prefix`. Only a few files are open at a time, however many partitions there are.
pub(super) async fn write(
    table: &iceberg::table::Table,
    columns: &Table,
    prefix: String,
    codec: Codec,
    records: &[UserRecord],
) -> Result<Vec<DataFile>> {
    let metadata = table.metadata();
    let schema = metadata.current_schema();
    let spec = metadata.default_partition_spec();
    let writers = DataFileWriterBuilder::new(RollingFileWriterBuilder::new_with_default_file_size(
        ParquetWriterBuilder::new(parquet_properties(codec), Arc::clone(schema)),
        table.file_io().clone(),
        ShortLocations(DefaultLocationGenerator::new(metadata)?),
        DefaultFileNameGenerator::new(prefix, None, DataFileFormat::Parquet),
    ));

    let partitions = partitions(metadata, columns, records).await?;
    let writers = &writers;
    let partitions = &partitions;
    let files = stream::iter(0..partitions.len()).map(|index| {
        let write = async move {
            let Partition { values, records } = &partitions[index];
            let key = PartitionKey::new((**spec).clone(), Arc::clone(schema), values.clone());
            let permit = encoding_permit().await;
            let mut writer = writers.build(Some(key)).await?;
            for chunk in chunks(records, columns.width()) {
                writer.write(rows(columns, chunk)?).await?;
                // Encoding takes a while, and other pipes wait.
                yield_now().await;
            }
            // This frees the encoder before it waits for the store.
            drop(permit);
            writer.close().await
        };
        write.boxed()
    });
    files
        .buffer_unordered(concurrency(columns.width()))
        .try_concat()
        .await
}

/// The records of one data file.
struct Partition<'a> {
    /// The values of the partition fields.
    values: Struct,
    records: Vec<&'a UserRecord>,
}

/// Groups the records by the values of their partition.
async fn partitions<'a>(
    metadata: &TableMetadata,
    columns: &Table,
    records: &'a [UserRecord],
) -> Result<Vec<Partition<'a>>> {
    let records: Vec<_> = records.iter().collect();
    let spec = metadata.default_partition_spec();
    if spec.is_unpartitioned() {
        // A removed field stays in the spec of a table of version 1.
        let values = spec.fields().iter().map(|_| None).collect();
        return Ok(vec![Partition { values, records }]);
    }

    let calculator = Partitions::new(metadata)?;
    let mut partitions = HashMap::<_, Vec<_>>::new();
    let mut offset = 0;
    for chunk in chunks(&records, columns.width()) {
        let values = calculator.of(&rows(columns, chunk)?, offset)?;
        for (values, record) in values.into_iter().zip(chunk) {
            partitions.entry(values).or_default().push(*record);
        }
        offset += chunk.len();
        yield_now().await;
    }
    Ok(partitions
        .into_iter()
        .map(|(values, records)| Partition { values, records })
        .collect())
}

fn rows(columns: &Table, records: &[&UserRecord]) -> Result<RecordBatch> {
    columns.rows(records.iter().copied()).map_err(|error| {
        Error::new(ErrorKind::DataInvalid, "cannot encode a file").with_source(error)
    })
}
