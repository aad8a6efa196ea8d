//! Turns a change record that Amazon `DynamoDB` has written to a stream into the item, without the tags of its types.
//!
//! Source: <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/kds.html>

use std::collections::HashSet;

use anabranch_wire::Blob;
use base64_simd::STANDARD;
use bytes::Bytes;

use crate::json::{Document, Kind, Node, Tape, write_string};
use crate::record::CHANGE_FIELD;
use crate::record_error::RecordError::{self, NotDynamoDb};

/// `DynamoDB` allows 32 levels below an attribute.
const DEPTH_MAX: usize = 40;

pub(super) fn rows(envelopes: &[Bytes]) -> Result<Vec<Blob>, RecordError> {
    let rows = envelopes.iter().map(|data| {
        let parsed = Document::parse(data.clone()).map_err(RecordError::NotJson)?;
        row(parsed.root()).map(Blob::from)
    });
    rows.collect()
}

/// The item after the change, or the one that was removed. An attribute that the change has removed is `null`.
fn row(record: Node<'_>) -> Result<Vec<u8>, RecordError> {
    let change = record.get("dynamodb");
    let part = |name| change?.get(name).filter(|it| it.kind() == Kind::Object);
    let event = record.get("eventName");
    let item = match event.and_then(Node::text).as_deref() {
        Some("INSERT" | "MODIFY") => part("NewImage").ok_or(NotDynamoDb("it lacks NewImage"))?,
        Some("REMOVE") => part("OldImage")
            .or(part("Keys"))
            .ok_or(NotDynamoDb("it lacks Keys"))?,
        _ => {
            return Err(NotDynamoDb(
                "it needs the eventName INSERT, MODIFY or REMOVE",
            ));
        }
    };

    let mut text = vec![b'{'];
    let mut names = HashSet::new();
    for (image, has_values) in [
        (Some(item), true),
        (part("Keys"), true),
        (part("OldImage"), false),
    ] {
        for (name, value) in image.into_iter().flat_map(Node::fields) {
            if name == CHANGE_FIELD {
                return Err(NotDynamoDb(
                    "it has an attribute __change, which is the name for the change",
                ));
            }
            if !names.insert(name.clone()) {
                continue;
            }
            write_name(&name, &mut text);
            if has_values {
                write_value(value, 0, &mut text)
                    .ok_or(NotDynamoDb("an attribute has no valid type and value"))?;
            } else {
                text.extend_from_slice(b"null");
            }
            text.push(b',');
        }
    }

    write_name(CHANGE_FIELD, &mut text);
    text.push(b'{');
    let time = change.and_then(|it| it.get("ApproximateCreationDateTime"));
    for (name, value) in [
        ("event", event),
        ("time", time),
        ("table", record.get("tableName")),
    ] {
        write_name(name, &mut text);
        text.extend_from_slice(value.map_or("null".into(), Node::line).as_bytes());
        text.push(b',');
    }
    close(b'}', &mut text);
    text.push(b'}');
    Ok(text)
}

fn write_value(tagged: Node<'_>, depth: usize, text: &mut Vec<u8>) -> Option<()> {
    let (tag, value) = tagged.fields().next().filter(|_| depth < DEPTH_MAX)?;
    match (&*tag, value.kind()) {
        ("M", Kind::Object) => {
            text.push(b'{');
            for (name, field) in value.fields() {
                write_name(&name, text);
                write_value(field, depth + 1, text)?;
                text.push(b',');
            }
            close(b'}', text);
        }
        ("L" | "SS" | "NS" | "BS", Kind::List) => {
            text.push(b'[');
            for element in value.elements() {
                match &*tag {
                    "L" => write_value(element, depth + 1, text)?,
                    set => write_scalar(&set[..1], element, text)?,
                }
                text.push(b',');
            }
            close(b']', text);
        }
        _ => write_scalar(&tag, value, text)?,
    }
    Some(())
}

fn write_scalar(tag: &str, value: Node<'_>, text: &mut Vec<u8>) -> Option<()> {
    match (tag, value.kind()) {
        ("S", Kind::String) | ("BOOL", Kind::True | Kind::False) => value.write_line(text),
        ("NULL", Kind::True) => text.extend_from_slice(b"null"),
        ("N", Kind::String) => {
            let digits = value.text()?;
            let digits = digits.as_bytes();
            let is_number = Tape::parse(digits).ok()?.root(digits).kind() == Kind::Number;
            is_number.then(|| text.extend_from_slice(digits))?;
        }
        // In a stream of Kinesis, binary values are in Base64 twice.
        ("B", Kind::String) => {
            let once = STANDARD.decode_to_vec(value.text()?.as_bytes()).ok()?;
            STANDARD.check(&once).ok()?;
            write_string(str::from_utf8(&once).ok()?, text);
        }
        _ => return None,
    }
    Some(())
}

fn write_name(name: &str, text: &mut Vec<u8>) {
    write_string(name, text);
    text.push(b':');
}

fn close(bracket: u8, text: &mut Vec<u8>) {
    text.pop_if(|last| *last == b',');
    text.push(bracket);
}
