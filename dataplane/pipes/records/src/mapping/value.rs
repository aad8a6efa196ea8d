//! The value of a column, and its JSON form for databases.

use std::borrow::Cow;
use std::io::Write as _;

use jiff::civil::{Date, DateTime, Time};

use super::Column;
use crate::json::{Node, write_string};

#[derive(Clone, Debug)]
pub enum Value<'a> {
    /// The document has no such field. A database uses the default of the column.
    Missing,
    Null,
    Boolean(bool),
    Integer(i64),
    Float(f32),
    Double(f64),
    /// The number times `10^scale`, and the scale.
    Decimal(i128, u8),
    Text(Cow<'a, str>),
    Binary(Cow<'a, [u8]>),
    Date(Date),
    Time(Time),
    /// A time in UTC.
    Timestamp(DateTime),
    /// A value as it is written in the document.
    Json(Node<'a>),
    List(Vec<Self>),
    /// Keys with their values.
    Map(Vec<[Self; 2]>),
    Struct(&'a [Column], Vec<Self>),
}

impl Value<'_> {
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Missing | Self::Null)
    }

    /// Says only which fields the value has, at any depth, so that it can outlive its document.
    pub fn outline(&self) -> Value<'static> {
        let outlines = |values: &[Self]| values.iter().map(Self::outline).collect();
        match self {
            Self::Missing => Value::Missing,
            Self::Struct(_, values) => Value::Struct(&[], outlines(values)),
            Self::List(values) if values.iter().any(Self::has_fields) => {
                Value::List(outlines(values))
            }
            _ => Value::Null,
        }
    }

    /// Whether it is a struct, or a list with one.
    pub fn has_fields(&self) -> bool {
        match self {
            Self::Struct(..) => true,
            Self::List(values) => values.iter().any(Self::has_fields),
            _ => false,
        }
    }

    /// Appends the value in the JSON form that PostgreSQL and Redshift read.
    pub fn write_json(&self, output: &mut Vec<u8>) {
        let written = match self {
            Self::Missing | Self::Null => write!(output, "null"),
            Self::Boolean(value) => write!(output, "{value}"),
            Self::Integer(value) => write!(output, "{value}"),
            Self::Float(value) if value.is_finite() => write!(output, "{value:?}"),
            Self::Double(value) if value.is_finite() => write!(output, "{value:?}"),
            Self::Float(value) => write!(output, "\"{}\"", not_finite(f64::from(*value))),
            Self::Double(value) => write!(output, "\"{}\"", not_finite(*value)),
            Self::Decimal(value, 0) => write!(output, "{value}"),
            Self::Decimal(value, scale) => {
                let size = value.unsigned_abs();
                let unit = 10_u128.pow(u32::from(*scale));
                let sign = if *value < 0 { "-" } else { "" };
                let width = usize::from(*scale);
                write!(output, "{sign}{}.{:0width$}", size / unit, size % unit)
            }
            Self::Text(text) => return write_string(text, output),
            Self::Binary(bytes) => write!(output, "\"\\\\x{}\"", hex::encode(bytes)),
            Self::Date(date) => write!(output, "\"{date}\""),
            Self::Time(time) => write!(output, "\"{time:.6}\""),
            Self::Timestamp(time) => write!(output, "\"{time:.6}Z\""),
            Self::Json(node) => return node.write_line(output),
            Self::List(values) => return write_all(*b"[]", values, output, Self::write_json),
            Self::Map(entries) => {
                return write_all(*b"{}", entries, output, |[key, value], output| {
                    key.write_json(output);
                    output.push(b':');
                    value.write_json(output);
                });
            }
            Self::Struct(columns, values) => return write_object(columns, values, output),
        };
        written.expect("a vector takes everything");
    }
}

/// Appends a JSON object, without the missing values.
pub(super) fn write_object(columns: &[Column], values: &[Value<'_>], output: &mut Vec<u8>) {
    let fields = columns
        .iter()
        .zip(values)
        .filter(|(_, value)| !matches!(value, Value::Missing));
    write_all(*b"{}", fields, output, |(column, value), output| {
        write_string(&column.name, output);
        output.push(b':');
        value.write_json(output);
    });
}

fn write_all<T>(
    [opening, closing]: [u8; 2],
    items: impl IntoIterator<Item = T>,
    output: &mut Vec<u8>,
    write: impl Fn(T, &mut Vec<u8>),
) {
    output.push(opening);
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            output.push(b',');
        }
        write(item, output);
    }
    output.push(closing);
}

fn not_finite(value: f64) -> &'static str {
    match (value.is_nan(), value > 0.0) {
        (true, _) => "NaN",
        (false, true) => "Infinity",
        (false, false) => "-Infinity",
    }
}
