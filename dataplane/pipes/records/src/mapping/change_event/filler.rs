//! Recognizes what Debezium writes in an old row for a column that the database has not logged: `null` if the column is optional,
//! and otherwise its default or the zero of its type.

use super::placeholder::is_placeholder;
use crate::json::{Kind, Node};

/// The zeros that are strings: of text, JSON, a decimal in Base64, an interval, and times with a zone.
const ZEROS: [&str; 8] = [
    "",
    "{}",
    "AA==",
    "P0Y0M0DT0H0M0S",
    "00:00:00Z",
    "1970-01-01T00:00:00Z",
    "1970-01-01T00:00:00.000Z",
    "1970-01-01T00:00:00.000000Z",
];

/// Whether the value may stand for a column that was not logged.
pub(super) fn may_be_filler(node: Node<'_>, schema: Option<Node<'_>>) -> bool {
    let default = schema.and_then(|schema| schema.get("default"));
    node.kind() == Kind::Null
        || is_placeholder(node)
        || default.is_some_and(|default| default.raw() == node.raw())
        || (!is_optional(schema) && is_zero(node))
}

/// Whether the value shows that the whole row was logged. No optional column is part of a primary key.
pub(super) fn shows_whole_row(node: Node<'_>, schema: Option<Node<'_>>) -> bool {
    is_optional(schema) && !may_be_filler(node, schema)
}

/// Whether the value could belong to a primary key.
pub(super) fn may_be_key(node: Node<'_>, schema: Option<Node<'_>>) -> bool {
    node.kind() != Kind::Null && !is_placeholder(node) && !is_optional(schema)
}

fn is_optional(schema: Option<Node<'_>>) -> bool {
    let optional = schema.and_then(|schema| schema.get("optional"));
    optional.is_some_and(|optional| optional.raw() == "true")
}

fn is_zero(node: Node<'_>) -> bool {
    match node.kind() {
        Kind::List => node.elements().next().is_none(),
        // A decimal without a fixed scale has its digits in `value`.
        Kind::Object => node.get("value").map_or_else(
            || node.fields().next().is_none(),
            |digits| digits.text().is_some_and(|text| is_zero_text(&text)),
        ),
        Kind::String => node.text().is_some_and(|text| is_zero_text(&text)),
        _ => node.raw() == "false" || is_zero_text(node.raw()),
    }
}

fn is_zero_text(text: &str) -> bool {
    let is_zero_number = text
        .split_once('.')
        .map_or(text == "0", |(whole, fraction)| {
            whole == "0" && fraction.bytes().all(|digit| digit == b'0')
        });
    is_zero_number || ZEROS.contains(&text)
}
