//! The baseline: a rule that scales by the mean load. It counts retries as load, sees no peaks and no consumers,
//! and merges after 15 minutes.

use std::collections::{BTreeMap, HashMap, VecDeque};

use anabranch_autoscale::{SplitRequest, split_points};
use anabranch_domain::{HashKey, HashKeyRange, ShardId};

use super::{DELAY_SECS, SCRAPE_SECS};
use crate::keys::Keys;
use crate::shard::{Shard, at};
use crate::stream::SimulatedStream;

const TARGET: f64 = 0.65;
const MERGE_BELOW: f64 = 0.6;
const PARTS_MAX: u32 = 16;
const WINDOW_SECS: usize = 900;
/// A boundary that returns within an hour waits twice as long, up to this factor, for a day.
const FACTOR_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct MeanLoad {
    phase: usize,
    loads: HashMap<ShardId, Load>,
    boundaries: BTreeMap<HashKey, Boundary>,
    merges: VecDeque<RecentMerge>,
}

struct RecentMerge {
    second: usize,
    /// The range of the merged shard.
    range: HashKeyRange,
    /// The factor of the removed boundary.
    factor: usize,
}

#[derive(Clone, Copy, Default)]
struct Averages {
    /// Over 15 s.
    fast: f64,
    /// Over 60 s.
    slow: f64,
}

#[derive(Clone, Copy, Default)]
struct Load {
    /// The counters at the last scrape.
    accepted: f64,
    refused: f64,
    /// `None` before the second scrape.
    means: Option<Averages>,
    last: f64,
    surge: f64,
}

struct Boundary {
    made_at: usize,
    needed_at: usize,
    factor: usize,
}

impl Boundary {
    fn factor_at(&self, second: usize) -> usize {
        if second - self.made_at > 86_400 {
            1
        } else {
            self.factor
        }
    }
}

impl Load {
    fn update(self, shard: &Shard) -> Self {
        let secs = SCRAPE_SECS as f64;
        let accepted = (shard.accepted - self.accepted) / secs;
        let refused = (shard.refused - self.refused) / secs;
        let last = accepted + refused;
        let Averages { fast, slow } = self.means.unwrap_or(Averages {
            fast: last,
            slow: last,
        });
        let mean = |mean: f64, over: f64| last + (mean - last) * (-secs / over).exp();
        let surge = match self.means {
            _ if refused <= 0.0 => 0.0,
            Some(_) if self.last < 1.0 => {
                let part = ((accepted - self.last) / (1.0 - self.last)).clamp(0.2, 1.0);
                last.max(1.0 + refused / part)
            }
            _ => last,
        };
        Self {
            accepted: shard.accepted,
            refused: shard.refused,
            means: Some(Averages {
                fast: mean(fast, 15.0),
                slow: mean(slow, 60.0),
            }),
            last,
            surge,
        }
    }
}

