//! Converts a value to the type of its column, without changing it.

use std::borrow::Cow;
use std::collections::HashMap;

use anabranch_crds::pipe::BinaryEncoding;
use base64_simd::STANDARD;
use jiff::civil::DateTime;

use super::source::Notation;
use super::time::{self, EPOCH};
use super::{Column, Columns, DataType, Found, Value};
use crate::json::{Kind, Node, Number};
use crate::record::UserRecord;
use crate::record_error::RecordError;

/// The most dimensions of an array in PostgreSQL.
const DIMENSIONS_MAX: usize = 6;
/// A time of day that PostgreSQL has, and `jiff` has not.
const END_OF_DAY: &str = "24:00:00";

/// Who reads the values. A database knows more spellings, so text that is not understood here is passed on to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reader {
    File,
    Postgres,
    /// Redshift gets few unknown spellings, such as those of times, because a row that it rejects is expensive to find.
    Redshift,
}

/// Converts the values of one document.
pub(super) struct Converter<'a> {
    pub(super) reader: Reader,
    /// Whether a column takes a field whose name differs in case, underscores or hyphens.
    pub(super) ignores_case: bool,
    /// The fields without a column.
    pub(super) unmapped: Vec<Cow<'a, str>>,
}

impl<'a> Converter<'a> {
    /// The field for each column. A field with exactly its name goes first, and then one that differs only in case.
    pub(super) fn match_fields(
        &mut self,
        columns: &Columns,
        object: Node<'a>,
    ) -> Vec<Option<Node<'a>>> {
        let mut nodes = vec![None; columns.list().len()];
        let mut others = Vec::new();
        let mut guess = 0;
        for (name, node) in object.fields() {
            match columns.exact(&name, guess) {
                Some(index) => {
                    nodes[index] = Some(node);
                    guess = index + 1;
                }
                None => others.push((name, node)),
            }
        }

