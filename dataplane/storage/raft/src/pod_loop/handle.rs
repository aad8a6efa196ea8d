//! The lock around a running replica. After each change, it queues the replica for the next round of its loop if necessary.

use std::fmt;
use std::sync::{Arc, Weak};

use anabranch_store::{LogError, Store};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, timeout_at};

use super::{Event, JoinedWrite, Round};
use crate::GroupSettings;
use crate::catch_up::CatchUp;
use crate::replica::{Durable, Replica};
use crate::transport::disk::DiskWatch;

pub(crate) struct ReplicaHandle {
    locked: Mutex<Locked>,
    inbox: UnboundedSender<Event>,
    /// Notified after each change.
    changed: Notify,
    pub catch_up: CatchUp,
    pub(super) disk: Arc<DiskWatch>,
}

struct Locked {
    replica: Replica,
    /// Whether it waits for a round.
    is_queued: bool,
}

impl ReplicaHandle {
    pub(crate) fn new(replica: Replica, settings: &GroupSettings, catch_up: CatchUp) -> Arc<Self> {
        Arc::new(Self {
            locked: Mutex::new(Locked {
                replica,
                is_queued: false,
            }),
            inbox: settings.loops.next_inbox(),
            changed: Notify::new(),
            catch_up,
            disk: settings.disk.clone(),
        })
    }

    pub(super) fn store(&self) -> &Arc<dyn Store> {
        self.catch_up.journal.store()
    }

    pub(super) fn inbox(&self) -> UnboundedSender<Event> {
        self.inbox.clone()
    }

    pub(crate) fn look<T>(&self, look: impl FnOnce(&Replica) -> T) -> T {
        look(&self.locked.lock().replica)
    }

    /// Changes the replica. What it asks for happens in the next round.
    pub(crate) fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut Replica) -> T) -> T {
        let mut locked = self.locked.lock();
        let result = change(&mut locked.replica);
        let needs_round = !locked.is_queued && locked.replica.needs_round();
        locked.is_queued |= needs_round;
        drop(locked);
        if needs_round {
            // The send can fail only if the runtime is shutting down.
            let _ = self.inbox.send(Event::NeedsRound(self.clone()));
        }
        self.changed.notify_waiters();
        result
    }

    /// Like [`Self::change`], for [`Replica::try_change`].
    pub(crate) fn try_change<T>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut Replica) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        self.change(|replica| replica.try_change(change))
    }

    /// Like [`Self::try_change`], and returns once the writes so far are on disk.
    pub(crate) async fn change_durably<T>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut Replica) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        let durable = Durable::default();
        let result = self.try_change(|replica| {
            let result = change(replica)?;
            replica.add_writes_to(&durable);
            Ok(result)
        })?;
        durable.wait().await;
        self.check_not_failed().map(|()| result)
    }

    /// Shows whether the writes of a [`Durable`] have succeeded.
    pub(crate) fn check_not_failed(&self) -> Result<(), LogError> {
        self.look(|replica| {
            if replica.has_failed() {
                replica.check_running()
            } else {
                Ok(())
            }
        })
    }

    /// The replica asks for the next round at once if this one has left work.
    pub(super) fn take_part(self: &Arc<Self>, round: &mut Round) -> Option<JoinedWrite> {
        self.locked.lock().is_queued = false;
        self.change(|replica| replica.take_part(round))
    }

    /// Resolves after the next change.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> {
        self.changed.notified()
    }

    /// Waits until `look` finds something. `None` at `deadline`.
    pub(crate) async fn wait_for<T>(
        &self,
        deadline: Instant,
        look: impl Fn(&Replica) -> Option<T>,
    ) -> Option<T> {
        loop {
            let changed = self.changed();
            if let Some(found) = self.look(&look) {
                return Some(found);
            }
            timeout_at(deadline, changed).await.ok()?;
        }
    }
}

/// Changes the replica, if it still runs. A failure shows in its status.
pub(super) fn report<T>(
    replica: &Weak<ReplicaHandle>,
    change: impl FnOnce(&mut Replica) -> Result<T, LogError>,
) -> Option<T> {
    replica.upgrade()?.try_change(change).ok()
}

impl fmt::Debug for ReplicaHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.look(|replica| replica.fmt(f))
    }
}
