//! Describes the columns of a data file for the manifest of an Iceberg table. Readers skip files by these metrics. Pure.
//!
//! The library's writer leaves out each row group whose bound Parquet has shortened, and so hides its rows. Trino had the same fault:
//! <https://github.com/trinodb/trino/issues/19052>. A shortened bound still holds, so it counts here.

use std::collections::HashMap;

use iceberg::Result;
use iceberg::spec::{DataFileBuilder, Datum, PrimitiveType, Schema};
use parquet::basic::Type as Physical;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, RowGroupMetaData};
use parquet::file::statistics::Statistics;

/// A data file with the metrics of `file`. A metric that is not known for all row groups is left out.
pub(super) fn with_metrics(
    file: &ParquetMetaData,
    nan_counts: &[u64],
    schema: &Schema,
) -> Result<DataFileBuilder> {
    let mut sizes = HashMap::new();
    let mut values = HashMap::new();
    let mut nulls = HashMap::new();
    let mut nans = HashMap::new();
    let mut lower_bounds = HashMap::new();
    let mut upper_bounds = HashMap::new();

    let columns = file.file_metadata().schema_descr().columns();
    for (index, (column, nan_count)) in columns.iter().zip(nan_counts).enumerate() {
        let id = column.self_type().get_basic_info().id();
        let groups = file.row_groups().iter();
        let chunks: Vec<_> = groups.map(|group| group.column(index)).collect();
        sizes.insert(id, sum(&chunks, ColumnChunkMetaData::compressed_size));

        // Parquet counts an empty list or map as a null of its elements, so those have no further metrics.
        let field = schema
            .field_by_id(id)
            .filter(|_| column.max_rep_level() == 0);
        let Some(kind) = field.and_then(|field| field.field_type.as_primitive_type()) else {
            continue;
        };
        values.insert(id, sum(&chunks, ColumnChunkMetaData::num_values));
        if matches!(kind, PrimitiveType::Float | PrimitiveType::Double) {
            nans.insert(id, *nan_count);
        }

        let statistics = chunks.iter().map(|chunk| chunk.statistics());
        let Some(statistics) = statistics.collect::<Option<Vec<_>>>() else {
            continue;
        };
        let null_count: Option<u64> = statistics.iter().map(|it| it.null_count_opt()).sum();
        nulls.extend(null_count.map(|count| (id, count)));
        let lower = bounds(&statistics, kind, Statistics::min_bytes_opt)?.into_iter();
        let upper = bounds(&statistics, kind, Statistics::max_bytes_opt)?.into_iter();
        let lower = lower.reduce(|least, next| if next < least { next } else { least });
        let upper = upper.reduce(|most, next| if next > most { next } else { most });
        if let (Some(lower), Some(upper)) = (lower, upper) {
            lower_bounds.insert(id, lower);
            upper_bounds.insert(id, upper);
        }
    }

    let offsets = file.row_groups().iter().map(RowGroupMetaData::file_offset);
    let mut builder = DataFileBuilder::default();
    builder
        .record_count(file.file_metadata().num_rows().unsigned_abs())
        .split_offsets(offsets.collect())
        .column_sizes(sizes)
        .value_counts(values)
        .null_value_counts(nulls)
        .nan_value_counts(nans)
        .lower_bounds(lower_bounds)
        .upper_bounds(upper_bounds);
    Ok(builder)
}

fn sum(chunks: &[&ColumnChunkMetaData], count: fn(&ColumnChunkMetaData) -> i64) -> u64 {
    chunks.iter().map(|chunk| count(chunk).unsigned_abs()).sum()
}

/// One bound for each row group that has a value.
fn bounds(
    groups: &[&Statistics],
    kind: &PrimitiveType,
    bound: fn(&Statistics) -> Option<&[u8]>,
) -> Result<Vec<Datum>> {
    let mut bounds = Vec::new();
    for statistics in groups {
        let Some(mut bytes) = bound(statistics).map(<[u8]>::to_vec) else {
            continue;
        };
        match (kind, statistics.physical_type()) {
            // Iceberg has a decimal in big-endian order, and otherwise the encoding of Parquet.
            (PrimitiveType::Decimal { .. }, Physical::INT32 | Physical::INT64) => bytes.reverse(),
            // A shortened bound is no value of this type.
            (PrimitiveType::Fixed(length), _) if bytes.len() as u64 != *length => {
                return Ok(Vec::new());
            }
            _ => {}
        }
        bounds.push(Datum::try_from_bytes(&bytes, kind.clone())?);
    }
    Ok(bounds)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use anabranch_crds::pipe::Mapping;
    use anabranch_pipes_records::UserRecord;
    use iceberg::arrow::schema_to_arrow_schema;
    use iceberg::spec::{DataContentType, DataFileFormat};
    use parquet::arrow::ArrowWriter;
    use parquet::file::properties::WriterProperties;
    use serde_json::json;

    use super::super::rows::Table;
    use super::*;

    #[test]
    fn bounds_hold_for_all_row_groups() {
        let schema = json!({ "type": "struct", "schema-id": 0, "fields": [
            { "id": 1, "name": "page", "type": "string", "required": false },
            { "id": 2, "name": "price", "type": "decimal(9,2)", "required": false },
        ] });
        let schema: Schema = serde_json::from_value(schema).expect("a schema");
        let arrow = schema_to_arrow_schema(&schema).expect("a schema");
        let table = Table::of_schema(arrow, &Mapping::new()).expect("columns");
        let rows = [
            json!({ "page": "m", "price": 2.56 }),
            json!({ "page": "x".repeat(80), "price": -0.01 }),
            json!({ "page": "b".repeat(80), "price": 0.02 }),
            json!({ "page": null }),
        ];
        let records = rows.map(|row| UserRecord::of(row.to_string()));

        let properties = WriterProperties::builder().set_max_row_group_row_count(Some(1));
        let arrow = Arc::clone(&table.schema);
        let mut writer =
            ArrowWriter::try_new(Vec::new(), arrow, Some(properties.build())).expect("a writer");
        writer
            .write(&table.rows(&records).expect("rows"))
            .expect("written");
        let file = with_metrics(&writer.finish().expect("a file"), &[0, 0], &schema)
            .expect("metrics")
            .content(DataContentType::Data)
            .file_path(String::new())
            .file_format(DataFileFormat::Parquet)
            .file_size_in_bytes(0)
            .build()
            .expect("a data file");

        let text = |bounds: &HashMap<i32, Datum>| [1, 2].map(|id| bounds[&id].to_string());
        let lower = format!("{:?}", "b".repeat(64));
        let upper = format!("{:?}", "x".repeat(63) + "y");
        assert_eq!(text(file.lower_bounds()), [lower.as_str(), "-0.01"]);
        assert_eq!(text(file.upper_bounds()), [upper.as_str(), "2.56"]);
        assert_eq!(file.null_value_counts(), &HashMap::from([(1, 1), (2, 1)]));
        assert_eq!(file.split_offsets().map(<[i64]>::len), Some(4));
    }
}
