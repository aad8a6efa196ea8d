//! Tests the autoscaler's decisions case by case.

use std::time::Duration;

use anabranch_domain::load_meter::LoadReport;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{HashKey, HashKeyRange};

use super::fixture::*;
use super::*;

fn simulation(shards: u32) -> Simulation {
    Simulation::new(policy(1, 100), shards)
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
        (13..=24).contains(&simulation.count()),
        "{}",
        simulation.count()
    );
    assert_eq!(simulation.resharded, 1);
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
fn a_flapping_boundary_stays_twice_as_long() {
    let mut simulation = Simulation::new(policy(1, 100), 2);
    let quiet = even(0.2);
    let busy = even(1.4);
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
    assert!(simulation.count() <= 6, "{}", simulation.count());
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
    assert_eq!(cuts.len(), 5);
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
        let idle = LoadReport::IDLE;
        for report in [
            LoadReport { load: rate, ..idle },
            LoadReport {
                peak_age_secs: rate,
                ..idle
            },
            LoadReport {
                reader_pace: rate,
                ..idle
            },
        ] {
            assert_eq!(Reading::new(START, report), Err(ImplausibleReading));
        }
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
fn unknown_load_is_reported_during_a_pause_and_a_reshard() {
    for (is_paused, is_resharding) in [(true, false), (false, true), (true, true)] {
        let mut simulation = simulation(2);
        simulation.run(5 * MINUTE, &even(1.0));
        simulation.policy.is_paused = is_paused;
        let mut loads = simulation.loads(&even(1.0));
        loads.is_resharding = is_resharding;
        assert_eq!(simulation.tick_with(&loads).unmeasured, 0);
        loads.shards[1].reading = None;
        assert_eq!(simulation.tick_with(&loads).unmeasured, 1);
    }
}

#[test]
fn the_new_shards_of_a_running_reshard_have_time_for_their_first_reading() {
    let mut simulation = simulation(2);
    simulation.run(5 * MINUTE, &even(1.0));
    let mut loads = simulation.loads(&even(1.0));
    loads.is_resharding = true;
    loads.shards[0].id = id(7);
    loads.shards[1].id = id(8);
    loads.shards[1].opened_at = simulation.now;
    loads.shards[1].reading = None;
    assert_eq!(simulation.tick_with(&loads).unmeasured, 0);
    simulation.now = simulation.now.plus(5 * MINUTE);
    loads.shards[0].reading = Some(reading(simulation.now, 0.5));
    assert_eq!(simulation.tick_with(&loads).unmeasured, 1);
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
    simulation.policy.min_shards = 8;
    assert_eq!(simulation.tick_with(&loads).shards_after(), 8);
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
            why: SplitReason::Floor(simulation.policy.minimum()),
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
    let mut simulation = Simulation::new(policy(1, 100), 2);
    simulation.run(20 * MINUTE, &even(0.2));
    simulation.run(2 * MINUTE, &even(1.4));
    assert!(simulation.count() > 1);
    let persisted = simulation.history.persisted();
    let text = serde_json::to_string(&persisted).expect("it can be written");
    assert!(text.len() < 1_000, "{text}");
    let read: PersistedHistory = serde_json::from_str(&text).expect("it can be read");
    simulation.history = History::restored(read);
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

#[test]
fn by_default_idle_shards_are_merged_after_four_hours_in_one_reshard_at_the_announced_time() {
    let mut simulation = Simulation::new(Policy::new(2, 100), 16);
    simulation.run(10 * MINUTE, &even(10.0));
    let idle_since = simulation.now;
    simulation.run(10 * MINUTE, &even(0.2));
    let loads = simulation.loads(&even(0.2));
    let policy = &simulation.policy;
    let history = &simulation.history;
    let announced = next_merge_at(policy, &loads, history, simulation.now).expect("a time");
    while simulation.count() == 16 {
        simulation.run(EVERY, &even(0.2));
    }
    let minutes = simulation.now.saturating_since(idle_since).as_secs() / 60;
    assert!((240..=242).contains(&minutes), "{minutes}");
    assert!(announced.as_secs().abs_diff(simulation.now.as_secs()) <= 15);
    assert_eq!((simulation.count(), simulation.resharded), (2, 1));
}

#[test]
fn a_small_merge_waits_for_a_second_window() {
    let mut simulation = simulation(16);
    let load = |range: HashKeyRange| {
        if range.end() < HashKey::new(u128::MAX / 8 + 9) {
            0.1
        } else {
            0.6
        }
    };
    simulation.run(29 * MINUTE, &load);
    assert_eq!(simulation.count(), 16);
    simulation.run(2 * MINUTE, &load);
    assert_eq!(simulation.count(), 15);
}

#[test]
fn a_rate_for_merges_does_not_restart_their_window() {
    let mut simulation = Simulation::new(policy(2, 100), 8);
    simulation.policy.scale_down.policies = vec![RatePolicy {
        unit: RateUnit::Percent,
        value: 25,
        period: Duration::from_secs(30),
    }];
    while simulation.count() == 8 {
        simulation.run(EVERY, &even(0.2));
    }
    simulation.run(EVERY * 4, &even(0.2));
    assert_eq!(simulation.count(), 6, "at most a quarter per period");
    simulation.run(3 * MINUTE, &even(0.2));
    assert_eq!(simulation.count(), 2);
}

#[test]
fn shards_are_not_merged_while_a_lag_grows_but_checkpoints_are_no_growth() {
    let mut simulation = simulation(4);
    let mut run = |minutes: u64, lag: &dyn Fn(u64) -> u64| {
        let mut hold = None;
        for report in 0..minutes * 4 {
            let lags = [("billing".to_owned(), Duration::from_secs(lag(report * 15)))];
            simulation.history.observe_lags(lags, simulation.now);
            simulation.run(2 * EVERY, &even(0.2));
            hold = simulation.tick(&even(0.2)).hold;
        }
        (simulation.count(), hold)
    };
    let grows = Hold::LagGrows(Some("billing".to_owned()));
    assert_eq!(run(40, &|secs| secs), (4, Some(grows)));
    assert_eq!(run(1, &|secs| secs % 60), (1, None));
}

#[test]
fn the_load_of_a_shard_follows_its_leader_and_is_unknown_without_it() {
    let replica = |load: Option<f64>| load.map(|load| reading(START, load));
    for (what, replicas, expected) in [
        ("idle", [Some(0.0), Some(0.0), Some(0.0)], Some(0.0)),
        ("leader", [Some(0.0), Some(4.0), Some(0.0)], Some(4.0)),
        (
            "leader change",
            [Some(0.5), Some(0.25), Some(0.0)],
            Some(0.75),
        ),
        ("silent follower", [None, Some(0.5), Some(0.0)], Some(0.5)),
        ("silent leader", [None, Some(0.0), Some(0.0)], None),
        ("all silent", [None, None, None], None),
    ] {
        let reading = Reading::of_replicas(replicas.map(replica));
        assert_eq!(reading.map(|it| it.report().load), expected, "{what}");
    }
}

#[test]
fn the_old_report_of_a_former_leader_is_not_added_to_that_of_the_new_one() {
    let report = LoadReport {
        load: 0.5,
        accepted: 0.5,
        ..LoadReport::IDLE
    };
    let replicas = [100, 130].map(|secs| Reading::new(Timestamp::from_secs(secs), report).ok());
    let reading = Reading::of_replicas(replicas);
    assert_eq!(reading.map(|it| it.report().load), Some(0.5));
}

#[test]
fn a_clock_that_jumps_merges_nothing_early_and_holds_up_no_split() {
    let mut simulation = simulation(4);
    simulation.run(MINUTE, &even(0.2));
    simulation.now = simulation.now.plus(600 * MINUTE);
    simulation.run(10 * MINUTE, &even(0.2));
    assert_eq!(simulation.count(), 4);
    simulation.now = START.plus(12 * MINUTE);
    simulation.run(3 * EVERY, &even(8.0));
    assert!(simulation.count() > 12);
}

#[test]
fn a_split_for_many_times_the_limit_takes_no_single_sample_for_a_hot_key() {
    let mut sketch = LoadSketch::new(HashKeyRange::ALL, START);
    for step in 0..80 {
        sketch.add(HashKey::new(u128::MAX / 80 * step + 7), 1.0, START);
    }
    let request = SplitRequest {
        demand: 100.0,
        target: 0.5,
        parts_max: 16,
        isolates: true,
    };
    let cuts = split_points(HashKeyRange::ALL, Some(&sketch), &request, START);
    let parts = HashKeyRange::ALL
        .split_at_each(&cuts)
        .expect("they are inside");
    assert!(parts.iter().all(|it| share(*it) < 0.1), "{parts:?}");
}

#[test]
fn a_spike_at_the_first_reading_does_not_outlast_the_stabilization_window() {
    let mut simulation = simulation(1);
    simulation.policy.scale_up.stabilization = MINUTE;
    simulation.run(4 * EVERY, &even(4.0));
    simulation.run(5 * MINUTE, &even(0.2));
    assert_eq!(simulation.count(), 1);
}
