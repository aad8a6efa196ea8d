//! Decides when to add pods to an overloaded pool, and when to remove them after the load has fallen. It does no I/O.
//!
//! The result is a minimum pod count in the status of the pool. Rebalancing then moves replicas to the new pods.
//!
//! **Invariant:** the pool grows again only when the last new pods carry load, and have raised its throughput.

use std::time::Duration;

use anabranch_crds::Time;
use anabranch_crds::shard_pool::PoolOverload;
use anabranch_domain::{PodName, Timestamp};

use crate::health::conditions::list;

/// A pod must be overloaded for this long before the pool grows, because a new pod costs copies of whole shards.
pub(super) const GROW_AFTER: Duration = Duration::from_secs(30);
/// While replicas still move, new pods get this long to take load before the pool grows again.
const GROW_AGAIN_AFTER: Duration = Duration::from_mins(3);
/// How long the added pods stay after the load last needed them.
const KEPT_FOR: Duration = Duration::from_hours(1);
/// How often `keptUntil` in the status is extended.
const RENEWAL: Duration = Duration::from_mins(10);

#[derive(Debug, Clone)]
pub(super) struct PoolLoad {
    /// The pods that have been overloaded for at least [`GROW_AFTER`].
    pub(super) overloaded: Vec<PodName>,
    pub(super) write_bytes_per_second: u64,
    pub(super) pods: u32,
    /// The minimum number of pods in the spec.
    pub(super) pods_min: u32,
    /// The maximum number of pods in the spec.
    pub(super) pods_max: u32,
    /// The pool grows and shrinks by multiples of this number.
    pub(super) step: u32,
    /// Whether all pods have been up for a while.
    pub(super) is_steady: bool,
    /// Whether no replica moves or is about to.
    pub(super) is_balanced: bool,
    /// Whether a pod has no replica of an open shard.
    pub(super) has_idle_pod: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LoadPlan {
    /// For `status.overload`.
    pub(super) kept: Option<PoolOverload>,
    /// The text of an event, if the pool grows now.
    pub(super) growth: Option<String>,
    /// Why the pool does not grow although it is overloaded.
    pub(super) limit: Option<String>,
}

/// Decides whether the pool grows, keeps its added pods or gives some back. `before` is the current `status.overload`.
pub(super) fn plan_for_load(
    load: &PoolLoad,
    before: Option<PoolOverload>,
    now: Timestamp,
) -> LoadPlan {
    let Ok(kept_until) = Time::from_millis(now.plus(KEPT_FOR).as_millis()) else {
        return LoadPlan::default();
    };

    let kept = before.map(|before| renewed(before, load, now, kept_until));
    let mut plan = LoadPlan {
        kept,
        ..LoadPlan::default()
    };
    let rate = load.write_bytes_per_second;
    let pods_max = load.pods_max;
    if load.overloaded.is_empty() {
        return plan;
    }

    // A growth has helped if the throughput has risen by more than 5%.
    let has_growth_failed =
        kept.is_some_and(|kept| kept.pods > 0 && rate <= kept.write_bytes_per_second / 20 * 21);
    let has_just_grown =
        before.is_some_and(|kept| time_left(kept, now) + GROW_AGAIN_AFTER > KEPT_FOR);
    let may_moves_help =
        !load.is_balanced && (load.has_idle_pod || has_growth_failed || has_just_grown);
    let advice = if load.pods >= pods_max {
        "increase maxReplicas (or replicas) of this ShardPool, or the resources of its pods"
    } else if !load.is_steady || may_moves_help || kept.is_some_and(|kept| kept.pods > load.pods) {
        return plan;
    } else if load.has_idle_pod {
        "there are too few shards to use more pods, so add shards or increase the resources of the pods"
    } else if has_growth_failed {
        "the last new pods have not raised the throughput, so increase the resources of the pods"
    } else {
        let added = u32::try_from(load.overloaded.len().div_ceil(2)).unwrap_or(load.pods);
        let pods = (load.pods + added)
            .next_multiple_of(load.step)
            .min(pods_max);
        plan.kept = Some(PoolOverload {
            pods,
            write_bytes_per_second: rate,
            kept_until,
        });
        let cause = cause(load);
        let before = load.pods;
        plan.growth = Some(format!("{cause}: growing from {before} to {pods} pods"));
        return plan;
    };
    plan.limit = Some(format!("{}: {advice}", cause(load)));
    plan
}

fn cause(load: &PoolLoad) -> String {
    let pods = list(load.overloaded.iter().map(ToString::to_string));
    format!("pods are overloaded, and throttle puts that their shards have room for ({pods})")
}

fn time_left(kept: PoolOverload, now: Timestamp) -> Duration {
    Timestamp::from_millis(kept.kept_until.as_millis()).saturating_since(now)
}

/// Extends the time for which the added pods stay while the load needs them. After an hour below half of the write
/// rate, half of the pods are enough.
fn renewed(kept: PoolOverload, load: &PoolLoad, now: Timestamp, kept_until: Time) -> PoolOverload {
    let left = time_left(kept, now);
    let half = kept.write_bytes_per_second / 2;
    let is_needed = !load.overloaded.is_empty() || load.write_bytes_per_second > half;
    if kept.pods == 0 || left + RENEWAL > KEPT_FOR {
        kept
    } else if is_needed {
        PoolOverload { kept_until, ..kept }
    } else if left.is_zero() {
        let pods = kept.pods.div_ceil(2).next_multiple_of(load.step);
        PoolOverload {
            pods: if pods > load.pods_min.max(load.step) {
                pods
            } else {
                0
            },
            write_bytes_per_second: half,
            kept_until,
        }
    } else {
        kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(pods: u32, overloaded: u32, write_bytes_per_second: u64) -> PoolLoad {
        let name = |ordinal| format!("p-{ordinal}").parse().expect("a name");
        PoolLoad {
            overloaded: (0..overloaded).map(name).collect(),
            write_bytes_per_second,
            pods,
            pods_min: 3,
            pods_max: 10,
            step: 1,
            is_steady: true,
            is_balanced: true,
            has_idle_pod: false,
        }
    }

    fn at(minutes: u64) -> Timestamp {
        Timestamp::from_secs(1_700_000_000 + 60 * minutes)
    }

    #[test]
    fn a_pool_grows_while_that_helps_and_shrinks_after_the_load() {
        let mut kept = None;
        for (minute, load, pods, text) in [
            (0, load(3, 0, 900), None, ""),
            (1, load(3, 3, 1_000), Some(5), "growing from 3 to 5 pods"),
            (1, load(3, 3, 2_000), Some(5), ""),
            (5, load(5, 5, 1_020), Some(5), "have not raised"),
            (9, load(5, 5, 1_600), Some(8), "growing from 5 to 8 pods"),
            (65, load(8, 0, 900), Some(8), ""),
            (124, load(8, 0, 0), Some(8), ""),
            (125, load(8, 0, 700), Some(4), ""),
            (185, load(4, 0, 300), Some(0), ""),
            (186, load(9, 9, 100), Some(10), "growing from 9 to 10 pods"),
            (190, load(10, 1, 500), Some(10), "increase maxReplicas"),
        ] {
            let plan = plan_for_load(&load, kept, at(minute));
            kept = plan.kept;
            assert_eq!(kept.map(|it| it.pods), pods, "minute {minute}");
            let said = plan.growth.or(plan.limit).unwrap_or_default();
            assert!(said.contains(text), "minute {minute}: {said}");
            assert_eq!(said.is_empty(), text.is_empty(), "minute {minute}: {said}");
        }
    }

    #[test]
    fn a_pool_grows_by_zone_and_again_while_it_balances() {
        let mut kept = None;
        for (minute, pods, rate, expected) in [
            (0, 3, 1_000, 6),
            (2, 6, 1_500, 6),
            (3, 6, 1_000, 6),
            (3, 6, 1_500, 9),
        ] {
            let moving = PoolLoad {
                step: 3,
                is_balanced: false,
                ..load(pods, 1, rate)
            };
            let plan = plan_for_load(&moving, kept, at(minute));
            kept = plan.kept;
            assert_eq!((kept.map(|it| it.pods), plan.limit), (Some(expected), None));
        }
    }

    #[test]
    fn a_pool_does_not_grow_while_a_pod_is_idle() {
        let idle = PoolLoad {
            has_idle_pod: true,
            ..load(4, 3, 1_000)
        };
        let plan = plan_for_load(&idle, None, at(0));
        assert_eq!(plan.kept, None);
        assert!(plan.limit.is_some_and(|it| it.contains("too few shards")));
    }
}
