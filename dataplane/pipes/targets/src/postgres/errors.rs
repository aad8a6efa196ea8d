//! Classifies the error of a statement with rows, by its code and its fields. Pure.

use anabranch_pipes_records::{DeliveryError, Rejection};
use tokio_postgres::Error;
use tokio_postgres::error::{DbError, SqlState};

use super::table::Row;
use crate::connection::{has_no_room, is_row_error, postgres_failure};

/// A connection, a standby, a conflict, resources, a lock, a shutdown, the disk, and a foreign server.
pub(super) const OUTAGES: [&str; 12] = [
    "08", "25", "40", "53", "55", "57", "58", "72", "F0", "HV", "XX001", "XX002",
];
/// An unsupported feature, the role, the database, the schema, and the table with its columns and permissions.
const SETTINGS: [&str; 5] = ["0A", "28", "3D", "3F", "42"];

/// What the class of an error depends on, besides the error.
#[derive(Clone, Copy)]
pub(super) struct Circumstances {
    pub has_on_failure: bool,
    /// Whether the pipe has passed the records already. Only a preview has such a batch.
    pub is_repeated: bool,
}

impl Circumstances {
    pub(super) fn classify(self, error: &Error, rows: &[&Row]) -> DeliveryError {
        let Some(reason) = error.as_db_error() else {
            return postgres_failure(error);
        };
        let message = match reason.detail() {
            Some(detail) => format!("{}: {detail}", reason.message()),
            None => reason.message().to_owned(),
        };
        // A value for an identity column is a wrong configuration, but a pipe with `onFailure` dead-letters the record and continues.
        let is_dead_letter = *reason.code() == SqlState::GENERATED_ALWAYS && self.has_on_failure;
        let is_duplicate =
            [SqlState::UNIQUE_VIOLATION, SqlState::EXCLUSION_VIOLATION].contains(reason.code());
        let lacks_key = reason.routine() == Some("ExecFindPartition")
            && matches!(rows, [row] if lacks_partition_key(reason.detail().unwrap_or_default(), row));
        if is_duplicate && self.is_repeated {
            DeliveryError::Superseded
        } else if *reason.code() == SqlState::CARDINALITY_VIOLATION {
            // Two spellings of one key, such as a UUID in upper and lower case. Smaller batches separate them.
            DeliveryError::Record(Rejection::TooLarge(message))
        } else if has_no_room(error) && !lacks_key {
            no_room(message, rows)
        } else if is_row_error(error) || is_dead_letter || lacks_key {
            match rows {
                [_] => DeliveryError::found(0, message),
                _ => DeliveryError::rejected(message),
            }
        } else if concerns_every_row(reason) {
            postgres_failure(error)
        } else {
            postgres_failure(error).unexplained()
        }
    }
}

/// The error if the table cannot take a valid row. Bisecting finds the record that has to wait, and uses no attempt.
pub(super) fn no_room(reason: String, rows: &[&Row]) -> DeliveryError {
    match rows {
        [_] => DeliveryError::Held {
            confirmed: 0,
            reason,
        },
        _ => DeliveryError::Record(Rejection::TooLarge(reason)),
    }
}

/// `detail` ends with `(KEYS) = (VALUES).` It shows the text `null` like NULL, so the row must lack the value too.
///
/// A role without SELECT on the key, or under row security, gets no detail. The row is then at fault, because a row without its key
/// would block its shard forever.
fn lacks_partition_key(detail: &str, row: &Row) -> bool {
    let Some((start, values)) = detail.split_once(") = (") else {
        return true;
    };
    let keys = start.split_once('(').map_or(start, |(_, keys)| keys);
    let given: serde_json::Value = serde_json::from_str(row.json()).unwrap_or_default();
    let mut values = values.trim_end_matches([')', '.']).split(", ");
    values.any(|value| value == "null")
        && keys
            .split(", ")
            .any(|key| given[key.trim_matches('"')].is_null())
}

/// Whether the code stands for the state of the server or for the definition of the table. A trigger can raise any code, and a policy
/// of row security can deny one row or all.
fn concerns_every_row(reason: &DbError) -> bool {
    let code = reason.code().code();
    let mut classes = OUTAGES.iter().chain(&SETTINGS);
    !matches!(
        reason.routine(),
        Some("exec_stmt_raise" | "ExecWithCheckOptions")
    ) && classes.any(|class| code.starts_with(class))
}
