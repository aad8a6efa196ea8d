//! The one way into a [`Core`]. A caller locks it once for a whole put, message or command, and never waits while it holds the lock.
//!
//! After each change, the task that drives the loop is woken if the core needs a round.

use std::sync::Arc;
use std::task::Waker;

use anabranch_process::Clock;
use anabranch_store::{Store, StoreError};
use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::core::puts::shared::Time;
use crate::core::{Core, Round};

/// An input of the task that drives a loop. Its queue is bounded in practice: `Due` is in it at most once, and a replica waits for
/// its writes.
pub(crate) enum LoopEvent {
    Due,
    Written(u64, Result<(), StoreError>),
}

pub(crate) struct PodLoop {
    locked: Mutex<Locked>,
    pub inbox: UnboundedSender<LoopEvent>,
    pub store: Arc<dyn Store>,
    clock: Arc<dyn Clock>,
}

struct Locked {
    core: Core,
    /// Whether [`LoopEvent::Due`] was sent since the last round.
    is_woken: bool,
}

pub(crate) fn time_of(clock: &dyn Clock) -> Time {
    Time {
        wall: clock.now(),
        monotonic: Instant::now().into_std(),
    }
}

/// Resolves once the writes of `core` up to `number` have ended: with true if no replica has failed meanwhile.
pub(crate) fn after_write(core: &mut Core, number: u64) -> impl Future<Output = bool> + use<> {
    let (sender, is_clean) = oneshot::channel();
    core.after_write(number, Box::new(move |is_clean| _ = sender.send(is_clean)));
    async { is_clean.await.unwrap_or(false) }
}

impl PodLoop {
    pub(crate) fn new(
        core: Core,
        inbox: UnboundedSender<LoopEvent>,
        store: Arc<dyn Store>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let is_woken = false;
        Self {
            locked: Mutex::new(Locked { core, is_woken }),
            inbox,
            store,
            clock,
        }
    }

    pub(crate) fn time(&self) -> Time {
        time_of(&*self.clock)
    }

    /// `look` must not use the loop, and so no [`Journal`](super::Journal).
    pub(crate) fn look<T>(&self, look: impl FnOnce(&Core) -> T) -> T {
        look(&self.locked.lock().core)
    }

    /// Like [`Self::look`]. What the change asks for happens in the next round.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Core) -> T) -> T {
        self.change_locked(|locked| change(&mut locked.core))
    }

    pub(crate) fn round(&self) -> Round {
        let time = self.time();
        self.change_locked(|locked| {
            locked.is_woken = false;
            locked.core.round(time, &|| self.clock.is_confirmed())
        })
    }

    fn change_locked<T>(&self, change: impl FnOnce(&mut Locked) -> T) -> T {
        let mut locked = self.locked.lock();
        let result = change(&mut locked);
        let wakers = locked.core.take_wakers();
        let is_due = locked.core.needs_round() && !std::mem::replace(&mut locked.is_woken, true);
        drop(locked);
        if is_due {
            // The send can fail only if the runtime is shutting down.
            let _ = self.inbox.send(LoopEvent::Due);
        }
        wakers.into_iter().for_each(Waker::wake);
        result
    }
}
