//! What the workers of a pipe do without faults, when users change things.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_pipe_api::dead_letters::{Handled, LetterCounts};
use anabranch_pipe_api::pipe_state::{PipePhase, WORKERS};
use anabranch_wire::Aggregate;
use anabranch_wire::shapes::Record;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::targets::Fate;
use super::world::{KEYS, Link, World};
use super::{Kind, Scenario, Simulation, in_paused_time, is_nightly};
use crate::configured::ConfiguredPipe;
use crate::model::assignment::next_lease;
use crate::progress::journal::Owner;
use crate::state::pipe_state::{PipeState, TakeOutcome, Takeover};
use crate::tasks::Stop;

fn simulation(kind: Kind) -> Simulation {
    Simulation::new(Scenario {
        kind,
        transforms: false,
        names_records: true,
        fails_over: false,
        is_mixed: false,
        is_mirror: false,
    })
}

impl Simulation {
    /// Puts records of all keys for some time.
    async fn put_for(&mut self, seconds: u32) {
        for key in 0..seconds * 10 {
            self.put_record(key % KEYS, Some(Fate::Good));
            sleep(Duration::from_millis(100)).await;
        }
    }

    fn changed(&self, change: impl FnOnce(&mut ConfiguredPipe)) -> Vec<Arc<ConfiguredPipe>> {
        let mut pipe = ConfiguredPipe::clone(&self.pipes.borrow()[0]);
        change(&mut pipe);
        vec![Arc::new(pipe)]
    }

    async fn stop_workers(&mut self) {
        for worker in std::mem::take(&mut self.workers) {
            worker.stop.cancel();
            worker.task.await.expect("no panic");
        }
    }

    async fn expect(&self, check: fn(&Self) -> Result<(), String>) {
        assert_eq!(self.settle(check).await, Ok(()));
    }
}

#[test]
fn a_rolling_restart_and_a_pause_repeat_no_record() {
    for seed in 1..=5 {
        in_paused_time(seed, async {
            let mut simulation = simulation(Kind::Function);
            (0..3).for_each(|_| simulation.start_worker());
            for _ in 0..3 {
                simulation.put_for(20).await;
                simulation.start_worker();
                simulation.put_for(seed.try_into().expect("small")).await;
                simulation.workers.remove(0).stop.cancel();
            }
            simulation.expect(Simulation::check_layout).await;
            (simulation.world.facts().state).insert("paused/p".to_owned(), json!(true));
            while simulation.entry("health/p")["state"] != "paused" {
                simulation.put_for(1).await;
                assert!(simulation.put.len() < 1_000, "not paused");
            }
            let delivered = simulation.delivered();
            let lease = simulation.entry("lease/p");
            simulation.put_for(20).await;
            assert_eq!(simulation.delivered(), delivered);
            assert_eq!(simulation.entry("lease/p"), lease);
            simulation.world.facts().state.remove("paused/p");
            simulation.expect(Simulation::check_records).await;
            assert_eq!(simulation.delivered().len(), simulation.put.len());
            assert_eq!(simulation.check_order(), Ok(()));
            sleep(Duration::from_secs(10)).await;
            let counts = &simulation.entry("health/p")["counts"];
            assert_eq!(counts["Delivered"], simulation.put.len());
        });
    }
}

#[test]
fn a_worker_without_its_lease_commits_no_new_record() {
    for seed in 1..=if is_nightly() { 10 } else { 3 } {
        in_paused_time(seed, async {
            let mut simulation = simulation(Kind::Database);
            simulation.start_worker();
            simulation.put_for(20).await;
            simulation.expect(Simulation::check_records).await;
            let delivered = simulation.delivered();

            // The pause keeps the worker from taking a new lease.
            (simulation.world.facts().state).insert("paused/p".to_owned(), json!(true));
            simulation.world.facts().state.remove("lease/p");
            sleep(Duration::from_millis(50)).await;
            simulation.put_for(2).await;
            assert_eq!(simulation.delivered(), delivered, "seed {seed}");
        });
    }
}

