//! The puts of one second: new records, and retries of throttled ones.

use anabranch_domain::HashKey;

use crate::keys::{KeyShare, Keys, Shape};
use crate::noise::normal;
use crate::shard::{Chunk, Shard};

/// Small records have 2 KiB, so a shard takes this many in a second.
const RECORDS_A_SECOND: f64 = 512.0;
/// Small records are retried in chunks of this size, each with one key.
const RETRIED_CHUNK: f64 = 0.02;
/// A producer gives a record up after this time, as the KPL does by default.
const RETRY_SECS: usize = 30;

/// How the producers of a scenario behave.
#[derive(Clone, Copy, Default)]
pub(crate) struct Habits {
    /// How many times a second a throttled record is sent again.
    pub(crate) retries_a_second: usize,
    /// The size of large records, in seconds of the write limit.
    pub(crate) large_records: Option<f64>,
}

/// What the producers want to put in one second.
#[derive(Clone, Copy)]
pub(crate) struct Demand<'a> {
    pub(crate) keys: &'a Keys,
    pub(crate) shape: Shape,
    /// In shards.
    pub(crate) load: f64,
    pub(crate) second: usize,
}

/// What became of the new load of one second.
#[derive(Default)]
pub(crate) struct Taken {
    pub(crate) offered: f64,
    /// The load that was refused at the first attempt.
    pub(crate) refused: f64,
    /// The load that no number of shards could have taken, because a key cannot be split.
    pub(crate) unavoidable: f64,
}

pub(crate) struct Producers {
    habits: Habits,
    chunks: u64,
    waiting: Vec<Retry>,
}

/// A throttled chunk that is sent again.
struct Retry {
    chunk: Chunk,
    key: HashKey,
    /// The second of the first attempt.
    since: usize,
}

/// By how much the load of a key exceeds its mean in one second.
struct Excess {
    key: HashKey,
    load: f64,
}

impl Producers {
    pub(crate) fn new(habits: Habits) -> Self {
        Self {
            habits,
            chunks: 0,
            waiting: Vec::new(),
        }
    }

    pub(crate) fn put(
        &mut self,
        shards: &mut [Shard],
        demand: Demand<'_>,
        random: &mut fastrand::Rng,
    ) -> Taken {
        let second = demand.second;
        for shard in shards.iter_mut() {
            shard.bucket = 1.0;
            shard.offered = 0.0;
        }
        self.waiting
            .retain(|retry| second - retry.since <= RETRY_SECS);
        for _ in 0..self.habits.retries_a_second {
            self.waiting
                .retain(|retry| !containing(shards, retry.key).offer(retry.chunk, second));
        }
        match self.habits.large_records {
            Some(size) => self.put_large(shards, demand, size, random),
            None => self.put_small(shards, demand, random),
        }
    }

    fn chunk(&mut self, size: f64) -> Chunk {
        self.chunks += 1;
        Chunk {
            number: self.chunks,
            size,
        }
    }

    /// Puts each record by itself.
    fn put_large(
        &mut self,
        shards: &mut [Shard],
        demand: Demand<'_>,
        size: f64,
        random: &mut fastrand::Rng,
    ) -> Taken {
        let Demand {
            keys,
            shape,
            load,
            second,
        } = demand;
        let all = anabranch_domain::HashKeyRange::ALL;
        let mix = keys.shares(all, 1.0, shape);
        let mut taken = Taken::default();
        let mut drawn = Vec::new();
        for _ in 0..(load / size + random.f64()) as usize {
            let key = keys.draw(all, mix, shape, random);
            drawn.push(key);
            let shard = containing(shards, key);
            shard.sample_record(key, size, second);
            taken.offered += size;
            if !shard.offer(self.chunk(size), second) {
                taken.refused += size;
            }
            if drawn.iter().filter(|other| **other == key).count() as f64 * size > 1.0 {
                taken.unavoidable += size;
            }
        }
        taken
    }

    /// Puts the load of each shard as one amount.
    fn put_small(
        &mut self,
        shards: &mut [Shard],
        demand: Demand<'_>,
        random: &mut fastrand::Rng,
    ) -> Taken {
        let Demand {
            keys,
            shape,
            load,
            second,
        } = demand;
        let mut taken = Taken::default();

        // The single keys come first, so that their load is the same whatever the shards are.
        let mut excesses = Vec::new();
        for KeyShare { key, share } in keys.single(shape) {
            let mean = share * load;
            let offered = noisy(mean, random);
            taken.unavoidable += (offered - 1.0).max(0.0);
            excesses.push(Excess {
                key,
                load: offered - mean,
            });
        }
        excesses.sort_unstable_by_key(|excess| excess.key);

        let random = &mut random.fork();
        let does_retry = self.habits.retries_a_second > 0;
        for shard in shards {
            let range = shard.range;
            let mix = keys.shares(shard.range, shard.background, shape);
            let mean = mix.total() * load;
            let first = excesses.partition_point(|excess| excess.key < range.start());
            let after = excesses.partition_point(|excess| excess.key <= range.end());
            let excess: f64 = excesses[first..after]
                .iter()
                .map(|excess| excess.load)
                .sum();
            let smooth = if range.span() == 0 {
                mean
            } else {
                noisy(mean, random)
            };
            let offered = (smooth + excess).max(0.0);
            let accepted = offered.min(shard.bucket);

            // An overload comes in at least eight chunks, because the meter would take fewer for large records.
            let chunk_max = if offered > 1.0 {
                (offered / 8.0).min(1.0)
            } else {
                1.0
            };
            let mut left = accepted;
            while left > 0.0 && shard.bucket > 0.0 {
                let chunk = self.chunk(left.min(chunk_max).min(shard.bucket));
                left -= chunk.size;
                shard.offer(chunk, second);
            }

            let mut refused = offered - accepted;
            taken.offered += offered;
            taken.refused += refused;
            while refused > 0.0 {
                let chunk =
                    self.chunk(refused.min(if does_retry { RETRIED_CHUNK } else { chunk_max }));
                refused -= chunk.size;
                shard.offer(chunk, second);
                if does_retry {
                    let key = keys.draw(range, mix, shape, random);
                    self.waiting.push(Retry {
                        chunk,
                        key,
                        since: second,
                    });
                }
            }
            if offered > 0.0 {
                shard.sample_second(offered, shape, second);
            }
        }
        taken
    }
}

fn containing(shards: &mut [Shard], key: HashKey) -> &mut Shard {
    let index = shards.partition_point(|shard| shard.range.end() < key);
    &mut shards[index]
}

/// Adds the noise that randomly arriving small records give to a `mean` load.
fn noisy(mean: f64, random: &mut fastrand::Rng) -> f64 {
    let spread = (mean / RECORDS_A_SECOND).sqrt();
    (mean + spread * normal(random)).max(0.0)
}
