//! Tests the minimum, the maximum and the other limits of a plan.

use anabranch_domain::quota::CHANGED_BOUNDARIES_MAX;
use anabranch_domain::{HashKey, HashKeyRange};

use super::fixture::*;
use super::*;

fn simulation(shards: u32) -> Simulation {
    Simulation::new(policy(1, 100), shards)
}

/// The fraction of all hash keys that the widest shard has.
fn widest(simulation: &Simulation) -> f64 {
    let widths = simulation.shards.iter().map(|(_, range, _)| share(*range));
    widths.fold(0.0, f64::max)
}

#[test]
fn a_plan_is_cut_down_to_each_limit_which_is_reported() {
    for limit in [
        Limit::MaxShards(6),
        Limit::ScaleUpRate,
        Limit::Stream,
        Limit::Account,
        Limit::Pool,
    ] {
        let mut simulation = simulation(4);
        match limit {
            Limit::MaxShards(maximum) => simulation.policy.max_shards = maximum,
            Limit::Stream => simulation.headroom.stream = Some(2),
            Limit::Account => simulation.headroom.account = Some(2),
            Limit::Pool => simulation.headroom.pool = Some(2),
            _ => simulation.policy.scale_up.policies.push(RatePolicy {
                unit: RateUnit::Percent,
                value: 50,
                period: MINUTE,
            }),
        }
        simulation.run(MINUTE, &even(2.0));
        let mut plan = simulation.tick(&even(2.0));
        while plan.is_empty() {
            plan = simulation.tick(&even(12.0));
        }
        assert_eq!((plan.shards_after(), plan.limited_by), (6, Some(limit)));
        assert_eq!(plan.splits.len(), 2, "overloaded shards share the room");
        assert!(plan.desired_shards > 12);
    }
    let mut simulation = simulation(4);
    simulation.policy.scale_up.select = SelectPolicy::Disabled;
    simulation.run(10 * MINUTE, &even(12.0));
    let plan = simulation.tick(&even(12.0));
    assert_eq!(
        (simulation.count(), plan.limited_by),
        (4, Some(Limit::ScaleUpRate))
    );
    assert!(plan.desired_shards > 12);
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
fn thousands_of_shards_change_in_reshards_that_the_catalog_takes() {
    let mut simulation = Simulation::new(policy(2_200, 10_000), 1);
    simulation.policy.scale_down.stabilization = EVERY;
    for min_shards in [2_200, 4] {
        simulation.policy.min_shards = min_shards;
        for _ in 0..20 {
            let plan = simulation.tick(&even(0.1));
            let changed = plan.added_boundaries().len() + plan.removed_boundaries().len();
            assert!(changed <= CHANGED_BOUNDARIES_MAX);
            assert_eq!(plan.limited_by, None);
            simulation.execute(&plan);
        }
        assert_eq!(simulation.count(), min_shards);
        assert!(widest(&simulation) * f64::from(min_shards) <= 1.01);
    }
}

#[test]
fn the_minimum_ends_with_even_shards() {
    for (before, minimum) in [(32, 16), (32, 20), (4, 3), (7, 2), (2, 5), (3, 64), (9, 10)] {
        let mut simulation = Simulation::new(policy(minimum, 64), before);
        simulation.run(20 * MINUTE, &even(0.1));
        assert_eq!(
            (simulation.count(), simulation.resharded),
            (minimum, 1),
            "from {before}"
        );
        assert!(widest(&simulation) * f64::from(minimum) <= 1.01);
    }
}

#[test]
fn a_scheduled_minimum_prepares_a_busy_stream_for_a_step_and_ends_where_it_began() {
    let mut simulation = Simulation::new(policy(4, 100), 4);
    simulation.run(MINUTE, &even(2.0));
    simulation.policy.scheduled = Some(ScheduledMinimum {
        name: "sale".to_owned(),
        shards: 30,
    });
    let plan = simulation.tick(&even(2.0));
    assert!(
        plan.reason(500)
            .contains("30 shards for the scheduled window sale")
    );
    simulation.execute(&plan);
    simulation.run(MINUTE, &even(2.0));
    simulation.run(30 * MINUTE, &even(20.0));
    assert_eq!((simulation.count(), simulation.resharded), (32, 1));
    simulation.policy.scheduled = None;
    simulation.run(20 * MINUTE, &even(2.0));
    assert_eq!((simulation.count(), simulation.resharded), (4, 2));
}

#[test]
fn a_lower_maximum_merges_evenly_and_no_further() {
    let mut simulation = simulation(32);
    simulation.run(MINUTE, &even(12.0));
    simulation.policy.max_shards = 16;
    simulation.run(5 * MINUTE, &even(12.0));
    assert_eq!((simulation.count(), simulation.resharded), (16, 1));
    assert!(widest(&simulation) * 16.0 <= 1.01);
}

#[test]
fn boundaries_that_have_moved_at_the_maximum_return_when_the_load_has_gone() {
    let mut simulation = Simulation::new(policy(4, 4), 4);
    let first_quarter = |range: HashKeyRange| {
        let is_inside = range.end().value() <= u128::MAX / 4;
        8.0 * share(range) * f64::from(is_inside)
    };
    simulation.run(40 * MINUTE, &first_quarter);
    assert!(widest(&simulation) > 0.7 && simulation.resharded == 1);
    simulation.run(20 * MINUTE, &even(0.1));
    assert!(widest(&simulation) < 0.26 && simulation.resharded == 2);
}

#[test]
fn a_scheduled_minimum_takes_back_boundaries_that_have_moved_to_a_past_load() {
    for (maximum, scheduled) in [(8, 8), (12, 10)] {
        let mut simulation = Simulation::new(Policy::new(1, maximum), 1);
        let corner = HashKey::new(u128::MAX / 16);
        let skewed = |range: HashKeyRange| {
            HashKeyRange::new(range.start(), range.end().min(corner))
                .map_or(0.0, |it| 112.0 * share(it))
        };
        let mut sketch = anabranch_domain::load_sketch::LoadSketch::new(HashKeyRange::ALL, START);
        for step in 0..1_000 {
            sketch.add(HashKey::new(corner.value() / 1_000 * step), 1.0, START);
        }
        simulation.sketches.insert(id(0), sketch);
        simulation.run(MINUTE, &skewed);
        simulation.run(MINUTE, &even(0.5));
        assert!(simulation.count() == maximum && widest(&simulation) > 0.9);
        simulation.policy.scheduled = Some(ScheduledMinimum {
            name: "sale".to_owned(),
            shards: scheduled,
        });
        simulation.run(2 * EVERY, &even(0.5));
        assert!(widest(&simulation) * f64::from(scheduled) <= 1.01);
    }
}

#[test]
fn a_scheduled_minimum_that_first_got_only_some_splits_is_completed_when_the_load_has_gone() {
    let mut simulation = Simulation::new(Policy::new(1, 12), 1);
    let corner = HashKey::new(u128::MAX / 64);
    let skewed = |range: HashKeyRange| {
        let inside = HashKeyRange::new(range.start(), range.end().min(corner));
        inside.map_or(0.0, |it| 256.0 * share(it))
    };
    let mut sketch = anabranch_domain::load_sketch::LoadSketch::new(HashKeyRange::ALL, START);
    for step in 0..1_000 {
        sketch.add(HashKey::new(corner.value() / 1_000 * step), 1.0, START);
    }
    simulation.sketches.insert(id(0), sketch);
    simulation.run(MINUTE, &skewed);
    simulation.policy.scheduled = Some(ScheduledMinimum {
        name: "sale".to_owned(),
        shards: 10,
    });
    simulation.run(MINUTE, &skewed);
    assert!(simulation.count() == 12 && widest(&simulation) > 0.15);
    simulation.run(2 * MINUTE, &even(0.5));
    assert!(widest(&simulation) <= 0.101);
}

#[test]
fn no_boundary_moves_if_merges_are_disabled() {
    let mut simulation = Simulation::new(policy(4, 4), 4);
    simulation.policy.scale_down.select = SelectPolicy::Disabled;
    let first = |range: HashKeyRange| if range.start().value() == 0 { 2.0 } else { 0.0 };
    simulation.run(5 * MINUTE, &first);
    assert_eq!(simulation.resharded, 0);
}
