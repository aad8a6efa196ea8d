//! Converts between the types and values of the mapping, and those of Apache Arrow.

use std::sync::Arc;

use anabranch_pipes_records::mapping::{Column, Columns, DataType, EPOCH, Value};
use arrow_array::builder::StringBuilder;
use arrow_array::types::{
    Date32Type, Decimal128Type, Float32Type, Float64Type, Int32Type, Int64Type,
    Time64MicrosecondType, TimestampMicrosecondType, TimestampNanosecondType,
};
use arrow_array::{
    Array as _, ArrayRef, ArrowPrimitiveType, BinaryArray, BooleanArray, FixedSizeBinaryArray,
    LargeBinaryArray, ListArray, MapArray, PrimitiveArray, StructArray,
};
use arrow_buffer::{NullBuffer, OffsetBuffer};
use arrow_schema::{ArrowError, DataType as Arrow, Field, FieldRef, Fields, TimeUnit};
use jiff::civil::Time;

/// The field of a column in a Parquet file.
pub(super) fn field_of(column: &Column) -> Field {
    let kind = match &column.kind {
        DataType::Boolean => Arrow::Boolean,
        DataType::SmallInt | DataType::Int => Arrow::Int32,
        DataType::BigInt => Arrow::Int64,
        DataType::Float => Arrow::Float32,
        DataType::Double => Arrow::Float64,
        DataType::Decimal { precision, scale } => {
            Arrow::Decimal128(*precision, scale.cast_signed())
        }
        DataType::Text
        | DataType::VarChar(_)
        | DataType::VarBytes(_)
        | DataType::WideDecimal { .. }
        | DataType::Json => Arrow::Utf8,
        DataType::Binary | DataType::Fixed(_) => Arrow::Binary,
        DataType::Date => Arrow::Date32,
        DataType::Time => Arrow::Time64(TimeUnit::Microsecond),
        DataType::Timestamp | DataType::LocalTimestamp => {
            Arrow::Timestamp(TimeUnit::Microsecond, Some("+00:00".into()))
        }
        DataType::TimestampNanos => Arrow::Timestamp(TimeUnit::Nanosecond, Some("+00:00".into())),
        DataType::List(element) => Arrow::List(field_of(element).into()),
        DataType::Map(entry) => {
            let entry = Arrow::Struct(entry.iter().map(field_of).collect());
            Arrow::Map(Field::new("key_value", entry, false).into(), false)
        }
        DataType::Struct(columns) => Arrow::Struct(columns.list().iter().map(field_of).collect()),
    };
    Field::new(&column.name, kind, !column.is_required)
}

/// The columns for the fields of a table.
pub(super) fn columns_of(fields: &Fields) -> Result<Vec<Column>, ArrowError> {
    fields.iter().map(|field| column_of(field)).collect()
}

fn column_of(field: &Field) -> Result<Column, ArrowError> {
    let unsupported = || unsupported(field.data_type());
    let kind = match field.data_type() {
        Arrow::Boolean => DataType::Boolean,
        Arrow::Int32 => DataType::Int,
        Arrow::Int64 => DataType::BigInt,
        Arrow::Float32 => DataType::Float,
        Arrow::Float64 => DataType::Double,
        Arrow::Decimal128(precision, scale) => DataType::Decimal {
            precision: *precision,
            scale: u8::try_from(*scale).map_err(|_| unsupported())?,
        },
        Arrow::Utf8 => DataType::Text,
        Arrow::Binary | Arrow::LargeBinary => DataType::Binary,
        Arrow::FixedSizeBinary(length) => {
            DataType::Fixed(usize::try_from(*length).map_err(|_| unsupported())?)
        }
        Arrow::Date32 => DataType::Date,
        Arrow::Time64(TimeUnit::Microsecond) => DataType::Time,
        Arrow::Timestamp(TimeUnit::Microsecond, _) => DataType::Timestamp,
        Arrow::Timestamp(TimeUnit::Nanosecond, _) => DataType::TimestampNanos,
        Arrow::List(element) => DataType::List(column_of(element)?.into()),
        Arrow::Map(entry, _) => {
            let entry = columns_of(entry_fields(entry)?)?.try_into();
            DataType::Map(entry.map_err(|_| unsupported())?)
        }
        Arrow::Struct(fields) => DataType::Struct(Columns::new(columns_of(fields)?)),
        _ => return Err(unsupported()),
    };
    Ok(Column {
        name: field.name().clone(),
        kind,
        is_required: !field.is_nullable(),
    })
}

