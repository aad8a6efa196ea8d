//! Removes the positions of pipes that were deleted from a catalog. That of a pipe that a deployment tool managed stays for a day,
//! because the tool may have pruned the pipe, and a revert brings it back.
//!
//! Invariant: the state is read before the catalog, and a removal names the UID that was read. So the state of a pipe that was
//! just created is never removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_catalog::pipes::PipeCatalog;
use anabranch_client::{Kinesis, Operation};
use anabranch_crds::desired_pipe::{MANAGED_MARK, uid_scope};
use anabranch_pipes::{DeleteError, PipeState, Reports};
use anabranch_status::shapes::PipeList;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};

/// The pause between two checks after a deletion.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a check that has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// For this long, a worker that has not seen a deletion yet may still take the pipe.
const CHECKS_FOR: Duration = Duration::from_secs(30);
/// How long the position of a pruned pipe stays at least. The state of a queue stays as long.
const PRUNED_KEPT_FOR: Duration = Duration::from_hours(24);
/// The pause between two checks while only positions of pruned pipes are left.
const PRUNED_INTERVAL: Duration = Duration::from_mins(10);

/// The task that removes the positions.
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
    /// Whether a check has run since the worker released the pipe.
    is_checked: bool,
}

/// The pipes that a deployment tool managed, and that have a position but no object.
#[derive(Default)]
struct PrunedPipes {
    /// When this process first missed the object, by its UID. A restart of the process only extends the time.
    missed_at: BTreeMap<String, Instant>,
}

impl PrunedPipes {
    /// Notes the pruned pipes among `missing`, the UIDs that have a position but no object. A pipe of another scope than `scope`
    /// waits for its restore, however long that takes.
    fn observe<'a>(
        &mut self,
        missing: impl Iterator<Item = &'a String>,
        scope: Option<&str>,
        now: Instant,
    ) {
        let before = std::mem::take(&mut self.missed_at);
        for uid in missing {
            if let Some(unmarked) = uid.strip_prefix(MANAGED_MARK)
                && Some(uid_scope(unmarked)) == scope
            {
                let since = before.get(uid).copied().unwrap_or(now);
                self.missed_at.insert(uid.clone(), since);
            }
        }
    }

    fn has_expired(&self, uid: &str, now: Instant) -> bool {
        let missed_at = self.missed_at.get(uid);
        missed_at.is_some_and(|since| now.duration_since(*since) >= PRUNED_KEPT_FOR)
    }
}

impl DeletedPipes {
    /// Runs until the future is dropped. The first check finds the pipes that were deleted while no worker ran.
    pub(crate) async fn run(mut self) {
        let mut known = BTreeSet::new();
        let mut deletions = BTreeMap::new();
        let mut pruned = PrunedPipes::default();
        let mut has_succeeded = false;
        loop {
            let names = self.names.borrow_and_update().clone();
            for name in known.difference(&names) {
                let deletion = Deletion {
                    seen: Instant::now(),
                    is_checked: false,
                };
                deletions.insert(name.clone(), deletion);
            }
            deletions.retain(|name, deletion| {
                let needs_check = !deletion.is_checked || deletion.seen.elapsed() < CHECKS_FOR;
                !names.contains(name) && needs_check
            });
            known = names;

            if has_succeeded && deletions.is_empty() {
                match timeout(PRUNED_INTERVAL, self.names.changed()).await {
                    Ok(Err(_)) => return,
                    Err(_) if !pruned.missed_at.is_empty() => {}
                    Ok(Ok(())) | Err(_) => continue,
                }
            }
            let checked = self.check(&mut deletions, &mut pruned).await;
            has_succeeded = checked.is_ok();
            if let Err(error) = checked {
                warn!(%error, "cannot remove the positions of deleted pipes, retrying");
            }
            let pause = if has_succeeded {
                INTERVAL
            } else {
                RETRY_INTERVAL
            };
            if let Ok(Err(_)) = timeout(pause, self.names.changed()).await {
                return;
            }
        }
    }

    async fn check(
        &self,
        deletions: &mut BTreeMap<String, Deletion>,
        pruned: &mut PrunedPipes,
    ) -> anyhow::Result<()> {
        if deletions.is_empty() {
            // Unlike a read of the state, this does not create the internal stream.
            let listed: PipeList = self.kinesis.call(Operation::LIST_PIPES, &json!({})).await?;
            if listed.pipes.is_empty() {
                pruned.missed_at.clear();
                return Ok(());
            }
        }

        let state = PipeState::new(Arc::clone(&self.kinesis));
        let running: BTreeSet<String> = self.reports.lock().keys().cloned().collect();
        let mut uids = state.uids().await?;
        let scope = self.catalog.uid_scope().await?;
        for object in self.catalog.list().await? {
            uids.remove(&object.name);
        }
        let now = Instant::now();
        pruned.observe(uids.values().flatten(), scope.as_deref(), now);

        for (pipe, uid) in uids.iter().filter(|(pipe, _)| !running.contains(*pipe)) {
            match uid.as_deref() {
                Some(uid) if uid.starts_with(MANAGED_MARK) => {
                    if !pruned.has_expired(uid, now) {
                        continue;
                    }
                    state.remove_pipe(pipe, Some(uid)).await?;
                }
                Some(uid) if Some(uid_scope(uid)) == scope.as_deref() => {
                    state.remove_pipe(pipe, Some(uid)).await?;
                }
                // The deleted pipe has not run since it got its UID. Only the first check removes such a state, because
                // `anabranch pipe` may use the name later.
                _ if deletions
                    .get(pipe)
                    .is_some_and(|deletion| !deletion.is_checked) =>
                {
                    match state.delete_pipe(pipe).await {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_of_a_pruned_pipe_expires_a_day_after_it_was_first_missed() {
        let uids = ["managed:a/1", "managed:b/1", "a/2"].map(str::to_owned);
        let start = Instant::now();
        let next_day = start + PRUNED_KEPT_FOR;
        let mut pruned = PrunedPipes::default();
        for (now, expected) in [(start, [false; 3]), (next_day, [true, false, false])] {
            pruned.observe(uids.iter(), Some("a"), now);
            let expired = uids.each_ref().map(|uid| pruned.has_expired(uid, now));
            assert_eq!(expired, expected);
        }

        pruned.observe(std::iter::empty(), Some("a"), next_day);
        assert!(pruned.missed_at.is_empty());
    }
}
