//! A worker receives a random mix of good, bad, damaged and slow records.
//!
//! Invariants: no receive fails, each good record is processed within a bounded number of receives, only bad and damaged records
//! stay as dead letters, and the backlog counts exactly the records that are not acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_domain::catalog::{DeadLetters, QueueAttributes, UpdateQueue};
use anabranch_queues::{Delivery, Path, Settlement};
use anabranch_store::entry::EntryFault;
use tokio::time::Instant;

use super::world::{QUEUE, SHARDS, World};

const RECORDS: usize = 300;
/// A record is delivered alone by its sixth attempt, and waits for no other record more than once between two attempts.
const RECEIVES_MAX: usize = 6 * RECORDS;
const VISIBILITY_SECS: u32 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Good,
    /// The worker gives the record back at once.
    Refused,
    /// The worker crashes, and does not begin the rest of its batch.
    Poison,
    /// The worker acknowledges the record after its visibility timeout, and does not begin the rest of its batch.
    Slow,
    Damaged,
}

struct Model {
    world: World,
    random: fastrand::Rng,
    limit: u32,
    /// The records that are not acknowledged, by their data.
    records: BTreeMap<String, Kind>,
    /// Slow records, with the time of their acknowledgement.
    running: Vec<(Instant, Delivery)>,
}

fn text(delivery: &Delivery) -> String {
    String::from_utf8_lossy(&delivery.data).into_owned()
}

impl Model {
    fn put_all(&mut self) {
        while self.records.len() < RECORDS {
            let is_damaged = self.random.u32(..12) == 0;
            let mut texts = Vec::new();
            for _ in 0..self.random.usize(1..=10) {
                let kind = match self.random.u32(..40) {
                    _ if is_damaged => Kind::Damaged,
                    0 => Kind::Refused,
                    1 => Kind::Poison,
                    2 => Kind::Slow,
                    _ => Kind::Good,
                };
                let text = format!("{kind:?} {}", self.records.len());
                self.records.insert(text.clone(), kind);
                texts.push(text);
            }
            let fault = is_damaged.then_some(EntryFault::Record(0));
            self.world.put(self.random.u32(..SHARDS), &texts, fault);
        }
    }

    /// An outage of the worker's database makes many records return at the same time.
    async fn fail_first_attempts(&self) {
        let mut received = Vec::new();
        for _ in 0..20 {
            received.extend(self.world.receive(Path::Normal, 10).await);
        }
        for delivery in &received {
            self.give_back(delivery).await;
        }
    }

    async fn give_back(&self, delivery: &Delivery) {
        let at_once = Settlement::Visibility(Duration::ZERO);
        self.world.settle(Path::Normal, delivery, at_once).await;
    }

    async fn acknowledge(&mut self, delivery: &Delivery) {
        self.world
            .settle(Path::Normal, delivery, Settlement::Acknowledge)
            .await;
        self.records.remove(&text(delivery));
    }

    async fn work(&mut self) {
        let is_done = |(end, _): &mut (Instant, Delivery)| *end <= Instant::now();
        let done: Vec<_> = self.running.extract_if(.., is_done).collect();
        for (_, delivery) in done {
            self.acknowledge(&delivery).await;
        }
        for delivery in self.world.receive(Path::Normal, self.limit).await {
            match self.records.get(&text(&delivery)) {
                Some(Kind::Good) => self.acknowledge(&delivery).await,
                Some(Kind::Refused) => self.give_back(&delivery).await,
                Some(Kind::Poison) => break,
                Some(Kind::Slow) => {
                    let time = Duration::from_secs(VISIBILITY_SECS.into()) * 2;
                    self.running.push((Instant::now() + time, delivery));
                    break;
                }
                Some(Kind::Damaged) | None => panic!("{} is delivered", text(&delivery)),
            }
        }
        let backlog = self.world.backlog().await;
        let counted = backlog.visible + backlog.in_flight + backlog.dead_visible;
        assert_eq!(counted, self.records.len() as u64, "{backlog:?}");
    }