/// One array for each field. A row that is too short has nulls.
pub(super) fn arrays(fields: &Fields, rows: &[&[Value<'_>]]) -> Result<Vec<ArrayRef>, ArrowError> {
    let mut values = Vec::with_capacity(rows.len());
    let columns = fields.iter().enumerate().map(|(index, field)| {
        values.clear();
        values.extend(
            rows.iter()
                .map(|row| row.get(index).unwrap_or(&Value::Null)),
        );
        array(field.data_type(), &values)
    });
    columns.collect()
}

fn array(kind: &Arrow, values: &[&Value<'_>]) -> Result<ArrayRef, ArrowError> {
    let binary = values.iter().map(|value| match value {
        Value::Binary(bytes) => Some(&**bytes),
        _ => None,
    });
    let array: ArrayRef = match kind {
        Arrow::Boolean => {
            let values = values.iter().map(|value| match value {
                Value::Boolean(value) => Some(*value),
                _ => None,
            });
            Arc::new(values.collect::<BooleanArray>())
        }
        Arrow::Utf8 => {
            let values = values.iter().map(|value| match value {
                Value::Text(text) => Some(&**text),
                _ => None,
            });
            let bytes = values.clone().flatten().map(str::len).sum();
            let mut builder = StringBuilder::with_capacity(values.len(), bytes);
            builder.extend(values);
            Arc::new(builder.finish())
        }
        Arrow::Binary => Arc::new(binary.collect::<BinaryArray>()),
        Arrow::LargeBinary => Arc::new(binary.collect::<LargeBinaryArray>()),
        Arrow::FixedSizeBinary(length) => Arc::new(
            FixedSizeBinaryArray::try_from_sparse_iter_with_size(binary, *length)?,
        ),
        Arrow::List(element) => list(element, values)?,
        Arrow::Map(entry, _) => map(entry, values)?,
        Arrow::Struct(fields) => {
            let rows = values.iter().map(|value| match value {
                Value::Struct(_, values) => &values[..],
                _ => &[],
            });
            let arrays = arrays(fields, &rows.collect::<Vec<_>>())?;
            Arc::new(StructArray::try_new(fields.clone(), arrays, nulls(values))?)
        }
        _ => numbers(kind, values)?,
    };
    // A value of another type than its field must never become a null.
    let null_count = values.iter().filter(|value| value.is_null()).count();
    (array.null_count() == null_count)
        .then_some(array)
        .ok_or_else(|| unsupported(kind))
}

fn numbers(kind: &Arrow, values: &[&Value<'_>]) -> Result<ArrayRef, ArrowError> {
    Ok(match kind {
        Arrow::Int32 => primitive::<Int32Type>(kind, values, |value| count(value, 1)),
        Arrow::Int64 => primitive::<Int64Type>(kind, values, |value| count(value, 1)),
        Arrow::Decimal128(..) => primitive::<Decimal128Type>(kind, values, |value| count(value, 1)),
        Arrow::Date32 => primitive::<Date32Type>(kind, values, |value| count(value, 1)),
        Arrow::Time64(TimeUnit::Microsecond) => {
            primitive::<Time64MicrosecondType>(kind, values, |value| count(value, 1_000))
        }
        Arrow::Timestamp(TimeUnit::Microsecond, _) => {
            primitive::<TimestampMicrosecondType>(kind, values, |value| count(value, 1_000))
        }
        Arrow::Timestamp(TimeUnit::Nanosecond, _) => {
            primitive::<TimestampNanosecondType>(kind, values, |value| count(value, 1))
        }
        Arrow::Float32 => primitive::<Float32Type>(kind, values, |value| match value {
            Value::Float(value) => Some(*value),
            _ => None,
        }),
        Arrow::Float64 => primitive::<Float64Type>(kind, values, |value| match value {
            Value::Double(value) => Some(*value),
            _ => None,
        }),
        _ => return Err(unsupported(kind)),
    })
}

/// The integer that Arrow stores for a value. Times count units of `unit_nanos`.
fn count<T: TryFrom<i128>>(value: &Value<'_>, unit_nanos: i128) -> Option<T> {
    let count = match value {
        Value::Integer(value) => i128::from(*value),
        Value::Decimal(value, _) => *value,
        Value::Date(date) => i128::from(date.duration_since(EPOCH.date()).as_hours() / 24),
        Value::Time(time) => time.duration_since(Time::midnight()).as_nanos() / unit_nanos,
        Value::Timestamp(time) => time.duration_since(EPOCH).as_nanos().div_euclid(unit_nanos),
        _ => return None,
    };
    count.try_into().ok()
}

fn primitive<T: ArrowPrimitiveType>(
    kind: &Arrow,
    values: &[&Value<'_>],
    native: impl Fn(&Value<'_>) -> Option<T::Native>,
) -> ArrayRef {
    let array: PrimitiveArray<T> = values.iter().map(|value| native(value)).collect();
    Arc::new(array.with_data_type(kind.clone()))
}

fn list(element: &FieldRef, values: &[&Value<'_>]) -> Result<ArrayRef, ArrowError> {
    let lists = values.iter().map(|value| match value {
        Value::List(elements) => &elements[..],
        _ => &[],
    });
    let offsets = OffsetBuffer::from_lengths(lists.clone().map(<[_]>::len));
    let elements = array(element.data_type(), &lists.flatten().collect::<Vec<_>>())?;
    let lists = ListArray::try_new(Arc::clone(element), offsets, elements, nulls(values))?;
    Ok(Arc::new(lists))
}

fn map(entry: &FieldRef, values: &[&Value<'_>]) -> Result<ArrayRef, ArrowError> {
    let maps = values.iter().map(|value| match value {
        Value::Map(entries) => &entries[..],
        _ => &[],
    });
    let offsets = OffsetBuffer::from_lengths(maps.clone().map(<[_]>::len));
    let rows: Vec<_> = maps.flatten().map(|entry| &entry[..]).collect();
    let fields = entry_fields(entry)?;
    let entries = StructArray::try_new(fields.clone(), arrays(fields, &rows)?, None)?;
    let maps = MapArray::try_new(Arc::clone(entry), offsets, entries, nulls(values), false)?;
    Ok(Arc::new(maps))
}

fn entry_fields(entry: &Field) -> Result<&Fields, ArrowError> {
    match entry.data_type() {
        Arrow::Struct(fields) => Ok(fields),
        kind => Err(unsupported(kind)),
    }
}

fn nulls(values: &[&Value<'_>]) -> Option<NullBuffer> {
    let nulls: NullBuffer = values.iter().map(|value| !value.is_null()).collect();
    (nulls.null_count() > 0).then_some(nulls)
}

fn unsupported(kind: &Arrow) -> ArrowError {
    ArrowError::SchemaError(format!("cannot write a column of the type {kind}"))
}
