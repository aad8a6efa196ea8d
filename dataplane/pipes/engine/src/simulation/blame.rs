//! Who is blamed for an error: a record, or the target. The pipes have a limit in `retry`, and discard.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::Secrets;
use anabranch_pipes_records::{DeliveryError, RecordError};
use anabranch_wire::Blob;
use serde_json::json;
use tokio::time::sleep;

use super::targets::{Document, Fate};
use super::world::KEYS;
use super::{Kind, Scenario, Simulation, in_paused_time};
use crate::pipe::configured::ConfiguredPipe;

const SETTLING_TIME: Duration = Duration::from_mins(2);

/// Runs a story for each kind of target, with each kind of error that it can give.
fn with_each_error(story: impl AsyncFn(Simulation)) {
    let rejected = DeliveryError::rejected("no");
    let unexplained = DeliveryError::Target("no".to_owned()).unexplained();
    let cases = [
        (Kind::Files, &rejected),
        (Kind::Windows, &rejected),
        (Kind::Function, &rejected),
        (Kind::Function, &unexplained),
        (Kind::Http, &rejected),
        (Kind::Http, &unexplained),
        (Kind::Database, &rejected),
        (Kind::Database, &unexplained),
    ];
    for ((kind, error), seed) in cases.into_iter().zip(1..) {
        in_paused_time(seed, async { story(start(kind, error.clone())).await });
    }
}

fn start(kind: Kind, error: DeliveryError) -> Simulation {
    let mut simulation = Simulation::new(Scenario {
        kind,
        transforms: false,
        names_records: false,
        fails_over: false,
        is_mixed: false,
        is_mirror: false,
    });
    // With several lanes, the keys of a story would not meet.
    simulation.pipes.send_modify(|pipes| {
        let mut pipe = pipes[0].pipe.clone();
        pipe.parallelism = 1;
        pipes[0] = Arc::new(ConfiguredPipe::new(pipe, &Secrets::new()));
    });
    simulation.world.facts().received.error = Some(error);
    simulation.world.facts().received.discards = true;
    simulation.start_worker();
    simulation
}

/// Puts a record for each fate, with IDs that count from 0, and lets the pipe work.
async fn put(simulation: &mut Simulation, key: u32, fates: &[Fate]) {
    for &fate in fates {
        put_one(simulation, key, fate);
    }
    sleep(SETTLING_TIME).await;
}

fn put_one(simulation: &mut Simulation, key: u32, fate: Fate) {
    let id = u32::try_from(simulation.put.len()).expect("few");
    let document = Document { id, key, fate };
    simulation.put.push(document);
    let data = Blob::from(json!(document).to_string().into_bytes());
    simulation.world.put(key, data);
}

/// The IDs in the order of their first deliveries.
fn first_deliveries(simulation: &Simulation) -> Vec<u32> {
    let mut seen = BTreeSet::new();
    let delivered = simulation.delivered().into_iter();
    delivered.filter(|id| seen.insert(*id)).collect()
}

fn first_number(simulation: &Simulation) -> String {
    simulation.world.facts().shards[0].records[0]
        .sequence_number
        .to_string()
}

async fn skip(simulation: &Simulation, name: String) {
    simulation
        .world
        .facts()
        .state
        .insert("skip/p".to_owned(), name.into());
    sleep(SETTLING_TIME).await;
}

fn is_undecided(simulation: &Simulation) -> bool {
    let state = simulation.entry("health/p")["state"].to_string();
    state.contains("cannot tell yet")
}

/// Whether the target notices a trial, which therefore must not overtake a record of its key.
fn keeps_order(simulation: &Simulation) -> bool {
    let kind = simulation.world.scenario.kind;
    matches!(kind, Kind::Function | Kind::Windows | Kind::Http)
}

/// Whether the pipe repeats a delivery if it has no other trial.
fn repeats(simulation: &Simulation) -> bool {
    let error = simulation.world.facts().received.error.clone();
    keeps_order(simulation) && matches!(error, Some(DeliveryError::Record(_)))
}

/// Asserts that the target gets the records of each key for the first time in their order, and ends with the newest one.
fn assert_order(simulation: &Simulation) {
    let scenario = simulation.world.scenario;
    let all = if keeps_order(simulation) {
        simulation.world.facts().received.accepted.clone()
    } else {
        simulation.delivered()
    };
    for key in 0..KEYS {
        let has_key = |id: &&u32| simulation.put[**id as usize].key == key;
        let ids = all.iter().filter(has_key);
        let mut seen = BTreeSet::new();
        let firsts = ids.clone().filter(|id| seen.insert(**id));
        assert!(firsts.is_sorted(), "key {key} in {all:?}, {scenario:?}");
        assert_eq!(ids.clone().next_back(), ids.max(), "{all:?}, {scenario:?}");
    }
}