#[test]
fn the_counts_miss_no_record_despite_faults() {
    let seeds = if is_nightly() { 1..=60 } else { 1..=5 };
    for (seed, kind) in seeds.zip(
        [
            Kind::Function,
            Kind::Http,
            Kind::Files,
            Kind::Database,
            Kind::Windows,
        ]
        .into_iter()
        .cycle(),
    ) {
        in_paused_time(seed, async {
            let mut simulation = simulation(kind);
            let with_letters =
                simulation.changed(|it| it.pipe.failure_stream = Some("failed".to_owned()));
            simulation.pipes.send_replace(with_letters);
            assert_eq!(simulation.run().await, Ok(()), "seed {seed}");
            sleep(Duration::from_secs(30)).await;
            let health = simulation.entry("health/p");
            let letters = simulation.world.facts().received.letters.clone();
            let ids: BTreeSet<_> = letters.iter().map(|letter| &letter.id).collect();
            let written: LetterCounts =
                serde_json::from_value(health["deadLetters"]["written"].clone()).expect("counts");
            assert_eq!(
                written.without(&Handled::default(), 0),
                ids.len() as u64,
                "seed {seed}"
            );

            let counts = &health["counts"];
            let good = simulation.put.iter().filter(|it| it.fate == Fate::Good);
            assert_eq!(counts["Delivered"], good.count(), "seed {seed}, {kind:?}");
            for (name, fates) in [
                ("Filtered", &[Fate::Filtered][..]),
                ("DeadLettered", &[Fate::FailsCheck, Fate::FailsSend]),
            ] {
                let put = simulation.put.iter().filter(|it| fates.contains(&it.fate));
                let put = put.count() as u64;
                let counted = counts[name].as_u64().expect("a count");
                assert!(counted >= put, "seed {seed}: {name} {counted} of {put}");
            }
        });
    }
}

#[test]
fn a_worker_with_another_manifest_gets_no_shards() {
    in_paused_time(1, async {
        let mut simulation = simulation(Kind::Database);
        let (_sender, other) = watch::channel(simulation.changed(|it| it.pipe.filter.clear()));
        simulation.start_worker();
        simulation.start_worker_with("g", other);
        let mut states = Vec::new();
        for _ in 0..60 {
            simulation.put_for(1).await;
            states.push(simulation.entry("health/p")["state"].to_string());
        }
        assert!(
            states
                .iter()
                .any(|it| it.contains("starting: waiting for the worker"))
        );
        assert_eq!(states[59], "\"running\"");
        sleep(Duration::from_secs(10)).await;
        assert_eq!(simulation.check_records(), Ok(()));
        assert!(simulation.world.facts().members.is_empty());
    });
}

#[test]
fn only_a_pipe_that_is_created_again_starts_again() {
    // After a restore, all UIDs have another scope.
    for (uid, is_taken_without_identity, copies) in [
        ("a/1", false, 1),
        ("a/2", false, 2),
        ("b/2", false, 1),
        ("managed:a/2", false, 1),
        ("a/2", true, 1),
    ] {
        in_paused_time(1, async {
            let mut simulation = simulation(Kind::Database);
            for (uid, is_first) in [("a/1", true), (uid, false)] {
                let pipes = simulation.changed(|it| it.pipe.uid = Some(uid.to_owned()));
                simulation.pipes.send_replace(pipes);
                simulation.start_worker();
                simulation.put_for(is_first.into()).await;
                sleep(Duration::from_secs(20)).await;
                simulation.stop_workers().await;
                if is_taken_without_identity {
                    let state = &mut simulation.world.facts().state;
                    state.get_mut("lease/p").expect("a lease")["epoch"] = json!(9);
                }
            }
            let expected = simulation.put.len() * copies;
            assert_eq!(simulation.delivered().len(), expected, "{uid}");
        });
    }
}

#[test]
fn records_that_expire_during_a_pause_are_counted_once_despite_faults() {
    for seed in 1..=if is_nightly() { 10 } else { 3 } {
        in_paused_time(seed, async {
            let mut simulation = simulation(Kind::Database);
            let world = Arc::clone(&simulation.world);
            (world.facts().state).insert("paused/p".to_owned(), json!(true));
            simulation.put_for(10).await;
            // These are not the pipe's.
            world.facts().shards[0].expired = 2;
            world.facts().has_faults = true;
            simulation.start_worker();
            let has_origin = |it: &Simulation| {
                let is_stored = !it.entry("origin/p").is_null();
                is_stored
                    .then_some(())
                    .ok_or_else(|| "no origin".to_owned())
            };
            simulation.expect(has_origin).await;
            world.reshard(4);
            // The start of a shard, all of a closed and of an open one, and nothing.
            let mut expired = 0;
            for (shard, left) in world.facts().shards.iter_mut().zip([5, 0, 0]) {
                expired += shard.records.len() - left - shard.expired;
                shard.expired = shard.records.len() - left;
            }
            world.facts().state.remove("paused/p");
            sleep(Duration::from_mins(1)).await;
            world.facts().has_faults = false;
            simulation.put_for(2).await;
            simulation.expect(Simulation::check_layout).await;
            sleep(Duration::from_mins(1)).await;
            simulation.restart_workers();
            sleep(Duration::from_mins(1)).await;
            assert_eq!(simulation.expired(), expired as u64, "seed {seed}");
            assert_eq!(
                simulation.entry("health/p")["counts"]["Expired"],
                expired,
                "seed {seed}"
            );
            let documents =
                |it: &Record| Aggregate::parse(&it.data).map_or(1, |it| it.records().count());
            let shards = std::mem::take(&mut world.facts().shards);
            let kept = shards.iter().flat_map(|it| &it.records[it.expired..]);
            assert_eq!(
                simulation.delivered().len(),
                kept.map(documents).sum::<usize>()
            );
        });
    }
}