    fn remaining(&self, kinds: &[Kind]) -> BTreeSet<String> {
        let records = self.records.iter();
        let of_kinds = records.filter(|(_, kind)| kinds.contains(kind));
        of_kinds.map(|(text, _)| text.clone()).collect()
    }

    async fn check_good_records_are_processed(&mut self) {
        let good = [Kind::Good, Kind::Slow];
        for _ in 0..RECEIVES_MAX {
            self.work().await;
            if !self.records.values().any(|kind| good.contains(kind)) {
                return;
            }
        }
        panic!("not processed: {:?}", self.remaining(&good));
    }

    async fn check_the_others_become_dead_letters(&mut self) {
        for _ in 0..RECEIVES_MAX {
            if self.world.backlog().await.dead_visible == self.records.len() as u64 {
                break;
            }
            self.work().await;
        }
        let backlog = self.world.backlog().await;
        assert_eq!(backlog.dead_visible, self.records.len() as u64);
        // A caller that only looks at dead letters leaves them visible.
        self.world.cluster.apply(UpdateQueue {
            id: QUEUE,
            visibility_timeout_secs: Some(0),
            dead_letters: None,
        });
        let mut seen = BTreeSet::new();
        for _ in 0..self.records.len() {
            let received = self.world.receive(Path::DeadLetter, self.limit).await;
            seen.extend(received.iter().map(text));
        }
        assert_eq!(seen, self.remaining(&[Kind::Refused, Kind::Poison]));
    }
}

/// `changed` is the maximum after the first attempts have failed.
async fn check(max_receive_count: Option<u32>, changed: Option<u32>) {
    for (seed, limit) in (0..).zip([1, 3, 10, 10]) {
        println!("seed {seed}, limit {limit}");
        let attributes = QueueAttributes {
            visibility_timeout_secs: VISIBILITY_SECS,
            max_receive_count,
        };
        let mut model = Model {
            world: World::new(seed, attributes).await,
            random: fastrand::Rng::with_seed(seed),
            limit,
            records: BTreeMap::new(),
            running: Vec::new(),
        };
        model.put_all();
        if seed < 3 {
            model.fail_first_attempts().await;
        }
        if changed.is_some() {
            model.fail_first_attempts().await;
        }
        model.world.cluster.apply(UpdateQueue {
            id: QUEUE,
            visibility_timeout_secs: None,
            dead_letters: changed.map(DeadLetters::AfterReceives),
        });
        model.check_good_records_are_processed().await;
        if changed.or(max_receive_count).is_some() {
            model.check_the_others_become_dead_letters().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn good_records_are_delivered_without_dead_letters() {
    check(None, None).await;
}

#[tokio::test(start_paused = true)]
async fn only_bad_records_become_dead_letters() {
    for max_receive_count in [2, 6, 9] {
        check(Some(max_receive_count), None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lowered_maximum_makes_no_good_record_a_dead_letter() {
    for max_receive_count in [None, Some(6)] {
        check(max_receive_count, Some(2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lowered_maximum_gives_no_extra_attempt_to_a_record_that_failed_alone() {
    let attributes = QueueAttributes {
        visibility_timeout_secs: 0,
        max_receive_count: None,
    };
    let world = World::new(0, attributes).await;
    world.put(0, &["poison".to_owned()], None);
    for _ in 0..3 {
        assert_eq!(world.receive(Path::Normal, 10).await.len(), 1);
    }
    world.cluster.apply(UpdateQueue {
        id: QUEUE,
        visibility_timeout_secs: None,
        dead_letters: Some(DeadLetters::AfterReceives(2)),
    });
    assert!(world.receive(Path::Normal, 10).await.is_empty());
    assert_eq!(world.backlog().await.dead_visible, 1);
}