#[test]
fn only_a_record_of_another_key_is_tried() {
    with_each_error(async |mut simulation| {
        put(&mut simulation, 0, &[Fate::FailsSend, Fate::Good]).await;
        assert_eq!(is_undecided(&simulation), keeps_order(&simulation));
        put(&mut simulation, 1, &[Fate::Good]).await;
        let expected = match simulation.world.scenario.kind {
            Kind::Function | Kind::Http => [2, 1],
            _ => [1, 2],
        };
        assert_eq!(simulation.delivered(), expected);
        assert_eq!(simulation.check_positions(), Ok(()));
    });
}

#[test]
fn an_error_for_every_record_discards_nothing() {
    with_each_error(async |mut simulation| {
        put(&mut simulation, 0, &[Fate::Good]).await;
        simulation.world.facts().received.failing_requests = u32::MAX;
        put(&mut simulation, 0, &[Fate::Good; 20]).await;
        assert!(is_undecided(&simulation), "{:?}", simulation.world.scenario);

        simulation.world.facts().received.failing_requests = 0;
        sleep(SETTLING_TIME).await;
        assert_eq!(first_deliveries(&simulation), (0..21).collect::<Vec<_>>());
    });
}

/// Lets the pipe work until it has delivered all records.
async fn deliver_all(simulation: &Simulation) {
    let settled = simulation.settle(|simulation| {
        let delivered = first_deliveries(simulation);
        let is_complete = delivered.len() == simulation.put.len();
        let problem = || format!("only {delivered:?}, {:?}", simulation.world.scenario);
        is_complete.then_some(()).ok_or_else(problem)
    });
    assert_eq!(settled.await, Ok(()));
}

/// Among these lengths of the outage are those that end at a trial of each kind, and at the attempt after it.
#[test]
fn no_record_is_lost_or_overtaken_wherever_an_outage_ends() {
    for keys in [[0, 0, 0, 0], [0, 1, 0, 1]] {
        for requests in 1..16 {
            with_each_error(async |mut simulation| {
                // Only in the second outage does the pipe have a delivery to repeat.
                for _ in 0..2 {
                    simulation.world.facts().received.failing_requests = requests;
                    for key in keys {
                        put_one(&mut simulation, key, Fate::Good);
                    }
                    deliver_all(&simulation).await;
                }
                assert_order(&simulation);
            });
        }
    }
}

#[test]
fn a_repeat_shows_that_the_records_of_the_only_key_are_at_fault() {
    with_each_error(async |mut simulation| {
        put(&mut simulation, 0, &[Fate::Good]).await;
        let fates = [Fate::FailsSend, Fate::FailsSend, Fate::Good];
        put(&mut simulation, 0, &fates).await;
        if keeps_order(&simulation) && !repeats(&simulation) {
            assert!(is_undecided(&simulation));
            assert_eq!(simulation.delivered(), [0]);
            return;
        }
        let expected: &[u32] = match simulation.world.scenario.kind {
            Kind::Function => &[0, 0, 0, 3],
            _ => &[0, 3],
        };
        assert_eq!(simulation.delivered(), expected);
        assert_eq!(simulation.check_positions(), Ok(()));
        assert_order(&simulation);
    });
}

#[test]
fn a_repeat_lets_a_closed_shard_end_with_a_bad_record() {
    with_each_error(async |mut simulation| {
        if !repeats(&simulation) {
            return;
        }
        put(&mut simulation, 0, &[Fate::Good; 3]).await;
        put_one(&mut simulation, 0, Fate::FailsSend);
        simulation.world.reshard(1);
        put(&mut simulation, 0, &[Fate::Good]).await;
        assert_eq!(first_deliveries(&simulation), [0, 1, 2, 4]);
        assert_eq!(simulation.check_positions(), Ok(()));
        // An HTTP endpoint drops a repeated request, and a window must count each record once.
        let is_function = simulation.world.scenario.kind == Kind::Function;
        assert_eq!(simulation.delivered().len(), 4 + usize::from(is_function));
    });
}

#[test]
fn a_key_with_only_bad_records_does_not_hold_up_the_others() {
    with_each_error(async |mut simulation| {
        if !repeats(&simulation) {
            return;
        }
        for _ in 0..30 {
            put_one(&mut simulation, 0, Fate::FailsSend);
        }
        put(&mut simulation, 1, &[Fate::Good]).await;
        assert_eq!(first_deliveries(&simulation), [30]);
        assert_eq!(simulation.check_positions(), Ok(()));
    });
}