        if self.ignores_case {
            for find in [Columns::ignoring_case, Columns::ignoring_separators] {
                others.retain(|(name, node)| {
                    let free = find(columns, name).filter(|index| nodes[*index].is_none());
                    free.inspect(|index| nodes[*index] = Some(*node)).is_none()
                });
            }
        }
        self.unmapped
            .extend(others.into_iter().map(|(name, _)| name));
        nodes
    }

    pub(super) fn convert(
        &mut self,
        column: &'a Column,
        found: Found<'a>,
        notation: Notation,
    ) -> Result<Value<'a>, RecordError> {
        let kind = &column.kind;
        let error = |value: &str| RecordError::misfit(&column.name, value, kind);
        let value = match found {
            Found::Nothing => Value::Missing,
            Found::Node(node) => self.node(column, node, notation)?,
            Found::Text(text) => self
                .text(kind, text.clone(), notation)
                .ok_or_else(|| error(&text))?,
            Found::Time(time) => self
                .time(kind, time)
                .ok_or_else(|| error("the arrival time"))?,
            Found::Data(record) => self.data(column, record)?,
        };

        if column.is_required && value.is_null() {
            let column = column.name.clone();
            return Err(RecordError::Required { column });
        }
        Ok(value)
    }

    fn node(
        &mut self,
        column: &'a Column,
        node: Node<'a>,
        notation: Notation,
    ) -> Result<Value<'a>, RecordError> {
        let kind = &column.kind;
        let value = match (kind, node.kind()) {
            (_, Kind::Null) => Some(Value::Null),
            // A unit says that the value is a time, also in a column of another type.
            (DataType::Json | DataType::Text, _) if notation.unit.is_some() => {
                let parsed = time::scalar(node).and_then(|text| time::parse(&text, notation.unit));
                let error = || RecordError::misfit(&column.name, node.raw(), &DataType::Timestamp);
                self.time(kind, parsed.ok_or_else(error)?.time)
            }
            (DataType::Json, _) => Some(Value::Json(node)),
            (DataType::List(_), Kind::List)
            | (DataType::Map(_) | DataType::Struct(_), Kind::Object) => {
                return self.nested(column, node, notation, DIMENSIONS_MAX);
            }
            (_, Kind::String) => node.text().and_then(|text| self.text(kind, text, notation)),
            (DataType::Text | DataType::VarChar(_) | DataType::VarBytes(_), _) => {
                parse(kind, node.line(), notation)
            }
            (DataType::Boolean, _) if self.reader != Reader::File => Some(Value::Json(node)),
            (DataType::Time, _) if self.reader != Reader::File && notation.unit.is_none() => {
                Some(Value::Json(node))
            }
            (DataType::Binary | DataType::Fixed(_), _) => None,
            _ => parse(kind, Cow::Borrowed(node.raw()), notation),
        };
        value.ok_or_else(|| RecordError::misfit(&column.name, node.raw(), kind))
    }

    /// Converts a list, a map or a struct. An array of PostgreSQL may still have `dimensions` levels.
    fn nested(
        &mut self,
        column: &'a Column,
        node: Node<'a>,
        notation: Notation,
        dimensions: usize,
    ) -> Result<Value<'a>, RecordError> {
        let before = self.unmapped.len();
        let value = match &column.kind {
            DataType::List(element) => {
                let values = node.elements().map(|node| match node.kind() {
                    // An array of PostgreSQL has several dimensions.
                    Kind::List if self.reader == Reader::Postgres && dimensions > 1 => {
                        self.nested(column, node, notation, dimensions - 1)
                    }
                    _ => self.convert(element, Found::Node(node), notation),
                });
                values.collect::<Result<_, _>>().map(Value::List)
            }
            DataType::Map(entry) => {
                // Readers reject a file with a repeated key. The last value counts, as for a column.
                let last: HashMap<_, _> = node.fields().map(|(key, _)| key).zip(0..).collect();
                let entries = node
                    .fields()
                    .zip(0_usize..)
                    .filter(|((key, _), index)| last.get(key) == Some(index))
                    .map(|((key, value), _)| {
                        let key = self.convert(&entry[0], Found::Text(key), Notation::default())?;
                        Ok([key, self.convert(&entry[1], Found::Node(value), notation)?])
                    });
                entries.collect::<Result<_, _>>().map(Value::Map)
            }
            DataType::Struct(columns) => {
                let nodes = self.match_fields(columns, node);
                let values = columns
                    .list()
                    .iter()
                    .zip(nodes)
                    .map(|(column, node)| {
                        self.convert(column, node.map_or(Found::Nothing, Found::Node), notation)
                    })
                    .collect::<Result<_, _>>();
                values.map(|values| Value::Struct(columns.list(), values))
            }
            kind => return Err(RecordError::misfit(&column.name, node.raw(), kind)),
        };

        // Unmapped fields and errors name their whole path.
        for name in &mut self.unmapped[before..] {
            *name = format!("{}.{name}", column.name).into();
        }
        value.map_err(|mut error| {
            if let RecordError::Misfit { column: inner, .. }
            | RecordError::Required { column: inner } = &mut error
            {
                *inner = format!("{}.{inner}", column.name);
            }
            error
        })
    }

    /// Converts a text. `None` if it does not fit the type.
    fn text(&self, kind: &DataType, text: Cow<'a, str>, notation: Notation) -> Option<Value<'a>> {
        // A number that does not fit never goes to the database, which would round it.
        let is_number = || Number::parse(text.trim()).is_some();
        let is_for_database = match (self.reader, kind) {
            (Reader::File, _) => false,
            (
                _,
                DataType::Timestamp | DataType::LocalTimestamp | DataType::Date | DataType::Time,
            ) if time::is_misread_by_databases(&text) => false,
            // Without an offset, the time zone of the session applies.
            (_, DataType::Timestamp) => {
                !is_number()
                    && time::parse(&text, notation.unit).is_none_or(|parsed| !parsed.has_offset)
            }
            (_, DataType::LocalTimestamp) => match time::parse(&text, notation.unit) {
                Some(parsed) => !is_number() && !parsed.has_offset,
                None => !is_number() && !time::may_have_zone(&text),
            },
            (_, DataType::Date) => {
                let loses_time = time::has_time_of_day(&text) && !notation.rounds;
                !is_number() && time::parse(&text, notation.unit).is_none() && !loses_time
            }
            (Reader::Postgres, DataType::Time) if text == END_OF_DAY => true,
            (_, DataType::Time) => notation.unit.is_none() && !time::may_have_zone(&text),
            (_, DataType::Boolean) => true,
            // PostgreSQL decodes its own hexadecimal format, and would store the characters of any other text.
            (_, DataType::Binary) => text.starts_with("\\x"),
            (_, DataType::List(element)) if element.kind == DataType::Binary => {
                text.contains("\\x") || text == "{}"
            }
            // The numbers in a literal such as `{19.999}` cannot be checked here.
            (_, DataType::List(_) | DataType::Struct(_)) if kind.has_scale() => {
                notation.rounds || text == "{}"
            }
            (_, DataType::VarChar(_) | DataType::VarBytes(_)) | (Reader::Redshift, _) => false,
            (Reader::Postgres, _) => !is_number(),
        };

        if is_for_database {
            return Some(Value::Text(text));
        }
        // RFC 3339 gives a time of day an offset, and that of UTC changes nothing.
        if (self.reader, kind) == (Reader::File, &DataType::Time)
            && let Some(time) = text.strip_suffix('Z').or(text.strip_suffix("+00:00"))
            && time.contains(':')
        {
            return time::parse_time_of_day(time, None).map(Value::Time);
        }
        // "202601" is a month or a date, and hardly a day in the year 2524.
        if *kind == DataType::Date && notation.unit.is_none() && time::is_day_count(&text) {
            return None;
        }
        parse(kind, text, notation)
    }

    fn time(&self, kind: &DataType, time: DateTime) -> Option<Value<'a>> {
        let millis = time.duration_since(EPOCH).as_millis();
        match kind {
            DataType::Timestamp
            | DataType::LocalTimestamp
            | DataType::TimestampNanos
            | DataType::Json => Some(Value::Timestamp(time)),
            DataType::Date => Some(Value::Date(time.date())),
            DataType::BigInt => millis.try_into().ok().map(Value::Integer),
            _ => self.text(kind, format!("{time}Z").into(), Notation::default()),
        }
    }

    /// Converts the whole data of a record, for a column with `metadata: Data`.
    fn data(
        &mut self,
        column: &'a Column,
        record: &'a UserRecord,
    ) -> Result<Value<'a>, RecordError> {
        let data = record.data.as_ref();
        let text = std::str::from_utf8(data).map(Cow::Borrowed);
        let value = match (&column.kind, record.json()) {
            (DataType::Binary, _) => Some(Value::Binary(data.into())),
            (DataType::Text | DataType::VarChar(_) | DataType::VarBytes(_), _) => text
                .ok()
                .and_then(|text| parse(&column.kind, text, Notation::default())),
            (DataType::Json, Err(_)) => Some(Value::Text(
                text.unwrap_or_else(|_| STANDARD.encode_to_string(data).into()),
            )),
            (_, node) => return self.node(column, node?, Notation::default()),
        };
        value.ok_or_else(|| RecordError::misfit(&column.name, "the record", &column.kind))
    }
}

