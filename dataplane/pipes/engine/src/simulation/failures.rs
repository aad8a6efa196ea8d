//! What each type of error does to the records. The pipes have a limit in `retry`, and discard unless a story says otherwise.

use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::Secrets;
use anabranch_pipe_api::dead_letters::Handled;
use anabranch_pipes_records::{DeliveryError, RecordError};
use anabranch_wire::Blob;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::targets::{Document, Fate};
use super::world::KEYS;
use super::{Kind, Scenario, Simulation, in_paused_time};
use crate::configured::ConfiguredPipe;
use crate::run::remember::RANGES_MAX;

const SETTLING_TIME: Duration = Duration::from_mins(2);
/// The kinds of targets that can replay.
const KINDS: [Kind; 4] = [Kind::Function, Kind::Http, Kind::Database, Kind::Files];

fn unexplained() -> DeliveryError {
    DeliveryError::Target("no".to_owned()).unexplained()
}

/// Runs a story for each kind of target that can reject a record.
fn with_rejections(story: impl AsyncFn(Simulation)) {
    for (kind, seed) in KINDS.into_iter().zip(1..) {
        in_paused_time(seed, async {
            story(start(kind, DeliveryError::rejected("no"))).await;
        });
    }
}

/// Runs a story for each kind of target that has errors of unknown cause. The last key has a shard of its own.
fn with_unknown_errors(story: impl AsyncFn(Simulation)) {
    for (kind, seed) in [Kind::Function, Kind::Http, Kind::Database]
        .into_iter()
        .zip(1..)
    {
        in_paused_time(seed, async {
            let simulation = start(kind, unexplained());
            simulation.world.reshard(KEYS - 1);
            story(simulation).await;
        });
    }
}

fn plain(kind: Kind) -> Scenario {
    Scenario {
        kind,
        transforms: false,
        names_records: false,
        fails_over: false,
        is_mixed: false,
        is_mirror: false,
    }
}

