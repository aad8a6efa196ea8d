//! Decides which worker has the lease of which pipe. Pure: workers that see the same group come to the same result.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_client::Position;
use anabranch_pipe_api::pipe_state::PipeLease;
use serde_json::Value;

/// How often a worker stores a heartbeat, and reads those of the others.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// A worker is lost if its heartbeat does not change for this long.
pub(crate) const LOST_AFTER: Duration = Duration::from_secs(10);
/// After this time, a worker has missed a heartbeat, and its last report no longer counts.
const LATE_AFTER: Duration = Duration::from_secs(5);
/// The entry of a lost worker is removed after this time.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

/// A worker that is lost before it has run for this long may be in a crash loop. After two of these, a new worker gets no work until
/// it has run for this long, because each loss stops its pipes on all workers.
const PROBATION: Duration = Duration::from_mins(1);
/// How long such a loss counts. Longer than the backoff of the kubelet.
const CRASH_MEMORY: Duration = Duration::from_mins(10);

/// What this worker has seen of all workers.
#[derive(Debug, Default)]
pub(crate) struct Liveness {
    /// The keys are `GROUP/WORKER`.
    seen: BTreeMap<String, Seen>,
    /// For each group, how long ago its last two workers were lost early.
    crashes: BTreeMap<String, Vec<Duration>>,
}

/// What this worker has seen of one worker.
#[derive(Debug)]
struct Seen {
    heartbeat: Value,
    /// For how long `heartbeat` has not changed.
    silence: Duration,
    /// The time since the worker has appeared, or has come back.
    age: Duration,
    /// Whether it appeared after two early crashes in its group. See [`PROBATION`].
    needs_probation: bool,
}

/// The workers that run.
#[derive(Debug, Default)]
pub(crate) struct Workers {
    /// The workers with the same pipes as this one, which is among them. Workers on [`PROBATION`] are left out.
    pub group: BTreeSet<String>,
    pub all: BTreeSet<String>,
    /// The workers of other groups.
    pub foreign: BTreeSet<String>,
    /// The workers of `all` that have missed a heartbeat.
    pub late: BTreeSet<String>,
}

impl Liveness {
    /// Takes the heartbeats of all workers, `elapsed` after the last call.
    pub(crate) fn observe(&mut self, heartbeats: &BTreeMap<String, Value>, elapsed: Duration) {
        // While the server was unavailable, the other workers could not store heartbeats either.
        let elapsed = elapsed.min(HEARTBEAT_INTERVAL * 2);
        self.crashes.retain(|_, times| {
            for time in times.iter_mut() {
                *time += elapsed;
            }
            times.retain(|age| *age < CRASH_MEMORY);
            !times.is_empty()
        });

        let mut earlier = std::mem::take(&mut self.seen);
        for (key, heartbeat) in heartbeats {
            let group = key.split('/').next().unwrap_or_default();
            let before = earlier.remove(key);
            let Some(mut seen) =
                before.filter(|seen| seen.heartbeat == *heartbeat || seen.silence < LOST_AFTER)
            else {
                let seen = Seen {
                    heartbeat: heartbeat.clone(),
                    silence: Duration::ZERO,
                    age: Duration::ZERO,
                    needs_probation: self
                        .crashes
                        .get(group)
                        .is_some_and(|crashes| crashes.len() > 1),
                };
                self.seen.insert(key.clone(), seen);
                continue;
            };

            let was_live = seen.silence < LOST_AFTER;
            seen.age += elapsed;
            seen.silence = if seen.heartbeat == *heartbeat {
                seen.silence + elapsed
            } else {
                Duration::ZERO
            };
            seen.heartbeat.clone_from(heartbeat);
            // A worker that never had a second heartbeat was dead before this worker started.
            let is_newly_lost = was_live && seen.silence >= LOST_AFTER;
            let was_seen_alive = seen.silence < seen.age;
            if is_newly_lost && was_seen_alive && seen.age < PROBATION {
                let times = self.crashes.entry(group.to_owned()).or_default();
                times.insert(0, Duration::ZERO);
                times.truncate(2);
            }
            self.seen.insert(key.clone(), seen);
        }
    }

    /// The workers that run, as a worker of `group` sees them.
    pub(crate) fn workers(&self, group: &str) -> Workers {
        let mut workers = Workers::default();
        for (key, seen) in self
            .seen
            .iter()
            .filter(|(_, seen)| seen.silence < LOST_AFTER)
        {
            let Some((its_group, id)) = key.split_once('/') else {
                continue;
            };
            workers.all.insert(id.to_owned());
            if seen.silence >= LATE_AFTER {
                workers.late.insert(id.to_owned());
            }
            if its_group != group {
                workers.foreign.insert(id.to_owned());
                continue;
            }
            if !seen.needs_probation || seen.age >= PROBATION {
                workers.group.insert(id.to_owned());
            }
        }
        workers
    }

