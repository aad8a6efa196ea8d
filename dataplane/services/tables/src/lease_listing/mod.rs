//! `ListLeases`: the positions of all consumers, from the lease tables, the fan-out positions and the state of the pipes.

mod first_checkpoints;
mod renewals;

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use anabranch_consumers::{LeaseKey, ListedLease};
use anabranch_domain::Timestamp;
use anabranch_pipe_api::pipe_state::{
    HEALTH, LEASES, PIPE_POSITIONS, PipeLease, StoredPipeHealth, WORKERS,
};
use anabranch_shard_api::StateError;
use anabranch_state::{Executed, Values};
use anabranch_wire::lease::Lease;
use anabranch_wire::versioned_json::decode;
use memchr::memmem;
use serde::de::DeserializeOwned;

use self::first_checkpoints::FirstCheckpoints;
use self::renewals::{Renewals, STOPPED_AFTER};
use crate::fan_out_positions::decode_position;
use crate::output::Output;
use crate::stored_keys::{self, StoredKey};
use crate::tables::definition::Definition;

/// Lists leases, and learns from consecutive listings when applications have begun and which workers have stopped.
#[derive(Debug, Default)]
pub(crate) struct LeaseListing {
    first_checkpoints: FirstCheckpoints,
    renewals: Renewals,
}

impl LeaseListing {
    /// Returns the leases in all tables, and then the positions. A worker that has stopped is not listed as an owner.
    pub(crate) fn list(&mut self, values: &Values, now: Timestamp) -> Result<Executed, StateError> {
        let workers = running_workers(values, now);
        let mut of_tables = Vec::new();
        let mut listed = Vec::new();
        for (key, value) in values {
            match stored_keys::parse(key) {
                // Every lease format contains `checkpoint` or `Checkpoint`, so other items are skipped without parsing.
                Some(StoredKey::Item { table }) if memmem::find(value, b"heckpoint").is_some() => {
                    let item = serde_json::from_slice(value).ok();
                    of_tables.extend(item.and_then(|item| ListedLease::of_item(table, &item)));
                }
                Some(StoredKey::Position) => {
                    listed.extend(decode_position(value).map(ListedLease::from));
                }
                Some(StoredKey::PipeEntry { name }) if name.starts_with(PIPE_POSITIONS) => {
                    listed.extend(
                        decode_position(value).and_then(|lease| of_pipe(lease, values, &workers)),
                    );
                }
                _ => {}
            }
        }

        let change = self.first_checkpoints.observe(&of_tables, values, now);
        let mut began = HashMap::new();
        for listed in &mut of_tables {
            let table = began.entry(listed.lease.application.clone());
            listed.began = *table.or_insert_with_key(|name| {
                creation_time(name, values).max(self.first_checkpoints.began(name))
            });
        }
        self.renewals.remove_stopped_owners(&mut of_tables, now);
        listed.splice(..0, of_tables);
        let body =
            serde_json::to_vec(&listed).map_err(|error| StateError::Failed(error.to_string()))?;
        let output = Output {
            body: body.into(),
            changes: change.into_iter().collect(),
        };
        Ok(output.into())
    }
}

/// In milliseconds since 1970.
fn creation_time(table: &str, values: &Values) -> Option<u64> {
    let stored = values.get(&stored_keys::definition(table))?;
    let definition: Definition = serde_json::from_slice(stored).ok()?;
    let since_1970 = Duration::try_from_secs_f64(definition.created.as_f64()?).ok()?;
    u64::try_from(since_1970.as_millis()).ok()
}

/// The workers of pipes with a recent heartbeat.
fn running_workers(values: &Values, now: Timestamp) -> HashSet<&str> {
    let heartbeats = stored_keys::with_prefix(values, stored_keys::pipe_entry(WORKERS));
    let running = heartbeats.filter_map(|(key, value)| {
        let StoredKey::PipeEntry { name } = stored_keys::parse(key)? else {
            return None;
        };
        let (_, worker) = name.strip_prefix(WORKERS)?.split_once('/')?;
        let heartbeat = Timestamp::from_millis(serde_json::from_slice(value).ok()?);
        (now.saturating_since(heartbeat) < STOPPED_AFTER).then_some(worker)
    });
    running.collect()
}

/// Adds the start and the running owner of its pipe to a position. `None` if the pipe reads another stream by now.
fn of_pipe(mut lease: Lease, values: &Values, workers: &HashSet<&str>) -> Option<ListedLease> {
    let pipe = &lease.application;
    let stream = LeaseKey::of(&lease)?.stream;
    let health: Option<StoredPipeHealth> = pipe_entry(&format!("{HEALTH}{pipe}"), values);
    if health.is_some_and(|health| Some(health.stream.as_str()) != stream) {
        return None;
    }
    let pipe_lease: Option<PipeLease> = pipe_entry(&format!("{LEASES}{pipe}"), values);

    // A position names the worker that wrote it. The position of an idle shard is not written again, so that worker may have
    // stopped, and the owner of the pipe then reads the shard. A pipe without an owner has no reader.
    let pipe_owner = pipe_lease.as_ref().and_then(|stored| stored.owner.clone());
    let writer = lease.owner.take().filter(|_| pipe_owner.is_some());
    let mut candidates = writer.into_iter().chain(pipe_owner);
    lease.owner = candidates.find(|worker| workers.contains(worker.as_str()));
    Some(ListedLease {
        pipe_start: Some(pipe_lease.map(|it| it.start).unwrap_or_default()),
        ..lease.into()
    })
}

fn pipe_entry<T: DeserializeOwned>(name: &str, values: &Values) -> Option<T> {
    let stored = values.get(&stored_keys::pipe_entry(name))?;
    decode(name, &serde_json::from_slice(stored).ok()?).ok()
}
