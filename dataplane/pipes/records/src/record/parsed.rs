//! Reads the data of a user record as JSON. The data is parsed at most once, by the first caller that needs it.

use std::borrow::Cow;
use std::sync::OnceLock;

use super::UserRecord;
use crate::json::{Document, JsonError, Kind, Node};
use crate::record_error::RecordError;

/// The cached result of parsing the data of a user record.
#[derive(Clone, Debug, Default)]
pub struct Parsed(OnceLock<Result<Document, JsonError>>);

impl Parsed {
    pub fn memory_bytes(&self) -> usize {
        let document = self.0.get().and_then(|parsed| parsed.as_ref().ok());
        document.map_or(0, Document::memory_bytes)
    }
}

impl UserRecord {
    pub fn json(&self) -> Result<Node<'_>, RecordError> {
        let parse = || Document::parse(self.data.0.clone());
        match self.parsed.0.get_or_init(parse) {
            Ok(document) => Ok(document.root()),
            Err(error) => Err(RecordError::NotJson(*error)),
        }
    }

    /// Whether the record has no document: its data is empty, white space, or the `null` of a tombstone.
    pub fn is_blank(&self) -> bool {
        is_blank(self.data.as_ref())
    }

    pub fn object(&self) -> Result<Node<'_>, RecordError> {
        let node = self.json()?;
        let is_object = node.kind() == Kind::Object;
        is_object.then_some(node).ok_or(RecordError::NotObject)
    }

    /// The JSON object on one line, with its numbers and strings as they were written.
    pub fn line(&self) -> Result<Cow<'_, [u8]>, RecordError> {
        Ok(self.object()?.line_bytes())
    }
}

/// See [`UserRecord::is_blank`].
pub fn is_blank(data: &[u8]) -> bool {
    matches!(data.trim_ascii(), b"" | b"null")
}
