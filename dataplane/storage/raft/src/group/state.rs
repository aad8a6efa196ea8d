//! The state of one group that its parts share: [`Lifecycle`](crate::group::lifecycle::Lifecycle),
//! [`Leadership`](crate::group::leadership::Leadership) and the others borrow it. It depends on none of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anabranch_domain::{Bootstrap, PodName};
use anabranch_store::LogError;
use tokio::time::Instant;

use super::repair::LogRepair;
use super::running::Running;
use super::settings::GroupSettings;
use crate::core::consensus::Consensus;
use crate::core::replica::{LeaderWatch, Run};
use crate::journal::{Journal, ReplicaHandle};

pub(crate) struct GroupState {
    pub journal: Arc<Journal>,
    pub settings: GroupSettings,
    pub bootstrap: Bootstrap,
    /// Held during a start, a stop and a trim: one at a time.
    pub lifecycle_lock: tokio::sync::Mutex<()>,
    /// Whether the group stopped in this process with every write finished. Only then may it resume its leadership
    /// without an election.
    pub is_cleanly_stopped: AtomicBool,
    /// Whether this replica existed in an earlier process. Its volume may then have been rolled back to before the first entry.
    pub may_have_run: AtomicBool,
    /// Whether the process is shutting down: the group does not start again.
    pub has_ended: AtomicBool,
    pub repair: LogRepair,
}

impl GroupState {
    pub(crate) fn new(
        journal: Arc<Journal>,
        settings: GroupSettings,
        bootstrap: Bootstrap,
    ) -> Self {
        let repair = LogRepair::new(
            journal.clone(),
            settings.peers.clone(),
            settings.damage.clone(),
        );
        Self {
            journal,
            settings,
            bootstrap,
            lifecycle_lock: tokio::sync::Mutex::new(()),
            is_cleanly_stopped: AtomicBool::new(false),
            may_have_run: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            repair,
        }
    }

    /// `None` while the group is stopped, or stops.
    fn look_at_run<T>(&self, look: impl FnOnce(&Run) -> T) -> Option<T> {
        (self.journal).look(|replica| replica.run().filter(|run| !run.is_stopping).map(look))
    }

    /// `None` while the group is stopped, here and in the next two methods.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&Consensus) -> T) -> Option<T> {
        self.look_at_run(|run| look(&run.consensus))
    }

    pub(crate) fn replica(&self) -> Option<ReplicaHandle> {
        self.running().map(|running| running.replica)
    }

    pub(crate) fn running(&self) -> Option<Running> {
        let (run, leader, started_at) =
            self.look_at_run(|run| (run.number, run.leader, run.started_at))?;
        Some(Running {
            replica: ReplicaHandle::new(&self.journal, run),
            leader,
            started_at: Instant::from_std(started_at),
        })
    }

    /// Whether `replica` is the present run.
    pub(crate) fn runs(&self, replica: &ReplicaHandle) -> bool {
        self.look_at_run(|run| run.number) == Some(replica.run())
    }

    pub(crate) fn watch<T>(&self, change: impl FnOnce(&mut LeaderWatch) -> T) -> T {
        self.journal.change(|replica| change(&mut replica.watch))
    }

    /// The pods that have a replica. Before the group has run, they are those of its initial members.
    pub(crate) fn pods(&self) -> Vec<PodName> {
        let pods = self.journal.with(|state| match &self.bootstrap {
            Bootstrap::InitialMembers(members) if state.is_uninitialized() => {
                members.iter().map(|member| member.pod.clone()).collect()
            }
            _ => state
                .hosts()
                .filter_map(|(_, host)| host.0.clone())
                .collect(),
        });
        pods.unwrap_or_default()
    }

    pub(crate) fn is_cleanly_stopped(&self) -> bool {
        self.is_cleanly_stopped.load(Ordering::Acquire)
    }

    /// Whether other processes have replicas of this shard.
    pub(crate) fn has_peers(&self) -> bool {
        self.journal.with(|state| state.committed.is_some()) == Some(true)
            || match &self.bootstrap {
                Bootstrap::SingleVoter => false,
                Bootstrap::InitialMembers(replicas) => replicas.len() > 1,
                Bootstrap::JoinExisting => true,
            }
    }

    /// Whether this replica lacks entries that were committed before it joined.
    pub(crate) fn is_joining(&self) -> bool {
        self.journal.with(|state| state.is_joining) == Some(true)
    }

    /// Loads the log, and reports to the peers whether it is readable: a replica that cannot read its log cannot lead.
    pub(crate) async fn load(&self) -> Result<(), LogError> {
        let loaded = self.journal.load().await;
        if let Some(peers) = &self.settings.peers {
            let is_damaged = loaded.as_ref().is_err_and(LogError::is_damage);
            let is_broken = self.journal.broken_invariant().is_some();
            peers.set_readable(self.journal.shard(), !is_damaged && !is_broken);
        }
        loaded
    }
}
