//! Tests resharding with all kinds of failures: lost, repeated and incomplete steps, and crashes of the executor at any
//! time, while records are put. No put may be lost or refused permanently, and the sequence numbers of each key must
//! grow.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::catalog::test_fixture::{Catalog, name};
use crate::catalog::{
    BeginOperations, FinishOperations, FinishedOperation, NewOperation, SetShardBoundaries,
    ShardStatus,
};
use crate::quota::{Limits, RESHARD_BATCH_CHILDREN_MAX, RESHARD_BATCH_OPERATIONS_MAX};
use crate::shard_state::Applied;
use crate::{
    HashKey, HashKeyRange, SequenceNumber, ShardCommand, ShardPhase, ShardState, ShardUid,
};

/// What an executor can do.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Action {
    Begin(Vec<Operation>),
    Log(Step),
    Finish(Vec<FinishedOperation>),
}

/// A catalog, the shards' logs, and the acknowledged records of each key.
struct Simulation {
    catalog: Catalog,
    logs: BTreeMap<ShardUid, ShardState>,
    acknowledged: BTreeMap<u128, Vec<SequenceNumber>>,
}

impl Simulation {
    fn new(shard_count: u32) -> Self {
        let mut catalog = Catalog::with_limits(Limits::unlimited());
        catalog.create("s", shard_count);
        let shards = catalog.stream("s").shards.values();
        let logs = shards
            .map(|shard| (shard.uid, ShardState::new(ShardPhase::Open)))
            .collect();
        Self {
            catalog,
            logs,
            acknowledged: BTreeMap::new(),
        }
    }

    /// Starts a change of boundaries that ends with `target` shards of equal size.
    fn begin_boundaries(&mut self, target: u32) {
        let starts = |ranges: Vec<HashKeyRange>| -> Vec<_> {
            ranges.into_iter().map(HashKeyRange::start).collect()
        };
        let even = HashKeyRange::ALL.even_split(NonZeroU32::new(target).unwrap());
        let before = starts(self.catalog.ranges("s"));
        let after = starts(even.unwrap());
        let without = |keys: &[HashKey], others: &[HashKey]| {
            keys.iter()
                .copied()
                .filter(|key| !others.contains(key))
                .collect()
        };
        let change = SetShardBoundaries {
            stream: name("s"),
            added: without(&after, &before),
            removed: without(&before, &after),
            decided_on: None,
            reason: "test".to_owned(),
        };
        self.catalog.apply(change).unwrap();
    }

    /// Those of all running operations. A batch is a part of them.
    fn steps(&self) -> Vec<Action> {
        let stream = self.catalog.stream("s");
        let Some(reshard) = stream.running_reshard() else {
            return Vec::new();
        };
        let facts = |uid| {
            self.logs.get(&uid).map(|log| ShardFacts {
                phase: log.phase,
                last_arrival: log.last_arrival,
            })
        };
        let mut actions = Vec::new();
        for operation in &reshard.running {
            let steps = next_steps(stream, operation, facts);
            if steps.is_empty() {
                actions.push(Action::Finish(vec![FinishedOperation {
                    epoch: operation.epoch,
                    last_arrival: last_arrival(stream, operation, facts),
                }]));
            }
            actions.extend(steps.into_iter().map(Action::Log));
        }
        let to_begin = next_operations(stream, reshard);
        if !to_begin.is_empty() {
            actions.push(Action::Begin(to_begin));
        } else if actions.is_empty() {
            actions.push(Action::Finish(Vec::new()));
        }
        actions
    }

    /// Executes one step. Steps of an outdated plan may be refused, and must then have no effect.
    fn execute(&mut self, step: &Action) {
        match step {
            Action::Begin(operations) => self.begin(operations),
            Action::Log(Step::CreateLog { uid, .. }) => {
                self.logs
                    .entry(*uid)
                    .or_insert_with(|| ShardState::new(ShardPhase::AwaitingActivation));
            }
            Action::Log(Step::Close {
                uid,
                epoch,
                children,
                ..
            }) => {
                let command = ShardCommand::Close {
                    epoch: *epoch,
                    children: children.clone(),
                };
                let _ = self.logs.get_mut(uid).unwrap().apply(&command);
            }
            Action::Log(Step::Activate { uid, epoch, .. }) => {
                let _ = self
                    .logs
                    .get_mut(uid)
                    .unwrap()
                    .apply(&ShardCommand::Activate { epoch: *epoch });
            }
            Action::Finish(finished) => {
                let stream = self.catalog.stream("s");
                let uid = stream.uid;
                let reshard = stream.reshards.get_max().unwrap().0;
                let finish = FinishOperations {
                    stream: name("s"),
                    uid,
                    reshard,
                    finished: finished.clone(),
                };
                let _ = self.catalog.apply(finish);
            }
        }
    }

    fn begin(&mut self, operations: &[Operation]) {
        let stream = self.catalog.stream("s");
        let uid = stream.uid;
        let reshard = stream.reshards.get_max().unwrap().0;
        let with_uids = operations.iter().map(|operation| NewOperation {
            operation: operation.clone(),
            child_uids: self.catalog.uids(operation.child_count()),
        });
        let operations = with_uids.collect();
        let _ = self.catalog.apply(BeginOperations {
            stream: name("s"),
            uid,
            reshard,
            operations,
        });
    }

