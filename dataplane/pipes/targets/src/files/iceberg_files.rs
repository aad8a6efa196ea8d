//! Writes the data files of an Iceberg table, one for each partition. No reader sees them before a commit.

use std::collections::HashMap;
use std::sync::Arc;

use anabranch_pipes_records::UserRecord;
use arrow_array::RecordBatch;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use iceberg::spec::{
    DataContentType, DataFile, DataFileFormat, PartitionKey, PrimitiveType, Schema, Struct,
    TableMetadata,
};
use iceberg::writer::file_writer::location_generator::{
    DefaultLocationGenerator, LocationGenerator as _,
};
use iceberg::{Error, ErrorKind, Result};
use parquet::arrow::ArrowSchemaConverter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::{Compression as Codec, LogicalType, Type as Physical};
use parquet::errors::ParquetError;
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use tokio::task::yield_now;

use super::iceberg_metrics::with_metrics;
use super::iceberg_partitions::Partitions;
use super::parquet_file::ParquetFormat;
use super::rows::{Table, chunks};
use super::{concurrency, encoding_permit};

/// Stores limit the length of a name. Readers take the values of a partition from the manifest, so its folder can be left out.
const FOLDER_BYTES_MAX: usize = 255;

/// Writes files whose names start with `prefix`. Only a few files are open at a time, however many partitions there are.
pub(super) async fn write(
    table: &iceberg::table::Table,
    columns: &Arc<Table>,
    prefix: &str,
    codec: Codec,
    records: &[UserRecord],
) -> Result<Vec<DataFile>> {
    let metadata = table.metadata();
    let format = ParquetFormat {
        table: Arc::clone(columns),
        codec,
        options: writer_options(columns, metadata.current_schema()).map_err(not_encoded)?,
    };
    let partitions = partitions(metadata, columns, records).await?;
    let files = stream::iter(0..partitions.len()).map(|index| {
        let name = format!("{prefix}-{index:05}.parquet");
        write_file(table, &format, &partitions[index], name).boxed()
    });
    files
        .buffer_unordered(concurrency(columns.width()))
        .try_collect()
        .await
}

async fn write_file(
    table: &iceberg::table::Table,
    format: &ParquetFormat,
    partition: &Partition<'_>,
    name: String,
) -> Result<DataFile> {
    let metadata = table.metadata();
    let schema = metadata.current_schema();
    let spec = metadata.default_partition_spec();
    let key = PartitionKey::new(
        (**spec).clone(),
        Arc::clone(schema),
        partition.values.clone(),
    );
    let has_folder = !spec.is_unpartitioned() && key.to_path().len() <= FOLDER_BYTES_MAX;
    let path = DefaultLocationGenerator::new(metadata)?
        .generate_location(has_folder.then_some(&key), &name);

    let permit = encoding_permit().await;
    let encoded = format.encode(&partition.records).await;
    drop(permit);
    let file = encoded.map_err(not_encoded)?;
    let described = with_metrics(&file.metadata, &file.nan_counts, schema)?
        .content(DataContentType::Data)
        .file_format(DataFileFormat::Parquet)
        .file_path(path.clone())
        .file_size_in_bytes(file.bytes.len() as u64)
        .partition(partition.values.clone())
        .partition_spec_id(spec.spec_id())
        .build()
        .map_err(not_encoded)?;
    let output = table.file_io().new_output(path)?;
    output.write(file.bytes.into()).await?;
    Ok(described)
}

/// Readers take the types from the table and from Parquet, so the files have no schema of Arrow.
fn writer_options(
    columns: &Table,
    schema: &Schema,
) -> std::result::Result<ArrowWriterOptions, ParquetError> {
    let converted = ArrowSchemaConverter::new().convert(&columns.schema)?;
    let root = with_uuids(&converted.root_schema_ptr(), schema)?;
    Ok(ArrowWriterOptions::new()
        .with_skip_arrow_metadata(true)
        .with_parquet_schema(SchemaDescriptor::new(root)))
}

/// Gives each UUID its logical type, which the library loses on the way through Arrow.
/// Source: <https://iceberg.apache.org/spec/#parquet>
fn with_uuids(node: &TypePtr, schema: &Schema) -> std::result::Result<TypePtr, ParquetError> {
    let info = node.get_basic_info();
    if node.is_group() {
        let fields = node.get_fields().iter();
        let fields = fields.map(|field| with_uuids(field, schema));
        return Ok(Arc::new(Type::GroupType {
            basic_info: info.clone(),
            fields: fields.collect::<std::result::Result<_, _>>()?,
        }));
    }

    let field = schema.field_by_id(info.id());
    if field.and_then(|field| field.field_type.as_primitive_type()) != Some(&PrimitiveType::Uuid) {
        return Ok(Arc::clone(node));
    }
    Type::primitive_type_builder(info.name(), Physical::FIXED_LEN_BYTE_ARRAY)
        .with_length(16)
        .with_logical_type(Some(LogicalType::Uuid))
        .with_repetition(info.repetition())
        .with_id(Some(info.id()))
        .build()
        .map(Arc::new)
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
    columns.rows(records.iter().copied()).map_err(not_encoded)
}

fn not_encoded(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::new(ErrorKind::DataInvalid, "cannot encode a file").with_source(error)
}