fn start(kind: Kind, error: DeliveryError) -> Simulation {
    let mut simulation = Simulation::new(plain(kind));
    // With several lanes, the records of a story would not wait for each other.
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

fn first_number(simulation: &Simulation) -> String {
    let facts = simulation.world.facts();
    let first = facts.shards.iter().find_map(|shard| shard.records.first());
    first.expect("a record").sequence_number.to_string()
}

async fn skip(simulation: &Simulation, name: String) {
    simulation
        .world
        .facts()
        .state
        .insert("skip/p".to_owned(), name.into());
    sleep(SETTLING_TIME).await;
}

/// Repairs the target, and replays all dead letters as a gateway would.
async fn replay(simulation: &Simulation) {
    let before = simulation.entry("handled-before/p");
    let order = json!({ "attempt": 0, "from": before, "id": 7, "overwrites": false, "until": simulation.world.now() });
    simulation.world.facts().received.is_repaired = true;
    (simulation.world.facts().state).insert("replay/p".to_owned(), order);
    sleep(SETTLING_TIME).await;
}

fn discarded(simulation: &Simulation) -> Value {
    simulation.entry("health/p")["counts"]["Discarded"].clone()
}

fn ranges(simulation: &Simulation) -> usize {
    let facts = simulation.world.facts();
    facts
        .state
        .keys()
        .filter(|key| key.starts_with("discarded/p/"))
        .count()
}

/// The discarded records that the health counts as waiting.
fn waiting(simulation: &Simulation) -> u64 {
    let health = simulation.entry("health/p");
    let counts = health["discards"]["counts"].as_object().expect("counts");
    counts.values().filter_map(Value::as_u64).sum()
}

#[test]
fn rejected_records_are_discarded_and_a_replay_undoes_that() {
    with_rejections(async |mut simulation| {
        let bad = Fate::FailsSend;
        let good = Fate::Good;
        put(&mut simulation, 0, &[bad, Fate::Filtered, bad, good]).await;
        // The check runs ahead of the lane, so its discard could otherwise end the range of the first two.
        put(&mut simulation, 0, &[Fate::FailsCheck, good]).await;
        assert_eq!(simulation.delivered(), [3, 5]);
        assert_eq!((ranges(&simulation), waiting(&simulation)), (2, 3));
        assert_eq!(simulation.check_positions(), Ok(()));

        replay(&simulation).await;
        assert_eq!(simulation.delivered(), [3, 5, 0, 2, 4]);
        assert_eq!(waiting(&simulation), 0);
    });
}

#[test]
fn a_check_that_every_record_fails_takes_one_range() {
    with_rejections(async |mut simulation| {
        simulation.world.facts().received.check_error = Some(RecordError::NoColumn);
        put(&mut simulation, 0, &[Fate::Good; 50]).await;
        assert_eq!((ranges(&simulation), waiting(&simulation)), (1, 50));

        simulation.world.facts().received.check_error = None;
        replay(&simulation).await;
        assert_eq!(simulation.delivered(), (0..50).collect::<Vec<_>>());
    });
}

#[test]
fn a_record_that_is_discarded_ahead_of_the_position_is_left_to_the_replay() {
    with_rejections(async |mut simulation| {
        simulation.world.facts().received.failing_requests = u32::MAX;
        simulation.world.facts().received.error = Some(DeliveryError::Target("down".to_owned()));
        put(
            &mut simulation,
            0,
            &[Fate::Good, Fate::FailsCheck, Fate::Good],
        )
        .await;
        assert_eq!(waiting(&simulation), 1);

        simulation.world.facts().received.is_repaired = true;
        simulation.world.facts().received.failing_requests = 0;
        simulation.restart_workers();
        sleep(SETTLING_TIME).await;
        replay(&simulation).await;
        assert_eq!(simulation.delivered(), [0, 2, 1]);
    });
}

#[test]
fn the_target_gets_no_request_but_the_next_undelivered_records() {
    with_rejections(async |mut simulation| {
        for (key, fate) in [
            (0, Fate::Good),
            (0, Fate::FailsSend),
            (1, Fate::Good),
            (0, Fate::FailsSend),
            (1, Fate::Good),
        ] {
            put_one(&mut simulation, key, fate);
        }
        sleep(SETTLING_TIME).await;
        assert_eq!(simulation.delivered(), [0, 2, 4]);
        let requests = &simulation.world.facts().received.requests;
        assert!(
            requests.iter().map(|ids| ids[0]).is_sorted(),
            "{requests:?}"
        );
    });
}

#[test]
fn many_bad_records_take_few_requests_and_one_series_of_pauses() {
    for fate in [Fate::FailsCheck, Fate::FailsSend, Fate::FailsTransform] {
        for (attempts, discards) in [(0, false), (5, false), (5, true)] {
            in_paused_time(1, async {
                let mut simulation = Simulation::new(Scenario {
                    transforms: fate == Fate::FailsTransform,
                    names_records: true,
                    ..plain(Kind::Database)
                });
                simulation.pipes.send_modify(|pipes| {
                    let mut pipe = pipes[0].pipe.clone();
                    pipe.batch.records_max = 200;
                    pipe.batch.window = Duration::from_secs(2);
                    pipe.retry.attempts_max = Some(attempts);
                    pipes[0] = Arc::new(ConfiguredPipe::new(pipe, &Secrets::new()));
                });
                simulation.world.facts().received.discards = discards;
                simulation.world.facts().received.error = Some(DeliveryError::rejected("no"));
                simulation.start_worker();
                // The pauses of one record take three seconds, so those of all would take ten minutes.
                put(&mut simulation, 0, &[fate, Fate::Good].repeat(200)).await;

                let case = format!("{fate:?}, {attempts} attempts");
                let good: Vec<u32> = (1..400).step_by(2).collect();
                assert_eq!(simulation.delivered(), good, "{case}");
                let letters = simulation.world.facts().received.letters.len() as u64;
                assert_eq!(letters + waiting(&simulation), 200, "{case}");
                let commits = simulation.world.facts().received.writes.len();
                assert!(commits <= 20, "{case}: {commits} commits");
            });
        }
    }
}

#[test]
fn a_batch_that_times_out_gets_smaller_unless_the_target_knows_it_as_a_whole() {
    for (kind, last_request) in [(Kind::Database, 1), (Kind::Http, 4), (Kind::Files, 4)] {
        in_paused_time(1, async {
            let mut simulation = start(kind, DeliveryError::Timeout("slow".to_owned()));
            simulation.pipes.send_modify(|pipes| {
                let mut pipe = pipes[0].pipe.clone();
                pipe.batch.records_max = 4;
                pipe.batch.window = Duration::from_secs(10);
                pipes[0] = Arc::new(ConfiguredPipe::new(pipe, &Secrets::new()));
            });
            simulation.world.facts().received.failing_requests = u32::MAX;
            put(&mut simulation, 0, &[Fate::Good; 4]).await;
            let size = simulation
                .world
                .facts()
                .received
                .requests
                .last()
                .map(Vec::len);
            assert_eq!(size, Some(last_request), "{kind:?}");

            simulation.world.facts().received.failing_requests = 0;
            sleep(SETTLING_TIME).await;
            assert_eq!(simulation.delivered(), [0, 1, 2, 3], "{kind:?}");
        });
    }
}

#[test]
fn an_unknown_error_waits_whatever_other_shards_do() {
    with_unknown_errors(async |mut simulation| {
        put(&mut simulation, 0, &[Fate::FailsSend, Fate::Good]).await;
        for _ in 0..5 {
            put(&mut simulation, KEYS - 1, &[Fate::Good]).await;
        }
        assert_eq!(simulation.delivered(), [2, 3, 4, 5, 6]);
        assert_eq!(discarded(&simulation), 0);
        let waiting_at = &simulation.entry("health/p")["waitingAt"]["SequenceNumber"];
        assert_eq!(*waiting_at, first_number(&simulation));
    });
}

#[test]
fn with_on_failure_an_unknown_error_counts_only_after_other_deliveries() {
    for workers in [1, 2] {
        with_unknown_errors(async |mut simulation| {
            simulation.world.facts().received.discards = false;
            (1..workers).for_each(|_| simulation.start_worker());
            put(&mut simulation, KEYS - 1, &[Fate::Good]).await;
            put(&mut simulation, 0, &[Fate::FailsSend, Fate::Good]).await;
            assert_eq!(simulation.delivered(), [0]);
            assert!(simulation.world.facts().received.dead_letters.is_empty());

            for _ in 0..120 {
                put_one(&mut simulation, KEYS - 1, Fate::Good);
                sleep(Duration::from_secs(1)).await;
            }
            assert!(simulation.delivered().contains(&2), "{workers} workers");
            assert_eq!(simulation.world.facts().received.dead_letters, [1].into());
        });
    }
}

#[test]
fn no_record_is_lost_or_overtaken_wherever_an_outage_ends() {
    for requests in 1..16 {
        with_unknown_errors(async |mut simulation| {
            simulation.world.facts().received.failing_requests = requests;
            for key in [0, 1, 0, 1] {
                put_one(&mut simulation, key, Fate::Good);
            }
            sleep(2 * SETTLING_TIME).await;
            assert_eq!(simulation.delivered(), [0, 1, 2, 3]);
        });
    }
}

#[test]
fn a_pipe_with_a_full_list_waits_until_a_user_has_handled_it() {
    in_paused_time(1, async {
        let mut simulation = start(Kind::Database, DeliveryError::rejected("no"));
        put(&mut simulation, 0, &[Fate::FailsSend]).await;
        {
            let state = &mut simulation.world.facts().state;
            let mut entries = state.iter();
            let (_, range) = entries
                .find(|(key, _)| key.starts_with("discarded/"))
                .expect("a range");
            let range = range.clone();
            state.extend((1..RANGES_MAX).map(|it| (format!("discarded/p/0-{it}"), range.clone())));
        }
        sleep(SETTLING_TIME).await;
        put(&mut simulation, 0, &[Fate::FailsSend, Fate::Good]).await;
        assert!(simulation.delivered().is_empty());
        let state = simulation.entry("health/p")["state"].to_string();
        assert!(
            state.contains("the list of discarded records is full"),
            "{state}"
        );

        let handled = Handled::of_new_pipe(simulation.world.now());
        simulation.world.facts().state.extend(handled.entries("p"));
        sleep(SETTLING_TIME).await;
        assert_eq!(simulation.delivered(), [2]);
        assert_eq!((ranges(&simulation), waiting(&simulation)), (1, 1));
    });
}

#[test]
fn discarded_records_stay_for_a_pipe_that_gets_on_failure() {
    with_rejections(async |mut simulation| {
        put(&mut simulation, 0, &[Fate::FailsSend]).await;
        simulation.world.facts().received.discards = false;
        simulation.restart_workers();
        put(&mut simulation, 0, &[Fate::FailsSend]).await;
        replay(&simulation).await;
        assert_eq!(simulation.delivered(), [0, 1]);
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
                assert_eq!(waiting(&simulation), 1, "{kind:?} {error:?}");
            });
        }
    }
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
        replay(&simulation).await;
        assert_eq!(simulation.delivered(), [1, 0]);
    });
}
