//! Decides which worker has the lease of which pipe. Pure: all workers of a group come to the same result.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_wire::pipe_state::PipeLease;
use serde_json::Value;

/// How often a worker shows that it runs, and looks at the others.
pub(crate) const BEAT_INTERVAL: Duration = Duration::from_secs(3);
/// A worker is lost if its time does not change for this long.
pub(crate) const LOST_AFTER: Duration = Duration::from_secs(10);
/// Then its entry is removed.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

/// What each worker last showed, and for how long that was seen unchanged. The keys are `GROUP/WORKER`.
#[derive(Debug, Default)]
pub(crate) struct Liveness(BTreeMap<String, (Value, Duration)>);

/// The workers that run.
#[derive(Debug, Default)]
pub(crate) struct Workers {
    /// Those with the same pipes as this one, which is among them.
    pub group: BTreeSet<String>,
    pub all: BTreeSet<String>,
    /// Whether one in the group reports no feature level, as release 743f1a3.
    pub has_old: bool,
}

impl Liveness {
    /// Takes the entries of the workers, `elapsed` after the last time.
    pub(crate) fn observe(&mut self, beats: &BTreeMap<String, Value>, elapsed: Duration) {
        // While the server was unavailable, the others could not show anything either.
        let elapsed = elapsed.min(BEAT_INTERVAL * 2);
        let seen = beats.iter().map(|(worker, beat)| {
            let before = self.0.get(worker).filter(|(before, _)| before == beat);
            let silence = before.map_or(Duration::ZERO, |(_, silence)| *silence + elapsed);
            (worker.clone(), (beat.clone(), silence))
        });
        self.0 = seen.collect();
    }

    /// `levels` has the keys of the workers that report a feature level.
    pub(crate) fn workers(&self, group: &str, levels: &BTreeSet<String>) -> Workers {
        let mut workers = Workers::default();
        let live = self.0.iter().filter(|(_, (_, it))| *it < LOST_AFTER);
        for (key, (its_group, id)) in live.filter_map(|(key, _)| Some((key, key.split_once('/')?)))
        {
            workers.all.insert(id.to_owned());
            if its_group == group {
                workers.group.insert(id.to_owned());
                workers.has_old |= !levels.contains(key);
            }
        }
        workers
    }

    /// The entries of workers that were killed.
    pub(crate) fn forgotten(&self) -> impl Iterator<Item = (&String, &Value)> {
        let silent = self.0.iter().filter(|(_, (_, it))| *it >= FORGOTTEN_AFTER);
        silent.map(|(key, (beat, _))| (key, beat))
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

/// `pipes` are those that the group runs. A running worker of another group keeps its pipes.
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
    let is_free = |pipe: &str| owner(pipe).is_none_or(|it| it != me && !workers.all.contains(it));
    let free = pipes.iter().filter(|pipe| is_free(pipe) && is_mine(pipe));
    changes.take = free.map(|pipe| (*pipe).to_owned()).collect();
    changes
}

/// The lease with which `me` runs a pipe whose manifest says `from`. `now` is in milliseconds since 1970.
pub(crate) fn next_lease(me: &str, from: &str, before: Option<&PipeLease>, now: i64) -> PipeLease {
    let owner = Some(me.to_owned());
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
            generation: before.map_or(now.unsigned_abs(), |it| it.generation.wrapping_add(1)),
            from: from.to_owned(),
            // `Latest` must stay the same moment after a restart.
            start: match from {
                "Latest" => anabranch_client::rfc3339(anabranch_wire::Timestamp(now)),
                from => from.to_owned(),
            },
            unknown: before.map(|it| it.unknown.clone()).unwrap_or_default(),
        },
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
                    has_old: false,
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
                            unknown: serde_json::Map::new(),
                        },
                    );
                }
            }
        }
        moves
    }

    #[test]
    fn pipes_are_spread_and_only_those_of_a_lost_worker_move() {
        let (pipes, mut workers) = (names("pipe", 2000), names("worker", 4));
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
    fn a_worker_of_another_group_keeps_its_pipe_until_it_is_lost() {
        let leases = BTreeMap::from([("p".to_owned(), next_lease("old", "Latest", None, 0))]);
        let mut liveness = Liveness::default();
        let mut look = |beat: u32, seconds: u64| {
            let beats = [
                ("p/old".to_owned(), 0.into()),
                ("p,q/new".to_owned(), beat.into()),
            ];
            liveness.observe(&beats.into(), Duration::from_secs(seconds));
            let workers = liveness.workers("p,q", &BTreeSet::new());
            let changes = assign("new", &["p"].into(), &leases, &workers);
            (changes.take.len(), liveness.forgotten().count())
        };
        assert_eq!(look(0, 3), (0, 0));
        // An outage of the server.
        assert_eq!(look(1, 600), (0, 0));
        assert_eq!(look(2, 3), (0, 0));
        assert_eq!(look(3, 3), (1, 0));
        assert_eq!((4..10).map(|beat| look(beat, 3)).last(), Some((1, 1)));
    }
}
