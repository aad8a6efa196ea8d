//! Reads the data of a user record as JSON. The data is parsed at most once, by the first caller that needs it.

use std::borrow::Cow;
use std::sync::OnceLock;

use super::UserRecord;
use crate::json::{Document, JsonError, Kind, Node};
use crate::record_error::RecordError;

/// The cached result of parsing the data of a user record.
#[derive(Clone, Debug, Default)]
pub struct Parsed {
    document: OnceLock<Result<Document, JsonError>>,
    embedded: OnceLock<Box<Embedded>>,
}

/// A string of the document that a path has entered. These form a list, which can grow while others borrow from it.
#[derive(Clone, Debug)]
struct Embedded {
    /// The string as it is written, with its quotes and escapes.
    written: String,
    document: Option<Document>,
    next: OnceLock<Box<Self>>,
}

impl Parsed {
    pub fn memory_bytes(&self) -> usize {
        let document = self.document.get().and_then(|parsed| parsed.as_ref().ok());
        let embedded = std::iter::successors(self.embedded.get(), |it| it.next.get());
        let of_embedded = embedded.map(|it| {
            2 * it.written.len() + it.document.as_ref().map_or(0, Document::memory_bytes)
        });
        document.map_or(0, Document::memory_bytes) + of_embedded.sum::<usize>()
    }

    /// The JSON in a string. It may follow other fields with tabs between them, as in the logs of AWS Lambda.
    pub(crate) fn within(&self, string: Node<'_>) -> Option<Node<'_>> {
        let parse = |text: &str| Document::parse(text.as_bytes().to_vec().into()).ok();
        let mut slot = &self.embedded;
        loop {
            let embedded = slot.get_or_init(|| {
                let text = string.text().unwrap_or_default();
                Box::new(Embedded {
                    written: string.raw().to_owned(),
                    document: parse(&text).or_else(|| parse(&text[text.find("\t{")?..])),
                    next: OnceLock::new(),
                })
            });
            if embedded.written == string.raw() {
                return embedded.document.as_ref().map(Document::root);
            }
            slot = &embedded.next;
        }
    }
}

impl UserRecord {
    pub fn json(&self) -> Result<Node<'_>, RecordError> {
        let parse = || Document::parse(self.data.0.clone());
        match self.parsed.document.get_or_init(parse) {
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
