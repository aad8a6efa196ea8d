//! Tests the autoscaler's decisions case by case.

use std::time::Duration;

use super::fixture::*;
use super::*;
use crate::load_sketch::LoadSketch;
use crate::{HashKey, HashKeyRange};

const MINUTE: Duration = Duration::from_mins(1);

fn simulation(shards: u32) -> Simulation {
    Simulation::new(Policy::new(1, 100), shards)
}

/// A sketch in which one key has `share` of the load and the rest is evenly distributed.
fn sketch(range: HashKeyRange, key: HashKey, share: f64, now: Timestamp) -> LoadSketch {
    let mut sketch = LoadSketch::new(range, now);
    for step in 0..1_000_u128 {
        let even = HashKey::new(range.start().value() + range.span() / 1_000 * step);
        sketch.add(even, 1.0 - share, now);
        sketch.add(key, share, now);
    }
    sketch
}

#[test]
fn a_load_step_gets_enough_shards_within_three_intervals() {
    let mut simulation = simulation(4);
    simulation.run(MINUTE, &even(2.0));
    assert_eq!(simulation.count(), 4, "a half-full shard is not split");
    let mut ticks = 0;
    while simulation.count() == 4 {
        simulation.run(EVERY, &even(8.0));
        ticks += 1;
    }
    assert!(ticks <= 3, "{ticks}");
    simulation.run(5 * MINUTE, &even(8.0));
    assert!(
        (13..=20).contains(&simulation.count()),
        "{}",
        simulation.count()
    );
    assert!(simulation.resharded <= 3, "{}", simulation.resharded);
}

#[test]
fn a_plan_states_its_reason_in_numbers() {
    let mut simulation = simulation(1);
    simulation.run(MINUTE, &even(0.5));
    let plan = simulation.tick(&even(4.0));
    let reason = plan.reason(1024);
    for part in [
        "WriteLoadHigh: 1 to",
        "shardId-000000000000 split into",
        "75 % throttled",
        "evenly",
    ] {
        assert!(reason.contains(part), "{reason}");
    }
    assert!(plan.reason(120).len() <= 120);
}

#[test]
fn idle_shards_are_merged_slowly_and_down_to_the_minimum() {
    let mut simulation = Simulation::new(Policy::new(2, 100), 8);
    simulation.run(14 * MINUTE, &even(0.2));
    assert_eq!(
        simulation.count(),
        8,
        "a merge needs 15 minutes of low load"
    );
    while simulation.count() == 8 {
        simulation.run(EVERY, &even(0.2));
    }
    assert_eq!(simulation.count(), 6, "at most a quarter per period");
    simulation.run(EVERY * 4, &even(0.2));
    assert_eq!(simulation.count(), 6, "no merge before the next period");
    simulation.run(60 * MINUTE, &even(0.2));
    assert_eq!(simulation.count(), 2);
    let plan = simulation.tick(&even(0.2));
    assert!(plan.is_empty() && plan.next_merge_at.is_none());
}

#[test]
fn a_flapping_boundary_stays_twice_as_long() {
    let mut simulation = Simulation::new(Policy::new(1, 100), 2);
    let (quiet, busy) = (even(0.2), even(1.4));
    let lifetime = |simulation: &mut Simulation| {
        let since = simulation.now;
        while simulation.count() > 1 {
            simulation.run(EVERY, &quiet);
        }
        let lived = simulation.now.saturating_since(since);
        while simulation.count() == 1 {
            simulation.run(EVERY, &busy);
        }
        lived
    };
    let lives: Vec<_> = (0..6)
        .map(|_| lifetime(&mut simulation).as_secs() / 60)
        .collect();
    assert!((15..=17).contains(&lives[0]), "{lives:?}");
    assert!((30..=37).contains(&lives[1]), "{lives:?}");
    assert!((60..=67).contains(&lives[2]), "{lives:?}");
    assert!(lives[5] <= 4 * 60 + 7, "{lives:?}");
}

