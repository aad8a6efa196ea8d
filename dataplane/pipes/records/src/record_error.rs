//! Why a record cannot be delivered, whatever the state of the target.

mod change;

use anabranch_formats::DecodeError;

pub use self::change::{ChangeError, ValueProblem};
use crate::json::JsonError;

/// The most characters of a value that the reason of a rejection quotes.
const QUOTED_MAX: usize = 60;

/// Each reason concerns one document, and no retry changes it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("the record is not a JSON object: {0}")]
    NotJson(JsonError),
    #[error("the record is not a JSON object")]
    NotObject,
    #[error("the record starts like gzip, but cannot be decompressed: {0}")]
    Gzip(String),
    #[error(transparent)]
    Format(#[from] DecodeError),
    #[error("the record is not a change record of DynamoDB: {0}")]
    NotDynamoDb(&'static str),
    #[error(
        "the filter passes only some values of the container file, and the target takes it whole"
    )]
    PartlyFiltered,
    #[error("the record is not JSON")]
    InvalidJson,
    #[error("the filter cannot tell whether the record matches, because it is not JSON")]
    Unfilterable,
    #[error("the filter has changed, and skips this record: change it back, or discard the record")]
    Filtered,
    #[error("the record is not text in UTF-8")]
    NotText,
    #[error("the record violates the schema: {0}")]
    Schema(String),
    #[error("the decoded record is larger than {0} MiB")]
    TooLarge(usize),
    #[error("the record has more than {0} documents")]
    TooManyDocuments(usize),
    #[error("the record is not from CloudWatch Logs: it needs messageType and logEvents")]
    NotCloudWatchLogs,
    #[error("the record is not a JSON list: set list to the path of the list in it")]
    NotList,
    #[error("the record has no list at {0}: correct the path in list")]
    NoList(String),
    #[error(
        "an element of the list has its own field __parent, which is the name for the fields around the list: rename that field"
    )]
    OwnParent,
    #[error(transparent)]
    Change(#[from] ChangeError),
    #[error(
        "the record is binary data with a line feed, so it cannot be a line: use the format Raw"
    )]
    NotLine,
    #[error(
        "the table has no column for any field of the record: add columns with the names of its fields"
    )]
    NoColumn,
    #[error("the record has no field, and the files have no column yet")]
    NoField,
    #[error("the column {column} needs a value")]
    Required { column: String },
    #[error("{value} does not fit the column {column}: expected {expected}")]
    Misfit {
        column: String,
        value: String,
        expected: String,
    },
    #[error("the files would have more than {0} columns: set columns")]
    TooManyColumns(usize),
    #[error("the value of {field} is too long for the name of a folder")]
    LongPartition { field: String },
    #[error(
        "the field {field} differs from the folder {field}=, whose value readers would show in its place: choose other folders"
    )]
    HiddenByFolder { field: String },
    #[error("the value for the column {column} has a NUL character, which PostgreSQL cannot store")]
    Nul { column: String },
    #[error("the key {path} needs a string, a number or a boolean")]
    NoKey { path: String },
    #[error("the key must have 1 to {0} bytes")]
    KeyLength(usize),
    #[error("the time has no name for an index: {0}")]
    IndexDate(String),
    #[error("a message of SNS must be text in UTF-8, and not empty")]
    NotMessage,
    #[error(
        r#"an alert must be a JSON object with labels, such as {{"labels": {{"alertname": "TooHot"}}}}"#
    )]
    NotAlert,
}

impl RecordError {
    /// The error for a value that does not fit its column. Long names and values are shortened.
    pub fn misfit(column: &str, value: &str, expected: &impl ToString) -> Self {
        let mut quoted: String = value.chars().take(QUOTED_MAX).collect();
        if quoted.len() < value.len() {
            quoted.push('…');
        }
        Self::Misfit {
            column: column.chars().take(QUOTED_MAX).collect(),
            value: quoted,
            expected: expected.to_string(),
        }
    }
}

/// The status and dead letters show only the text of the error.
impl From<RecordError> for String {
    fn from(error: RecordError) -> Self {
        error.to_string()
    }
}
