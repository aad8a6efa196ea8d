//! Writes one value of a changed row as plain JSON.
//!
//! **Invariant:** a value that could have two meanings is rejected. For example, `"1234"` is also a decimal in Base64, and the size
//! of a timestamp near 1970 does not tell its unit.

use anabranch_crds::pipe::BinaryEncoding;
use base64_simd::STANDARD;

use super::decimal;
use super::field_use::{FieldUse, Reading};
use super::temporal::{NEGATIVE_INFINITE_TEXT, Temporal, has_far_year};
use crate::json::{Document, Kind, Node, write_string};
use crate::mapping::convert::bytes;
use crate::mapping::{Notation, Value};
use crate::record_error::ValueProblem;

const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
const VARIABLE_SCALE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";
const JSON: &str = "io.debezium.data.Json";
const BITS: &str = "io.debezium.data.Bits";
/// The most lists within each other. The arrays of PostgreSQL have no more dimensions.
const DEPTH_MAX: usize = 6;

/// What takes the place of a value.
enum Plain {
    Same,
    Json(String),
    Text(String),
    Binary(Vec<u8>),
}

pub(super) fn write(
    node: Node<'_>,
    schema: Option<Node<'_>>,
    reading: Reading,
    output: &mut Vec<u8>,
) -> Result<(), ValueProblem> {
    write_nested(node, schema, reading, DEPTH_MAX, output)
}

fn write_nested(
    node: Node<'_>,
    schema: Option<Node<'_>>,
    reading: Reading,
    depth_left: usize,
    output: &mut Vec<u8>,
) -> Result<(), ValueProblem> {
    if node.kind() == Kind::List {
        let inner_depth = depth_left.checked_sub(1).ok_or(ValueProblem::Malformed)?;
        let items = schema.and_then(|schema| schema.get("items"));
        output.push(b'[');
        for element in node.elements() {
            write_nested(element, items, reading, inner_depth, output)?;
            output.push(b',');
        }
        output.pop_if(|last| *last == b',');
        output.push(b']');
        return Ok(());
    }

    match plain(node, schema, reading)? {
        Plain::Same => node.write_line(output),
        Plain::Json(json) => output.extend_from_slice(json.as_bytes()),
        Plain::Text(text) => write_string(&text, output),
        Plain::Binary(data) => Value::Binary(data.into()).write_json(output),
    }
    Ok(())
}

fn plain(
    node: Node<'_>,
    schema: Option<Node<'_>>,
    reading: Reading,
) -> Result<Plain, ValueProblem> {
    let converted = match (node.kind(), schema) {
        (Kind::Null, _) => Plain::Same,
        (_, Some(schema)) => by_schema(node, schema, reading)?,
        (_, None) => by_column(node, reading)?,
    };
    if !matches!(converted, Plain::Same) {
        return Ok(converted);
    }

    match (reading.usage, node.text()) {
        // PostgreSQL would take the number for seconds.
        (FieldUse::Interval, None) if node.kind() == Kind::Number => Err(ValueProblem::Interval),
        (FieldUse::Timestamp, Some(text)) if text == NEGATIVE_INFINITE_TEXT => {
            Ok(Plain::Text("-infinity".to_owned()))
        }
        (FieldUse::Date | FieldUse::Timestamp, Some(text)) if has_far_year(&text) => {
            Err(ValueProblem::Year)
        }
        (FieldUse::Number, Some(text)) => Ok(match &*text {
            "POSITIVE_INFINITY" => Plain::Text("Infinity".to_owned()),
            "NEGATIVE_INFINITY" => Plain::Text("-Infinity".to_owned()),
            _ => Plain::Same,
        }),
        // `hstore.handling.mode` decides whether the object is in a string.
        (FieldUse::Hstore, Some(text)) => {
            let parsed = Document::parse(text.into_owned().into());
            Ok(parsed.map_or(Plain::Same, |document| hstore(document.root())))
        }
        (FieldUse::Hstore, None) => Ok(hstore(node)),
        // With `binary.handling.mode`, even the schema says only that this is a string.
        (FieldUse::Binary, Some(text)) => bytes(&text, None, reading.notation)
            .map(Plain::Binary)
            .ok_or(ValueProblem::NoEncoding),
        _ => Ok(Plain::Same),
    }
}