#[test]
fn a_hot_key_is_isolated_then_reported_and_not_split_again() {
    let mut simulation = simulation(2);
    let hot = HashKey::new(u128::MAX / 4);
    let load =
        |range: HashKeyRange| 1.0 * share(range) + if range.contains(hot) { 1.6 } else { 0.0 };
    let mut reported = None;
    for _ in 0..200 {
        let now = simulation.now.plus(EVERY);
        let sketches = simulation.shards.iter().map(|(id, range, _)| {
            let share = if range.contains(hot) {
                1.6 / load(*range)
            } else {
                0.0
            };
            (*id, sketch(*range, hot, share, now))
        });
        simulation.sketches = sketches.collect();
        let plan = simulation.tick(&load);
        if let Some(found) = plan.hot_keys.first() {
            reported = Some(*found);
        }
        simulation.execute(&plan);
    }
    let reported = reported.expect("the key is reported");
    assert_eq!(reported.key, Some(hot));
    assert!(reported.load > 1.4, "{reported}");
    let own: Vec<_> = simulation
        .shards
        .iter()
        .filter(|(_, range, _)| range.contains(hot))
        .collect();
    assert_eq!(own[0].1.span(), 0, "the key has its own shard");
    assert!(simulation.count() <= 5, "{}", simulation.count());
    assert!(simulation.covers_all_keys());
}

#[test]
fn the_load_of_a_stream_without_metrics_is_not_negative() {
    let mut simulation = simulation(1);
    let mut loads = simulation.loads(&even(0.0));
    loads.shards[0].reading = None;
    let plan = simulation.tick_with(&loads);
    assert_eq!(format!("{:.1}", plan.load), "0.0");
}

#[test]
fn split_points_follow_the_load_and_not_the_range() {
    let mut simulation = simulation(1);
    // All load is in the first hundredth of the hash keys.
    let first = HashKeyRange::new(HashKey::MIN, HashKey::new(u128::MAX / 100)).expect("a range");
    let mut sketch = LoadSketch::new(HashKeyRange::ALL, START);
    for step in 0..1_000_u128 {
        sketch.add(HashKey::new(first.span() / 1_000 * step), 1.0, START);
    }
    simulation.sketches.insert(id(0), sketch);
    let load = |range: HashKeyRange| {
        if range.start() == HashKey::MIN {
            3.0
        } else {
            0.0
        }
    };
    simulation.tick(&load);
    simulation.tick(&load);
    let plan = simulation.tick(&load);
    let cuts = plan.added_boundaries();
    assert_eq!(cuts.len(), 4);
    assert!(cuts.iter().all(|cut| *cut <= first.end()), "{cuts:?}");
    assert!(plan.reason(500).contains("by load"));
}

#[test]
fn missing_old_and_implausible_readings_change_nothing() {
    for broken in ["missing", "old", "one missing"] {
        let mut simulation = simulation(4);
        simulation.run(MINUTE, &even(0.2));
        for _ in 0..1_000 {
            simulation.now = simulation.now.plus(EVERY);
            let mut loads = simulation.loads(&even(0.2));
            for (index, shard) in loads.shards.iter_mut().enumerate() {
                shard.reading = match (broken, index) {
                    ("missing", _) | ("one missing", 1) => None,
                    ("old", _) => Some(reading(START.plus(MINUTE), 0.05)),
                    _ => shard.reading,
                };
            }
            let plan = simulation.tick_with(&loads);
            assert!(plan.is_empty(), "{broken}: {}", plan.reason(500));
            if simulation.now > START.plus(3 * MINUTE) {
                assert_eq!(plan.hold, Some(Hold::Unmeasured), "{broken}");
            }
        }
    }
    for rate in [f64::NAN, -1.0, f64::INFINITY, 1e13] {
        assert_eq!(
            Reading::new(START, (rate, 0.0), (0.0, 0.0)),
            Err(ImplausibleReading)
        );
        assert_eq!(
            Reading::new(START, (0.0, 0.0), (0.0, rate)),
            Err(ImplausibleReading)
        );
    }
}

