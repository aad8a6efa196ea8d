//! Reads the change events of Debezium, and turns the row in one into a plain document for the mapping. Pure.
//!
//! A target calls this module, because an event without its schema can only be read with the types of the columns. So filters,
//! transformations and dead letters have the event as Debezium wrote it.
//!
//! Source: <https://debezium.io/documentation/reference/stable/connectors/postgresql.html>

#[cfg(test)]
mod change_event_test;
mod decimal;
mod field_use;
mod filler;
mod placeholder;
mod temporal;
mod value;

use std::collections::{BTreeMap, HashMap};

pub use self::field_use::{FieldUse, FieldUses};
use crate::json::{Kind, Node, Tape, write_string};
use crate::record::UserRecord;
use crate::record_error::{ChangeError, RecordError};

/// What an event does to its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// An insert, or a row of a snapshot.
    Create,
    Update,
    Delete,
}

/// The envelope of one changed row.
#[derive(Debug)]
pub struct ChangeEvent<'a> {
    pub kind: ChangeKind,
    record: &'a UserRecord,
    /// The row after the change, or the one that is deleted.
    row: Node<'a>,
    /// The row before an update, if the database has logged it.
    former_row: Option<Node<'a>>,
    /// The schema of the row, if the event has one.
    schema: Option<Node<'a>>,
}

/// The row of an event.
#[derive(Debug)]
pub struct ChangedRow {
    /// A document with the fields of the row, and the metadata of the event.
    pub record: UserRecord,
    /// The first field that the document lacks, because the event has only a placeholder for its unchanged value.
    pub unchanged: Option<String>,
}

/// An old row of which the event does not show whether its key is real.
#[derive(Debug)]
pub struct DoubtfulKey {
    /// The field of the key that may be a filler.
    pub field: String,
    /// The fields that the source's key is among. A row that has their values is the right one.
    pub candidates: Vec<String>,
}

impl From<DoubtfulKey> for RecordError {
    fn from(doubt: DoubtfulKey) -> Self {
        ChangeError::FillerInKey(doubt.field).into()
    }
}

impl<'a> ChangeEvent<'a> {
    pub fn parse(record: &'a UserRecord) -> Result<Self, RecordError> {
        let root = record.object()?;
        let envelope = payload(root);
        let operation = envelope.get("op").and_then(Node::text);
        let kind = match operation.as_deref() {
            Some("c" | "r") => ChangeKind::Create,
            Some("u") => ChangeKind::Update,
            Some("d") => ChangeKind::Delete,
            Some("t") => return Err(ChangeError::Truncate.into()),
            _ => return Err(ChangeError::NoEnvelope.into()),
        };

        let image = match kind {
            ChangeKind::Delete => "before",
            ChangeKind::Create | ChangeKind::Update => "after",
        };
        let object = |name| {
            let found = envelope.get(name);
            found.filter(|row| row.kind() == Kind::Object)
        };
        let schemas = root.get("schema").map(field_schemas);
        Ok(Self {
            kind,
            record,
            row: object(image).ok_or(ChangeError::NoRow(image))?,
            former_row: object("before").filter(|_| kind == ChangeKind::Update),
            schema: schemas.and_then(|schemas| schemas.get(image).copied()),
        })
    }

    /// The row after the change, or the one that is deleted. Only the key of a deleted row is certain: for other columns, Debezium
    /// may write zeros and empty strings.
    pub fn row(&self, uses: &FieldUses) -> Result<ChangedRow, RecordError> {
        self.convert(self.row, uses)
    }

    /// The row before an update, if the event has it.
    pub fn former_row(&self, uses: &FieldUses) -> Result<Option<ChangedRow>, RecordError> {
        self.former_row
            .map(|row| self.convert(row, uses))
            .transpose()
    }

    /// The fields of the event's own key, each with its JSON text. Only the partition key can have them: Debezium Server writes the key
    /// there as a JSON object.
    fn own_key(&self) -> BTreeMap<String, String> {
        let data = self
            .record
            .partition_key
            .as_deref()
            .unwrap_or_default()
            .as_bytes();
        let Ok(tape) = Tape::parse(data) else {
            return BTreeMap::new();
        };
        let root = tape.root(data);
        let has_schema = root.get("schema").is_some();
        let key = if has_schema { payload(root) } else { root };
        key.fields()
            .map(|(name, node)| (name.into_owned(), node.raw().to_owned()))
            .collect()
    }

    /// Rejects the event if its own key has a field that `key` lacks, because two rows of the source could then share a row of the
    /// target.
    pub fn check_key(&self, key: &FieldUses) -> Result<(), ChangeError> {
        if key.takes_partition_key() {
            return Ok(());
        }
        let mut names = self.own_key().into_keys();
        match names.find(|name| key.of(name).is_none() && self.row.get(name).is_some()) {
            Some(name) => Err(ChangeError::OtherKey(name)),
            None => Ok(()),
        }
    }

