//! The positions of all consumers: the leases in the tables, and those of enhanced fan-out consumers.

use std::collections::HashSet;
use std::time::Duration;

use anabranch_consumers::{Lease, ListedLease, PIPE_POSITIONS};
use anabranch_domain::Timestamp;
use anabranch_shard_api::{StateError, StateResponse};
use anabranch_state::{Change, Executed, Values};
use anabranch_wire::pipe_state::{HEALTH, LEASES, PipeLease, StoredPipeHealth, WORKERS};
use anabranch_wire::versioned_json::decode;
use bytes::Bytes;
use memchr::memmem;
use serde::de::DeserializeOwned;

use crate::renewals::{Renewals, STOPPED_AFTER};
use crate::stored_keys::{self, StoredKey};

/// The position of a consumer that received nothing for this time is removed. It is the longest retention of a stream.
const POSITION_AGE_MAX: Duration = Duration::from_hours(365 * 24);

/// Returns the leases in all tables, and the positions. Workers that have stopped own none.
pub(crate) fn leases(
    values: &Values,
    renewals: &mut Renewals,
    now: Timestamp,
) -> Result<Executed, StateError> {
    let workers = running_workers(values, now);
    let mut of_tables = Vec::new();
    let mut listed = Vec::new();
    for (key, value) in values {
        match stored_keys::parse(key) {
            // Each form of a lease has a checkpoint. Other items need no parser.
            Some(StoredKey::Item { table }) if memmem::find(value, b"heckpoint").is_some() => {
                let item = serde_json::from_slice(value).ok();
                of_tables.extend(item.and_then(|item| Lease::of_item(table, &item)));
            }
            Some(StoredKey::Position) => listed.extend(position(value).map(ListedLease::from)),
            Some(StoredKey::PipeEntry { name }) if name.starts_with(PIPE_POSITIONS) => {
                listed.extend(position(value).and_then(|it| of_pipe(it, values, &workers)));
            }
            _ => {}
        }
    }
    renewals.remove_stopped_owners(&mut of_tables, now);
    listed.splice(..0, of_tables.into_iter().map(ListedLease::from));
    let body = serde_json::to_vec(&listed);
    let body = body.map_err(|error| StateError::Failed(error.to_string()))?;
    Ok(executed(body.into(), Vec::new()))
}

/// The workers of pipes that have shown lately that they run.
fn running_workers(values: &Values, now: Timestamp) -> HashSet<&str> {
    let beats = stored_keys::with_prefix(values, stored_keys::pipe_entry(WORKERS));
    let running = beats.filter_map(|(key, beat)| {
        let StoredKey::PipeEntry { name } = stored_keys::parse(key)? else {
            return None;
        };
        let (_, worker) = name.strip_prefix(WORKERS)?.split_once('/')?;
        let beat = Timestamp::from_millis(serde_json::from_slice(beat).ok()?);
        (now.saturating_since(beat) < STOPPED_AFTER).then_some(worker)
    });
    running.collect()
}

/// Adds the start of the pipe. `None` if the pipe reads another stream by now.
fn of_pipe(mut lease: Lease, values: &Values, workers: &HashSet<&str>) -> Option<ListedLease> {
    let pipe = &lease.application;
    let (stream, _) = lease.shard()?;
    let health: Option<StoredPipeHealth> = pipe_entry(&format!("{HEALTH}{pipe}"), values);
    if health.is_some_and(|health| Some(health.stream.as_str()) != stream) {
        return None;
    }
    let pipe_lease: Option<PipeLease> = pipe_entry(&format!("{LEASES}{pipe}"), values);
    // A position names the worker that wrote it, and that of an idle shard is not written again.
    let owner = pipe_lease.as_ref().and_then(|it| it.owner.clone());
    let mut candidates = [owner.as_ref().and(lease.owner.take()), owner]
        .into_iter()
        .flatten();
    lease.owner = candidates.find(|worker| workers.contains(worker.as_str()));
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
