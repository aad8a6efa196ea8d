//! Counts slots, pods or bytes in a way that respects zones.
//!
//! A total does not say whether shards fit. Zones with 200, 100 and 100 slots hold only 100 shards with three replicas,
//! because each shard needs two slots outside of the largest zone, and one outside of the two largest. So both what pods
//! offer and what shards need are three numbers, and the shards fit exactly if each number suffices.

use std::array;
use std::collections::BTreeMap;
use std::iter::Sum;

use super::pool::{PlacedShard, PodHealth, Pool};
use super::zones::{Zones, replicas_per_zone_max};

/// An amount in all zones, outside of the largest zone, and outside of the two largest zones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Room([u64; 3]);

impl Room {
    /// What `count` shards with `factor` replicas need.
    pub fn for_shards(count: u32, factor: u32) -> Self {
        let per_zone = replicas_per_zone_max(factor as usize);
        Self(array::from_fn(|zones| {
            u64::from(count) * (factor as usize).saturating_sub(zones * per_zone) as u64
        }))
    }

    pub(super) fn needed_by<'a>(shards: impl Iterator<Item = &'a PlacedShard>) -> Self {
        shards.map(|shard| Self::for_shards(1, shard.factor)).sum()
    }

    /// What the pods that may get replicas now offer, if each has `per_pod`. Lost pods count only in a zone without
    /// others, so that shards can still split while a whole zone is away.
    pub(super) fn offered_by(pool: &Pool, zones: &Zones, per_pod: u32) -> Self {
        let (lost, usable): (Vec<_>, Vec<_>) = (0..pool.candidates.len())
            .filter(|index| pool.stays(*index))
            .filter(|index| pool.candidates[*index].health != PodHealth::Absent)
            .partition(|index| pool.candidates[*index].health == PodHealth::Lost);
        let in_lost_zones = lost.iter().filter(|index| {
            let zone = zones.of_pod(**index);
            let is_spanned = zone.is_some_and(|zone| zone < zones.spanned());
            zones.is_rule_in_force() && is_spanned && zones.count_in(zone, &usable) == 0
        });
        let mut offered = ByZone::new(zones);
        for index in usable.iter().chain(in_lost_zones) {
            offered.add(*index, per_pod.into());
        }
        offered.room()
    }

    pub fn covers(self, need: Self) -> bool {
        self.times(need) >= 1
    }

    /// How many shards with `factor` replicas fit.
    pub fn shards(self, factor: u32) -> u32 {
        u32::try_from(self.times(Self::for_shards(1, factor))).unwrap_or(u32::MAX)
    }

    /// How often `need` fits.
    pub(super) fn times(self, need: Self) -> u64 {
        let quotients = (0..3).filter_map(|zones| self.0[zones].checked_div(need.0[zones]));
        quotients.min().unwrap_or(u64::MAX)
    }

    /// The same need, if zones did not matter.
    pub(super) fn in_any_zone(self) -> Self {
        Self([self.0[0], 0, 0])
    }

    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.combined(other, u64::saturating_add)
    }

    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        self.combined(other, u64::saturating_sub)
    }

    pub(super) fn scaled(self, numerator: u64, denominator: u64) -> Self {
        let scale = |amount: u64| amount.saturating_mul(numerator).div_ceil(denominator);
        Self(self.0.map(scale))
    }

    pub(super) fn combined(self, other: Self, combine: fn(u64, u64) -> u64) -> Self {
        Self(array::from_fn(|zones| {
            combine(self.0[zones], other.0[zones])
        }))
    }
}

impl Sum for Room {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Self::plus)
    }
}

/// Adds up an amount over pods.
pub(super) struct ByZone<'a> {
    zones: &'a Zones,
    total: u64,
    amounts: BTreeMap<usize, u64>,
}

impl<'a> ByZone<'a> {
    pub(super) fn new(zones: &'a Zones) -> Self {
        Self {
            zones,
            total: 0,
            amounts: (0..zones.spanned()).map(|zone| (zone, 0)).collect(),
        }
    }

    pub(super) fn add(&mut self, pod: usize, amount: u64) {
        self.total = self.total.saturating_add(amount);
        if let Some(zone) = self.zones.of_pod(pod) {
            let sum = self.amounts.entry(zone).or_default();
            *sum = sum.saturating_add(amount);
        }
    }

    pub(super) fn room(&self) -> Room {
        if !self.zones.is_rule_in_force() {
            return Room([self.total; 3]);
        }
        let mut amounts: Vec<_> = self.amounts.values().copied().collect();
        amounts.sort_unstable();
        let without_largest = |zones| {
            let others = amounts.iter().rev().skip(zones).copied();
            others.fold(0, u64::saturating_add)
        };
        Room([self.total, without_largest(1), without_largest(2)])
    }

    /// The difference between the largest zone and the smallest.
    pub(super) fn skew(&self) -> u64 {
        let amounts = || self.amounts.values().take(self.zones.spanned()).copied();
        amounts().max().unwrap_or(0) - amounts().min().unwrap_or(0)
    }
}