#[test]
fn the_merge_window_restarts_after_missing_readings() {
    let mut simulation = simulation(2);
    simulation.run(10 * MINUTE, &even(0.2));
    simulation.now = simulation.now.plus(EVERY);
    let mut loads = simulation.loads(&even(0.2));
    loads.shards[0].reading = None;
    simulation.now = simulation.now.plus(2 * MINUTE);
    simulation.tick_with(&loads);
    simulation.run(14 * MINUTE, &even(0.2));
    assert_eq!(simulation.count(), 2);
    simulation.run(2 * MINUTE, &even(0.2));
    assert_eq!(simulation.count(), 1);
}

#[test]
fn an_overloaded_shard_is_split_although_another_has_no_readings() {
    let mut simulation = simulation(2);
    simulation.run(MINUTE, &even(1.0));
    let mut splits = 0;
    for _ in 0..6 {
        simulation.now = simulation.now.plus(EVERY);
        let mut loads = simulation.loads(&even(3.0));
        loads.shards[1].reading = None;
        splits += simulation.tick_with(&loads).splits.len();
    }
    assert!(splits > 0);
}

#[test]
fn bounds_rates_and_capacity_limit_a_plan_and_are_reported() {
    let rate = |unit, value| ScalingRules {
        policies: vec![RatePolicy {
            unit,
            value,
            period: MINUTE,
        }],
        ..ScalingRules::default()
    };
    for (capacity, after, limit) in [
        (None, 6, Limit::MaxShards(6)),
        (None, 5, Limit::ScaleUpRate),
        // Each additional shard needs two places, because the split shard keeps its own.
        (Some(3), 5, Limit::Capacity(3)),
        (Some(5), 6, Limit::Capacity(5)),
        (Some(1), 4, Limit::Capacity(1)),
    ] {
        let mut simulation = simulation(4);
        match limit {
            Limit::MaxShards(maximum) => simulation.policy.max_shards = maximum,
            Limit::ScaleUpRate => simulation.policy.scale_up = rate(RateUnit::Percent, 25),
            Limit::Capacity(_) => {}
        }
        simulation.run(MINUTE, &even(2.0));
        let mut plan = simulation.tick(&even(2.0));
        while plan.limited_by.is_none() {
            simulation.now = simulation.now.plus(EVERY);
            let mut loads = simulation.loads(&even(12.0));
            loads.capacity = capacity;
            plan = simulation.tick_with(&loads);
        }
        assert_eq!((plan.shards_after(), plan.limited_by), (after, Some(limit)));
        assert!(plan.desired_shards > after);
    }
    let mut simulation = simulation(4);
    simulation.policy.scale_up.select = SelectPolicy::Disabled;
    simulation.run(10 * MINUTE, &even(12.0));
    assert_eq!(simulation.count(), 4);
}

#[test]
fn a_rate_limits_several_plans_together() {
    let mut simulation = simulation(10);
    simulation.policy.scale_up.policies = vec![RatePolicy {
        unit: RateUnit::Shards,
        value: 4,
        period: MINUTE,
    }];
    simulation.run(MINUTE, &even(5.0));
    let start = simulation.now;
    while simulation.now < start.plus(10 * MINUTE) {
        simulation.run(EVERY, &even(60.0));
        let minutes = simulation.now.saturating_since(start).as_secs() / 60 + 1;
        assert!(
            u64::from(simulation.count()) <= 10 + 4 * minutes,
            "{} after {minutes}",
            simulation.count()
        );
    }
    assert!(simulation.count() > 40);
}

#[test]
fn a_stabilization_window_ignores_a_burst() {
    let mut simulation = simulation(2);
    simulation.policy.scale_up.stabilization = MINUTE;
    simulation.run(MINUTE, &even(1.0));
    simulation.run(Duration::from_secs(15), &even(4.0));
    simulation.run(5 * MINUTE, &even(1.0));
    assert_eq!(simulation.count(), 2);
    simulation.run(2 * MINUTE, &even(4.0));
    assert!(simulation.count() > 2);
}

