//! Reads what `put` takes from JSON: a record as another command prints it, and a partition key in a field.

use std::borrow::Cow;

use anabranch_pipes_records::Parsed;
use anabranch_pipes_records::json::{Document, Kind, Node};
use anabranch_pipes_records::mapping::FieldPath;
use anabranch_wire::Blob;
use anabranch_wire::content::{EXPANDED_BYTES_MAX, Expander};

/// A line that `tail`, `get`, `records` or `queue receive` prints with `--output json`.
#[derive(Debug)]
pub(super) struct PrintedRecord {
    pub(super) partition_key: Option<String>,
    pub(super) data: Vec<u8>,
    /// Whether `data` is only the beginning of the record.
    pub(super) is_truncated: bool,
    /// Whether `data` is the JSON that the format of a stream has made of the record.
    pub(super) is_decoded: bool,
}

impl PrintedRecord {
    /// `None` unless the line is an object with exactly one of `data` and `dataBase64`, and with a valid key or none. `records`
    /// prints the names of the API instead: `Data`, which is Base64, and `PartitionKey`.
    pub(super) fn parse(line: Vec<u8>) -> Option<Self> {
        let document = Document::parse(line.into()).ok()?;
        let member = |name: &str| {
            document
                .root()
                .get(name)
                .filter(|value| value.kind() != Kind::Null)
        };
        let data = match (member("data"), member("dataBase64"), member("Data")) {
            (Some(text), None, _) => text.text()?.into_owned().into_bytes(),
            (None, Some(base64), _) | (None, None, Some(base64)) => base64_simd::STANDARD
                .decode_to_vec(base64.text()?.as_bytes())
                .ok()?,
            _ => return None,
        };
        let partition_key = match member("partitionKey").or_else(|| member("PartitionKey")) {
            Some(key) => Some(as_key(key)?),
            None => None,
        };
        let truncation = member("isTruncated").or_else(|| member("IsTruncated"));
        let encodings = member("encodings").or_else(|| member("Encodings"));
        let mut encodings = encodings
            .into_iter()
            .flat_map(Node::elements)
            .filter_map(Node::text);
        Some(Self {
            is_decoded: encodings
                .any(|name| matches!(&*name, "Avro" | "Protobuf" | "Glue" | "Confluent")),
            partition_key,
            data,
            is_truncated: truncation.is_some_and(|value| value.kind() == Kind::True),
        })
    }
}

/// Whether `line` has the members that only a printed record has together.
pub(super) fn is_printed_record(line: &[u8]) -> bool {
    Document::parse(line.to_vec().into()).is_ok_and(|document| {
        let has = |name: &str| document.root().get(name).is_some();
        let has_origin =
            (has("shardId") && has("sequenceNumber")) || (has("recordId") && has("receiveCount"));
        (has_origin && (has("data") || has("dataBase64")))
            || (has("ShardId") && has("SequenceNumber") && has("Data"))
    })
}

/// Why a record has no key in its field.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NoKey {
    #[error("it is not one valid JSON document; `jq -c .` puts each document on one line")]
    NotJson,
    #[error("it is a list; `jq -c '.[]'` puts each item on one line")]
    List,
    #[error("it lacks the field; write a path such as id or user.id")]
    Missing,
    #[error("the field is null, empty, a list or an object")]
    Unusable,
}

/// The key at `path`, which is written as in the mapping of a pipe. The data may be compressed.
pub(super) fn key_in_field(data: &Blob, path: &str) -> Result<String, NoKey> {
    let content = Expander::new(EXPANDED_BYTES_MAX).content(&data.0);
    let document = Document::parse(content.data).map_err(|_| NoKey::NotJson)?;
    match FieldPath::new(path).find(document.root(), &Parsed::default()) {
        Some(value) => as_key(value).ok_or(NoKey::Unusable),
        None if document.root().kind() == Kind::List => Err(NoKey::List),
        None => Err(NoKey::Missing),
    }
}

/// A number keeps its digits, however many they are.
fn as_key(value: Node<'_>) -> Option<String> {
    match value.kind() {
        Kind::String => value
            .text()
            .map(Cow::into_owned)
            .filter(|key| !key.is_empty()),
        Kind::Number | Kind::True | Kind::False => Some(value.raw().to_owned()),
        Kind::Null | Kind::List | Kind::Object => None,
    }
}
