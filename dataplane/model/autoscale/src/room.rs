//! How many shards a plan may add and remove.

use super::Inputs;
use super::loads::count;
use super::plan::Limit;
use super::policy::{RatePolicy, RateUnit, ScalingRules, SelectPolicy};
use anabranch_domain::quota::CHANGED_BOUNDARIES_MAX;

/// What a plan may still change.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    /// Additional shards within the limits of the policy, stream, account and pool.
    shards: u32,
    /// The lowest of these limits.
    limit: Limit,
    /// Additional shards within the scale-up rate. It does not apply to the minimum.
    by_rate: u32,
    /// Boundaries that the catalog takes in one reshard. The next plan changes more.
    pub(super) boundaries: u32,
}

impl Room {
    pub(super) fn of(inputs: Inputs<'_>) -> Self {
        let policy = inputs.policy;
        let headroom = inputs.loads.headroom;
        let by_policy = policy.max_shards.saturating_sub(inputs.loads.open_shards());
        let by_policy = (by_policy, Limit::MaxShards(policy.max_shards));
        let others = [
            headroom.stream.map(|more| (more, Limit::Stream)),
            headroom.account.map(|more| (more, Limit::Account)),
            headroom.pool.map(|more| (more, Limit::Pool)),
        ];
        let lower =
            |one: (u32, Limit), other: (u32, Limit)| if other.0 < one.0 { other } else { one };
        let (shards, limit) = others.into_iter().flatten().fold(by_policy, lower);
        Self {
            shards,
            limit,
            by_rate: allowed(inputs, &policy.scale_up, Direction::Up),
            boundaries: count(CHANGED_BOUNDARIES_MAX),
        }
    }

    /// The shards that splits for the load may add.
    pub(super) fn for_load(&self) -> u32 {
        self.for_minimum().min(self.by_rate)
    }

    /// The shards that splits for the minimum may add.
    pub(super) fn for_minimum(&self) -> u32 {
        self.shards.min(self.boundaries)
    }

    /// What keeps the load from getting `more` shards, in this plan and the next.
    pub(super) fn limit_for_load(&self, more: u32) -> Option<Limit> {
        if self.by_rate < self.shards.min(more) {
            Some(Limit::ScaleUpRate)
        } else {
            self.limit_for_minimum(more)
        }
    }

    pub(super) fn limit_for_minimum(&self, more: u32) -> Option<Limit> {
        (self.shards < more).then_some(self.limit)
    }

    /// Counts added boundaries.
    pub(super) fn take(&mut self, added: u32) {
        self.shards = self.shards.saturating_sub(added);
        self.by_rate = self.by_rate.saturating_sub(added);
        self.boundaries = self.boundaries.saturating_sub(added);
    }

    /// Counts removed boundaries, each of which makes room for a shard.
    pub(super) fn free(&mut self, removed: u32) {
        self.shards = self.shards.saturating_add(removed);
        self.by_rate = self.by_rate.saturating_add(removed);
        self.boundaries = self.boundaries.saturating_sub(removed);
    }
}

/// How many shards one plan may remove now.
pub(super) fn removable(inputs: Inputs<'_>) -> u32 {
    let by_rate = allowed(inputs, &inputs.policy.scale_down, Direction::Down);
    let above_floor = (inputs.loads.open_shards()).saturating_sub(inputs.policy.floor());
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
        let (added, removed) = inputs.history.changed_within(policy.period, inputs.now);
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

/// Shares `room` among claims: each unit goes to the claim with the highest load per part. A claim is a load and the
/// number of parts that it wants. Returns the parts of each claim, at least 1.
pub(super) fn share_out(claims: &[(f64, u32)], room: u32) -> Vec<u32> {
    let wanted: Vec<_> = claims.iter().map(|(_, parts)| *parts).collect();
    if wanted.iter().map(|it| u64::from(it - 1)).sum::<u64>() <= u64::from(room) {
        return wanted;
    }
    let mut parts = vec![1; claims.len()];
    for _ in 0..room {
        let load = |index: &usize| claims[*index].0 / f64::from(parts[*index]);
        let unserved = (0..claims.len()).filter(|index| parts[*index] < wanted[*index]);
        if let Some(index) = unserved.max_by(|one, other| load(one).total_cmp(&load(other))) {
            parts[index] += 1;
        }
    }
    parts
}