#[test]
fn a_higher_minimum_and_a_lower_maximum_take_effect() {
    let mut simulation = simulation(2);
    simulation.run(MINUTE, &even(0.1));
    simulation.policy.warm_shards = 5;
    simulation.run(EVERY, &even(0.1));
    assert_eq!(simulation.count(), 5);
    simulation.policy.warm_shards = 0;
    simulation.policy.max_shards = 3;
    simulation.run(2 * MINUTE, &even(0.1));
    assert_eq!(simulation.count(), 3);
    assert!(simulation.covers_all_keys());
}

#[test]
fn a_pause_a_reshard_and_missing_limits_prevent_plans() {
    let mut simulation = simulation(2);
    simulation.run(MINUTE, &even(1.0));
    simulation.now = simulation.now.plus(EVERY);
    let mut loads = simulation.loads(&even(9.0));
    loads.is_resharding = true;
    assert_eq!(simulation.tick_with(&loads).hold, Some(Hold::Resharding));
    loads.is_resharding = false;
    simulation.policy.is_paused = true;
    assert_eq!(simulation.tick_with(&loads).hold, Some(Hold::Paused));
    simulation.policy.is_paused = false;
    loads.limits = WriteLimits {
        bytes_per_sec: None,
        records_per_sec: None,
    };
    assert_eq!(simulation.tick_with(&loads).hold, Some(Hold::NoLimits));
}

#[test]
fn a_manual_reshard_restarts_the_merge_window() {
    let mut simulation = simulation(2);
    simulation.run(14 * MINUTE, &even(0.2));
    // A user splits the second shard.
    let cut = HashKey::new(u128::MAX / 4 * 3);
    let manual = Plan {
        splits: vec![Split {
            shard: simulation.shards[1].0,
            at: vec![cut],
            why: SplitReason::Floor { floor: 3 },
        }],
        ..simulation.tick(&even(0.2))
    };
    simulation.execute(&manual);
    simulation.run(10 * MINUTE, &even(0.2));
    assert!(
        simulation
            .shards
            .iter()
            .any(|(_, range, _)| range.start() == cut)
    );
}

#[test]
fn a_restart_keeps_rates_flapping_boundaries_and_peaks() {
    let mut simulation = Simulation::new(Policy::new(1, 100), 2);
    simulation.run(20 * MINUTE, &even(0.2));
    simulation.run(2 * MINUTE, &even(1.4));
    assert!(simulation.count() > 1);
    let persisted = simulation.history.persisted();
    let text = serde_json::to_string(&persisted).expect("it can be written");
    assert!(text.len() < 1_000, "{text}");
    let read: PersistedHistory = serde_json::from_str(&text).expect("it can be read");
    simulation.history = History::restored(read, simulation.now);
    simulation.run(EVERY, &even(0.2));
    assert_eq!(simulation.history.persisted(), persisted);
    simulation.run(25 * MINUTE, &even(0.2));
    assert!(simulation.count() > 1, "it flapped before the restart");
    simulation.run(10 * MINUTE, &even(0.2));
    assert_eq!(simulation.count(), 1);
}

#[test]
fn the_aws_strategy_splits_evenly_at_half_load_and_keeps_twice_the_peak() {
    let mut simulation = simulation(4);
    simulation.policy.strategy = Strategy::AwsOnDemand;
    simulation.run(5 * MINUTE, &even(1.9));
    assert_eq!(simulation.count(), 4);
    simulation.run(10 * MINUTE, &even(2.4));
    assert_eq!(simulation.count(), 8);
    simulation.run(120 * MINUTE, &even(0.2));
    assert!(
        (5..=8).contains(&simulation.count()),
        "{}",
        simulation.count()
    );
}