    /// The entries of workers that were killed.
    pub(crate) fn forgotten(&self) -> impl Iterator<Item = (&String, &Value)> {
        let silent = self
            .seen
            .iter()
            .filter(|(_, seen)| seen.silence >= FORGOTTEN_AFTER);
        silent.map(|(key, seen)| (key, &seen.heartbeat))
    }
}

/// What a worker changes about its pipes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    /// Pipes whose lease it takes.
    pub take: Vec<String>,
    /// Pipes whose lease it has, and keeps.
    pub keep: Vec<String>,
    /// Pipes that it stops, because they are removed or another worker shall run them.
    pub release: Vec<String>,
}

/// Decides which leases the worker `me` takes, keeps and releases. `pipes` are those that its group runs. A running worker of another
/// group keeps its pipes.
pub(crate) fn assign(
    me: &str,
    pipes: &BTreeSet<&str>,
    leases: &BTreeMap<String, PipeLease>,
    workers: &Workers,
) -> Changes {
    let mut changes = Changes::default();
    let is_mine = |pipe: &str| {
        pipes.contains(pipe) && preferred(pipe, &workers.group).is_none_or(|worker| worker == me)
    };
    let owner = |pipe: &str| leases.get(pipe).and_then(|lease| lease.owner.as_deref());
    for pipe in leases.keys().filter(|pipe| owner(pipe) == Some(me)) {
        if is_mine(pipe) {
            changes.keep.push(pipe.clone());
        } else {
            changes.release.push(pipe.clone());
        }
    }

    let is_free =
        |pipe: &str| owner(pipe).is_none_or(|owner| owner != me && !workers.all.contains(owner));
    let free = pipes.iter().filter(|pipe| is_free(pipe) && is_mine(pipe));
    changes.take = free.map(|pipe| (*pipe).to_owned()).collect();
    changes
}

/// The lease with which `me` runs a pipe whose manifest says `from`. Without `from`, the pipe keeps its position. `latest` is the
/// moment that `Latest` stands for. It and `now` are in milliseconds since 1970.
pub(crate) fn next_lease(
    me: &str,
    from: Option<&str>,
    latest: i64,
    before: Option<&PipeLease>,
    now: i64,
) -> PipeLease {
    let owner = Some(me.to_owned());
    let last_from = before.map(|before| before.from.as_str());
    let from = from.or(last_from).unwrap_or("TrimHorizon");
    match before {
        Some(before) if before.from == from => PipeLease {
            owner,
            epoch: before.epoch.wrapping_add(1),
            ..before.clone()
        },
        before => PipeLease {
            owner,
            epoch: before.map_or(0, |before| before.epoch.wrapping_add(1)),
            // A target may still have the checkpoints of a deleted pipe with the same name.
            generation: before.map_or(now.unsigned_abs(), |before| {
                before.generation.wrapping_add(1)
            }),
            from: from.to_owned(),
            // `Latest` must stay the same moment after a restart.
            start: match from {
                "Latest" => anabranch_client::rfc3339(anabranch_wire::Timestamp(latest)),
                from => from.to_owned(),
            },
            guards_fields: before.is_none_or(|before| before.guards_fields),
            unknown: before
                .map(|before| before.unknown.clone())
                .unwrap_or_default(),
        },
    }
}

/// Parses `start` of a lease.
pub(crate) fn parse_start(text: &str) -> Result<Position, String> {
    match text {
        "TrimHorizon" => Ok(Position::TrimHorizon),
        text => text.parse(),
    }
}

/// Rendezvous hashing: if a worker comes or goes, only its own pipes move.
fn preferred<'a>(pipe: &str, workers: &'a BTreeSet<String>) -> Option<&'a str> {
    let workers = workers.iter().map(String::as_str);
    workers.max_by_key(|worker| (weight(pipe, worker), *worker))
}

/// The workers in the order in which a pipe prefers them.
pub(crate) fn ranked<'a>(pipe: &str, workers: &'a BTreeSet<String>) -> Vec<&'a str> {
    let mut ranked: Vec<_> = workers.iter().map(String::as_str).collect();
    ranked.sort_by_cached_key(|worker| Reverse((weight(pipe, worker), *worker)));
    ranked
}

