//! Stops the executor of the operator for good at a step of a reshard.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_catalog::{Catalog, CatalogError};
use anabranch_domain::catalog::{Change, Snapshot};
use anabranch_domain::reshard::ShardFacts;
use anabranch_domain::{ShardId, Timestamp};
use anabranch_shard_api::{LogsError, ShardLogs, ShardTarget};
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::catalog::STREAM;

/// The first thing that the executor does not do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stop {
    Create,
    Close,
    /// The close of the second parent, or the activation of the second child.
    Half,
    Activate,
    Finish,
}

impl Stop {
    pub(crate) const ALL: [Self; 5] = [
        Self::Create,
        Self::Close,
        Self::Half,
        Self::Activate,
        Self::Finish,
    ];
}

#[derive(Debug, Default)]
struct Progress {
    planned: Option<Stop>,
    last_step: Option<Stop>,
    has_stopped: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Brake(Mutex<Progress>);

impl Brake {
    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// With `None`, the next executor runs freely.
    pub(crate) fn plan(&self, planned: Option<Stop>) {
        *self.lock() = Progress {
            planned,
            ..Progress::default()
        };
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.lock().has_stopped
    }

    /// Returns `action`, or a future that never ends.
    fn guard<'a, T: Send + 'a>(&self, step: Stop, action: BoxFuture<'a, T>) -> BoxFuture<'a, T> {
        let mut progress = self.lock();
        let is_second = step != Stop::Create && progress.last_step.replace(step) == Some(step);
        // A gateway may have done the planned step first.
        progress.has_stopped |= progress.planned.is_some_and(|planned| {
            planned == step || step == Stop::Finish || (planned == Stop::Half && is_second)
        });
        if progress.has_stopped {
            Box::pin(std::future::pending())
        } else {
            action
        }
    }
}

/// The catalog or the logs, as the executor uses them.
pub(crate) struct Braked<T> {
    pub(crate) inner: Arc<T>,
    pub(crate) brake: Arc<Brake>,
}

impl<T: Catalog> Catalog for Braked<T> {
    fn snapshot(&self) -> Arc<Snapshot> {
        self.inner.snapshot()
    }

    fn commit(&self, change: Change) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
        if matches!(change, Change::FinishOperations(_)) {
            self.brake.guard(Stop::Finish, self.inner.commit(change))
        } else {
            self.inner.commit(change)
        }
    }

    fn subscribe(&self) -> watch::Receiver<u64> {
        self.inner.subscribe()
    }
}

type Answer<'a, T> = BoxFuture<'a, Result<T, LogsError>>;

#[warn(clippy::missing_trait_methods)]
impl<T: ShardLogs> ShardLogs for Braked<T> {
    fn facts<'a>(&'a self, target: ShardTarget<'a>) -> Answer<'a, Option<ShardFacts>> {
        self.inner.facts(target)
    }

    fn create<'a>(&'a self, target: ShardTarget<'a>) -> Answer<'a, ()> {
        let created = self.inner.create(target);
        if target.stream.as_str() == STREAM {
            self.brake.guard(Stop::Create, created)
        } else {
            created
        }
    }

    fn create_again<'a>(&'a self, target: ShardTarget<'a>) -> Answer<'a, ()> {
        self.inner.create_again(target)
    }

    fn confirm_not_closed<'a>(&'a self, target: ShardTarget<'a>) -> Answer<'a, ()> {
        self.inner.confirm_not_closed(target)
    }

    fn close<'a>(
        &'a self,
        target: ShardTarget<'a>,
        epoch: u64,
        children: &'a [ShardId],
    ) -> Answer<'a, ()> {
        let closed = self.inner.close(target, epoch, children);
        self.brake.guard(Stop::Close, closed)
    }

    fn activate<'a>(
        &'a self,
        target: ShardTarget<'a>,
        epoch: u64,
        floor: Timestamp,
    ) -> Answer<'a, ()> {
        let activated = self.inner.activate(target, epoch, floor);
        self.brake.guard(Stop::Activate, activated)
    }

    fn has_records<'a>(&'a self, target: ShardTarget<'a>) -> Answer<'a, bool> {
        self.inner.has_records(target)
    }

    fn destroy<'a>(&'a self, target: ShardTarget<'a>) -> Answer<'a, ()> {
        self.inner.destroy(target)
    }
}
