//! Measures how far each mirror is behind its source.
//!
//! Only the worker reaches the source. It stores the time up to which it has copied everything, and the lag is the age of that
//! time. So the lag grows while the source or the worker is away.

use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::Snapshot;
use anabranch_pipe_api::pipe_state::{
    HANDLED, HEALTH, LEASES, LIST_PIPE_STATE, ListPipeStateOutput, MirrorProgress, PipeEntries,
    PipeLease, StoredPipeHealth, WORKERS,
};
use anabranch_shard_api::{StateClient, StateError};
use anabranch_wire::versioned_json::decode;
use serde_json::json;

use crate::lease::ask_tables;
use crate::roles::Roles;

/// A worker without a heartbeat for this time has stopped.
const STOPPED_AFTER: Duration = Duration::from_mins(1);

/// How far a mirror has copied its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorLag {
    pub pipe: String,
    /// The stream that gets the copies.
    pub stream: String,
    pub progress: MirrorProgress,
    /// `None` if the lag is unknown.
    pub seconds: Option<u64>,
    pub has_worker: bool,
}

impl MirrorLag {
    /// `None` unless `pipe` is a mirror. `entries` has the leases and the heartbeats.
    pub fn of(
        pipe: &str,
        health: &StoredPipeHealth,
        entries: &PipeEntries,
        now: Timestamp,
    ) -> Option<Self> {
        let stored = health.mirror.as_ref()?;
        let key = format!("{LEASES}{pipe}");
        let lease: Option<PipeLease> = entries.get(&key).and_then(|lease| decode(&key, lease).ok());
        // After a move, the times are those of the old position until the worker reports again.
        let progress = match &lease {
            Some(lease) if lease.generation == stored.generation => stored.clone(),
            _ => MirrorProgress {
                source: stored.source.clone(),
                endpoint: stored.endpoint.clone(),
                ..MirrorProgress::default()
            },
        };
        // A time in the future comes from a wrong clock, and proves nothing.
        let millis = progress
            .copied_until
            .and_then(|until| now.as_millis().checked_sub(u64::try_from(until).ok()?));
        let owner = lease.and_then(|lease| lease.owner);
        Some(Self {
            pipe: pipe.to_owned(),
            stream: health.stream.clone(),
            progress,
            seconds: millis.map(|millis| millis.div_ceil(1000)),
            has_worker: owner.is_some_and(|owner| is_running(&owner, entries, now)),
        })
    }

    pub(crate) fn all(entries: &PipeEntries, now: Timestamp) -> Vec<Self> {
        let mirrors = entries.iter().filter_map(|(key, value)| {
            let pipe = key.strip_prefix(HEALTH)?;
            Self::of(pipe, &decode(key, value).ok()?, entries, now)
        });
        mirrors.collect()
    }
}

fn is_running(worker: &str, entries: &PipeEntries, now: Timestamp) -> bool {
    let mut heartbeats = entries.iter().filter_map(|(key, time)| {
        let (_, name) = key.strip_prefix(WORKERS)?.split_once('/')?;
        time.as_u64()
            .filter(|_| name == worker)
            .map(Timestamp::from_millis)
    });
    heartbeats.any(|heartbeat| now.saturating_since(heartbeat) < STOPPED_AFTER)
}

/// Reads the entries for [`MirrorLag::all`], for the counts of dead letters, and for the roles.
pub(crate) async fn pipe_entries(
    snapshot: &Snapshot,
    states: &dyn StateClient,
) -> Result<PipeEntries, StateError> {
    let prefixes = [&[HANDLED, LEASES, WORKERS][..], &Roles::PREFIXES].concat();
    let input = json!({ "Prefixes": prefixes }).to_string();
    let listed: Option<ListPipeStateOutput> =
        ask_tables(snapshot, states, LIST_PIPE_STATE, input.into()).await?;
    Ok(listed.map(|output| output.entries).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_the_age_of_the_copy_or_unknown() {
        let lag = |copied_until: Option<u64>, generation: u64, now: u64| {
            let mirror = json!({ "source": "arn", "generation": 0, "copiedUntil": copied_until });
            let health = json!({ "stream": "s", "target": "stream", "isReady": true, "state": "running", "mirror": mirror });
            let lease = json!({ "owner": "w", "epoch": 1, "from": "Latest", "start": "x", "generation": generation });
            let entries = PipeEntries::from([
                ("health/m".to_owned(), health),
                ("lease/m".to_owned(), lease),
                ("worker/g/w".to_owned(), json!(100_000)),
            ]);
            let lag = MirrorLag::all(&entries, Timestamp::from_secs(now)).remove(0);
            (lag.seconds, lag.has_worker)
        };
        assert_eq!(lag(Some(99_900), 0, 100), (Some(1), true));
        assert_eq!(lag(Some(99_900), 0, 700), (Some(601), false));
        assert_eq!(lag(None, 0, 100), (None, true));
        assert_eq!(lag(Some(99_900), 1, 100), (None, true));
        assert_eq!(lag(Some(101_000), 0, 100), (None, true));
    }
}
