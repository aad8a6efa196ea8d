//! The puts of one second: new records, and retries of throttled ones.

use anabranch_domain::HashKey;

use crate::keys::{Keys, Shape};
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
    /// How often a second a throttled record is sent again.
    pub(crate) retries_a_second: usize,
    /// The size of large records, in seconds of the write limit.
    pub(crate) large_records: Option<f64>,
}

/// The new load of one second.
#[derive(Default)]
pub(crate) struct Taken {
    pub(crate) offered: f64,
    /// At the first attempt.
    pub(crate) refused: f64,
    /// What no number of shards could have taken, since a key cannot be cut.
    pub(crate) unavoidable: f64,
}

pub(crate) struct Producers {
    habits: Habits,
    chunks: u64,
    /// Throttled chunks, with their key and the second of their first attempt.
    waiting: Vec<(Chunk, HashKey, usize)>,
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
        (keys, shape): (&Keys, Shape),
        load: f64,
        second: usize,
        random: &mut fastrand::Rng,
    ) -> Taken {
        for shard in shards.iter_mut() {
            shard.bucket = 1.0;
            shard.offered = 0.0;
        }
        self.waiting
            .retain(|(.., since)| second - since <= RETRY_SECS);
        for _ in 0..self.habits.retries_a_second {
            self.waiting
                .retain(|(chunk, key, _)| !containing(shards, *key).offer(*chunk, second));
        }
        match self.habits.large_records {
            Some(size) => self.put_large(shards, (keys, shape), (load, size), second, random),
            None => self.put_small(shards, (keys, shape), load, second, random),
        }
    }

    fn chunk(&mut self, size: f64) -> Chunk {
        self.chunks += 1;
        Chunk {
            number: self.chunks,
            size,
        }
    }

    /// Each record by itself.
    fn put_large(
        &mut self,
        shards: &mut [Shard],
        (keys, shape): (&Keys, Shape),
        (load, size): (f64, f64),
        second: usize,
        random: &mut fastrand::Rng,
    ) -> Taken {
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
            if drawn.iter().filter(|it| **it == key).count() as f64 * size > 1.0 {
                taken.unavoidable += size;
            }
        }
        taken
    }

    /// The load of each shard as one amount.
    fn put_small(
        &mut self,
        shards: &mut [Shard],
        (keys, shape): (&Keys, Shape),
        load: f64,
        second: usize,
        random: &mut fastrand::Rng,
    ) -> Taken {
        let mut taken = Taken::default();
        // Single keys first, so that they are offered the same whatever the shards are.
        let mut single: Vec<_> = keys.single(shape);
        for (_, share) in &mut single {
            let mean = *share * load;
            let offered = noisy(mean, random);
            taken.unavoidable += (offered - 1.0).max(0.0);
            // From here on: how much it is more than its mean.
            *share = offered - mean;
        }
        single.sort_unstable_by_key(|(key, _)| *key);
        let random = &mut random.fork();
        let does_retry = self.habits.retries_a_second > 0;
        for shard in shards {
            let range = shard.range;
            let mix = keys.shares(shard.range, shard.background, shape);
            let mean = mix.iter().sum::<f64>() * load;
            let first = single.partition_point(|(key, _)| *key < range.start());
            let after = single.partition_point(|(key, _)| *key <= range.end());
            let excess: f64 = single[first..after].iter().map(|(_, excess)| excess).sum();
            let smooth = if range.span() == 0 {
                mean
            } else {
                noisy(mean, random)
            };
            let offered = (smooth + excess).max(0.0);
            let accepted = offered.min(shard.bucket);
            // The meter takes a burst of a few chunks for large records.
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
                    self.waiting
                        .push((chunk, keys.draw(range, mix, shape, random), second));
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
    let index = shards.partition_point(|it| it.range.end() < key);
    &mut shards[index]
}

/// As many records as it is, give or take.
fn noisy(mean: f64, random: &mut fastrand::Rng) -> f64 {
    let spread = (mean / RECORDS_A_SECOND).sqrt();
    (mean + spread * normal(random)).max(0.0)
}