#[test]
fn a_target_that_confirms_only_repeats_loses_few_records_of_one_key_and_none_of_two() {
    for (keys, lost_max) in [(1, 8), (2, 0)] {
        with_each_error(async |mut simulation| {
            put(&mut simulation, 0, &[Fate::Good]).await;
            simulation.world.facts().received.confirms_repeats = true;
            simulation.world.facts().received.failing_requests = u32::MAX;
            for number in 0..100 {
                put_one(&mut simulation, number % keys, Fate::Good);
            }
            sleep(SETTLING_TIME).await;
            simulation.world.facts().received.failing_requests = 0;
            sleep(SETTLING_TIME).await;
            let lost = simulation.put.len() - first_deliveries(&simulation).len();
            let lost_max = if repeats(&simulation) { lost_max } else { 0 };
            assert!(lost <= lost_max, "{lost}, {:?}", simulation.world.scenario);
        });
    }
}

#[test]
fn a_later_record_shows_that_those_before_it_are_at_fault() {
    with_each_error(async |mut simulation| {
        if keeps_order(&simulation) {
            return;
        }
        put(&mut simulation, 0, &[Fate::FailsSend; 3]).await;
        assert!(is_undecided(&simulation), "{:?}", simulation.world.scenario);
        put(
            &mut simulation,
            0,
            &[Fate::Good, Fate::FailsSend, Fate::Good],
        )
        .await;
        assert_eq!(
            simulation.delivered(),
            [3, 5],
            "{:?}",
            simulation.world.scenario
        );
        assert_eq!(simulation.check_positions(), Ok(()));
    });
}

#[test]
fn a_record_of_another_shard_is_evidence_too() {
    with_each_error(async |mut simulation| {
        put(&mut simulation, 0, &[Fate::FailsSend]).await;
        put(&mut simulation, KEYS - 1, &[Fate::Good]).await;
        assert_eq!(
            simulation.delivered(),
            [1],
            "{:?}",
            simulation.world.scenario
        );
        assert_eq!(simulation.check_positions(), Ok(()));
    });
}

#[test]
fn a_record_can_be_skipped_whatever_its_error_is() {
    let outage = DeliveryError::Target("no".to_owned());
    let errors = [
        DeliveryError::rejected("no"),
        DeliveryError::Configuration("no".to_owned()),
        outage.clone().unexplained(),
        outage,
    ];
    for kind in [
        Kind::Function,
        Kind::Windows,
        Kind::Http,
        Kind::Database,
        Kind::Files,
    ] {
        for error in &errors {
            in_paused_time(1, async {
                let mut simulation = start(kind, error.clone());
                put(&mut simulation, 0, &[Fate::FailsSend]).await;
                skip(&simulation, first_number(&simulation)).await;
                assert_eq!(simulation.check_positions(), Ok(()), "{kind:?} {error:?}");
            });
        }
    }
}

#[test]
fn a_check_that_every_record_fails_discards_nothing() {
    with_each_error(async |mut simulation| {
        put(&mut simulation, 0, &[Fate::Good]).await;
        simulation.world.facts().received.check_error = Some(RecordError::NoColumn);
        put(
            &mut simulation,
            0,
            &[Fate::FailsCheck, Fate::Good, Fate::Good],
        )
        .await;
        assert!(is_undecided(&simulation), "{:?}", simulation.world.scenario);

        simulation.world.facts().received.check_error = None;
        sleep(SETTLING_TIME).await;
        assert_eq!(simulation.delivered(), [0, 2, 3]);
        assert_eq!(simulation.check_positions(), Ok(()));
    });
}

#[test]
fn a_misfit_is_discarded_if_a_later_or_an_earlier_record_fits() {
    with_each_error(async |mut simulation| {
        put(&mut simulation, 0, &[Fate::FailsCheck; 3]).await;
        assert!(is_undecided(&simulation), "{:?}", simulation.world.scenario);
        put(&mut simulation, 0, &[Fate::Good]).await;
        put(&mut simulation, 0, &[Fate::FailsCheck]).await;
        assert_eq!(simulation.delivered(), [3]);
        assert_eq!(simulation.check_positions(), Ok(()));
    });
}

#[test]
fn a_misfit_can_be_skipped() {
    with_each_error(async |mut simulation| {
        put(&mut simulation, 0, &[Fate::FailsCheck]).await;
        skip(&simulation, first_number(&simulation)).await;
        assert_eq!(simulation.check_positions(), Ok(()));
    });
}

#[test]
fn a_dead_letter_that_cannot_be_written_needs_a_skip_of_its_own() {
    in_paused_time(1, async {
        let mut simulation = start(Kind::Http, DeliveryError::rejected("no"));
        simulation.world.facts().received.discards = false;
        simulation.world.facts().received.letter_error =
            Some(DeliveryError::Target("down".to_owned()));
        put(&mut simulation, 0, &[Fate::FailsSend, Fate::Good]).await;
        let number = first_number(&simulation);
        let letter = format!("(dead letter of {number})");
        skip(&simulation, number).await;
        assert!(simulation.delivered().is_empty());
        assert!(simulation.entry("health/p").to_string().contains(&letter));

        skip(&simulation, letter).await;
        assert_eq!(simulation.delivered(), [1]);
    });
}
