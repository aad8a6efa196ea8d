//! The event loops that drive the Raft replicas of a process. Each loop serves many replicas, in rounds.
//!
//! ```text
//!  proposals, requests ──► replicas ──► round: apply ── one write ── requests to the peers ── outcomes
//!                             ▲                             │                  │
//!                             └──────── finished writes ◄───┘     answers ◄────┘
//! ```
//!
//! A put that spreads over hundreds of shards is therefore one write, one call to each peer, and one wake-up
//! when these are done.
//!
//! **Invariant:** a replica belongs to one loop and takes part once in a round, so its writes keep their order.

mod effects;
mod handle;
mod outbox;

use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use anabranch_process::abort_on_panic;
use anabranch_store::{Store, StoreError, WriteSet};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::Instant;

use self::effects::Effects;
pub(crate) use self::handle::ReplicaHandle;
use crate::Outcome;
use crate::proposal_responder::ProposalResponder;
use crate::replica::Effect;
use crate::transport::disk::DiskWait;

/// Events that one round takes. Bounds how long a round keeps its thread.
const ROUND_EVENTS_MAX: usize = 4_096;

/// The replicas in one write, each with its own number for it.
type Writers = Vec<(Arc<ReplicaHandle>, u64)>;

/// An input of the loop. The queue is bounded in practice: a replica is queued at most once, and waits for its writes.
enum Event {
    NeedsRound(Arc<ReplicaHandle>),
    Written(Writers, Result<(), StoreError>),
}

/// The loops of a process: one for two worker threads, because callers do about half of the work on their own tasks. They
/// start with the first replica, and end with the last.
#[derive(Debug, Default)]
pub(crate) struct Loops {
    inboxes: OnceLock<Vec<UnboundedSender<Event>>>,
    started: AtomicUsize,
}

impl Loops {
    /// The inbox for a replica that starts.
    fn next_inbox(&self) -> UnboundedSender<Event> {
        let inboxes = self.inboxes.get_or_init(|| {
            let workers = tokio::runtime::Handle::current().metrics().num_workers();
            let start = |_| {
                let (inbox, events) = unbounded_channel();
                tokio::spawn(abort_on_panic("loop of the replicas", run(events)));
                inbox
            };
            (0..workers.div_ceil(2)).map(start).collect()
        });
        inboxes[self.started.fetch_add(1, Ordering::Relaxed) % inboxes.len()].clone()
    }
}

/// What the replicas of one round ask for.
#[derive(Default)]
pub(crate) struct Round {
    synced: Write,
    /// The entries of shards with asynchronous durability.
    unsynced: Write,
    pub effects: Vec<Effect>,
    pub outcomes: Vec<(ProposalResponder, Option<Outcome>)>,
}

#[derive(Default)]
struct Write {
    set: WriteSet,
    writers: Writers,
}

/// When a write counts as finished.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Durability {
    /// Once it is on stable storage.
    Synced,
    /// Once the operating system has it. Only for shards with asynchronous durability.
    Unsynced,
}

/// The write of a round to which a replica has added its changes.
pub(crate) struct JoinedWrite {
    /// The replica's own number for this write.
    pub number: u64,
    pub durability: Durability,
}

impl Round {
    fn write(&mut self, durability: Durability) -> &mut Write {
        match durability {
            Durability::Synced => &mut self.synced,
            Durability::Unsynced => &mut self.unsynced,
        }
    }

    pub(crate) fn set(&mut self, durability: Durability) -> &mut WriteSet {
        &mut self.write(durability).set
    }

    fn submit(&mut self) {
        self.unsynced.set.allow_async_durability();
        for write in [&mut self.unsynced, &mut self.synced] {
            let Some((first, _)) = write.writers.first() else {
                continue;
            };
            let store: Arc<dyn Store> = first.store().clone();
            let wait = first.disk.begin();
            let inbox = first.inbox();
            let Write { set, writers } = std::mem::take(write);
            let mut completion = Completion {
                writers,
                inbox,
                wait,
            };
            store.submit(set, Box::new(move |result| completion.report(result)));
        }
    }
}

/// Reports a write to its loop, also if the store drops it.
struct Completion {
    writers: Writers,
    inbox: UnboundedSender<Event>,
    wait: DiskWait,
}

impl Completion {
    fn report(&mut self, result: Result<(), StoreError>) {
        let writers = std::mem::take(&mut self.writers);
        if !writers.is_empty() {
            self.wait.record_write(&result);
            // The send can fail only if the runtime is shutting down.
            let _ = self.inbox.send(Event::Written(writers, result));
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        self.report(Err(StoreError::Closed));
    }
}

struct PodLoop {
    events: UnboundedReceiver<Event>,
    effects: Effects,
    /// The replicas of the next round.
    waiting: Vec<Arc<ReplicaHandle>>,
    round: Round,
}

async fn run(events: UnboundedReceiver<Event>) {
    let mut pod_loop = PodLoop {
        events,
        effects: Effects::new(),
        waiting: Vec::new(),
        round: Round::default(),
    };
    while poll_fn(|context| pod_loop.poll_work(context)).await {
        pod_loop.run_round();
    }
}

impl PodLoop {
    /// Passes answers and finished writes to their replicas, until one needs a round. False when the last replica is gone.
    fn poll_work(&mut self, context: &mut Context<'_>) -> Poll<bool> {
        self.effects.poll(context);
        while self.waiting.is_empty() {
            let Some(first) = std::task::ready!(self.events.poll_recv(context)) else {
                return Poll::Ready(false);
            };
            self.take(first);
            for _ in 1..ROUND_EVENTS_MAX {
                match self.events.try_recv() {
                    Ok(event) => self.take(event),
                    Err(_) => break,
                }
            }
        }
        Poll::Ready(true)
    }

    fn take(&mut self, event: Event) {
        match event {
            Event::NeedsRound(replica) => self.waiting.push(replica),
            Event::Written(writers, result) => {
                for (replica, number) in writers {
                    replica.change(|replica| replica.on_written(number, &result));
                }
            }
        }
    }

    fn run_round(&mut self) {
        let now = Instant::now();
        for replica in self.waiting.drain(..) {
            let write = replica.take_part(&mut self.round);
            for effect in self.round.effects.drain(..) {
                self.effects.start(&replica, effect, now);
            }
            if let Some(JoinedWrite { number, durability }) = write {
                self.round.write(durability).writers.push((replica, number));
            }
        }
        self.round.submit();
        // Last, because the proposers encode their next entries here.
        for (responder, outcome) in self.round.outcomes.drain(..) {
            responder.respond(outcome);
        }
    }
}
