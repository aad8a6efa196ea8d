//! Computes how many shards a plan may add and remove, and divides that budget among the shards that need a split.

use anabranch_domain::quota::CHANGED_BOUNDARIES_MAX;

use crate::history::ChangedShards;
use crate::inputs::Inputs;
use crate::loads::count;
use crate::plan::Limit;
use crate::policy::{RatePolicy, RateUnit, ScalingRules, SelectPolicy};

/// The remaining budget of a plan: how many more shards it may add, and how many boundaries it may change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    /// Additional shards within the limits of the policy, stream, account and pool.
    shards: u32,
    /// The lowest of these limits.
    limit: Limit,
    /// Additional shards within the scale-up rate. It does not apply to the minimum.
    by_rate: u32,
    /// How many more boundaries the catalog lets this reshard change. The next plan can change the rest.
    pub(crate) boundaries: u32,
}

impl Room {
    pub(crate) fn of(inputs: Inputs<'_>) -> Self {
        let policy = inputs.policy;
        let headroom = inputs.loads.headroom;
        let mut shards = policy.max_shards.saturating_sub(inputs.loads.open_shards());
        let mut limit = Limit::MaxShards(policy.max_shards);
        let other_limits = [
            (Limit::Stream, headroom.stream),
            (Limit::Account, headroom.account),
            (Limit::Pool, headroom.pool),
        ];
        for (other_limit, more) in other_limits {
            if let Some(more) = more
                && more < shards
            {
                shards = more;
                limit = other_limit;
            }
        }
        Self {
            shards,
            limit,
            by_rate: allowed(inputs, &policy.scale_up, Direction::Up),
            boundaries: count(CHANGED_BOUNDARIES_MAX),
        }
    }

    /// The shards that splits for the load may add.
    pub(crate) fn for_load(&self) -> u32 {
        self.for_minimum().min(self.by_rate)
    }

    /// The shards that splits for the minimum may add.
    pub(crate) fn for_minimum(&self) -> u32 {
        self.shards.min(self.boundaries)
    }

    /// The limit that keeps splits for the load from adding `more` shards, in this plan and the next ones.
    pub(crate) fn limit_for_load(&self, more: u32) -> Option<Limit> {
        if self.by_rate < self.shards.min(more) {
            Some(Limit::ScaleUpRate)
        } else {
            self.limit_for_minimum(more)
        }
    }

    /// The limit that keeps splits for the minimum from adding `more` shards.
    pub(crate) fn limit_for_minimum(&self, more: u32) -> Option<Limit> {
        (self.shards < more).then_some(self.limit)
    }

    /// Counts added boundaries.
    pub(crate) fn take(&mut self, added: u32) {
        self.shards = self.shards.saturating_sub(added);
        self.by_rate = self.by_rate.saturating_sub(added);
        self.boundaries = self.boundaries.saturating_sub(added);
    }

    /// Counts removed boundaries, each of which makes room for a shard.
    pub(crate) fn free(&mut self, removed: u32) {
        self.shards = self.shards.saturating_add(removed);
        self.by_rate = self.by_rate.saturating_add(removed);
        self.boundaries = self.boundaries.saturating_sub(removed);
    }
}

/// How many shards one plan may remove now.
pub(crate) fn removable(inputs: Inputs<'_>) -> u32 {
    let by_rate = allowed(inputs, &inputs.policy.scale_down, Direction::Down);
    let above_floor = inputs
        .loads
        .open_shards()
        .saturating_sub(inputs.policy.floor());
    by_rate.min(above_floor).min(count(CHANGED_BOUNDARIES_MAX))
}

/// The direction of a scaling rate.
#[derive(Clone, Copy)]
enum Direction {
    Up,
    Down,
}

/// How many shards the scaling rules allow to add or remove now.
fn allowed(inputs: Inputs<'_>, rules: &ScalingRules, direction: Direction) -> u32 {
    let open = inputs.loads.open_shards();
    let of_policy = |policy: &RatePolicy| {
        let ChangedShards { added, removed } =
            inputs.history.changed_within(policy.period, inputs.now);
        // Like the HorizontalPodAutoscaler: the rate refers to the number of shards at the start of the period.
        let at_start = (open + removed).saturating_sub(added);
        let share = |percent: u32| {
            let share = u64::from(at_start) * u64::from(percent);
            u32::try_from(share.div_ceil(100)).unwrap_or(u32::MAX)
        };
        let step = match policy.unit {
            RateUnit::Shards => policy.value,
            RateUnit::Percent => share(policy.value),
        };
        match direction {
            Direction::Up => at_start.saturating_add(step).saturating_sub(open),
            Direction::Down => open.saturating_sub(at_start.saturating_sub(step)),
        }
    };
    let each = rules.policies.iter().map(of_policy);
    match rules.select {
        SelectPolicy::Disabled => 0,
        SelectPolicy::Max => each.max().unwrap_or(u32::MAX),
        SelectPolicy::Min => each.min().unwrap_or(u32::MAX),
    }
}

/// A shard's request to be split.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    /// What the split divides: the shard's load, or its width.
    pub(crate) weight: f64,
    /// The number of parts that the shard wants, at least 1.
    pub(crate) parts: u32,
}

/// Divides `room` additional shards among split requests: each shard goes to the request with the highest weight per part.
/// Returns the number of parts for each request, at least 1.
pub(crate) fn share_out(claims: &[Claim], room: u32) -> Vec<u32> {
    let additional: u64 = claims.iter().map(|claim| u64::from(claim.parts - 1)).sum();
    if additional <= u64::from(room) {
        return claims.iter().map(|claim| claim.parts).collect();
    }

    let mut granted = vec![1; claims.len()];
    for _ in 0..room {
        let weight_per_part = |index: &usize| claims[*index].weight / f64::from(granted[*index]);
        let heaviest = (0..claims.len())
            .filter(|index| granted[*index] < claims[*index].parts)
            .max_by(|one, other| weight_per_part(one).total_cmp(&weight_per_part(other)));
        if let Some(index) = heaviest {
            granted[index] += 1;
        }
    }
    granted
}
