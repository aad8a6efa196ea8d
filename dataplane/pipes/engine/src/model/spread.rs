//! Decides over which workers the shards of a pipe are spread. Pure. ADR 23 has the reasons.
//!
//! **Invariant:** a [`Layout`] belongs to one value of the pipe's lease, and gives a shard to one worker for good. So the lease
//! fences all workers of a pipe, and a shard moves only with a new lease.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_crds::DesiredPipe;
use anabranch_pipe_api::pipe_state::PipeLease;
use anabranch_wire::shapes::Shard;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::model::assignment::{Workers, ranked};

/// How long a better layout must stay better before the pipe restarts for it.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// A worker that has not reported on its shards for this long has another manifest, or hangs.
const REPORT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the pipe then runs without that worker.
const EXCLUDED_TIME: Duration = Duration::from_mins(5);
/// The percent of a batch that each worker must fill in a `batch.window` before a file pipe gets more workers.
const GROW_PERCENT: usize = 150;
/// If each worker fills less than this percent, a file pipe gets fewer workers.
const SHRINK_PERCENT: usize = 75;

/// Which worker runs which shards of a pipe. A pipe on one worker has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    /// The epoch and the generation of the lease.
    pub epoch: u64,
    pub generation: u64,
    /// A checksum of the owner's manifest.
    pub manifest: u32,
    /// See `PositionBuilder::stream`. `None` until the shards were listed.
    pub stream: Option<String>,
    /// The first share is that of the lease's owner.
    pub shares: Vec<Share>,
}

/// The shards of one worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Share {
    pub worker: String,
    /// The numbers in the IDs of the shards.
    pub shards: BTreeSet<u64>,
}

impl Layout {
    /// A layout in which no worker has a shard yet. `None` for one worker.
    pub(crate) fn new(lease: &PipeLease, manifest: u32, workers: Vec<String>) -> Option<Self> {
        let shares = workers.into_iter().map(|worker| Share {
            worker,
            shards: BTreeSet::new(),
        });
        let layout = Self {
            epoch: lease.epoch,
            generation: lease.generation,
            manifest,
            stream: None,
            shares: shares.collect(),
        };
        (layout.shares.len() > 1).then_some(layout)
    }

    pub(crate) fn belongs_to(&self, lease: &PipeLease) -> bool {
        (self.epoch, self.generation) == (lease.epoch, lease.generation)
            && self
                .shares
                .first()
                .is_some_and(|share| Some(&share.worker) == lease.owner.as_ref())
    }

    pub(crate) fn share_of_worker(&self, worker: &str) -> Option<usize> {
        self.shares.iter().position(|share| share.worker == worker)
    }

    pub(crate) fn share_of_shard(&self, shard: &str) -> Option<usize> {
        let number = shard_number(shard);
        self.shares
            .iter()
            .position(|share| share.shards.contains(&number))
    }

    /// Whether the layout has a shard that `listed` lacks because the list is too old.
    pub(crate) fn is_newer_than(&self, listed: &[Shard]) -> bool {
        let newest = self
            .shares
            .iter()
            .filter_map(|share| share.shards.last().copied());
        newest.max()
            > listed
                .iter()
                .map(|shard| shard_number(&shard.shard_id))
                .max()
    }

    /// Adds the shards that no worker has. An open one goes to the worker with the fewest.
    pub(crate) fn extend(&mut self, stream: &str, listed: &[Shard]) {
        self.stream = Some(stream.to_owned());
        let open = open_shards(listed);
        let mut counts = self.open_shards(listed);
        for id in listed.iter().map(|shard| shard.shard_id.as_str()) {
            if self.share_of_shard(id).is_some() {
                continue;
            }
            let number = shard_number(id);
            let share = if open.contains(id) {
                let fewest = (0..counts.len())
                    .min_by_key(|share| counts[*share])
                    .unwrap_or_default();
                counts[fewest] += 1;
                fewest
            } else {
                usize::try_from(number).unwrap_or_default() % counts.len()
            };
            self.shares[share].shards.insert(number);
        }
    }

    /// The number of open shards of each worker.
    pub(crate) fn open_shards(&self, listed: &[Shard]) -> Vec<usize> {
        let mut counts = vec![0; self.shares.len()];
        let open = open_shards(listed).into_iter();
        for share in open.filter_map(|id| self.share_of_shard(id)) {
            counts[share] += 1;
        }
        counts
    }
}

