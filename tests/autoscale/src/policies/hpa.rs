//! The rule of the `HorizontalPodAutoscaler`, carried out with `UpdateShardCount`. Every 15 s it recommends
//! `ceil(shards × utilization ÷ target)` shards of equal width, unless the utilization is within a tenth of the target. On the
//! way down, the highest recommendation of the last five minutes applies.

use std::collections::{BTreeSet, VecDeque};

use anabranch_domain::{HashKey, HashKeyRange};

use super::Means;
use crate::stream::SimulatedStream;

const TARGET: f64 = 0.65;
const TOLERANCE: f64 = 0.1;
const SYNC_SECS: usize = 15;
const STABILISATION_SECS: usize = 300;

pub(crate) struct HpaUniform {
    means: Means,
    recommendations: VecDeque<Recommendation>,
}

struct Recommendation {
    second: usize,
    shards: usize,
}

impl HpaUniform {
    pub(crate) fn new() -> Self {
        Self {
            means: Means::over(15.0),
            recommendations: VecDeque::new(),
        }
    }
}

impl super::Policy for HpaUniform {
    fn tick(&mut self, stream: &mut SimulatedStream, second: usize) {
        self.means.take(&stream.shards);
        if !second.is_multiple_of(SYNC_SECS) || stream.is_resharding() {
            return;
        }
        let count = stream.shards.len();
        let sum: f64 = stream
            .shards
            .iter()
            .map(|shard| self.means.get(shard))
            .sum();
        let ratio = sum / count as f64 / TARGET;
        let recommended = if (ratio - 1.0).abs() <= TOLERANCE {
            count
        } else {
            ((count as f64 * ratio).ceil() as usize).max(1)
        };
        self.recommendations.push_back(Recommendation {
            second,
            shards: recommended,
        });
        self.recommendations
            .retain(|past| second - past.second <= STABILISATION_SECS);
        let highest = self.recommendations.iter().map(|past| past.shards).max();
        let target = if recommended < count {
            highest.unwrap_or(recommended).min(count)
        } else {
            recommended
        };
        if target == count {
            return;
        }

        let starts = |ranges: &mut dyn Iterator<Item = HashKeyRange>| -> BTreeSet<HashKey> {
            ranges.map(HashKeyRange::start).collect()
        };
        let now = starts(&mut stream.shards.iter().map(|shard| shard.range));
        let parts = u32::try_from(target)
            .ok()
            .and_then(std::num::NonZeroU32::new);
        let even = parts.and_then(|parts| HashKeyRange::ALL.even_split(parts));
        let wanted = starts(&mut even.unwrap_or_default().into_iter());
        let added: Vec<_> = wanted.difference(&now).copied().collect();
        let removed: Vec<_> = now.difference(&wanted).copied().collect();
        stream.reshard(&added, &removed, second, 2);
    }
}
