//! The task that drives one loop: it starts the rounds of the core, does the writes and calls that they ask for, and reports the results.
//!
//! It holds the loop only during a step, so that the store closes with its last user.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use anabranch_process::abort_on_panic;
use anabranch_store::StoreError;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::task::coop::unconstrained;
use tokio::task::yield_now;
use tokio::time::{Instant, Sleep, sleep_until, timeout};

use super::chores::{Chores, OnStarted};
use crate::core::outbox::{Outbox, Senders};
use crate::core::{Round, Write};
use crate::group::settings::GroupSettings;
use crate::journal::pod_loop::{LoopEvent, PodLoop};
use crate::peers::disk::{DiskWait, DiskWatch};
use crate::peers::{ANSWER_TIMEOUT, Link, Peers};
use crate::values::proto as pb;
use crate::values::proto::response::Answer;

pub(super) struct Driver {
    pod_loop: Weak<PodLoop>,
    events: UnboundedReceiver<LoopEvent>,
    peers: Option<Arc<Peers>>,
    disk: Arc<DiskWatch>,
    chores: Chores,
    /// Outboxes on their way. They are first polled, and therefore sent, in the order in which they were added.
    calls: FuturesUnordered<BoxFuture<'static, ()>>,
    /// For the first commit index that is due.
    commit_timer: Timer,
    /// Runs while any group does.
    idle_timer: Timer,
    idle_after: Duration,
}

impl Driver {
    pub(super) fn new(
        pod_loop: &Arc<PodLoop>,
        events: UnboundedReceiver<LoopEvent>,
        settings: &GroupSettings,
        on_started: OnStarted,
        idle_after: Duration,
    ) -> Self {
        let peers = settings.peers.clone();
        Self {
            pod_loop: Arc::downgrade(pod_loop),
            events,
            peers: peers.clone(),
            disk: settings.disk.clone(),
            chores: Chores { peers, on_started },
            calls: FuturesUnordered::new(),
            commit_timer: Timer::default(),
            idle_timer: Timer::default(),
            idle_after,
        }
    }

    pub(super) fn spawn(self) {
        tokio::spawn(abort_on_panic("loop of the replicas", self.run()));
    }

    async fn run(mut self) {
        let mut is_gathering = false;
        while poll_fn(|context| self.poll_work(context, is_gathering)).await {
            if is_gathering {
                yield_now().await;
            }
            let Some(pod_loop) = self.pod_loop.upgrade() else {
                return;
            };
            let round = pod_loop.round();
            is_gathering = round.is_gathering;
            self.execute(&pod_loop, round);
        }
    }

    /// Passes answers, finished writes and the time to the core, until it needs a round. False when the loop is gone.
    fn poll_work(&mut self, context: &mut Context<'_>, mut is_due: bool) -> Poll<bool> {
        while let Poll::Ready(Some(())) = self.calls.poll_next_unpin(context) {}
        let Some(pod_loop) = self.pod_loop.upgrade() else {
            return Poll::Ready(false);
        };
        if self.idle_timer.has_fired(context) {
            let time = pod_loop.time();
            pod_loop.change(|core| core.stop_idle(time));
            is_due = true;
        }
        is_due |= self.commit_timer.has_fired(context);
        while let Poll::Ready(Some(event)) = self.events.poll_recv(context) {
            match event {
                LoopEvent::Due => is_due = true,
                LoopEvent::Written(number, result) => {
                    pod_loop.change(|core| core.on_written(number, result));
                }
            }
        }
        if is_due {
            Poll::Ready(true)
        } else {
            Poll::Pending
        }
    }

    fn execute(&mut self, pod_loop: &PodLoop, round: Round) {
        for Write { number, set } in round.writes {
            let mut completion = Completion {
                number: Some(number),
                inbox: pod_loop.inbox.clone(),
                wait: self.disk.begin(),
            };
            (pod_loop.store).submit(set, Box::new(move |result| completion.report(result)));
        }
        if let Some(peers) = &self.peers {
            for outbox in round.outboxes {
                let call = send(self.pod_loop.clone(), peers.link(&outbox.pod), outbox);
                // Tokio's cooperative scheduling would interrupt the call, and a later one might pass it.
                self.calls.push(unconstrained(call).boxed());
            }
        }
        for chore in round.chores {
            self.chores.spawn(chore);
        }
        if let Some(next_at) = round.next_at {
            self.commit_timer.set(Instant::from_std(next_at));
        }
        if round.has_running_groups && !self.idle_timer.is_set {
            self.idle_timer.set(Instant::now() + self.idle_after / 2);
        }
    }
}

/// Sends the requests when it is first polled, and reports each answer as it arrives.
async fn send(pod_loop: Weak<PodLoop>, link: Arc<Link>, outbox: Outbox) {
    let report = |senders: Senders, answer: Option<&Answer>| {
        if let Some(pod_loop) = pod_loop.upgrade() {
            pod_loop.change(|core| core.on_answer(senders, answer));
        }
    };
    let (requests, senders) = outbox.into_requests();
    let mut unanswered: Vec<_> = senders.into_iter().map(Some).collect();
    let on_response = |offset: usize, response: pb::Response| {
        if let Some(senders) = unanswered[offset].take() {
            report(senders, response.answer.as_ref());
        }
    };
    // Both a timeout and a broken connection leave requests unanswered.
    let _ = timeout(ANSWER_TIMEOUT, link.call_all(requests, on_response)).await;
    for senders in unanswered.into_iter().flatten() {
        report(senders, None);
    }
}

/// Fires once for each setting.
#[derive(Default)]
struct Timer {
    sleep: Option<Pin<Box<Sleep>>>,
    is_set: bool,
}

impl Timer {
    fn set(&mut self, at: Instant) {
        let sleep = (self.sleep).get_or_insert_with(|| Box::pin(sleep_until(at)));
        if sleep.deadline() != at {
            sleep.as_mut().reset(at);
        }
        self.is_set = true;
    }

    fn has_fired(&mut self, context: &mut Context<'_>) -> bool {
        let sleep = self.sleep.as_mut().filter(|_| self.is_set);
        let has_fired = sleep.is_some_and(|sleep| sleep.poll_unpin(context).is_ready());
        self.is_set &= !has_fired;
        has_fired
    }
}

/// Reports a write to its loop, also if the store drops it.
struct Completion {
    /// `None` after the report.
    number: Option<u64>,
    inbox: UnboundedSender<LoopEvent>,
    wait: DiskWait,
}

impl Completion {
    fn report(&mut self, result: Result<(), StoreError>) {
        if let Some(number) = self.number.take() {
            self.wait.record_write(&result);
            // The send can fail only if the loop has ended.
            let _ = self.inbox.send(LoopEvent::Written(number, result));
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        self.report(Err(StoreError::Closed));
    }
}