fn weight(pipe: &str, worker: &str) -> u64 {
    // The checksum alone is linear, so that similar names would have similar weights.
    let sum = crc32fast::hash(format!("{pipe}/{worker}").as_bytes());
    let mixed = u64::from(sum).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    mixed ^ (mixed >> 32)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(prefix: &str, count: usize) -> BTreeSet<String> {
        (0..count)
            .map(|number| format!("{prefix}-{number}"))
            .collect()
    }

    /// Lets all workers act until none changes anything.
    fn settle(
        pipes: &BTreeSet<String>,
        leases: &mut BTreeMap<String, PipeLease>,
        workers: &BTreeSet<String>,
    ) -> usize {
        let mut moves = 0;
        for _ in 0..5 {
            for me in workers {
                let pipes = pipes.iter().map(String::as_str).collect();
                let workers = Workers {
                    group: workers.clone(),
                    all: workers.clone(),
                    ..Workers::default()
                };
                let changes = assign(me, &pipes, leases, &workers);
                let released = changes.release.iter().map(|pipe| (pipe, None));
                let taken = changes.take.iter().map(|pipe| (pipe, Some(me.clone())));
                for (pipe, owner) in released.chain(taken) {
                    moves += usize::from(owner.is_some());
                    leases.insert(
                        pipe.clone(),
                        PipeLease {
                            owner,
                            epoch: 0,
                            from: String::new(),
                            start: String::new(),
                            generation: 0,
                            guards_fields: false,
                            unknown: serde_json::Map::new(),
                        },
                    );
                }
            }
        }
        moves
    }

    #[test]
    fn only_another_start_resets_a_pipe() {
        let first = next_lease("a", Some("Latest"), 5_000, None, 7);
        let mut lease = first.clone();
        for from in [None, Some("Latest"), None] {
            lease = next_lease("a", from, 9_000, Some(&lease), 9);
            assert_eq!((&lease.start, lease.generation), (&first.start, 7));
        }
        let reset = next_lease("a", Some("TrimHorizon"), 9_000, Some(&lease), 9);
        assert_eq!((reset.start.as_str(), reset.generation), ("TrimHorizon", 8));
        assert_eq!(next_lease("a", None, 9_000, None, 9).start, "TrimHorizon");
    }

    #[test]
    fn pipes_are_spread_and_only_those_of_a_lost_worker_move() {
        let pipes = names("pipe", 2000);
        let mut workers = names("worker", 4);
        let mut leases = BTreeMap::new();
        assert_eq!(settle(&pipes, &mut leases, &workers), 2000);
        let count = |leases: &BTreeMap<String, PipeLease>, worker: &str| {
            let owners = leases.values().filter_map(|lease| lease.owner.as_deref());
            owners.filter(|owner| *owner == worker).count()
        };
        for worker in &workers {
            let count = count(&leases, worker);
            assert!((350..=650).contains(&count), "{worker} has {count} pipes");
        }
        let lost = count(&leases, "worker-2");
        workers.remove("worker-2");
        assert_eq!(settle(&pipes, &mut leases, &workers), lost);
        assert_eq!(count(&leases, "worker-2"), 0);
        workers.insert("worker-2".to_owned());
        assert_eq!(settle(&pipes, &mut leases, &workers), lost);
    }

    #[test]
    fn after_two_early_crashes_a_new_worker_has_to_run_for_a_minute() {
        let mut liveness = Liveness::default();
        let mut heartbeats = BTreeMap::new();
        let mut time = 0;
        let mut run = |worker: &str, looks: u32| {
            for _ in 0..looks {
                time += 1;
                heartbeats.extend(["me", worker].map(|it| (format!("g/{it}"), Value::from(time))));
                liveness.observe(&heartbeats, HEARTBEAT_INTERVAL);
            }
            liveness.workers("g").group.contains(worker)
        };
        assert!(run("first", 2) && run("me", 4) && run("second", 2) && run("me", 4));
        assert!(!run("third", 20));
        assert!(run("third", 1));
    }

    #[test]
    fn a_worker_of_another_group_keeps_its_pipe_until_it_is_lost() {
        let leases = BTreeMap::from([(
            "p".to_owned(),
            next_lease("old", Some("Latest"), 0, None, 0),
        )]);
        let mut liveness = Liveness::default();
        let mut look = |heartbeat: u32, seconds: u64| {
            let heartbeats = [
                ("p/old".to_owned(), 0.into()),
                ("p,q/new".to_owned(), heartbeat.into()),
            ];
            liveness.observe(&heartbeats.into(), Duration::from_secs(seconds));
            let workers = liveness.workers("p,q");
            let changes = assign("new", &["p"].into(), &leases, &workers);
            (changes.take.len(), liveness.forgotten().count())
        };
        assert_eq!(look(0, 3), (0, 0));
        // An outage of the server.
        assert_eq!(look(1, 600), (0, 0));
        assert_eq!(look(2, 3), (0, 0));
        assert_eq!(look(3, 3), (1, 0));
        assert_eq!(
            (4..10).map(|heartbeat| look(heartbeat, 3)).last(),
            Some((1, 1))
        );
    }
}