fn by_schema(node: Node<'_>, schema: Node<'_>, reading: Reading) -> Result<Plain, ValueProblem> {
    let usage = reading.usage;
    let property = |name| schema.get(name).and_then(Node::text).unwrap_or_default();
    let name = property("name");
    if let Some(temporal) = Temporal::named(&name) {
        return time(node, temporal);
    }

    let parameter = |name| schema.get("parameters")?.get(name);
    match &*name {
        // The JSON converter writes a number with `decimal.format=NUMERIC`.
        DECIMAL if node.kind() == Kind::Number => Ok(Plain::Same),
        DECIMAL => decimal::number(Some(node), parameter("scale")).map(Plain::Json),
        VARIABLE_SCALE_DECIMAL => variable_scale_decimal(node),
        JSON if usage == FieldUse::Document => {
            let text = node.text().ok_or(ValueProblem::Malformed)?;
            let parsed = Document::parse(text.into_owned().into());
            let document = parsed.map_err(|_| ValueProblem::Malformed)?;
            let is_scalar = !matches!(document.root().kind(), Kind::Object | Kind::List);
            if is_scalar && reading.keeps_json_scalars {
                return Ok(Plain::Same);
            }
            Ok(Plain::Json(document.root().line().into_owned()))
        }
        BITS if usage != FieldUse::Binary => Err(ValueProblem::Binary),
        _ if property("type") == "bytes" => binary(node, usage),
        _ => Ok(Plain::Same),
    }
}

/// Reads a value without a schema, by the type of its column.
fn by_column(node: Node<'_>, reading: Reading) -> Result<Plain, ValueProblem> {
    let unit = reading.notation.unit.ok_or(ValueProblem::NoUnit);
    match (reading.usage, node.kind()) {
        (FieldUse::Document, _) => Err(ValueProblem::NoSchema),
        (FieldUse::Number, Kind::Object) => variable_scale_decimal(node),
        (FieldUse::Number, Kind::String) if is_base64(node) => Err(ValueProblem::NoScale),
        (FieldUse::Date, Kind::Number) if unit.is_err() => time(node, Temporal::Date),
        (FieldUse::TimeOfDay, Kind::Number) => time(node, Temporal::TimeOfDay(unit?)),
        (FieldUse::Timestamp, Kind::Number) => time(node, Temporal::Timestamp(unit?)),
        _ => Ok(Plain::Same),
    }
}

/// Writes an object of strings in the syntax of `hstore`. The database judges any other value.
fn hstore(node: Node<'_>) -> Plain {
    if node.kind() != Kind::Object {
        return Plain::Same;
    }
    let quote = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let pairs: Option<Vec<String>> = node
        .fields()
        .map(|(name, value)| match value.kind() {
            Kind::Null => Some(format!("{}=>NULL", quote(&name))),
            _ => Some(format!("{}=>{}", quote(&name), quote(&value.text()?))),
        })
        .collect();
    pairs.map_or(Plain::Same, |pairs| Plain::Text(pairs.join(",")))
}

fn time(node: Node<'_>, temporal: Temporal) -> Result<Plain, ValueProblem> {
    let count = node.raw().parse().map_err(|_| ValueProblem::Malformed)?;
    temporal.text(count).map(Plain::Text)
}

fn variable_scale_decimal(node: Node<'_>) -> Result<Plain, ValueProblem> {
    decimal::number(node.get("value"), node.get("scale")).map(Plain::Json)
}

/// Reads a value of the type `bytes`. In text and in documents, it stays in Base64.
fn binary(node: Node<'_>, usage: FieldUse) -> Result<Plain, ValueProblem> {
    let base64 = Notation {
        encoding: Some(BinaryEncoding::Base64),
        ..Notation::default()
    };
    match usage {
        FieldUse::Text | FieldUse::Document => Ok(Plain::Same),
        FieldUse::Binary => node
            .text()
            .and_then(|text| bytes(&text, None, base64))
            .map(Plain::Binary)
            .ok_or(ValueProblem::Malformed),
        _ => Err(ValueProblem::Binary),
    }
}

/// `Infinity` is valid Base64, and is how Debezium writes an infinite number.
fn is_base64(node: Node<'_>) -> bool {
    node.text()
        .is_some_and(|text| text != "Infinity" && STANDARD.check(text.as_bytes()).is_ok())
}
