//! The data of a user record as JSON. It is parsed at most once, by whatever needs it first.

use std::borrow::Cow;
use std::sync::OnceLock;

use super::RecordError;
use crate::batch::UserRecord;
use crate::json::{Document, JsonError, Kind, Node};

#[derive(Clone, Debug, Default)]
pub(crate) struct Parsed(OnceLock<Result<Document, JsonError>>);

impl Parsed {
    pub(crate) fn memory_bytes(&self) -> usize {
        let document = self.0.get().and_then(|it| it.as_ref().ok());
        document.map_or(0, Document::memory_bytes)
    }
}

impl UserRecord {
    pub(crate) fn json(&self) -> Result<Node<'_>, RecordError> {
        let parse = || Document::parse(self.data.0.clone());
        match self.parsed.0.get_or_init(parse) {
            Ok(document) => Ok(document.root()),
            Err(error) => Err(RecordError::NotJson(*error)),
        }
    }

    /// Whether it has no document: it is empty, white space, or the `null` of a tombstone.
    pub(crate) fn is_blank(&self) -> bool {
        is_blank(self.data.as_ref())
    }

    pub(crate) fn object(&self) -> Result<Node<'_>, RecordError> {
        let node = self.json()?;
        let is_object = node.kind() == Kind::Object;
        is_object.then_some(node).ok_or(RecordError::NotObject)
    }

    /// The JSON object on one line, with its numbers and strings as they were written.
    pub(crate) fn line(&self) -> Result<Cow<'_, [u8]>, RecordError> {
        Ok(self.object()?.line_bytes())
    }

    /// A record that arrived at 2026-01-02T00:00:00Z.
    #[cfg(test)]
    pub(crate) fn of(data: impl AsRef<[u8]>) -> Self {
        Self {
            shard: "shardId-000000000000".into(),
            sequence_number: "1".into(),
            partition_key: Some("key".into()),
            approximate_arrival_timestamp: Some(anabranch_wire::Timestamp(1_767_312_000_000)),
            data: data.as_ref().to_vec().into(),
            ..Self::default()
        }
    }
}

/// See [`UserRecord::is_blank`].
pub(crate) fn is_blank(data: &[u8]) -> bool {
    matches!(data.trim_ascii(), b"" | b"null")
}