    /// Fails if the old row may be logged with another key than `key`, because deleting that key could hit another row or none. That
    /// is so if a field of `key` may be a filler, while any other field could belong to the logged key.
    pub fn check_old_key(&self, key: &FieldUses) -> Result<(), DoubtfulKey> {
        let deleted = (self.kind == ChangeKind::Delete).then_some(self.row);
        let schemas = self.schema.map(field_schemas).unwrap_or_default();
        let own_key = self.own_key();
        let mut fillers_in_key = Vec::new();
        let mut candidates = Vec::new();
        // Debezium takes the key of a deletion from the old row, so that key has fillers too if other fields were logged instead.
        let mut trusts_own_key = true;
        for (name, node) in deleted
            .or(self.former_row)
            .into_iter()
            .flat_map(Node::fields)
        {
            let schema = schemas.get(&*name).copied();
            if filler::shows_whole_row(node, schema) {
                return Ok(());
            }
            let is_in_own_key = own_key.get(&*name).is_some_and(|value| value == node.raw());
            if !filler::may_be_filler(node, schema) {
                trusts_own_key &= own_key.contains_key(&*name);
            } else if key.of(&name).is_some() {
                fillers_in_key.push((name.to_string(), is_in_own_key));
            }
            if filler::may_be_key(node, schema) {
                candidates.push(name.into_owned());
            }
        }
        let doubtful = fillers_in_key
            .into_iter()
            .filter(|(_, is_in_own_key)| !(trusts_own_key && *is_in_own_key))
            .map(|(name, _)| name)
            .find(|name| candidates.iter().any(|other| other != name));
        match doubtful {
            Some(field) => Err(DoubtfulKey { field, candidates }),
            None => Ok(()),
        }
    }

    fn convert(&self, row: Node<'_>, uses: &FieldUses) -> Result<ChangedRow, RecordError> {
        let schemas = self.schema.map(field_schemas).unwrap_or_default();
        let mut unchanged = None;
        let mut document = vec![b'{'];
        for (name, node) in row.fields() {
            let reading = uses.of(&name);
            if reading.is_some() && placeholder::is_placeholder(node) {
                if uses.takes_whole_row() {
                    return Err(ChangeError::UnchangedInDocument(name.into_owned()).into());
                }
                unchanged.get_or_insert_with(|| name.into_owned());
                continue;
            }

            write_string(&name, &mut document);
            document.push(b':');
            match reading {
                Some(reading) => {
                    let schema = schemas.get(&*name).copied();
                    value::write(node, schema, reading, &mut document).map_err(|problem| {
                        let field = name.into_owned();
                        ChangeError::Value { field, problem }
                    })?;
                }
                // The mapping counts the fields without a column.
                None => document.extend_from_slice(b"null"),
            }
            document.push(b',');
        }
        document.pop_if(|last| *last == b',');
        document.push(b'}');

        let event = self.record;
        let record = UserRecord {
            shard: event.shard.clone(),
            sequence_number: event.sequence_number.clone(),
            part: event.part,
            approximate_arrival_timestamp: event.approximate_arrival_timestamp,
            partition_key: event.partition_key.clone(),
            data: document.into(),
            ..UserRecord::default()
        };
        Ok(ChangedRow { record, unchanged })
    }
}

/// Whether a document is a message of Debezium about no row: a tombstone with a schema, a heartbeat, the boundary of a
/// transaction, a change of the schema, or a logical decoding message.
///
/// A flattened row must be rejected and not skipped, also if its columns have the names of these members.
pub(crate) fn is_notice(root: Node<'_>) -> bool {
    let has_schema = root.get("schema").is_some() && root.fields().count() == 2;
    let message = if has_schema { payload(root) } else { root };
    let has = |name| message.get(name).is_some();
    let has_source = message
        .get("source")
        .is_some_and(|source| source.kind() == Kind::Object);
    if let Some(operation) = message.get("op") {
        return operation.raw() == r#""m""# && has_source;
    }
    let status = message.get("status").and_then(Node::text);
    let is_tombstone = has_schema && message.kind() == Kind::Null;
    let is_heartbeat = has("ts_ms") && message.fields().count() == 1;
    let is_boundary = matches!(status.as_deref(), Some("BEGIN" | "END")) && has("event_count");
    let is_schema_change = has("ddl") && has_source;
    is_tombstone || is_heartbeat || is_boundary || is_schema_change
}

/// The message, without the schema that the JSON converter of Kafka Connect may have put beside it.
fn payload(root: Node<'_>) -> Node<'_> {
    root.get("payload").unwrap_or(root)
}

/// The schemas of the fields of a struct, by their names.
fn field_schemas(schema: Node<'_>) -> HashMap<String, Node<'_>> {
    let fields = schema.get("fields").into_iter().flat_map(Node::elements);
    fields
        .filter_map(|field| Some((field.get("field")?.text()?.into_owned(), field)))
        .collect()
}
