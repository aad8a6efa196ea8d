//! Groups adjacent shards into runs to be merged, and checks that the load of a run fits one shard.

use anabranch_domain::{HashKey, ShardId};

use crate::aws_on_demand;
use crate::inputs::Inputs;
use crate::loads::{ShardLoad, count, width};
use crate::plan::{Merge, MergeReason};
use crate::policy::Strategy;
use crate::shard_history::Usage;

/// The peaks of merged shards add up to at most this fraction of one shard's limit.
const PEAK_MAX: f64 = 0.9;

/// Whether one shard takes this load, and its consumers keep up with it.
pub(crate) fn fits_one_shard(inputs: Inputs<'_>, usage: Usage) -> bool {
    let mean_max = match inputs.policy.strategy {
        Strategy::Load => inputs.policy.merge_below(),
        Strategy::AwsOnDemand => aws_on_demand::HALF_FULL,
    };
    usage.mean < mean_max * inputs.history.consumers.capacity()
        && usage.peak < PEAK_MAX
        && usage.read < PEAK_MAX
}

/// Adjacent shards that become one.
pub(crate) struct Run {
    /// In the order of their hash keys.
    members: Vec<Member>,
    /// The sum of the shards' loads.
    pub(crate) usage: Usage,
    /// The fraction of all hash keys that the shards cover.
    pub(crate) width: f64,
}

/// A shard of a [`Run`].
struct Member {
    shard: ShardId,
    first_key: HashKey,
}

impl Run {
    /// A run of a single shard.
    pub(crate) fn of(shard: &ShardLoad, usage: Usage) -> Self {
        Self {
            members: vec![Member {
                shard: shard.id,
                first_key: shard.range.start(),
            }],
            usage,
            width: width(shard.range),
        }
    }

    pub(crate) fn has_several_shards(&self) -> bool {
        self.members.len() > 1
    }

    /// Appends the run that follows this one in the order of hash keys.
    pub(crate) fn join(&mut self, next: Self) {
        self.members.extend(next.members);
        self.usage = self.usage.plus(next.usage);
        self.width += next.width;
    }

    pub(crate) fn into_merge(self, why: MergeReason) -> Merge {
        Merge {
            shards: self.members.iter().map(|member| member.shard).collect(),
            at: self
                .members
                .iter()
                .skip(1)
                .map(|member| member.first_key)
                .collect(),
            why,
        }
    }
}

/// Removes up to `number` boundaries between adjacent `runs`: first those with the least load, and among idle runs the
/// narrowest. A `None` stands for a shard that must stay as it is. Returns the runs that have several shards.
pub(crate) fn join_cheapest(
    mut runs: Vec<Option<Run>>,
    number: u32,
    is_allowed: impl Fn(Usage) -> bool,
) -> Vec<Run> {
    // Weighs width against load: a shard of the mean width adds as much cost as a load of a tenth of the write limit.
    let width_cost = 0.1 * f64::from(count(runs.len()));
    for _ in 0..number {
        let costs = runs.windows(2).enumerate().filter_map(|(index, pair)| {
            let left = pair[0].as_ref()?;
            let right = pair[1].as_ref()?;
            let usage = left.usage.plus(right.usage);
            let cost = usage.mean.max(usage.peak) + width_cost * (left.width + right.width);
            is_allowed(usage).then_some((index, cost))
        });
        let Some((cheapest, _)) = costs.min_by(|(_, one), (_, other)| one.total_cmp(other)) else {
            break;
        };
        if let (Some(right), Some(left)) = (runs.remove(cheapest + 1), &mut runs[cheapest]) {
            left.join(right);
        }
    }
    runs.into_iter()
        .flatten()
        .filter(Run::has_several_shards)
        .collect()
}
