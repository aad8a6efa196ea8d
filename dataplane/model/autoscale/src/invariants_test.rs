//! Tests properties of all plans, for arbitrary loads.

use std::time::Duration;

use anabranch_domain::quota::CHANGED_BOUNDARIES_MAX;
use anabranch_domain::{HashKey, HashKeyRange};
use proptest::prelude::*;

use super::fixture::*;
use super::{Headroom, History, MergeReason, PersistedHistory, Plan, Policy, StreamLoads};

/// The load during one period.
#[derive(Clone, Debug)]
struct LoadPeriod {
    ticks: u32,
    load: f64,
    /// The hash keys with most of the load.
    front: u128,
    /// One in this many readings is missing.
    gaps: u32,
}

fn any_period() -> impl Strategy<Value = LoadPeriod> {
    (1_u32..120, 0.0_f64..30.0, any::<u128>(), 0_u32..6).prop_map(|(ticks, load, front, gaps)| {
        LoadPeriod {
            ticks,
            load,
            front: front >> 3,
            gaps,
        }
    })
}

fn any_scenario() -> impl Strategy<Value = (Policy, u32, Vec<LoadPeriod>)> {
    let bounds = (1_u32..10, 0_u32..40, 0_u32..10, 1_u32..30);
    (bounds, prop::collection::vec(any_period(), 1..8)).prop_map(
        |((min, more, warm, shards), periods)| {
            let mut policy = Policy::new(min, min + more);
            policy.warm_shards = warm;
            // Short windows, so that merges occur within a few minutes.
            policy.scale_down.stabilization = Duration::from_secs(45);
            (policy, shards.min(min + more), periods)
        },
    )
}

fn offered(period: &LoadPeriod) -> impl Fn(HashKeyRange) -> f64 {
    let front = HashKeyRange::new(
        anabranch_domain::HashKey::new(period.front),
        anabranch_domain::HashKey::new(period.front + u128::MAX / 16),
    );
    let front = front.expect("the end is after the start");
    let load = period.load;
    move |range| {
        let start = front.start().max(range.start());
        let end = front.end().min(range.end());
        let within = HashKeyRange::new(start, end).map_or(0.0, |it| share(it) * 16.0);
        load * (0.3 * share(range) + 0.7 * within)
    }
}

fn any_headroom() -> impl Strategy<Value = Headroom> {
    let more = || prop::option::of(0_u32..40);
    (more(), more(), more()).prop_map(|(stream, account, pool)| Headroom {
        stream,
        account,
        pool,
    })
}

/// The catalog's rules for boundaries. [`Simulation::execute`] checks the headroom.
fn is_valid(plan: &Plan, loads: &StreamLoads) -> bool {
    let added = plan.added_boundaries();
    let removed = plan.removed_boundaries();
    let is_start = |key: &HashKey| loads.shards.iter().any(|it| it.range.start() == *key);
    let is_distinct = |keys: &[HashKey]| keys.is_sorted_by(|one, other| one < other);
    added.len() + removed.len() <= CHANGED_BOUNDARIES_MAX
        && is_distinct(&added)
        && is_distinct(&removed)
        && !added.iter().any(is_start)
        && removed
            .iter()
            .all(|key| is_start(key) && *key != HashKey::MIN)
}

