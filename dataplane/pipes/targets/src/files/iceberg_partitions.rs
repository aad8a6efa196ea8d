//! Calculates the partitions of records in an Iceberg table. It corrects and guards the transforms of the library.
//!
//! Source: <https://iceberg.apache.org/spec/#partition-transforms>

use std::collections::HashSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use anabranch_pipes_records::{DeliveryError, RejectedRecord, Rejection};
use arrow_array::RecordBatch;
use iceberg::arrow::{PartitionValueCalculator, arrow_struct_to_literal};
use iceberg::spec::{
    Literal, PartitionSpec, PrimitiveLiteral, PrimitiveType, Struct, TableMetadata, Transform, Type,
};
use iceberg::{Error, ErrorKind, Result};

pub(super) struct Partitions<'a> {
    metadata: &'a TableMetadata,
    calculator: PartitionValueCalculator,
    day_fields: Vec<DayField>,
}

/// A partition field that is the day of a timestamp. The library puts the last second of a day before 1970 into the next day, so
/// such a day is calculated from the hour.
struct DayField {
    /// The index among the partition fields.
    index: usize,
    hours: PartitionValueCalculator,
}

impl<'a> Partitions<'a> {
    pub(super) fn new(metadata: &'a TableMetadata) -> Result<Self> {
        let schema = metadata.current_schema();
        let spec = metadata.default_partition_spec();
        let mut day_fields = Vec::new();
        for (index, field) in spec.fields().iter().enumerate() {
            let source = schema.field_by_id(field.source_id);
            let is_date = source
                .is_some_and(|source| *source.field_type == Type::Primitive(PrimitiveType::Date));
            let name = schema.name_by_field_id(field.source_id);
            if let (Transform::Day, false, Some(name)) = (field.transform, is_date, name) {
                let by_hour = PartitionSpec::builder(Arc::clone(schema)).add_partition_field(
                    name,
                    "anabranch_hour",
                    Transform::Hour,
                )?;
                let hours = PartitionValueCalculator::try_new(&by_hour.build()?, schema)?;
                day_fields.push(DayField { index, hours });
            }
        }
        Ok(Self {
            metadata,
            calculator: PartitionValueCalculator::try_new(spec, schema)?,
            day_fields,
        })
    }

    /// The values of each row. `offset` is that of the first row in its batch, for a rejection.
    pub(super) fn of(&self, rows: &RecordBatch, offset: usize) -> Result<Vec<Struct>> {
        // The library panics when it truncates a number next to the least one of its type, and when it prints a time before
        // 1970 with a fraction of a second.
        let guarded = |rows: &RecordBatch| catch_unwind(AssertUnwindSafe(|| self.calculate(rows)));
        guarded(rows).unwrap_or_else(|_| {
            let reason =
                "a number is too small, or a time too early, to be the value of a partition";
            let failing = (0..rows.num_rows()).filter(|row| guarded(&rows.slice(*row, 1)).is_err());
            let found = failing
                .map(|row| RejectedRecord {
                    offset: offset + row,
                    reason: reason.to_owned(),
                })
                .collect();
            let rejection = DeliveryError::Record(Rejection::Found(found));
            Err(Error::new(ErrorKind::DataInvalid, reason).with_source(rejection))
        })
    }

    fn calculate(&self, rows: &RecordBatch) -> Result<Vec<Struct>> {
        let mut partitions = values(&self.calculator, rows)?;
        for DayField { index, hours } in &self.day_fields {
            for (partition, hour) in partitions.iter_mut().zip(values(hours, rows)?) {
                if let Some(Literal::Primitive(PrimitiveLiteral::Int(hour @ ..0))) = &hour[0] {
                    let mut fields = partition.fields().to_vec();
                    fields[*index] = Some(Literal::date(hour.div_euclid(24)));
                    *partition = fields.into_iter().collect();
                }
            }
        }
        // A commit prints its partitions. If that panics, it must do so here, where the record is still known.
        let is_negative =
            |literal: &Literal| matches!(literal, Literal::Primitive(PrimitiveLiteral::Long(..0)));
        for partition in partitions
            .iter()
            .filter(|partition| partition.iter().flatten().any(is_negative))
        {
            let schema = Arc::clone(self.metadata.current_schema());
            drop(
                self.metadata
                    .default_partition_spec()
                    .partition_to_path(partition, schema),
            );
        }
        Ok(partitions)
    }
}

fn values(calculator: &PartitionValueCalculator, rows: &RecordBatch) -> Result<Vec<Struct>> {
    let values =
        arrow_struct_to_literal(&calculator.calculate(rows)?, calculator.partition_type())?;
    let values = values.into_iter().map(|value| match value {
        Some(Literal::Struct(values)) => Ok(values),
        _ => Err(Error::new(ErrorKind::Unexpected, "a row has no partition")),
    });
    values.collect()
}

/// Rejects a table whose partitions the library cannot write into a manifest. It writes a UUID as text, and it repeats the definition
/// of a named type of Avro, which makes the table unreadable.
pub(super) fn check_spec(metadata: &TableMetadata) -> std::result::Result<(), DeliveryError> {
    let types = metadata.default_partition_type().fields().iter();
    let mut named_types = HashSet::new();
    for (field, typed) in metadata.default_partition_spec().fields().iter().zip(types) {
        let problem = match typed.field_type.as_primitive_type() {
            Some(PrimitiveType::Uuid) if field.transform == Transform::Identity => "is a UUID",
            Some(kind @ (PrimitiveType::Decimal { .. } | PrimitiveType::Fixed(_)))
                if !named_types.insert(kind) =>
            {
                "has the same decimal or fixed type as another one"
            }
            _ => continue,
        };
        return Err(DeliveryError::Configuration(format!(
            "the partition field {} {problem}, which pipes cannot write: partition by a bucket of it",
            field.name
        )));
    }
    Ok(())
}
