//! Removes the positions of pipes that were deleted from a catalog.
//!
//! Invariant: the state is read before the catalog, and a removal names the UID that was read. So the state of a pipe that was
//! just created is never removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use anabranch_catalog::pipes::PipeCatalog;
use anabranch_client::{Kinesis, Operation, timestamp};
use anabranch_crds::desired_pipe::uid_scope;
use anabranch_pipes::{DeleteError, PipeState, Reports};
use anabranch_status::shapes::PipeList;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};

/// The pause between two checks after a deletion, and after an error.
const INTERVAL: Duration = Duration::from_secs(1);
const BACKOFF: Duration = Duration::from_secs(5);
/// For this long, a worker that has not seen a deletion yet may still take the pipe.
const CHECKS_FOR: Duration = Duration::from_secs(30);

pub(crate) struct DeletedPipes {
    pub(crate) catalog: Arc<dyn PipeCatalog>,
    pub(crate) kinesis: Arc<Kinesis>,
    /// The pipes that the worker of this process has not released.
    pub(crate) reports: Reports,
    /// The names in the catalog.
    pub(crate) names: watch::Receiver<BTreeSet<String>>,
}

/// A name that has left the catalog.
struct Deletion {
    /// When the worker was last seen with the pipe.
    seen: Instant,
    is_checked: bool,
}

impl DeletedPipes {
    /// Runs until the future is dropped. The first check finds the pipes that were deleted while no worker ran.
    pub(crate) async fn run(mut self) {
        let mut known = BTreeSet::new();
        let mut deletions = BTreeMap::new();
        let mut is_current = false;
        loop {
            let names = self.names.borrow_and_update().clone();
            for name in known.difference(&names) {
                let seen = Instant::now();
                let is_checked = false;
                deletions.insert(name.clone(), Deletion { seen, is_checked });
            }
            deletions.retain(|name, it| {
                !names.contains(name) && (!it.is_checked || it.seen.elapsed() < CHECKS_FOR)
            });
            known = names;
            if is_current && deletions.is_empty() {
                if self.names.changed().await.is_err() {
                    return;
                }
                continue;
            }
            let checked = self.check(&mut deletions).await;
            is_current = checked.is_ok();
            if let Err(error) = checked {
                warn!(%error, "cannot remove the positions of deleted pipes, retrying");
            }
            let pause = if is_current { INTERVAL } else { BACKOFF };
            if let Ok(Err(_)) = timeout(pause, self.names.changed()).await {
                return;
            }
        }
    }

    async fn check(&self, deletions: &mut BTreeMap<String, Deletion>) -> anyhow::Result<()> {
        if deletions.is_empty() {
            // Unlike a read of the state, this does not create the internal stream.
            let listed: PipeList = self.kinesis.call(Operation::LIST_PIPES, &json!({})).await?;
            if listed.pipes.is_empty() {
                return Ok(());
            }
        }
        let state = PipeState::new(Arc::clone(&self.kinesis));
        let running: BTreeSet<String> = {
            let reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
            reports.keys().cloned().collect()
        };
        let mut uids = state.uids().await?;
        let scope = self.catalog.uid_scope().await?;
        for object in self.catalog.list().await? {
            uids.remove(&object.name);
        }
        for (pipe, uid) in uids.iter().filter(|(pipe, _)| !running.contains(*pipe)) {
            match uid.as_deref() {
                Some(uid) if Some(uid_scope(uid)) == scope.as_deref() => {
                    state.remove_pipe(pipe, Some(uid)).await?;
                }
                // It has not run since it got its UID. Later on, the name may be that of a pipe in a terminal.
                _ if deletions.get(pipe).is_some_and(|it| !it.is_checked) => {
                    let now = timestamp(SystemTime::now()).as_millis();
                    match state.delete_pipe(pipe, now).await {
                        Err(DeleteError::Call(error)) => return Err(error.into()),
                        Err(_) => continue,
                        Ok(()) => {}
                    }
                }
                _ => continue,
            }
            info!(pipe, "removed the position of the deleted pipe");
        }
        for (pipe, deletion) in deletions {
            if running.contains(pipe) {
                deletion.seen = Instant::now();
            } else {
                deletion.is_checked = true;
            }
        }
        Ok(())
    }
}