/// The value that a text stands for in a column.
fn parse<'a>(kind: &DataType, text: Cow<'a, str>, notation: Notation) -> Option<Value<'a>> {
    let number = || Number::parse(text.trim());
    let scaled = |scale: u8| {
        let fit = if notation.rounds {
            Number::rounded
        } else {
            Number::scaled
        };
        fit(number()?, scale.into())
    };
    let integer = || {
        text.parse::<i64>()
            .ok()
            .or_else(|| scaled(0)?.try_into().ok())
    };
    let not_finite = || {
        let is_word = !text.contains(|letter: char| letter.is_ascii_digit());
        text.parse::<f32>().ok().filter(|_| is_word)
    };
    Some(match kind {
        DataType::Boolean => Value::Boolean(text.parse().ok()?),
        DataType::SmallInt => Value::Integer(i16::try_from(integer()?).ok()?.into()),
        DataType::Int => Value::Integer(i32::try_from(integer()?).ok()?.into()),
        DataType::BigInt => Value::Integer(integer()?),
        DataType::Float if notation.rounds => {
            let value = text.parse().ok().filter(|value: &f32| value.is_finite());
            Value::Float(value.or_else(not_finite)?)
        }
        DataType::Double if notation.rounds => {
            let value = text.parse().ok().filter(|value: &f64| value.is_finite());
            Value::Double(value.or_else(|| not_finite().map(f64::from))?)
        }
        DataType::Float => Value::Float(number().and_then(Number::to_f32).or_else(not_finite)?),
        DataType::Double => {
            let value = number().and_then(Number::to_f64);
            Value::Double(value.or_else(|| not_finite().map(f64::from))?)
        }
        DataType::Decimal { precision, scale } => {
            let value = scaled(*scale)?;
            let fits = value.unsigned_abs() < 10_u128.checked_pow(u32::from(*precision))?;
            fits.then_some(Value::Decimal(value, *scale))?
        }
        DataType::WideDecimal { scale } => {
            let fits = number()?.fits_scale(*scale) || notation.rounds;
            fits.then_some(Value::Text(text))?
        }
        DataType::VarChar(length) if text.chars().count() > *length => return None,
        DataType::VarBytes(length) if text.len() > *length => return None,
        DataType::Text | DataType::VarChar(_) | DataType::VarBytes(_) | DataType::Json => {
            Value::Text(text)
        }
        DataType::Binary => Value::Binary(bytes(&text, None, notation)?.into()),
        DataType::Fixed(length) => Value::Binary(bytes(&text, Some(*length), notation)?.into()),
        DataType::Date if notation.rounds => {
            Value::Date(time::parse(&text, notation.unit)?.time.date())
        }
        DataType::Date => Value::Date(time::parse_date(&text, notation.unit)?),
        DataType::Time => Value::Time(time::parse_time_of_day(&text, notation.unit)?),
        DataType::Timestamp | DataType::LocalTimestamp => {
            Value::Timestamp(time::parse(&text, notation.unit)?.time)
        }
        DataType::TimestampNanos => {
            let time = time::parse(&text, notation.unit)?.time;
            i64::try_from(time.duration_since(EPOCH).as_nanos()).ok()?;
            Value::Timestamp(time)
        }
        DataType::List(_) | DataType::Map(_) | DataType::Struct(_) => return None,
    })
}

/// Decodes binary data. Also returns `None` for text that is both Base64 and hexadecimal, because a guess could change the bytes.
pub(super) fn bytes(text: &str, length: Option<usize>, notation: Notation) -> Option<Vec<u8>> {
    let fits = |bytes: &Vec<u8>| length.is_none_or(|length| bytes.len() == length);
    let base64 = STANDARD.decode_to_vec(text).ok().filter(fits);
    let is_uuid = length == Some(16) && text.len() == 36;
    let digits = text.replacen('-', "", if is_uuid { 4 } else { 0 });
    let hex = hex::decode(digits).ok().filter(fits);
    match (notation.encoding, base64, hex) {
        // The encoding may be meant for another part of a nested column.
        (_, _, uuid) if is_uuid => uuid,
        (Some(BinaryEncoding::Base64), bytes, _) | (Some(BinaryEncoding::Hex), _, bytes) => bytes,
        (None, Some(_), Some(_)) if !text.is_empty() => None,
        (None, base64, hex) => base64.or(hex),
    }
}
