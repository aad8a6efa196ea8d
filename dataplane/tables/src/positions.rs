//! The positions of all consumers: the leases in the tables, and those of enhanced fan-out consumers.

use std::time::Duration;

use anabranch_consumers::{Lease, PIPE_POSITIONS};
use anabranch_domain::Timestamp;
use anabranch_shard_api::{StateError, StateResponse};
use anabranch_state::{Change, Executed, Values};
use anabranch_wire::versioned_json::decode;
use bytes::Bytes;
use memchr::memmem;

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
                Lease::of_item(table, &serde_json::from_slice(value).ok()?)
            }
            StoredKey::Position => position(value),
            StoredKey::PipeEntry { name } if name.starts_with(PIPE_POSITIONS) => position(value),
            StoredKey::Definition { .. } | StoredKey::Item { .. } | StoredKey::PipeEntry { .. } => {
                None
            }
        });
    let body = serde_json::to_vec(&leases.collect::<Vec<_>>());
    let body = body.map_err(|error| StateError::Failed(error.to_string()))?;
    Ok(executed(body.into(), Vec::new()))
}

/// Stores the positions in `body`, and removes very old ones.
pub(crate) fn store(body: &[u8], values: &Values, now: Timestamp) -> Result<Executed, StateError> {
    let failed = |error: serde_json::Error| StateError::Failed(error.to_string());
    let positions: Vec<Lease> = serde_json::from_slice(body).map_err(failed)?;
    let prefix = stored_keys::positions();
    let stored = values.range(prefix.clone()..);
    let stored = stored.take_while(|(key, _)| key.starts_with(&prefix));
    let outdated = stored.filter(|(_, value)| {
        let secs = position(value).and_then(|position| position.renewal.parse().ok());
        secs.is_some_and(|secs| Timestamp::from_secs(secs) < now.minus(POSITION_AGE_MAX))
    });
    let removed = outdated.map(|(key, _)| Change {
        key: key.clone(),
        value: None,
    });
    let mut changes: Vec<_> = removed.collect();
    for position in positions {
        changes.push(Change {
            key: stored_keys::position(&position.application, &position.key),
            value: Some(serde_json::to_vec(&position).map_err(failed)?.into()),
        });
    }
    Ok(executed(Bytes::new(), changes))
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