/// A checksum of a manifest. It is equal for workers that may share the pipe. Another release can compute another checksum.
pub(crate) fn checksum(pipe: &DesiredPipe) -> u32 {
    crc32fast::hash(format!("{pipe:?}").as_bytes())
}

fn shard_number(id: &str) -> u64 {
    let digits = id.rsplit('-').next().unwrap_or_default();
    digits.parse().unwrap_or_default()
}

pub(crate) fn parents(shard: &Shard) -> impl Iterator<Item = &str> {
    let parents = [&shard.parent_shard_id, &shard.adjacent_parent_shard_id];
    parents.into_iter().flatten().map(String::as_str)
}

/// The shards without children.
pub(crate) fn open_shards(listed: &[Shard]) -> BTreeSet<&str> {
    let closed: BTreeSet<&str> = listed.iter().flat_map(parents).collect();
    let ids = listed.iter().map(|shard| shard.shard_id.as_str());
    ids.filter(|id| !closed.contains(id)).collect()
}

/// What the owner knows about the work of a running pipe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Load {
    /// The number of open shards of each worker. Empty until they were listed.
    pub open_shards: Vec<usize>,
    pub writes_files: bool,
    /// How much of a batch all workers together fill in a `batch.window`. `None` until all have measured it.
    pub fill_percent: Option<usize>,
}

/// A worker of a layout other than the owner.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Member<'a> {
    pub worker: &'a str,
    /// Whether it reports on its shards.
    pub has_reported: bool,
}

/// What the owner sees of a running pipe at one moment.
#[derive(Debug)]
pub(crate) struct Observation<'a> {
    pub now: Instant,
    pub workers: &'a Workers,
    pub others: &'a [Member<'a>],
    pub load: Load,
    /// Whether a replay runs, which a restart would interrupt.
    pub is_replaying: bool,
}

/// Chooses the workers of one pipe for its owner.
#[derive(Debug, Default)]
pub(crate) struct Balancer {
    /// How many workers besides the owner the pipe can use.
    others_max: usize,
    /// Since when each worker of the layout has not reported.
    silent: BTreeMap<String, Instant>,
    /// Until when each worker that did not report is left out.
    excluded: BTreeMap<String, Instant>,
    /// Since when another layout is better.
    outdated: Option<Instant>,
}

impl Balancer {
    /// The workers for a new layout, beginning with the owner `me`.
    pub(crate) fn workers(&self, pipe: &str, me: &str, workers: &Workers) -> Vec<String> {
        let others = ranked(pipe, &workers.group)
            .into_iter()
            .filter(|worker| *worker != me && !self.excluded.contains_key(*worker));
        let all = std::iter::once(me).chain(others.take(self.others_max));
        all.map(str::to_owned).collect()
    }

    /// Returns whether the pipe has to restart with a new layout.
    pub(crate) fn observe(&mut self, pipe: &str, me: &str, seen: &Observation<'_>) -> bool {
        let now = seen.now;
        self.excluded.retain(|_, until| now < *until);

        let before = std::mem::take(&mut self.silent);
        let mut is_urgent = false;
        for &Member {
            worker,
            has_reported,
        } in seen.others
        {
            let since = before.get(worker).copied().unwrap_or(now);
            if !seen.workers.group.contains(worker) {
                is_urgent = true;
            } else if !has_reported && now - since >= REPORT_TIMEOUT {
                self.excluded.insert(worker.to_owned(), now + EXCLUDED_TIME);
                is_urgent = true;
            } else if !has_reported {
                self.silent.insert(worker.to_owned(), since);
            }
        }

        if let Some(count) = useful_workers(seen.others.len() + 1, &seen.load) {
            self.others_max = count - 1;
        }
        let wanted = self.workers(pipe, me, seen.workers);
        let counts = seen.load.open_shards.iter();
        let fewest = counts.clone().min();
        let most = counts.max();
        let is_uneven = fewest
            .zip(most)
            .is_some_and(|(fewest, most)| most - fewest > 1);
        // A pipe that has not listed its shards is paused, or may need long to start.
        let is_outdated = most.is_some() && (is_uneven || wanted.len() != seen.others.len() + 1);
        let since = self.outdated.take().unwrap_or(now);
        let has_settled = now - since >= SETTLE_TIME;
        let restarts = is_urgent || (is_outdated && has_settled && !seen.is_replaying);
        if restarts {
            self.silent.clear();
        } else if is_outdated {
            self.outdated = Some(since);
        }
        restarts
    }
}

