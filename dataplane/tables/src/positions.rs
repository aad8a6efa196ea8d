//! The positions of all consumers: the leases in the tables, and those of enhanced fan-out consumers.

use std::time::Duration;

use anabranch_consumers::{Lease, ListedLease, PIPE_POSITIONS};
use anabranch_domain::Timestamp;
use anabranch_shard_api::{StateError, StateResponse};
use anabranch_state::{Change, Executed, Values};
use anabranch_wire::pipe_state::{HEALTH, LEASES, PipeLease, StoredPipeHealth};
use anabranch_wire::versioned_json::decode;
use bytes::Bytes;
use memchr::memmem;
use serde::de::DeserializeOwned;

use crate::stored_keys::{self, StoredKey};

/// The position of a consumer that received nothing for this time is removed. It is the longest retention of a stream.
const POSITION_AGE_MAX: Duration = Duration::from_hours(365 * 24);

/// Returns the leases in all tables, and the positions.
pub(crate) fn leases(values: &Values) -> Result<Executed, StateError> {
    let leases = values
        .iter()
        .filter_map(|(key, value)| match stored_keys::parse(key)? {
            // Each form of a lease has a checkpoint. Other items need no parser.
            StoredKey::Item { table } if memmem::find(value, b"heckpoint").is_some() => {
                Lease::of_item(table, &serde_json::from_slice(value).ok()?).map(ListedLease::from)
            }
            StoredKey::Position => position(value).map(ListedLease::from),
            StoredKey::PipeEntry { name } if name.starts_with(PIPE_POSITIONS) => {
                of_pipe(position(value)?, values)
            }
            StoredKey::Definition { .. } | StoredKey::Item { .. } | StoredKey::PipeEntry { .. } => {
                None
            }
        });
    let body = serde_json::to_vec(&leases.collect::<Vec<_>>());
    let body = body.map_err(|error| StateError::Failed(error.to_string()))?;
    Ok(executed(body.into(), Vec::new()))
}

/// Adds the start of the pipe. `None` if the pipe reads another stream by now.
fn of_pipe(lease: Lease, values: &Values) -> Option<ListedLease> {
    let pipe = &lease.application;
    let (stream, _) = lease.shard()?;
    let health: Option<StoredPipeHealth> = pipe_entry(&format!("{HEALTH}{pipe}"), values);
    if health.is_some_and(|health| Some(health.stream.as_str()) != stream) {
        return None;
    }
    let pipe_lease: Option<PipeLease> = pipe_entry(&format!("{LEASES}{pipe}"), values);
    Some(ListedLease {
        lease,
        pipe_start: Some(pipe_lease.map(|it| it.start).unwrap_or_default()),
    })
}

fn pipe_entry<T: DeserializeOwned>(name: &str, values: &Values) -> Option<T> {
    let stored = values.get(&stored_keys::pipe_entry(name))?;
    decode(name, &serde_json::from_slice(stored).ok()?).ok()
}

/// Stores the positions in `body`.
pub(crate) fn store(body: &[u8]) -> Result<Executed, StateError> {
    let failed = |error: serde_json::Error| StateError::Failed(error.to_string());
    let positions: Vec<Lease> = serde_json::from_slice(body).map_err(failed)?;
    let mut changes = Vec::new();
    for position in positions {
        changes.push(Change {
            key: stored_keys::position(&position.application, &position.key),
            value: Some(serde_json::to_vec(&position).map_err(failed)?.into()),
        });
    }
    Ok(executed(Bytes::new(), changes))
}

/// Removes very old positions.
pub(crate) fn expire(values: &Values, now: Timestamp) -> impl Iterator<Item = Change> {
    let stored = stored_keys::with_prefix(values, stored_keys::positions());
    let stored = stored.filter(|(key, _)| stored_keys::parse(key) == Some(StoredKey::Position));
    let outdated = stored.filter(move |(_, value)| {
        let secs = position(value).and_then(|position| position.renewal.parse().ok());
        secs.is_some_and(|secs| Timestamp::from_secs(secs) < now.minus(POSITION_AGE_MAX))
    });
    outdated.map(|(key, _)| Change {
        key: key.clone(),
        value: None,
    })
}

/// `None` if the position is of another release. It is kept, and its consumer has no lag in this shard.
fn position(stored: &[u8]) -> Option<Lease> {
    decode("a position", &serde_json::from_slice(stored).ok()?).ok()
}

fn executed(body: Bytes, changes: Vec<Change>) -> Executed {
    Executed {
        response: StateResponse { is_ok: true, body },
        changes,
    }
}
