//! A mirror under the same faults. The time that it stores as copied is checked all along.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::targets::Fate;
use super::world::{KEYS, chance, up_to};
use super::{FAULT_TIME, Kind, Scenario, Simulation, in_paused_time, is_night};
use crate::report::PastReshard;

/// Without faults, the stored time is never older than this: a poll, a check of the source, and a heartbeat.
const LAG_MAX_MILLIS: i64 = 10_000;

fn simulation() -> Simulation {
    Simulation::new(Scenario {
        // A stream takes and confirms records as a function does.
        kind: Kind::Function,
        transforms: false,
        names_records: fastrand::bool(),
        fails_over: false,
        is_mixed: false,
        is_mirror: true,
    })
}

impl Simulation {
    fn copied_until(&self) -> Option<i64> {
        self.entry("health/p")["mirror"]["copiedUntil"].as_i64()
    }

    /// No record is missing that arrived before the stored time. `arrivals` has the time of each document.
    fn check_copied(&self, arrivals: &[i64]) -> Result<(), String> {
        let until = self.copied_until().unwrap_or(0);
        let delivered: BTreeSet<u32> = self.delivered().into_iter().collect();
        for (document, arrival) in self.put.iter().zip(arrivals) {
            if *arrival < until && document.fate == Fate::Good && !delivered.contains(&document.id)
            {
                let id = document.id;
                return Err(format!(
                    "document {id} of {arrival} is missing, but {until} is stored"
                ));
            }
        }
        Ok(())
    }

    fn check_caught_up(&self) -> Result<(), String> {
        let health = self.entry("health/p");
        let lag = self.world.now() - self.copied_until().unwrap_or(0);
        let is_right = health["state"] == "running" && lag <= LAG_MAX_MILLIS;
        is_right
            .then_some(())
            .ok_or_else(|| format!("{lag} ms behind: {health}"))
    }

    async fn run_mirror(&mut self) -> Result<(), String> {
        self.world.facts().has_faults = true;
        (0..3).for_each(|_| self.start_worker());
        let mut arrivals = Vec::new();
        let end = Instant::now() + FAULT_TIME;
        while Instant::now() < end {
            sleep(up_to(400)).await;
            self.put_record(fastrand::u32(..KEYS), None);
            arrivals.push(self.world.now());
            if chance(25) {
                self.fault();
            }
            if chance(200) {
                self.check_copied(&arrivals)?;
            }
        }
        self.world.facts().has_faults = false;
        self.settle(Self::check_records).await?;
        self.settle(Self::check_caught_up).await?;
        if self.expired() > 0 {
            return Err("gaps are reported as expired records".to_owned());
        }
        if !self.world.facts().members.is_empty() {
            return Err("the mirror was spread".to_owned());
        }
        self.check_order()
    }
}

#[test]
fn a_mirror_copies_every_record_and_never_claims_more() {
    for seed in 1..=if is_night() { 60 } else { 10 } {
        let result = in_paused_time(seed, async { simulation().run_mirror().await });
        assert_eq!(result, Ok(()), "seed {seed}");
    }
}

#[test]
fn a_target_that_cannot_be_checked_holds_the_time_and_is_named() {
    in_paused_time(1, async {
        let mut simulation = simulation();
        simulation.start_worker();
        assert_eq!(simulation.settle(Simulation::check_caught_up).await, Ok(()));
        simulation.world.facts().is_target_hidden = true;
        let hidden_at = simulation.world.now();
        sleep(Duration::from_secs(30)).await;
        assert!(simulation.copied_until() <= Some(hidden_at));
        let state = simulation.entry("health/p")["state"].to_string();
        assert!(state.contains("cannot check that the target"), "{state}");
        simulation.world.facts().is_target_hidden = false;
        assert_eq!(simulation.settle(Simulation::check_caught_up).await, Ok(()));
    });
}

#[test]
fn the_next_worker_finds_a_forced_recovery_of_the_target() {
    in_paused_time(1, async {
        let mut simulation = simulation();
        simulation.start_worker();
        assert_eq!(simulation.settle(Simulation::check_caught_up).await, Ok(()));
        simulation.workers.remove(0).task.abort();
        sleep(Duration::from_mins(1)).await;
        let started_at = simulation.world.now();
        simulation.world.facts().target_reshards = vec![PastReshard {
            started_at,
            trigger: "ForcedRecovery".to_owned(),
        }];
        simulation.start_worker();
        assert_eq!(simulation.settle(Simulation::check_caught_up).await, Ok(()));
        let health = simulation.entry("health/p");
        for member in ["copiedSince", "lostAt"] {
            assert!(
                health["mirror"][member].as_i64() >= Some(started_at),
                "{health}"
            );
        }
    });
}

#[test]
fn a_mirror_that_was_away_for_longer_than_the_retention_reports_a_loss() {
    in_paused_time(1, async {
        let mut simulation = simulation();
        for (hours, losses) in [(0, 0), (23, 0), (25, 1), (1, 1)] {
            let before = simulation.copied_until();
            sleep(Duration::from_hours(hours)).await;
            if losses > 0 {
                // That brings no record back.
                simulation.world.facts().added_retention_hours = 24;
            }
            simulation.start_worker();
            assert_eq!(simulation.settle(Simulation::check_caught_up).await, Ok(()));
            assert!(simulation.copied_until() > before);
            assert_eq!(simulation.expired(), losses);
            let error = simulation.entry("health/p")["lastError"].to_string();
            assert_eq!(error.contains("may have expired"), losses > 0, "{error}");
            simulation.workers.remove(0).task.abort();
        }
        let facts = simulation.world.facts();
        let positions: Vec<_> = facts
            .state
            .keys()
            .filter(|key| key.starts_with("position/"))
            .collect();
        assert_eq!(
            positions[0],
            "position/p/123456789012:s@eu-central-1:1767304800000:shardId-000000000000"
        );
    });
}
