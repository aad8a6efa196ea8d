//! A round: each due replica applies, answers, proposes, sends and writes. And the end of the round's writes.

use std::time::Instant;

use anabranch_domain::PodName;
use anabranch_store::StoreError;

use super::consensus::Effect;
use super::disk_queue::{Durability, Write};
use super::keys::RunKey;
use super::outbox::Outbox;
use super::puts::shared::Time;
use super::{Chore, Core, Task};

/// The most rounds for which appends gather. More arrive only while the CPUs are busy, and a round then comes late.
const WINDOW_ROUNDS_MAX: usize = 8;

/// What a round asks for.
pub(crate) struct Round {
    /// Each result must come to [`Core::on_written`].
    pub writes: Vec<Write>,
    /// Each answer, or its lack, must come to [`Core::on_answer`].
    pub outboxes: Vec<Outbox>,
    pub chores: Vec<Chore>,
    /// A round is needed at this time, for commit indexes.
    pub next_at: Option<Instant>,
    /// A round is needed once the other ready tasks have made their puts.
    pub is_gathering: bool,
    pub has_running_groups: bool,
}

/// Lets concurrent appends to a shard share a log entry: they wait for as many rounds as others join them. A shard waits only if its
/// last entry had several appends, so a single producer never does.
#[derive(Default)]
pub(super) struct Window {
    pub slots: Vec<usize>,
    /// Whether an append has come since the last round.
    pub has_grown: bool,
    rounds: usize,
}

impl Core {
    /// Whether a round is needed that the last one has not asked for.
    pub(crate) fn needs_round(&self) -> bool {
        !self.due.is_empty() || (self.window.has_grown && self.window.rounds == 0)
    }

    /// `is_now_confirmed` says whether a time far ahead of `time` is known to be wrong.
    pub(crate) fn round(&mut self, time: Time, is_now_confirmed: &dyn Fn() -> bool) -> Round {
        self.shared.time = time;
        self.shared.encoded_bytes = 0;
        self.advance_window();
        let mut due = std::mem::take(&mut self.due);
        for slot in due.drain(..) {
            if self.replicas.contains(slot) {
                self.take_part(slot, is_now_confirmed);
            }
        }
        due.append(&mut self.due);
        self.due = due;

        let writes = self.disk.submit();
        self.disk.release();
        Round {
            writes,
            outboxes: self.take_outboxes(time.monotonic),
            chores: std::mem::take(&mut self.chores),
            next_at: self.outboxes.iter().filter_map(Outbox::due).min(),
            is_gathering: !self.window.slots.is_empty(),
            has_running_groups: !self.running.is_empty(),
        }
    }

    fn advance_window(&mut self) {
        if std::mem::take(&mut self.window.has_grown) && self.window.rounds < WINDOW_ROUNDS_MAX {
            self.window.rounds += 1;
            return;
        }
        self.window.rounds = 0;
        for offset in 0..self.window.slots.len() {
            let slot = self.window.slots[offset];
            if let Some(replica) = self.replicas.get_mut(slot) {
                replica.listed.is_gathering = false;
                self.make_due(slot);
            }
        }
        self.window.slots.clear();
    }

    fn take_part(&mut self, slot: usize, is_now_confirmed: &dyn Fn() -> bool) {
        let replica = &mut self.replicas[slot];
        // A slot that was used again can be on the list twice.
        if !std::mem::take(&mut replica.listed.is_due) {
            return;
        }
        replica.apply_and_propose(&mut self.shared, is_now_confirmed, |owner, transition| {
            self.chores.push(Chore {
                owner: owner.clone(),
                task: Task::Transition(transition),
            });
        });

        if let Some(run) = replica.stage.run_mut() {
            let key = RunKey {
                slot,
                run: run.number,
            };
            let now = self.shared.time.monotonic;
            run.consensus.take_effects(|pod, effect| {
                let node = effect.node();
                let outboxes = &mut self.outboxes;
                match effect {
                    Effect::List(entry, sent) => {
                        outbox(outboxes, pod, node).add_to_list(key, entry, sent);
                    }
                    Effect::Append(request, sent) => {
                        outbox(outboxes, pod, node).add_request(key, request, sent);
                    }
                    Effect::CommitIndexLater(session, readers) => {
                        outbox(outboxes, pod, node).add_commit_index((key, session), readers, now);
                    }
                    Effect::Errand(_, errand) => self.chores.push(Chore {
                        owner: replica.owner.clone(),
                        task: Task::Errand {
                            run: key.run,
                            pod: pod.clone(),
                            errand,
                        },
                    }),
                }
            });
            if run.consensus.has_next_write() {
                let durability = if run.consensus.needs_sync() || !replica.has_async_durability {
                    Durability::Synced
                } else {
                    Durability::Unsynced
                };
                let (set, number) = self.disk.join(key, durability);
                run.consensus.submit_write(set);
                run.last_write = number;
            }
        }
        // Only proposals wait for the next round. Callers rely on this one for the writes so far.
        if self.shared.is_round_full() && replica.actor.can_act(&self.shared) {
            self.make_due(slot);
        }
        self.deliver_answers(slot);
        self.settle(slot);
    }

    fn take_outboxes(&mut self, now: Instant) -> Vec<Outbox> {
        let leaving = self.outboxes.extract_if(.., |it| it.must_leave(now));
        let mut leaving: Vec<_> = leaving.collect();
        for outbox in &mut leaving {
            outbox.list_commit_indexes(|key, session| {
                self.run_mut(key)?.consensus.take_commit_index(session)
            });
        }
        leaving.retain(|outbox| !outbox.is_empty());
        leaving
    }

    pub(crate) fn on_written(&mut self, number: u64, result: Result<(), StoreError>) {
        self.disk.note_result(number, result);
        while let Some((writers, result)) = self.disk.take_finished() {
            for key in writers {
                if let Some(run) = self.run_mut(key) {
                    run.consensus.on_written(&result);
                    self.settle(key.slot);
                }
            }
        }
        self.disk.release();
    }
}

fn outbox<'a>(outboxes: &'a mut Vec<Outbox>, pod: &PodName, node: u64) -> &'a mut Outbox {
    let known = outboxes.iter().position(|it| it.is_for(pod, node));
    let index = known.unwrap_or_else(|| {
        outboxes.push(Outbox::new(pod.clone(), node));
        outboxes.len() - 1
    });
    &mut outboxes[index]
}