/// A case simulates hundreds of ticks, so only the nightly run has the usual number of cases.
fn cases() -> u32 {
    let is_nightly = std::env::var_os("ANABRANCH_NIGHTLY").is_some();
    if is_nightly { 256 } else { 64 }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases()))]

    #[test]
    fn no_plan_is_rejected((policy, shards, scenario) in any_scenario(), headroom in any_headroom()) {
        let mut simulation = Simulation::new(policy, shards);
        simulation.headroom = headroom;
        for period in scenario {
            let load = offered(&period);
            for tick in 0..period.ticks {
                simulation.now = simulation.now.plus(EVERY);
                let mut loads = simulation.loads(&load);
                for (index, shard) in (tick..).zip(&mut loads.shards) {
                    if period.gaps > 0 && index.is_multiple_of(period.gaps * 7) {
                        shard.reading = None;
                    }
                }
                let before = simulation.count();
                let plan = simulation.tick_with(&loads);
                let again = simulation.tick_with(&loads);
                prop_assert_eq!(&plan, &again, "the same input gives the same plan");
                let after = plan.shards_after();
                prop_assert!(after <= simulation.policy.max_shards.max(before));
                prop_assert!(plan.merges.is_empty() || after >= simulation.policy.floor().min(before));
                let is_unknown = loads.shards.iter().any(|it| it.reading.is_none());
                prop_assert!(!is_unknown || plan.removed_boundaries().is_empty());
                prop_assert!(is_valid(&plan, &loads), "{plan:?}");
                simulation.execute(&plan);
                prop_assert!(simulation.covers_all_keys());
                prop_assert_eq!(simulation.count(), after);
            }
        }
    }

    #[test]
    fn shards_without_recent_readings_are_never_merged((policy, shards, scenario) in any_scenario()) {
        let mut simulation = Simulation::new(policy, shards);
        for period in scenario {
            simulation.run(EVERY * period.ticks, &offered(&period));
        }
        let fresh = simulation.policy.fresh_within;
        let last = simulation.now;
        for _ in 0..200 {
            simulation.now = simulation.now.plus(EVERY);
            let mut loads = simulation.loads(&even(0.0));
            for shard in &mut loads.shards {
                shard.reading = None;
            }
            let plan = simulation.tick_with(&loads);
            if simulation.now > last.plus(fresh) {
                prop_assert!(plan.merges.is_empty());
            }
        }
    }

    #[test]
    fn no_merge_throttles_a_load_of_its_window((policy, shards, scenario) in any_scenario()) {
        let mut simulation = Simulation::new(policy, shards);
        let ticks = scenario.iter().flat_map(|period| (0..period.ticks).map(move |_| period));
        let ticks: Vec<_> = ticks.collect();
        for (tick, period) in ticks.iter().enumerate() {
            let plan = simulation.tick(&offered(period));
            let before = simulation.shards.clone();
            simulation.execute(&plan);
            let is_idle = |why| matches!(why, MergeReason::Idle { .. });
            if plan.shards_after() < plan.open_shards && plan.merges.iter().all(|it| is_idle(it.why)) {
                let merged = simulation.shards.iter().filter(|new| {
                    !before.iter().any(|old| old.1.contains(new.1.start()) && old.1.contains(new.1.end()))
                });
                for (_, range, _) in merged {
                    for seen in &ticks[tick.saturating_sub(8)..=tick] {
                        prop_assert!(offered(seen)(*range) <= 1.02, "{}", plan.reason(500));
                    }
                }
            }
        }
    }

    #[test]
    fn a_steady_load_ends_in_a_steady_state((policy, shards, scenario) in any_scenario(), headroom in any_headroom()) {
        let mut simulation = Simulation::new(policy, shards);
        simulation.headroom = headroom;
        let period = &scenario[0];
        let load = offered(period);
        simulation.run(Duration::from_mins(40), &load);
        let resharded = simulation.resharded;
        simulation.run(Duration::from_mins(40), &load);
        prop_assert_eq!(simulation.resharded, resharded, "{} shards", simulation.count());
    }

    #[test]
    fn the_stored_history_round_trips((policy, shards, scenario) in any_scenario()) {
        let mut simulation = Simulation::new(policy, shards);
        for period in scenario {
            simulation.run(EVERY * period.ticks, &offered(&period));
        }
        let persisted = simulation.history.persisted();
        let text = serde_json::to_string(&persisted).expect("it can be written");
        prop_assert!(text.len() < 32_000, "{}", text.len());
        let read: PersistedHistory = serde_json::from_str(&text).expect("it can be read");
        let restored = History::restored(read).persisted();
        prop_assert_eq!(serde_json::to_string(&restored).expect("as before"), text);
    }
}
