//! The state of one group that its parts share: [`Lifecycle`](crate::lifecycle::Lifecycle),
//! [`Leadership`](crate::leadership::Leadership) and the others borrow it. It depends on none of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anabranch_domain::Bootstrap;
use anabranch_store::LogError;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::divergence::Refusal;
use crate::pod_loop::ReplicaHandle;
use crate::repair::LogRepair;
use crate::running::Running;
use crate::{GroupSettings, Journal};

pub(crate) struct GroupState {
    pub journal: Arc<Journal>,
    pub settings: GroupSettings,
    pub bootstrap: Bootstrap,
    /// `None` while the group is stopped.
    pub running: Mutex<Option<Running>>,
    /// Held during a start, a stop and a trim: one at a time.
    pub lifecycle_lock: tokio::sync::Mutex<()>,
    /// Whether the group stopped in this process with every write finished. Only then may it resume its leadership
    /// without an election.
    pub is_cleanly_stopped: AtomicBool,
    /// Whether this replica existed in an earlier process. Its volume may then have been rolled back to before the first entry.
    pub may_have_run: AtomicBool,
    /// Whether the process is shutting down: the group does not start again.
    pub has_ended: AtomicBool,
    /// Whether this replica led without answers from a majority at the last check. Spares each put that check.
    pub was_cut_off: AtomicBool,
    /// Whether this process has served a read from this replica.
    pub has_readers: AtomicBool,
    pub repair: LogRepair,
    pub leader_watch: Mutex<LeaderWatch>,
}

/// What this replica knows about the leader besides the stored vote. Lost in a restart.
#[derive(Debug, Default)]
pub(crate) struct LeaderWatch {
    /// Whether the last known leader asked for votes itself: it no longer leads.
    pub leader_is_candidate: bool,
    pub leaderless_since: Option<Instant>,
    /// When the last message of another replica arrived.
    pub last_message_at: Option<Instant>,
    /// Whether another replica waits for this one to resume its leadership.
    pub is_asked_to_lead: bool,
    /// Since when this replica has had entries that it does not know to be committed.
    pub uncommitted_since: Option<Instant>,
    /// Set once this replica has refused to delete records that a leader lacks.
    pub refusal: Option<Refusal>,
    /// When this replica last began to delete committed records that a leader lacks.
    pub gave_up_records_at: Option<Instant>,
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
            running: Mutex::new(None),
            lifecycle_lock: tokio::sync::Mutex::new(()),
            is_cleanly_stopped: AtomicBool::new(false),
            may_have_run: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            was_cut_off: AtomicBool::new(false),
            has_readers: AtomicBool::new(false),
            repair,
            leader_watch: Mutex::default(),
        }
    }

    /// `None` while the group is stopped.
    pub(crate) fn replica(&self) -> Option<Arc<ReplicaHandle>> {
        Some(self.running.lock().as_ref()?.replica.clone())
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
