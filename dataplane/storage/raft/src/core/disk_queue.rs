//! The writes of a core that are not on disk yet, and the callers that wait for them.
//!
//! A round has up to two writes: one with asynchronous durability, and then a synced one. They have consecutive numbers.
//!
//! **Invariant:** writes end in the order of their numbers, and a replica takes part in at most one write of a round.

use std::collections::VecDeque;

use anabranch_store::{StoreError, WriteSet};

use super::keys::RunKey;

/// When a write counts as finished.
#[derive(Clone, Copy, Debug)]
pub(super) enum Durability {
    /// Once the operating system has it. Only for shards with asynchronous durability.
    Unsynced = 0,
    /// Once it is on stable storage.
    Synced = 1,
}

/// What a core asks its store to write.
pub(crate) struct Write {
    pub number: u64,
    pub set: WriteSet,
}

/// Gets whether no replica of the core has failed since it began to wait. It runs inside the core, and must not use it.
pub(crate) type OnDisk = Box<dyn FnOnce(bool) + Send>;

pub(super) struct DiskQueue {
    /// The number of the first write of the next round.
    next_number: u64,
    /// By [`Durability`].
    next: [(WriteSet, Vec<RunKey>); 2],
    submitted: VecDeque<Submitted>,
    waiters: Vec<Waiter>,
    /// Counts the replicas that have failed, and so dropped or lost writes.
    failures: u64,
}

struct Submitted {
    number: u64,
    writers: Vec<RunKey>,
    result: Option<Result<(), StoreError>>,
}

struct Waiter {
    number: u64,
    failures: u64,
    done: OnDisk,
}

impl DiskQueue {
    pub(super) fn new() -> Self {
        Self {
            // The number 0 stands for no write.
            next_number: 1,
            next: Default::default(),
            submitted: VecDeque::new(),
            waiters: Vec::new(),
            failures: 0,
        }
    }

    /// No change that waits for a round goes into a later write.
    pub(super) fn last_of_next_round(&self) -> u64 {
        self.next_number + Durability::Synced as u64
    }

    /// The write of this round to which `writer` adds its changes, and its number.
    pub(super) fn join(&mut self, writer: RunKey, durability: Durability) -> (&mut WriteSet, u64) {
        let (set, writers) = &mut self.next[durability as usize];
        writers.push(writer);
        (set, self.next_number + durability as u64)
    }

    /// Ends a round, and returns its writes.
    pub(super) fn submit(&mut self) -> Vec<Write> {
        let mut of_round = Vec::new();
        for durability in [Durability::Unsynced, Durability::Synced] {
            let (next, writers) = &mut self.next[durability as usize];
            let number = self.next_number + durability as u64;
            if writers.is_empty() {
                continue;
            }
            // The copies have the exact size, and the next round has room.
            let mut set = WriteSet::with_capacity(next.operations().len());
            set.append(next);
            if matches!(durability, Durability::Unsynced) {
                set.allow_async_durability();
            }
            of_round.push(Write { number, set });
            self.submitted.push_back(Submitted {
                number,
                writers: writers.split_off(0),
                result: None,
            });
        }
        self.next_number = self.last_of_next_round() + 1;
        of_round
    }

    pub(super) fn note_result(&mut self, number: u64, result: Result<(), StoreError>) {
        if let Some(write) = self.submitted.iter_mut().find(|it| it.number == number) {
            write.result = Some(result);
        }
    }

    /// The writers and the result of the oldest write, once it has one.
    pub(super) fn take_finished(&mut self) -> Option<(Vec<RunKey>, Result<(), StoreError>)> {
        let write = self.submitted.pop_front_if(|it| it.result.is_some())?;
        Some((write.writers, write.result?))
    }

    pub(super) fn note_failure(&mut self) {
        self.failures += 1;
    }

    /// All writes before this number have ended.
    fn oldest_number(&self) -> u64 {
        let oldest = self.submitted.front();
        oldest.map_or(self.next_number, |write| write.number)
    }

    /// Calls `done` once the writes up to `number` have ended.
    pub(super) fn wait(&mut self, number: u64, done: OnDisk) {
        if number < self.oldest_number() {
            return done(true);
        }
        self.waiters.push(Waiter {
            number,
            failures: self.failures,
            done,
        });
    }

    /// Tells those whose writes have ended. The replicas must have got the results.
    pub(super) fn release(&mut self) {
        let oldest = self.oldest_number();
        for waiter in self.waiters.extract_if(.., |it| it.number < oldest) {
            (waiter.done)(waiter.failures == self.failures);
        }
    }
}
