//! A mirror under the same faults. The time that it stores as copied is checked all along.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::targets::Fate;
use super::world::{KEYS, chance, up_to};
use super::{FAULT_TIME, Kind, Scenario, Simulation, in_paused_time, is_nightly};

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

    fn has_reported_loss(&self) -> bool {
        !self.entry("health/p")["mirror"]["lostAt"].is_null()
    }

    /// Puts a record, and waits as `pipe wait` does.
    async fn copy_record(&mut self) {
        self.put_record(0, Some(Fate::Good));
        let now = self.world.now();
        while self.copied_until() <= Some(now) {
            assert!(self.world.now() < now + 120_000, "the mirror stays behind");
            sleep(Duration::from_millis(100)).await;
        }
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
        if self.has_reported_loss() {
            return Err("a loss is reported, but the target has all copies".to_owned());
        }
        if !self.world.facts().members.is_empty() {
            return Err("the mirror was spread".to_owned());
        }
        self.check_order()
    }
}

#[test]
fn a_mirror_copies_every_record_and_never_claims_more() {
    for seed in 1..=if is_nightly() { 60 } else { 3 } {
        let result = in_paused_time(seed, async { simulation().run_mirror().await });
        assert_eq!(result, Ok(()), "seed {seed}");
    }
}

#[test]
fn a_target_that_cannot_be_checked_holds_the_time_and_is_named() {
    in_paused_time(1, async {
        let mut simulation = simulation();
        simulation.start_worker();
        simulation.copy_record().await;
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
fn a_lost_copy_is_reported_before_the_time_moves_on() {
    for crashes in [false, true] {
        in_paused_time(1, async {
            let mut simulation = simulation();
            simulation.start_worker();
            simulation.copy_record().await;
            assert!(!simulation.has_reported_loss());

            // No check sees the next copy, and a record of another producer takes its place.
            simulation.world.facts().is_target_hidden = true;
            simulation.put_record(0, Some(Fate::Good));
            sleep(Duration::from_secs(10)).await;
            if crashes {
                simulation.workers.remove(0).task.abort();
                simulation.start_worker();
            }
            assert_eq!(simulation.world.facts().target_log.drain(1..).count(), 1);
            simulation.world.facts().target_leadership += 1;
            let lost_at = simulation.world.now();
            simulation.world.append_to_target();
            simulation.put_record(0, Some(Fate::Good));
            sleep(Duration::from_mins(1)).await;
            simulation.world.facts().is_target_hidden = false;

            simulation.copy_record().await;
            assert!(simulation.has_reported_loss());
            let since = simulation.entry("health/p")["mirror"]["copiedSince"].clone();
            assert!(since.as_i64() >= Some(lost_at));

            // The loss is reported once, and does not depend on the last report of a worker.
            simulation.workers.remove(0).task.abort();
            sleep(Duration::from_mins(1)).await;
            simulation.world.facts().state.remove("health/p");
            simulation.start_worker();
            simulation.copy_record().await;
            assert_eq!(simulation.entry("health/p")["mirror"]["copiedSince"], since);
        });
    }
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