    /// Puts a record as a gateway does: to the shard in the catalog. Returns whether the put was acknowledged;
    /// otherwise it must be retried.
    fn put(&mut self, key: u128) -> bool {
        let stream = self.catalog.stream("s");
        let id = stream
            .open_shards
            .shard_of(HashKey::new(key))
            .expect("every key always has a shard");
        let shard = stream.shards.get(&id).unwrap().clone();
        let log = self.logs.get_mut(&shard.uid).unwrap();
        let arrival = log.arrival_at(self.catalog.now);
        let first_ordinal = log.next_ordinal;
        let append = ShardCommand::Append {
            first_ordinal,
            arrival,
            record_count: 1,
            tokens: Vec::new(),
            runs: Vec::new(),
        };
        let is_appended = log.apply(&append) == Applied::Appended { first_ordinal };
        if is_appended {
            let number = SequenceNumber::record(shard.created, id, first_ordinal, arrival);
            self.acknowledged.entry(key).or_default().push(number);
        }
        is_appended
    }

    /// Completes the reshard without further failures, from any state.
    fn complete(&mut self) {
        for _ in 0..1_000 {
            let steps = self.steps();
            if steps.is_empty() {
                return;
            }
            for step in steps {
                self.execute(&step);
            }
        }
        panic!("the reshard does not complete");
    }
}

/// An event during a reshard.
#[derive(Clone, Debug)]
enum Event {
    /// The executor runs a step that it computed a number of events ago.
    Step {
        which: usize,
        plan_age: usize,
    },
    Put(u128),
    WaitMs(u64),
}

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (any::<usize>(), 0_usize..6).prop_map(|(which, plan_age)| Event::Step { which, plan_age }),
        3 => (0_u128..8).prop_map(|key| Event::Put(key * (u128::MAX / 7))),
        1 => (0_u64..1_500).prop_map(Event::WaitMs),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn a_reshard_completes_despite_any_failures(
        shard_count in 1_u32..6, target in 1_u32..24, is_uniform: bool, events in prop::collection::vec(any_event(), 0..160),
    ) {
        let mut simulation = Simulation::new(shard_count);
        if is_uniform {
            simulation.catalog.begin_scaling("s", target);
        } else {
            simulation.begin_boundaries(target);
        }
        let mut plans = vec![simulation.steps()];
        for event in events {
            match event {
                Event::Put(key) => { simulation.put(key); }
                Event::WaitMs(ms) => simulation.catalog.wait(Duration::from_millis(ms)),
                Event::Step { which, plan_age } => {
                    let plan = &plans[plans.len().saturating_sub(plan_age + 1)];
                    if let Some(step) = plan.get(which % plan.len().max(1)).cloned() {
                        simulation.execute(&step);
                    }
                    plans.push(simulation.steps());
                }
            }
        }
        simulation.complete();
        let stream = simulation.catalog.stream("s");
        prop_assert_eq!(stream.open_shard_count(), target);
        for shard in stream.shards.values() {
            let phase = simulation.logs[&shard.uid].phase;
            let expected = if shard.status == ShardStatus::Open { ShardPhase::Open } else { ShardPhase::Closed };
            prop_assert_eq!(phase, expected, "the log and the catalog agree at the end");
        }
        for key in 0..8 {
            prop_assert!(simulation.put(key * (u128::MAX / 7)), "puts succeed again");
        }
        for numbers in simulation.acknowledged.values() {
            prop_assert!(numbers.is_sorted_by(|earlier, later| earlier < later), "{:?}", numbers);
        }
    }
}

#[test]
fn the_steps_of_a_split_have_the_order_that_loses_no_records() {
    let mut simulation = Simulation::new(1);
    simulation.catalog.begin_scaling("s", 2);
    let mut order = Vec::new();
    loop {
        let steps = simulation.steps();
        if steps.is_empty() {
            break;
        }
        let kind = |step: &Action| match step {
            Action::Begin(_) => "begin",
            Action::Log(Step::CreateLog { .. }) => "create log",
            Action::Log(Step::Close { .. }) => "close",
            Action::Log(Step::Activate { .. }) => "activate",
            Action::Finish(_) => "finish",
        };
        order.push(steps.iter().map(kind).collect::<Vec<_>>());
        for step in steps {
            simulation.execute(&step);
        }
    }
    assert_eq!(
        order,
        [
            vec!["begin"],
            vec!["create log"; 2],
            vec!["close"],
            vec!["activate"; 2],
            vec!["finish"]
        ]
    );
}

#[test]
fn repeated_calls_return_the_same_steps_and_none_after_the_last() {
    let mut simulation = Simulation::new(3);
    simulation.catalog.begin_scaling("s", 5);
    assert_eq!(simulation.steps(), simulation.steps());
    simulation.complete();
    assert_eq!(simulation.steps(), []);
}

#[test]
fn two_batches_run_and_the_older_one_is_next() {
    for (shards, target, batch_size) in [
        (16, 256, RESHARD_BATCH_CHILDREN_MAX / 16),
        (128, 256, RESHARD_BATCH_OPERATIONS_MAX),
        (256, 128, RESHARD_BATCH_OPERATIONS_MAX),
    ] {
        let mut simulation = Simulation::new(shards);
        simulation.begin_boundaries(target);
        let steps = simulation.steps();
        simulation.execute(&steps[0]);
        let stream = simulation.catalog.stream("s");
        let reshard = stream.running_reshard().unwrap();
        assert_eq!(reshard.running.len(), 2 * batch_size);
        assert_eq!(next_batch(reshard), &reshard.running[..batch_size]);
        assert_eq!(next_operations(stream, reshard), []);
        simulation.complete();
        let all_shards = simulation.catalog.stream("s").shards.len();
        assert_eq!(all_shards, (shards + target) as usize);
    }
}
