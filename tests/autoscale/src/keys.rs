//! How the load is distributed over the hash keys. It has three parts: a background of keys that follow Zipf's law, one hot
//! key, and a front, which is a narrow range of hash keys that moves.

use std::ops::Range;

use anabranch_domain::{HashKey, HashKeyRange};

/// Distinct partition keys of the background.
const KEYS: usize = 20_000;

/// This many of the heaviest keys are simulated one by one, because a single key may have more load than a shard takes.
const HEAVY: usize = 40;

/// The load beside the background, at one time.
#[derive(Clone, Copy, Default)]
pub(crate) struct Shape {
    /// The part of the load that one key has.
    pub(crate) hot_share: f64,
    pub(crate) front: Option<Front>,
}

impl Shape {
    fn background_share(self) -> f64 {
        1.0 - self.hot_share - self.front.map_or(0.0, |front| front.share)
    }
}

/// A narrow range of hash keys with a share of the load.
#[derive(Clone, Copy)]
pub(crate) struct Front {
    pub(crate) share: f64,
    pub(crate) range: HashKeyRange,
}

/// A key and its share of some load.
#[derive(Clone, Copy)]
pub(crate) struct KeyShare {
    pub(crate) key: HashKey,
    pub(crate) share: f64,
}

/// The shares of the stream's load that fall into a range of hash keys, by their origin.
#[derive(Clone, Copy)]
pub(crate) struct Shares {
    background: f64,
    hot_key: f64,
    front: f64,
}

impl Shares {
    pub(crate) fn total(self) -> f64 {
        self.background + self.hot_key + self.front
    }
}

/// The keys of a stream.
pub(crate) struct Keys {
    /// The hashes of the background's keys, in ascending order.
    hashes: Vec<u128>,
    /// The share of all keys below each one.
    below: Vec<f64>,
    hot: u128,
    /// The heaviest keys of the background and their shares of it.
    heavy: Vec<KeyShare>,
}

impl Keys {
    pub(crate) fn new(skew: f64, random: &mut fastrand::Rng) -> Self {
        let weights = (1..=KEYS).map(|rank| (rank as f64).powf(-skew));
        let mut keys: Vec<(u128, f64)> = weights.map(|weight| (random.u128(..), weight)).collect();
        keys.sort_unstable_by_key(|(hash, _)| *hash);
        let total: f64 = keys.iter().map(|(_, weight)| weight).sum();
        let mut heavy = keys.clone();
        heavy.sort_by(|(_, one), (_, other)| other.total_cmp(one));
        heavy.truncate(HEAVY);
        let mut sum = 0.0;
        let mut below = Vec::with_capacity(KEYS + 1);
        for (_, weight) in &keys {
            below.push(sum / total);
            sum += weight;
        }
        below.push(1.0);
        Self {
            hashes: keys.into_iter().map(|(hash, _)| hash).collect(),
            below,
            hot: random.u128(..),
            heavy: heavy
                .into_iter()
                .map(|(hash, weight)| KeyShare {
                    key: HashKey::new(hash),
                    share: weight / total,
                })
                .collect(),
        }
    }

    /// The background's share in a range.
    pub(crate) fn background(&self, range: HashKeyRange) -> f64 {
        let indexes = self.indexes(range);
        self.below[indexes.end] - self.below[indexes.start]
    }

    /// The positions in `hashes` of the keys in a range.
    fn indexes(&self, range: HashKeyRange) -> Range<usize> {
        let first = self
            .hashes
            .partition_point(|hash| *hash < range.start().value());
        let after = self
            .hashes
            .partition_point(|hash| *hash <= range.end().value());
        first..after
    }

    /// The shares of a range, which has the share `background` of the background.
    pub(crate) fn shares(&self, range: HashKeyRange, background: f64, shape: Shape) -> Shares {
        let has_hot_key = range.contains(HashKey::new(self.hot));
        Shares {
            background: background * shape.background_share(),
            hot_key: if has_hot_key { shape.hot_share } else { 0.0 },
            front: shape
                .front
                .map_or(0.0, |front| front.share * overlap(front.range, range)),
        }
    }

    /// The keys that are simulated one by one, with their shares of the whole load: the heaviest keys of the background, and
    /// the hot key.
    pub(crate) fn single(&self, shape: Shape) -> Vec<KeyShare> {
        let heavy = self.heavy.iter().map(|heavy| KeyShare {
            key: heavy.key,
            share: heavy.share * shape.background_share(),
        });
        let hot = (shape.hot_share > 0.0).then_some(KeyShare {
            key: HashKey::new(self.hot),
            share: shape.hot_share,
        });
        heavy.chain(hot).collect()
    }

    /// Draws the key of one record in a range.
    pub(crate) fn draw(
        &self,
        range: HashKeyRange,
        shares: Shares,
        shape: Shape,
        random: &mut fastrand::Rng,
    ) -> HashKey {
        let pick = random.f64() * shares.total();
        if pick < shares.hot_key {
            return HashKey::new(self.hot);
        }
        if let Some(front) = shape.front.filter(|_| pick < shares.hot_key + shares.front) {
            let start = front.range.start().max(range.start()).value();
            let end = front.range.end().min(range.end()).value();
            return HashKey::new(random.u128(start..=end));
        }

        let Range {
            start: first,
            end: after,
        } = self.indexes(range);
        if first == after {
            return range.start();
        }
        let low = self.below[first];
        let high = self.below[after];
        let wanted = low + random.f64() * (high - low);
        let place = self.below.partition_point(|below| *below <= wanted);
        HashKey::new(self.hashes[place.clamp(first + 1, after) - 1])
    }
}

/// The part of `one` that lies in `other`.
fn overlap(one: HashKeyRange, other: HashKeyRange) -> f64 {
    let start = one.start().max(other.start());
    let end = one.end().min(other.end());
    HashKeyRange::new(start, end).map_or(0.0, |both| both.span() as f64 / one.span() as f64)
}
