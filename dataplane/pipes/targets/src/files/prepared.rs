//! Keeps the row of a record from its check until it is encoded. A record is mapped again only if the columns have changed.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use anabranch_pipes_records::json::Node;
use anabranch_pipes_records::mapping::{Mapper, UnmappedFields, Value};
use anabranch_pipes_records::{Prepared, RecordError, UserRecord};

struct PreparedRow {
    /// See [`Mapper::id`].
    mapper: u64,
    form: Form,
}

enum Form {
    /// The JSON object that Redshift loads.
    Line(Vec<u8>),
    Cells(Vec<Cell>),
}

/// A [`Value`] that borrows nothing.
enum Cell {
    /// This many columns have no value. Wide tables are often sparse.
    Missing(usize),
    Owned(Value<'static>),
    /// A part of the JSON text of the record.
    Text(Range<usize>),
    /// The bytes of the record.
    Data,
    List(Vec<Self>),
    /// Keys and values alternate.
    Map(Vec<Self>),
    Struct(Vec<Self>),
}

/// Checks a record, and keeps its values for [`values`].
pub(super) fn prepare_values(
    mapper: &Mapper,
    record: &mut UserRecord,
    unmapped: &UnmappedFields,
) -> Result<(), RecordError> {
    let row = mapper.row(record)?;
    unmapped.count(&row.unmapped);
    unmapped.count_values(mapper, &row.values);
    let mut packer = Packer {
        json: record.json().map_or("", Node::raw),
        data: record.data.as_ref(),
        bytes: 0,
    };
    let cells = packer.cells(row.values);
    record.prepared = cells.map(|cells| prepared(mapper, Form::Cells(cells), packer.bytes));
    Ok(())
}

/// Checks a record, and keeps its line for [`write_line`].
pub(super) fn prepare_line(
    mapper: &Mapper,
    record: &mut UserRecord,
    unmapped: &UnmappedFields,
) -> Result<(), RecordError> {
    let row = mapper.row(record)?;
    unmapped.count(&row.unmapped);
    unmapped.count_values(mapper, &row.values);
    let mut line = Vec::with_capacity(record.data.len());
    row.write_json(mapper.columns(), &mut line);
    let bytes = line.capacity();
    record.prepared = Some(prepared(mapper, Form::Line(line), bytes));
    Ok(())
}

/// Whether the record was checked with these columns.
pub(super) fn is_prepared(mapper: &Mapper, record: &UserRecord) -> bool {
    form(mapper, record).is_some()
}

/// The value for each column, to be encoded by position: the fields of a struct may lack their names.
pub(super) fn values<'a>(
    mapper: &'a Mapper,
    record: &'a UserRecord,
) -> Result<Vec<Value<'a>>, RecordError> {
    match form(mapper, record) {
        Some(Form::Cells(cells)) => Ok(unpack(cells, record)),
        _ => Ok(mapper.any_row(record)?.values),
    }
}

/// Appends a JSON object with the names of the columns.
pub(super) fn write_line(
    mapper: &Mapper,
    record: &UserRecord,
    output: &mut Vec<u8>,
) -> Result<(), RecordError> {
    match form(mapper, record) {
        Some(Form::Line(line)) => output.extend_from_slice(line),
        _ => mapper.row(record)?.write_json(mapper.columns(), output),
    }
    Ok(())
}

fn prepared(mapper: &Mapper, form: Form, bytes: usize) -> Prepared {
    let mapper = mapper.id();
    Prepared {
        value: Arc::new(PreparedRow { mapper, form }),
        bytes: size_of::<PreparedRow>() + bytes,
    }
}

fn form<'a>(mapper: &Mapper, record: &'a UserRecord) -> Option<&'a Form> {
    let row = record.prepared::<PreparedRow>()?;
    (row.mapper == mapper.id()).then_some(&row.form)
}