#[test]
fn a_pipe_says_that_it_runs_only_when_its_expired_records_are_counted() {
    in_paused_time(1, async {
        let mut simulation = simulation(Kind::Database);
        let world = Arc::clone(&simulation.world);
        (world.facts().state).insert("paused/p".to_owned(), json!(true));
        simulation.put_for(1).await;
        simulation.start_worker();
        sleep(Duration::from_mins(1)).await;
        world.facts().shards[0].expired = 10;
        world.facts().state.remove("paused/p");

        let report = Arc::clone(&simulation.reports[0].lock()["p"]);
        let running = async {
            while report.health().phase != PipePhase::Running {
                sleep(Duration::from_millis(1)).await;
            }
        };
        let waited = timeout(Duration::from_mins(1), running).await;
        waited.expect("the pipe runs");
        assert_eq!(report.totals.lock().sum().expired, 10);
    });
}

#[test]
fn a_pipe_reports_a_lost_shard_and_continues_with_its_children() {
    for kind in [Kind::Function, Kind::Database, Kind::Files] {
        in_paused_time(1, async {
            let mut simulation = simulation(kind);
            let world = Arc::clone(&simulation.world);
            simulation.start_worker();
            simulation.put_for(5).await;
            simulation.expect(Simulation::check_records).await;
            simulation.stop_workers().await;

            world.reshard(1);
            world.facts().shards[0].records.clear();
            world.facts().shards[0].is_lost = true;
            simulation.start_worker();
            simulation.put_for(5).await;
            simulation.expect(Simulation::check_records).await;
            sleep(Duration::from_secs(10)).await;
            let health = simulation.entry("health/p").to_string();
            assert!(health.contains("has lost all its records"), "{health}");
        });
    }
}

#[test]
fn a_worker_writes_its_end_only_if_it_has_had_a_pipe() {
    in_paused_time(1, async {
        let mut simulation = simulation(Kind::Function);
        // Only the last heartbeat of the first worker would remove this entry.
        let untouched = format!("{WORKERS}g/w1");
        (simulation.world.facts().state).insert(untouched.clone(), json!(1));
        let no_pipes = watch::Sender::new(Vec::new());
        simulation.start_worker_with("g", no_pipes.subscribe());
        sleep(Duration::from_mins(1)).await;
        simulation.stop_workers().await;
        assert_eq!(simulation.entry(&untouched), json!(1));

        simulation.start_worker();
        simulation.put_for(10).await;
        let busy = format!("{WORKERS}g/w2");
        assert_ne!(simulation.entry(&busy), Value::Null);
        simulation.stop_workers().await;
        assert_eq!(simulation.entry(&busy), Value::Null);
    });
}

#[test]
fn only_a_worker_that_knows_of_a_pause_takes_the_pipe() {
    for is_paused in [false, true] {
        in_paused_time(1, async {
            let world = World::new(Scenario::of(1));
            (world.facts().state).insert("paused/p".to_owned(), json!(true));
            let worker = "w".to_owned();
            let store = Arc::new(Link { world, worker });
            let takeover = Takeover {
                before: None,
                lease: &next_lease("w", Some("TrimHorizon"), 0, None, 0),
                layout: None,
                uid: None,
                health: Value::Null,
                is_paused,
                now: 0,
            };
            let outcome = PipeState { store }.take("p", takeover).await;
            let is_taken = matches!(outcome.expect("an answer"), TakeOutcome::Taken(_));
            assert_eq!(is_taken, is_paused);
        });
    }
}

#[test]
fn no_worker_of_a_pipe_writes_after_its_lease_has_changed() {
    for share in [None, Some(0), Some(1)] {
        in_paused_time(1, async {
            let world = World::new(Scenario::of(1));
            let lease = next_lease("w", Some("TrimHorizon"), 0, None, 0);
            let later = next_lease("other", Some("TrimHorizon"), 0, Some(&lease), 0);
            world
                .facts()
                .state
                .insert("lease/p".to_owned(), json!(later));
            let store = Arc::new(Link {
                world: Arc::clone(&world),
                worker: "w".to_owned(),
            });
            let owner = Owner {
                state: PipeState { store },
                pipe: "p".to_owned(),
                lease,
                share,
            };
            let entries = [("position/p/1".to_owned(), json!(1))].into();
            let written = owner.write(&mut json!(null), None, entries).await;
            assert!(matches!(written, Err(Stop::LeaseLost)), "{share:?}");
            assert_eq!(world.facts().state.len(), 1);
        });
    }
}