impl MeanLoad {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            phase: (seed % SCRAPE_SECS as u64) as usize,
            ..Self::default()
        }
    }

    /// The higher one of the two averages of the shards together. `None` if a shard has no averages yet.
    fn sum(&self, shards: &[Shard]) -> Option<f64> {
        let mut sum = Averages::default();
        for shard in shards {
            let means = self.loads.get(&shard.id)?.means?;
            sum.fast += means.fast;
            sum.slow += means.slow;
        }
        Some(sum.fast.max(sum.slow))
    }

    fn observe(&mut self, shards: &[Shard], second: usize) {
        let before = std::mem::take(&mut self.loads);
        for shard in shards {
            let first = Load {
                accepted: shard.accepted,
                refused: shard.refused,
                ..Load::default()
            };
            let load = before
                .get(&shard.id)
                .map_or(first, |load| load.update(shard));
            self.loads.insert(shard.id, load);
        }

        self.merges.retain(|merge| second - merge.second <= 3_600);
        self.boundaries.retain(|key, boundary| {
            let range = shards[shards.partition_point(|shard| shard.range.end() < *key)].range;
            if range.start() != *key {
                self.merges.push_back(RecentMerge {
                    second,
                    range,
                    factor: boundary.factor_at(second),
                });
            }
            range.start() == *key
        });

        for pair in shards.windows(2) {
            let is_needed = self.sum(pair).is_none_or(|sum| sum >= MERGE_BELOW);
            let key = pair[1].range.start();
            let boundary = self.boundaries.entry(key).or_insert_with(|| {
                let merges = self
                    .merges
                    .iter()
                    .rev()
                    .take(64)
                    .filter(|merge| merge.range.contains(key));
                Boundary {
                    made_at: second,
                    needed_at: second,
                    factor: merges
                        .map(|merge| FACTOR_MAX.min(2 * merge.factor))
                        .max()
                        .unwrap_or(1),
                }
            });
            if is_needed {
                boundary.needed_at = second;
            }
        }
    }

    fn cuts(&self, shard: &mut Shard, keys: &Keys, second: usize) -> Option<Vec<HashKey>> {
        let load = self.loads.get(&shard.id)?;
        let Averages { fast, slow } = load.means.filter(|_| second - shard.opened_at >= 8)?;
        let demand = slow.max(fast + (fast - slow).max(0.0)).max(load.surge);
        if !(demand > 0.95 && fast > TARGET || slow > 0.8) {
            return None;
        }
        let range = shard.range;
        let sketch = Some(shard.sketch(keys)).filter(|sketch| sketch.is_informed(at(second)));
        let heaviest = sketch.and_then(|sketch| sketch.heavy_keys().first().copied());
        if let Some(sketch) =
            sketch.filter(|_| heaviest.is_none_or(|key| key.share_low * demand < 0.5))
        {
            return Some(sketch.cuts(((demand / TARGET).ceil() as u32).clamp(2, PARTS_MAX)));
        }
        let request = SplitRequest {
            demand,
            target: TARGET,
            parts_max: PARTS_MAX,
            isolates: true,
        };
        Some(split_points(range, sketch, &request, at(second)))
    }

    fn is_removable(&self, pair: &[Shard], second: usize) -> bool {
        let boundary = &self.boundaries[&pair[1].range.start()];
        second - boundary.needed_at >= WINDOW_SECS * boundary.factor_at(second)
            && pair.iter().all(|shard| second - shard.opened_at >= 300)
    }

    /// The boundaries to remove, least loaded first, and at most a quarter of them in 30 seconds.
    fn removed(&self, shards: &[Shard], second: usize) -> Vec<HashKey> {
        let mut runs = Vec::new();
        let mut first = 0;
        while first + 1 < shards.len() {
            let mut last = first;
            while last + 1 < shards.len()
                && self.is_removable(&shards[last..=last + 1], second)
                && (last == first || self.sum(&shards[first..=last + 1]) < Some(MERGE_BELOW / 2.0))
            {
                last += 1;
            }
            runs.push(&shards[first..=last]);
            first = last + 1;
        }
        runs.retain(|run| run.len() > 1);
        runs.sort_by(|one, other| {
            self.sum(one)
                .partial_cmp(&self.sum(other))
                .expect("numbers")
        });
        let recent = self
            .merges
            .iter()
            .filter(|merge| second - merge.second < 30)
            .count();
        let allowed = (shards.len() + recent).div_ceil(4).saturating_sub(recent);
        let keys = runs
            .iter()
            .flat_map(|run| &run[1..])
            .map(|shard| shard.range.start());
        keys.take(allowed).collect()
    }
}

impl super::Policy for MeanLoad {
    fn tick(&mut self, stream: &mut SimulatedStream, second: usize) {
        if second % SCRAPE_SECS != self.phase {
            return;
        }
        self.observe(&stream.shards, second);
        if stream.is_resharding() {
            return;
        }
        let shards = &mut stream.shards;
        let added: Vec<_> = shards
            .iter_mut()
            .filter_map(|shard| self.cuts(shard, &stream.keys, second))
            .flatten()
            .collect();
        let are_all_measured = self.sum(shards).is_some();
        let removed = if are_all_measured {
            self.removed(shards, second)
        } else {
            Vec::new()
        };
        if !(added.is_empty() && removed.is_empty()) {
            stream.reshard(&added, &removed, second, DELAY_SECS);
        }
    }
}
