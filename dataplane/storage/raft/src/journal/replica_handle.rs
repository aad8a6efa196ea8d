//! Sends commands to the Raft state of one run of a replica. Once that run has ended, they have no effect.

use std::sync::Arc;

use anabranch_store::LogError;
use tokio::time::{Instant, timeout_at};

use super::Journal;
use super::pod_loop::after_write;
use crate::core::consensus::Consensus;
use crate::core::keys::RunKey;
use crate::values::types::LeaderId;

#[derive(Clone)]
pub(crate) struct ReplicaHandle {
    journal: Arc<Journal>,
    key: RunKey,
}

impl ReplicaHandle {
    pub(crate) fn new(journal: &Arc<Journal>, run: u64) -> Self {
        let slot = journal.slot;
        Self {
            journal: journal.clone(),
            key: RunKey { slot, run },
        }
    }

    pub(crate) fn run(&self) -> u64 {
        self.key.run
    }

    /// Fails with [`LogError::Reloading`] if the run has ended.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&Consensus) -> T) -> Result<T, LogError> {
        let pod_loop = &self.journal.pod_loop;
        let seen = pod_loop.look(|core| core.run(self.key).map(|run| look(&run.consensus)));
        seen.ok_or(LogError::Reloading)
    }

    /// The leadership of this replica, if it leads.
    pub(crate) fn leadership(&self) -> Option<LeaderId> {
        self.look(Consensus::leadership).ok().flatten()
    }

    /// See [`Consensus::try_change`]. What the change asks for happens in the next round.
    pub(crate) fn try_change<T>(
        &self,
        change: impl FnOnce(&mut Consensus) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        (self.journal.pod_loop).change(|core| core.try_change(self.key, change))
    }

    /// Like [`Self::try_change`], and returns once the writes so far are on disk.
    pub(crate) async fn change_durably<T>(
        &self,
        change: impl FnOnce(&mut Consensus) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        let (result, is_clean) = self.journal.pod_loop.change(|core| {
            let result = core.try_change(self.key, change)?;
            let newest = core.newest_write(self.key);
            Ok::<_, LogError>((result, after_write(core, newest)))
        })?;
        if !is_clean.await {
            self.look(|it| {
                if it.has_failed() {
                    it.check_running()
                } else {
                    Ok(())
                }
            })??;
        }
        Ok(result)
    }

    /// Waits until `look` finds something. `None` at `deadline`, and once the run has ended.
    pub(crate) async fn wait_for<T>(
        &self,
        deadline: Instant,
        look: impl Fn(&Consensus) -> Option<T>,
    ) -> Option<T> {
        loop {
            let changed = self.journal.changed();
            if let Some(found) = self.look(&look).ok()? {
                return Some(found);
            }
            timeout_at(deadline, changed).await.ok()?;
        }
    }
}
