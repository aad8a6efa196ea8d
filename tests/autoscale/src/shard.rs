//! One open shard: its write limit, and what it measures.

use std::collections::VecDeque;

use anabranch_domain::load_meter::LoadMeter;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::{HashKey, HashKeyRange, Record, ShardId, Timestamp};

use crate::keys::{Keys, Shape};

/// The number of keys that the sketch gets each second, as a pod samples its appends.
const SAMPLES: usize = 32;
/// Older seconds weigh less than a tenth in a sketch.
const SKETCHED_SECS: usize = 100;
/// The write limit, in bytes per second.
pub(crate) const BYTES: usize = 1 << 20;
pub(crate) const LIMITS: ShardLimits = ShardLimits {
    write_records_per_sec: None,
    ..ShardLimits::aws()
};
static DATA: [u8; BYTES] = [0; BYTES];

pub(crate) fn at(second: usize) -> Timestamp {
    Timestamp::from_secs(1_700_000_000 + second as u64)
}

/// The features that the shards of a stream have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Release {
    /// A shard has a load meter, and splits into many children at once.
    Current,
    /// A shard has no load meter, and splits into two children at a time.
    Basic,
}

/// Records that are accepted or throttled together. The meter sees them as one.
#[derive(Clone, Copy)]
pub(crate) struct Chunk {
    /// The same in each attempt, and in no other chunk.
    pub(crate) number: u64,
    /// In seconds of the write limit; at most 1.
    pub(crate) size: f64,
}

struct Unsketched {
    second: usize,
    offered: f64,
    shape: Shape,
}

pub(crate) struct Shard {
    pub(crate) id: ShardId,
    pub(crate) range: HashKeyRange,
    pub(crate) opened_at: usize,
    /// The shard's share of the background load.
    pub(crate) background: f64,
    /// The load that the shard may still take in this second.
    pub(crate) bucket: f64,
    /// The load that was accepted and refused since the shard was opened, with retries, in seconds of the limit.
    pub(crate) accepted: f64,
    pub(crate) refused: f64,
    /// The load that was offered in this second, with retries.
    pub(crate) offered: f64,
    sketch: LoadSketch,
    /// Recent seconds that are not in the sketch yet. Drawing their keys is slow, and few sketches are ever read.
    unsketched: VecDeque<Unsketched>,
    pub(crate) meter: LoadMeter,
    release: Release,
}

impl Shard {
    pub(crate) fn new(
        id: ShardId,
        range: HashKeyRange,
        background: f64,
        release: Release,
        second: usize,
    ) -> Self {
        Self {
            id,
            range,
            opened_at: second,
            background,
            bucket: 1.0,
            accepted: 0.0,
            refused: 0.0,
            offered: 0.0,
            sketch: LoadSketch::new(range, at(second)),
            unsketched: VecDeque::new(),
            meter: LoadMeter::default(),
            release,
        }
    }

    /// Shows the sketch a second of small records.
    pub(crate) fn sample_second(&mut self, offered: f64, shape: Shape, second: usize) {
        while self
            .unsketched
            .pop_front_if(|oldest| second - oldest.second > SKETCHED_SECS)
            .is_some()
        {}
        self.unsketched.push_back(Unsketched {
            second,
            offered,
            shape,
        });
    }

    /// Shows the sketch one record.
    pub(crate) fn sample_record(&mut self, key: HashKey, size: f64, second: usize) {
        self.sketch.add(key, size, at(second));
    }

    pub(crate) fn sketch(&mut self, keys: &Keys) -> &LoadSketch {
        for Unsketched {
            second,
            offered,
            shape,
        } in self.unsketched.drain(..)
        {
            let mut random =
                fastrand::Rng::with_seed((second as u64) << 32 | u64::from(self.id.index()));
            let shares = keys.shares(self.range, self.background, shape);
            for _ in 0..SAMPLES {
                let key = keys.draw(self.range, shares, shape, &mut random);
                self.sketch.add(key, offered / SAMPLES as f64, at(second));
            }
        }
        &self.sketch
    }

    /// Returns whether the write limit admits the chunk.
    pub(crate) fn offer(&mut self, chunk: Chunk, second: usize) -> bool {
        let is_admitted = chunk.size <= self.bucket;
        self.offered += chunk.size;
        if is_admitted {
            self.bucket -= chunk.size;
            self.accepted += chunk.size;
        } else {
            self.refused += chunk.size;
        }
        if self.release == Release::Current {
            let record = Record {
                partition_key: None,
                explicit_hash_key: Some(HashKey::new(chunk.number.into())),
                data: (&DATA[..(chunk.size * BYTES as f64) as usize]).into(),
            };
            self.meter.offer(&record, is_admitted, &LIMITS, at(second));
        }
        is_admitted
    }
}