/// How many workers a pipe can use: one for each open shard, but for files only as many as fill their batches. `None` before the
/// shards are known.
fn useful_workers(current: usize, load: &Load) -> Option<usize> {
    let open: usize = load.open_shards.iter().sum();
    let for_files = match load.fill_percent {
        _ if !load.writes_files => usize::MAX,
        Some(fill) if fill < current * SHRINK_PERCENT => (fill / GROW_PERCENT).max(1),
        Some(fill) => (fill / GROW_PERCENT).max(current),
        None => current,
    };
    (open > 0).then(|| open.min(for_files))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::assignment::next_lease;

    fn shard(number: u64, parent: Option<u64>) -> Shard {
        let id = |number| format!("shardId-{number:012}");
        Shard {
            shard_id: id(number),
            parent_shard_id: parent.map(id),
            ..Shard::default()
        }
    }

    fn group(names: &[&str]) -> Workers {
        Workers {
            group: names.iter().map(|it| (*it).to_owned()).collect(),
            ..Workers::default()
        }
    }

    #[test]
    fn new_shards_go_to_the_worker_with_the_fewest_and_no_shard_moves() {
        let lease = next_lease("a", Some("TrimHorizon"), 0, None, 0);
        let workers = ["a", "b", "c"].map(str::to_owned).into();
        let mut layout = Layout::new(&lease, 0, workers).expect("several workers");
        let mut listed: Vec<_> = (0..4).map(|number| shard(number, None)).collect();
        layout.extend("s", &listed);
        assert_eq!(layout.open_shards(&listed), [2, 1, 1]);
        let before = layout.clone();
        listed.extend([
            shard(4, Some(0)),
            shard(5, Some(0)),
            shard(6, Some(3)),
            shard(7, Some(3)),
        ]);
        layout.extend("s", &listed);
        assert_eq!(layout.open_shards(&listed), [2, 2, 2]);
        for id in listed[..4].iter().map(|it| &it.shard_id) {
            assert_eq!(layout.share_of_shard(id), before.share_of_shard(id));
        }
        assert!(layout.is_newer_than(&listed[..7]) && !layout.is_newer_than(&listed[1..]));
        assert!(layout.belongs_to(&lease));
        assert!(!layout.belongs_to(&next_lease("a", Some("TrimHorizon"), 0, Some(&lease), 0)));
    }

    #[test]
    fn a_file_pipe_gets_only_workers_that_fill_their_batches() {
        for (current, fill_percent, expected) in [
            (1, None, 1),
            (1, Some(299), 1),
            (1, Some(300), 2),
            (1, Some(9_000), 8),
            (4, None, 4),
            (4, Some(300), 4),
            (4, Some(299), 1),
        ] {
            let load = Load {
                open_shards: vec![8],
                writes_files: true,
                fill_percent,
            };
            let found = useful_workers(current, &load);
            assert_eq!(found, Some(expected), "{current} {fill_percent:?}");
        }
    }

    /// The seconds until the owner `a` restarts the pipe, and the workers that it then takes.
    fn restart(
        workers: &Workers,
        others: &[(&str, bool)],
        open_shards: &[usize],
    ) -> Option<(u64, usize)> {
        let others: Vec<_> = others
            .iter()
            .map(|&(worker, has_reported)| Member {
                worker,
                has_reported,
            })
            .collect();
        let mut balancer = Balancer::default();
        let start = Instant::now();
        let second = (0..60).find(|second| {
            let seen = Observation {
                now: start + Duration::from_secs(*second),
                workers,
                others: &others,
                load: Load {
                    open_shards: open_shards.to_vec(),
                    ..Load::default()
                },
                is_replaying: false,
            };
            balancer.observe("p", "a", &seen)
        })?;
        Some((second, balancer.workers("p", "a", workers).len()))
    }

    #[test]
    fn a_pipe_restarts_at_once_only_for_shards_that_nobody_runs() {
        let two = group(&["a", "b"]);
        let three = group(&["a", "b", "c"]);
        assert_eq!(restart(&three, &[], &[1]), None);
        assert_eq!(restart(&three, &[("b", true)], &[]), None);
        assert_eq!(restart(&three, &[], &[8]), Some((5, 3)));
        assert_eq!(restart(&two, &[("b", true)], &[4, 3]), None);
        assert_eq!(restart(&two, &[("b", true)], &[4, 2]), Some((5, 2)));
        assert_eq!(restart(&two, &[("c", true)], &[4, 4]), Some((0, 2)));
        assert_eq!(restart(&two, &[("b", false)], &[4, 4]), Some((15, 1)));
    }
}
