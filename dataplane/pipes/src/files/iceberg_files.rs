//! Writes the data files of an Iceberg table, one for each partition. No reader sees them before a commit.

use std::collections::HashMap;
use std::sync::Arc;

use anabranch_crds::pipe::Compression;
use arrow_array::RecordBatch;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use iceberg::arrow::{PartitionValueCalculator, arrow_struct_to_literal};
use iceberg::spec::{DataFile, DataFileFormat, Literal, PartitionKey, Struct, TableMetadata};
use iceberg::writer::base_writer::data_file_writer::DataFileWriterBuilder;
use iceberg::writer::file_writer::ParquetWriterBuilder;
use iceberg::writer::file_writer::location_generator::{
    DefaultFileNameGenerator, DefaultLocationGenerator, LocationGenerator,
};
use iceberg::writer::file_writer::rolling_writer::RollingFileWriterBuilder;
use iceberg::writer::{IcebergWriter as _, IcebergWriterBuilder as _};
use iceberg::{Error, ErrorKind, Result};
use tokio::task::yield_now;

use super::concurrency;
use super::encoding::parquet_properties;
use super::rows::{Table, chunks};
use crate::batch::UserRecord;

/// Stores limit the length of a name. Readers take the values of a partition from the manifest, so its folder can be left out.
const FOLDER_BYTES_MAX: usize = 255;

#[derive(Clone, Debug)]
struct ShortLocations(DefaultLocationGenerator);

impl LocationGenerator for ShortLocations {
    fn generate_location(&self, partition: Option<&PartitionKey>, file: &str) -> String {
        let partition = partition.filter(|it| it.to_path().len() <= FOLDER_BYTES_MAX);
        self.0.generate_location(partition, file)
    }
}

/// The names start with `prefix`. Only a few files are open at a time, however many partitions there are.
pub(super) async fn write(
    table: &iceberg::table::Table,
    columns: &Table,
    prefix: String,
    records: &[UserRecord],
) -> Result<Vec<DataFile>> {
    let metadata = table.metadata();
    let (schema, spec) = (metadata.current_schema(), metadata.default_partition_spec());
    let writers = DataFileWriterBuilder::new(RollingFileWriterBuilder::new_with_default_file_size(
        ParquetWriterBuilder::new(parquet_properties(Compression::Zstd), Arc::clone(schema)),
        table.file_io().clone(),
        ShortLocations(DefaultLocationGenerator::new(metadata)?),
        DefaultFileNameGenerator::new(prefix, None, DataFileFormat::Parquet),
    ));
    let partitions = partitions(metadata, columns, records).await?;
    let (writers, partitions) = (&writers, &partitions);
    let files = stream::iter(0..partitions.len()).map(|index| {
        let write = async move {
            let (values, records) = &partitions[index];
            let key = |values| PartitionKey::new((**spec).clone(), Arc::clone(schema), values);
            let mut writer = writers.build(values.clone().map(key)).await?;
            for chunk in chunks(records, columns.width()) {
                writer.write(rows(columns, chunk)?).await?;
                // Encoding takes a while, and other pipes wait.
                yield_now().await;
            }
            writer.close().await
        };
        write.boxed()
    });
    files
        .buffer_unordered(concurrency(columns.width()))
        .try_concat()
        .await
}

/// The records by the values of their partition.
async fn partitions<'a>(
    metadata: &TableMetadata,
    columns: &Table,
    records: &'a [UserRecord],
) -> Result<Vec<(Option<Struct>, Vec<&'a UserRecord>)>> {
    let records: Vec<_> = records.iter().collect();
    let spec = metadata.default_partition_spec();
    if spec.is_unpartitioned() {
        return Ok(vec![(None, records)]);
    }
    let calculator = PartitionValueCalculator::try_new(spec, metadata.current_schema())?;
    let mut partitions = HashMap::<_, Vec<_>>::new();
    for chunk in chunks(&records, columns.width()) {
        let values = calculator.calculate(&rows(columns, chunk)?)?;
        let values = arrow_struct_to_literal(&values, calculator.partition_type())?;
        for (values, record) in values.into_iter().zip(chunk) {
            let Some(Literal::Struct(values)) = values else {
                return Err(Error::new(ErrorKind::Unexpected, "a row has no partition"));
            };
            partitions.entry(Some(values)).or_default().push(*record);
        }
        yield_now().await;
    }
    Ok(partitions.into_iter().collect())
}

fn rows(columns: &Table, records: &[&UserRecord]) -> Result<RecordBatch> {
    let rows = columns.rows(records.iter().copied());
    rows.map_err(|error| {
        Error::new(ErrorKind::DataInvalid, "cannot encode a file").with_source(error)
    })
}
