//! Replays of dead letters and discarded records from many generations of shards, while workers are killed and the database fails over.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::targets::Fate;
use super::world::{KEYS, chance, up_to};
use super::{Kind, Scenario, Simulation, in_paused_time, is_nightly};

impl Simulation {
    /// Returns the number of writes before the replay.
    async fn fail_and_repair(&mut self) -> Result<usize, String> {
        (0..2).for_each(|_| self.start_worker());
        let discards = self.world.facts().received.discards;
        let mut fates = vec![Fate::FailsCheck, Fate::FailsSend];
        if self.world.scenario.transforms {
            fates.push(Fate::FailsTransform);
        }
        if discards {
            // A range must leave out the delivered records between the discarded ones.
            fates.extend([Fate::Good, Fate::Filtered]);
            if self.world.scenario.transforms && self.world.scenario.kind != Kind::Http {
                fates.push(Fate::DoubledWithBadHalf);
            }
        }
        self.world.facts().has_faults = discards;
        for _ in 0..60 {
            self.put_record(fastrand::u32(..KEYS), fastrand::choice(&fates).copied());
            if chance(100) {
                self.world.reshard(fastrand::u32(1..KEYS));
            }
            if discards && chance(50) {
                sleep(up_to(20_000)).await;
                self.restart_workers();
            }
        }
        self.world.facts().has_faults = false;
        self.settle(Self::check_positions).await?;
        let received = &mut self.world.facts().received;
        received.is_repaired = true;
        Ok(received.writes.len())
    }

    /// Orders the replay again after each error, as a user does.
    fn check_replay(&self) -> Result<(), String> {
        let mut order = self.entry("replay/p");
        if order["result"]["error"].is_string() {
            order["attempt"] = json!(order["attempt"].as_u64().map(|it| it + 1));
            order.as_object_mut().expect("an order").remove("result");
            (self.world.facts().state).insert("replay/p".to_owned(), order.clone());
        }
        let all = self.delivered();
        let count = all.iter().collect::<BTreeSet<_>>().len();
        let is_once = all.len() == count || self.world.scenario.kind == Kind::Function;
        let documents = self.put.iter().map(|it| match it.fate {
            Fate::Filtered => 0,
            Fate::DoubledWithBadHalf => 2,
            _ => 1,
        });
        let expected: usize = documents.sum();
        let is_done = order["result"].is_object() && count == expected && is_once;
        let problem = || format!("{count} documents in {} deliveries: {order}", all.len());
        is_done.then_some(()).ok_or_else(problem)
    }

    async fn replay(&mut self) -> Result<(), String> {
        let before = self.fail_and_repair().await?;
        let order = json!({ "attempt": 0, "from": 0, "id": 7, "overwrites": false, "until": self.world.now() });
        (self.world.facts().state).insert("replay/p".to_owned(), order);
        self.world.facts().has_faults = true;
        for _ in 0..3 {
            let writes = self.world.facts().received.writes.len();
            for _ in 0..300 {
                if self.world.facts().received.writes.len() > writes + 1 {
                    break;
                }
                sleep(up_to(200)).await;
            }
            self.restart_workers();
        }
        self.world.facts().has_faults = false;
        self.settle(Self::check_replay).await?;
        if self.world.scenario.kind == Kind::Database {
            let kept = fastrand::usize(before..self.world.facts().received.writes.len());
            self.world.facts().received.writes.truncate(kept);
            sleep(up_to(10_000)).await;
            self.restart_workers();
            self.settle(Self::check_replay).await?;
        }
        sleep(Duration::from_secs(30)).await;
        self.check_replay()?;
        if self.world.facts().received.discards {
            // The replayed records follow the delivered ones, so only their own order counts.
            self.world.facts().received.writes.drain(..before);
        }
        self.check_order()
    }
}

#[test]
fn a_replay_delivers_each_dead_letter_in_the_order_of_its_key() {
    replay_with_seeds(if is_nightly() { 1..=200 } else { 1..=5 }, false);
}

#[test]
fn a_replay_delivers_each_discarded_record_once() {
    replay_with_seeds(if is_nightly() { 1..=200 } else { 1..=20 }, true);
}

fn replay_with_seeds(seeds: RangeInclusive<u64>, discards: bool) {
    let mut failures = BTreeMap::new();
    for seed in seeds.filter(|seed| Scenario::of(*seed).kind != Kind::Windows) {
        let result = in_paused_time(seed, async {
            let scenario = Scenario {
                fails_over: false,
                is_mixed: false,
                ..Scenario::of(seed)
            };
            let mut simulation = Simulation::new(scenario);
            simulation.world.facts().received.discards = discards;
            let result = simulation.replay().await;
            result.map_err(|problem| format!("{scenario:?}: {problem}"))
        });
        failures.extend(result.err().map(|it| (seed, it)));
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
