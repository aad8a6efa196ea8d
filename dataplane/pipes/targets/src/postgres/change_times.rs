//! Keeps an older change of `DynamoDB` from replacing a newer one.
//!
//! The table `anabranch_changes` has the time of the last change of each key, also after its row is deleted. The statement that writes
//! rows first moves their times, and leaves out the rows whose time is older. Of two changes with one time, the later record counts.

use anabranch_pipes_records::json::write_string;
use anabranch_pipes_records::mapping::{FieldPath, event_time};
use anabranch_pipes_records::{CHANGE_FIELD, RecordError, UserRecord};
use ring::digest::{SHA256, digest};

pub(super) const EXISTS: &str = "SELECT WHERE to_regclass('anabranch_changes') IS NOT NULL";
/// Without the lock, one of two sessions that create the table together fails.
pub(super) const CREATE: &str = "SELECT pg_advisory_xact_lock(hashtext('anabranch_changes')); \
    CREATE TABLE IF NOT EXISTS anabranch_changes (key text PRIMARY KEY, changed timestamptz NOT NULL)";

/// Adds the members that [`newer_rows`] reads to the object `row`. `key` has the values of its key in `table`.
pub(super) fn add_time(
    record: &UserRecord,
    table: &str,
    key: &[u8],
    row: &mut Vec<u8>,
) -> Result<(), RecordError> {
    let path = FieldPath::new(&format!("{CHANGE_FIELD}.time"));
    let time = match event_time(record, Some(&path), None)? {
        None => event_time(record, None, None)?,
        time => time,
    };
    let time = time.ok_or(RecordError::NotDynamoDb(
        "it lacks ApproximateCreationDateTime",
    ))?;
    // An index cannot hold a long key.
    let hash = hex::encode(&digest(&SHA256, key).as_ref()[..16]);
    row.pop();
    row.extend_from_slice(br#","anabranch.key":"#);
    write_string(&format!("{table}/{hash}"), row);
    row.extend_from_slice(format!(r#","anabranch.time":"{time}Z"}}"#).as_bytes());
    Ok(())
}

/// The `WITH` clause for the rows in the JSON list `source`, and the expression with those that are not outdated.
pub(super) fn newer_rows(source: &str) -> (String, String) {
    let clause = format!(
        "WITH anabranch_newer AS (INSERT INTO anabranch_changes AS known (key, changed) \
         SELECT item->>'anabranch.key', (item->>'anabranch.time')::timestamptz FROM json_array_elements({source}) AS item \
         ON CONFLICT (key) DO UPDATE SET changed = excluded.changed WHERE known.changed <= excluded.changed RETURNING key) "
    );
    let rows = format!(
        "(SELECT json_agg(item) FROM json_array_elements({source}) AS item \
         WHERE item->>'anabranch.key' IN (SELECT key FROM anabranch_newer))"
    );
    (clause, rows)
}