/// Turns the values of one record into cells.
struct Packer<'a> {
    json: &'a str,
    data: &'a [u8],
    /// The memory of the cells so far.
    bytes: usize,
}

impl Packer<'_> {
    /// Returns `None` if a value has a type that no file has.
    fn cells(&mut self, values: Vec<Value<'_>>) -> Option<Vec<Cell>> {
        let present = values
            .iter()
            .filter(|value| !matches!(value, Value::Missing));
        let mut cells = Vec::with_capacity(values.len().min(2 * present.count() + 1));
        for value in values {
            match (self.cell(value)?, cells.last_mut()) {
                (Cell::Missing(_), Some(Cell::Missing(count))) => *count += 1,
                (cell, _) => cells.push(cell),
            }
        }
        self.bytes += cells.capacity() * size_of::<Cell>();
        Some(cells)
    }

    fn cell(&mut self, value: Value<'_>) -> Option<Cell> {
        Some(Cell::Owned(match value {
            Value::Missing => return Some(Cell::Missing(1)),
            Value::Null => Value::Null,
            Value::Boolean(value) => Value::Boolean(value),
            Value::Integer(value) => Value::Integer(value),
            Value::Float(value) => Value::Float(value),
            Value::Double(value) => Value::Double(value),
            Value::Decimal(value, scale) => Value::Decimal(value, scale),
            Value::Date(date) => Value::Date(date),
            Value::Time(time) => Value::Time(time),
            Value::Timestamp(time) => Value::Timestamp(time),
            Value::Text(text) => {
                if let Some(range) = self.range_of(&text) {
                    return Some(Cell::Text(range));
                }
                self.bytes += text.len();
                Value::Text(Cow::Owned(text.into_owned()))
            }
            Value::Binary(bytes) if std::ptr::eq(&raw const *bytes, self.data) => {
                return Some(Cell::Data);
            }
            Value::Binary(bytes) => {
                self.bytes += bytes.len();
                Value::Binary(Cow::Owned(bytes.into_owned()))
            }
            Value::List(elements) => return self.cells(elements).map(Cell::List),
            Value::Map(entries) => return self.cells(entries.into_flattened()).map(Cell::Map),
            Value::Struct(_, fields) => return self.cells(fields).map(Cell::Struct),
            Value::Json(_) => return None,
        }))
    }

    /// Where `text` is, if it is borrowed from the JSON text.
    fn range_of(&self, text: &str) -> Option<Range<usize>> {
        let start = text
            .as_ptr()
            .addr()
            .checked_sub(self.json.as_ptr().addr())?;
        let range = start..start.checked_add(text.len())?;
        self.json.get(range.clone()).map(|_| range)
    }
}

fn unpack<'a>(cells: &'a [Cell], record: &'a UserRecord) -> Vec<Value<'a>> {
    let json = record.json().map_or("", Node::raw);
    let mut values = Vec::with_capacity(cells.len());
    for cell in cells {
        let value = match cell {
            Cell::Missing(count) => {
                values.resize(values.len() + count, Value::Missing);
                continue;
            }
            Cell::Owned(Value::Text(text)) => Value::Text(Cow::Borrowed(text)),
            Cell::Owned(Value::Binary(bytes)) => Value::Binary(Cow::Borrowed(bytes)),
            Cell::Owned(value) => value.clone(),
            Cell::Text(range) => Value::Text(Cow::Borrowed(&json[range.clone()])),
            Cell::Data => Value::Binary(Cow::Borrowed(record.data.as_ref())),
            Cell::List(elements) => Value::List(unpack(elements, record)),
            Cell::Map(entries) => {
                let mut halves = unpack(entries, record).into_iter();
                Value::Map(std::iter::from_fn(|| Some([halves.next()?, halves.next()?])).collect())
            }
            Cell::Struct(fields) => Value::Struct(&[], unpack(fields, record)),
        };
        values.push(value);
    }
    values
}
