//! Reads what the workers store about pipes. Pure.

use std::collections::HashSet;
use std::time::Duration;

use anabranch_consumers::{ConsumerLag, Kind};
use anabranch_domain::Timestamp;
use anabranch_wire::pipe_state::{
    HEALTH, LEASES, PAUSED, PipeEntries, PipeLease, STARTING, StoredPipeHealth, WORKERS,
};
use anabranch_wire::versioned_json::{Unreadable, decode};

use crate::overview::shape;
use crate::shapes::{Consumer, ConsumerKind, Level, Pipe};

/// A worker that has not shown for this time that it runs has crashed. Workers do so every 3 s, by their own clocks.
const LOST_AFTER: Duration = Duration::from_secs(20);
/// The state of a pipe whose lease no running worker has.
pub(crate) const NO_WORKER: &str = "no worker runs this pipe, so its records wait";

/// The pipes in `entries`, which has those with the prefixes `health/`, `lease/`, `paused/` and `worker/`.
pub fn pipes(entries: &PipeEntries, lags: &[ConsumerLag], now: Timestamp) -> Vec<Pipe> {
    let workers = entries.iter().filter_map(|(key, last_seen)| {
        let (_, worker) = key.strip_prefix(WORKERS)?.split_once('/')?;
        let last_seen = Timestamp::from_millis(last_seen.as_u64()?);
        (now.saturating_since(last_seen) < LOST_AFTER).then_some(worker)
    });
    let workers: HashSet<&str> = workers.collect();
    let stored = entries.iter().filter_map(|(key, value)| {
        let name = key.strip_prefix(HEALTH)?;
        Some((
            name,
            decode(key, value).unwrap_or_else(|error| unreadable(&error)),
        ))
    });
    let pipes = stored.map(|(name, health)| {
        let key = format!("{LEASES}{name}");
        let lease = entries
            .get(&key)
            .map(|lease| decode::<PipeLease>(&key, lease))
            .transpose();
        let owner = lease
            .as_ref()
            .ok()
            .and_then(|lease| lease.as_ref()?.owner.as_deref());
        let has_worker = owner.is_some_and(|owner| workers.contains(owner));
        let is_paused = entries.contains_key(&format!("{PAUSED}{name}"));
        let lag = lags.iter().find(|it| {
            let stream = it.stream.as_ref();
            it.kind == Kind::Pipe
                && it.consumer == name
                && stream.is_some_and(|stream| stream.as_str() == health.stream)
        });
        let (level, state) = if let Err(error) = &lease {
            (Level::Error, error.to_string())
        } else if has_worker {
            let level = if health.is_ready {
                Level::Ok
            } else if health.state.starts_with(STARTING) {
                Level::Warning
            } else {
                Level::Error
            };
            (level, health.state)
        } else {
            (Level::Warning, NO_WORKER.to_owned())
        };
        Pipe {
            pipe_name: name.to_owned(),
            stream_name: health.stream,
            target: health.target,
            level,
            is_paused: is_paused || state == "paused",
            state,
            lag: lag.and_then(ConsumerLag::total).map(shape),
            rate: health.rate,
            last_error: health.last_error,
            blocked: health.blocked,
            unmapped: health.unmapped,
        }
    });
    pipes.collect()
}

/// A position names the worker that stored it, also after that worker has stopped.
pub(crate) fn forget_stopped_workers(consumers: &mut [Consumer], pipes: &[Pipe]) {
    let is_stopped = |name: &str| {
        pipes
            .iter()
            .any(|it| it.pipe_name == name && it.state == NO_WORKER)
    };
    for consumer in consumers {
        if consumer.kind == ConsumerKind::Pipe && is_stopped(&consumer.consumer_name) {
            for shard in &mut consumer.shards {
                shard.owner = None;
            }
        }
    }
}

/// Stands in for a health entry of another release, so that its pipe stays in the list.
fn unreadable(error: &Unreadable) -> StoredPipeHealth {
    StoredPipeHealth {
        stream: String::new(),
        target: String::new(),
        is_ready: false,
        state: error.to_string(),
        rate: None,
        last_error: None,
        blocked: None,
        unmapped: None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pipe_without_a_worker_is_a_problem() {
        let health = |is_ready: bool, state: &str| {
            json!({ "stream": "s", "target": "s3", "isReady": is_ready, "state": state,
                    "rate": null, "lastError": null, "blocked": null })
        };
        let lease = |owner: Option<&str>| json!({ "owner": owner, "epoch": 1, "from": "Latest", "start": "x" });
        let now = Timestamp::from_secs(1_000);
        let entries = PipeEntries::from([
            ("worker/g/w".to_owned(), json!(990_000)),
            ("worker/g/crashed".to_owned(), json!(900_000)),
            ("health/a".to_owned(), health(true, "running")),
            ("lease/a".to_owned(), lease(Some("w"))),
            ("health/b".to_owned(), health(false, "is stuck at record 1")),
            ("lease/b".to_owned(), lease(Some("w"))),
            ("paused/b".to_owned(), json!(true)),
            ("health/c".to_owned(), health(true, "running")),
            ("lease/c".to_owned(), lease(None)),
            ("health/d".to_owned(), health(true, "running")),
            ("lease/d".to_owned(), lease(Some("crashed"))),
            ("health/e".to_owned(), health(false, "starting")),
            ("lease/e".to_owned(), lease(Some("w"))),
        ]);
        let pipes = pipes(&entries, &[], now);
        let states = pipes.iter().map(|it| (it.level, it.is_paused));
        let expected = [
            (Level::Ok, false),
            (Level::Error, true),
            (Level::Warning, false),
            (Level::Warning, false),
            (Level::Warning, false),
        ];
        assert_eq!(states.collect::<Vec<_>>(), expected);
    }
}
