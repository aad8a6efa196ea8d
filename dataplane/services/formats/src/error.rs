//! Why a record cannot be decoded or encoded, and why a schema cannot be used.

use anabranch_wire::content::{EXPANDED_BYTES_MAX, ExpandError};

use crate::SchemaId;

/// How deeply records, messages, lists and maps may nest. The libraries of Protobuf have the same limit.
pub(crate) const DEPTH_MAX: usize = 100;

/// Why a record cannot be read. Only [`Self::UnknownSchema`] can end without a change of the format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the record does not have the header of {0}")]
    NoHeader(&'static str),
    #[error("{0}")]
    UnknownSchema(SchemaError),
    #[error("the record does not fit its schema{}: {reason}", at(path))]
    Misfit { path: String, reason: &'static str },
    #[error("the record cannot be decompressed: {0}")]
    Compression(String),
    #[error("the container file cannot be read: {0}")]
    Container(String),
    #[error("the decoded record is larger than {} MiB", EXPANDED_BYTES_MAX >> 20)]
    TooLarge,
    #[error("the record has more than {DEPTH_MAX} levels")]
    TooDeep,
}

/// The decoders box their errors, so that a result fits into registers.
pub(crate) type Decoding<T = ()> = Result<T, Box<DecodeError>>;

#[cold]
pub(crate) fn misfit<T>(reason: &'static str) -> Decoding<T> {
    let path = String::new();
    Err(Box::new(DecodeError::Misfit { path, reason }))
}

/// Adds the field `name` to the beginning of the path in an error.
pub(crate) fn within<T>(name: &str, mut result: Decoding<T>) -> Decoding<T> {
    if let Err(error) = &mut result
        && let DecodeError::Misfit { path, .. } = &mut **error
    {
        *path = below(name, path);
    }
    result
}

impl From<ExpandError> for DecodeError {
    fn from(error: ExpandError) -> Self {
        match error {
            ExpandError::Damaged(cause) => Self::Compression(cause.to_string()),
            ExpandError::TooLarge => Self::TooLarge,
        }
    }
}

/// Why a document cannot be written with a schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the record does not fit the schema{}: {reason}", at(path))]
pub struct EncodeError {
    path: String,
    reason: String,
}

impl EncodeError {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self {
            path: String::new(),
            reason: reason.into(),
        }
    }

    pub(crate) fn within(mut self, name: &str) -> Self {
        self.path = below(name, &self.path);
        self
    }
}

/// Why a format or one of its schemas is not available. The texts say what to change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    #[error("spec.format: {0}")]
    Settings(String),
    #[error("the schema {name} is not valid: {reason}")]
    Invalid { name: String, reason: String },
    #[error("the schema {id} is not available: {reason}")]
    Unavailable { id: SchemaId, reason: String },
    /// A gateway has reported this error.
    #[error("{0}")]
    Reported(String),
}

fn below(name: &str, path: &str) -> String {
    match path {
        "" => name.to_owned(),
        _ => format!("{name}.{path}"),
    }
}

fn at(path: &str) -> String {
    match path {
        "" => String::new(),
        _ => format!(" at {path}"),
    }
}
