//! Starts and stops one group. A group runs only while it has something to do: a proposal or a message of another
//! replica starts it.
//!
//! ```text
//!             start                disk failure, leadership lost
//!  stopped ──────────► running ─────────────────────────────────► stopped and unloaded ──► start reads the log from disk
//!     ▲                   │ idle, and all replicas have the log
//!     └───────────────────┘
//! ```
//!
//! A group has no timer of its own: a replica campaigns when the leader's pod does not work ([`Peers`](crate::Peers)),
//! not when the shard is silent.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anabranch_domain::{Bootstrap, ReplicaId, ShardId};
use anabranch_store::entry::EntryPosition;
use anabranch_store::{LogError, StoreError};
use tokio::sync::MutexGuard;
use tokio::time::{Instant, timeout};

use crate::bootstrap::bootstrap;
use crate::catch_up::CatchUp;
use crate::election::Election;
use crate::group_state::GroupState;
use crate::journal::IfDamaged;
use crate::log_state::LogState;
use crate::pod_loop::ReplicaHandle;
use crate::replica::Replica;
use crate::running::Running;
use crate::transport::disk::DiskWait;
use crate::{RepairAttempts, log_start};

/// How long a shutdown waits for unfinished writes, so that a hung disk cannot block the exit.
const LAST_WRITES_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of the shard from which a new leader continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderState {
    /// Where the next entry is placed.
    pub entry_position: EntryPosition,
    /// The child shards, if the shard is closed.
    pub children: Vec<ShardId>,
}

#[derive(Clone, Copy)]
pub(crate) struct Lifecycle<'a>(pub &'a GroupState);

/// The lifecycle lock. Its holders write outside of the pod's loop, so to wait for it or to hold it may be to wait for the disk.
struct Locked<'a> {
    _wait: DiskWait,
    _lock: MutexGuard<'a, ()>,
}

impl<'a> Lifecycle<'a> {
    async fn lock(self) -> Locked<'a> {
        Locked {
            _wait: self.0.settings.disk.begin(),
            _lock: self.0.lifecycle_lock.lock().await,
        }
    }

    /// Starts the group if it is stopped, and makes this replica its leader.
    pub(crate) async fn start(self) -> Result<LeaderState, LogError> {
        let _one_at_a_time = self.lock().await;
        let running = self.start_replica().await?;
        if running.leader.is_none() || running.leader != running.leadership() {
            let leader = Election(self.0).lead(&running.replica).await?;
            if let Some(running) = &mut *self.0.running.lock() {
                running.leader = Some(leader);
            }
        }
        let leader_state = self.0.journal.with(|state| LeaderState {
            entry_position: state.entry_position,
            children: state.shard.children.clone(),
        });
        Ok(leader_state.expect("the log is loaded"))
    }

    /// Starts the group if it is stopped, as a leader or a follower. The caller holds the lifecycle lock.
    async fn start_replica(self) -> Result<Running, LogError> {
        if let Some(running) = &*self.0.running.lock() {
            return Ok(running.clone());
        }
        if self.0.has_ended.load(Ordering::Acquire) {
            return Err(LogError::Store(StoreError::Closed));
        }
        self.0.load().await?;
        if self.0.journal.with(LogState::is_uninitialized) == Some(true) {
            // Only the other pods show that this disk hangs.
            self.watch_hosts();
            bootstrap(self.0).await?;
        }
        self.watch_hosts();
        self.load_recent_appends().await?;
        let running = self.launch().await?;
        *self.0.running.lock() = Some(running.clone());
        Ok(running)
    }

    /// The group for a message of another replica: starts it if it is stopped.
    pub(crate) async fn running_or_start(self) -> Result<Arc<ReplicaHandle>, LogError> {
        let _one_at_a_time = self.lock().await;
        Ok(self.start_replica().await?.replica)
    }

    /// Starts a group that never ran if its first member, which would lead, is down or has lost its disk. The other
    /// replicas then elect a leader as usual.
    ///
    /// Only for a shard whose creation is complete: until then, it may be created again with other members.
    pub(crate) async fn replace_missing_first_member(self) -> Result<(), LogError> {
        let (Bootstrap::InitialMembers(members), Some(peers)) =
            (&self.0.bootstrap, &self.0.settings.peers)
        else {
            return Ok(());
        };
        let is_missing = |first: &ReplicaId| {
            first.node != self.0.settings.node
                && !peers.may_lead(&first.pod, first.node, self.0.journal.shard())
        };
        if self.0.journal.with(LogState::is_uninitialized) == Some(true)
            && members.first().is_some_and(is_missing)
        {
            self.running_or_start().await?;
        }
        Ok(())
    }

    /// Monitors every pod that has a replica.
    pub(crate) fn watch_hosts(self) {
        let Some(peers) = &self.0.settings.peers else {
            return;
        };
        let pods = self.0.journal.with(|state| {
            let pods = state.hosts().filter_map(|(_, host)| host.0.clone());
            pods.collect::<Vec<_>>()
        });
        for pod in pods.into_iter().flatten() {
            peers.watch(&pod);
        }
        if let Bootstrap::InitialMembers(members) = &self.0.bootstrap
            && self.0.journal.with(LogState::is_uninitialized) == Some(true)
        {
            for member in members {
                peers.watch(&member.pod);
            }
        }
    }

    /// Loads the tokens of recent appends from the end of the log, and repairs damaged entries there.
    ///
    /// If no other replica has an intact copy, the tokens before the damaged entry are skipped. A put that is retried
    /// across this start is then written twice. This is better than a shard that takes no writes until the other
    /// replica is back.
    async fn load_recent_appends(self) -> Result<(), LogError> {
        let mut attempts = RepairAttempts::default();
        loop {
            match self.0.journal.load_recent_appends(IfDamaged::Fail).await {
                Err(error) if self.0.repair.repair_after(&error, &mut attempts).await => {}
                Err(error) if error.damaged_entry().is_some() => {
                    let shard = self.0.journal.shard();
                    tracing::warn!(%shard, %error, "append tokens before a damaged entry skipped; retried puts may be duplicated");
                    return self
                        .0
                        .journal
                        .load_recent_appends(IfDamaged::SkipOlder)
                        .await;
                }
                loaded => return loaded,
            }
        }
    }

    async fn launch(self) -> Result<Running, LogError> {
        let GroupState {
            journal, settings, ..
        } = self.0;
        log_start::load_unapplied(self.0).await?;
        let firsts = log_start::first_entries(self.0).await?;
        let replica = Replica::new(journal.clone(), settings, &firsts)?;
        let catch_up = CatchUp {
            journal: journal.clone(),
            repair: self.0.repair.clone(),
            throttle: settings.follower_throttle.clone(),
        };
        let replica = ReplicaHandle::new(replica, settings, catch_up);
        // It leads without an election only if this disk has lost nothing that another replica may have.
        let was_cleanly_stopped = self.0.is_cleanly_stopped.swap(false, Ordering::AcqRel);
        let resumes = was_cleanly_stopped || !self.0.has_peers();
        if resumes {
            replica.try_change(Replica::resume)?;
        }
        let vote = journal.with(|state| state.vote).flatten();
        Ok(Running {
            replica,
            leader: None,
            crashed: vote.filter(|vote| vote.elected(settings.node) && !resumes),
            started_at: Instant::now(),
        })
    }

    /// Stops the group. Proposals that are not committed yet end without an outcome.
    pub(crate) async fn stop(self) {
        let _one_at_a_time = self.lock().await;
        self.stop_locked().await;
    }

    /// Stops the group for good: later starts fail. The next process that opens the disk is then its only writer.
    pub(crate) async fn end(self) {
        self.0.has_ended.store(true, Ordering::Release);
        let _ = timeout(LAST_WRITES_TIMEOUT, self.stop()).await;
    }

    /// The caller holds the lifecycle lock.
    pub(crate) async fn stop_locked(self) {
        let running = self.0.running.lock().take();
        let Some(Running {
            replica, crashed, ..
        }) = running
        else {
            return;
        };
        replica.change(Replica::stop);
        self.0.journal.in_flight.drained().await;
        if replica.look(Replica::has_failed) {
            self.0.journal.unload();
        } else if self.0.has_peers() {
            // The next start then reads the commit index from disk and does not ask the other replicas.
            let stored = self.0.journal.store_commit_index().await;
            let vote = self.0.journal.with(|state| state.vote).flatten();
            let is_clean = stored.is_ok() && (crashed.is_none() || vote != crashed);
            self.0.is_cleanly_stopped.store(is_clean, Ordering::Release);
        }
    }

    /// Stops the group after a failure. Waits until the disk has finished all writes, then drops the log state: the
    /// next start reads what is really on disk.
    pub(crate) async fn stop_failed(self) {
        let _one_at_a_time = self.lock().await;
        self.stop_locked().await;
        self.0.is_cleanly_stopped.store(false, Ordering::Release);
        self.0.journal.unload();
    }

    /// Returns why `replica` has not answered a request. Stops it if it has failed and still runs.
    pub(crate) async fn stop_if_failed(self, replica: &Arc<ReplicaHandle>) -> LogError {
        let error = replica
            .look(Replica::check_running)
            .err()
            .unwrap_or(LogError::Reloading);
        if replica.look(Replica::has_failed) {
            let _one_at_a_time = self.lock().await;
            if self.0.replica().is_some_and(|it| Arc::ptr_eq(&it, replica)) {
                tracing::warn!(shard = %self.0.journal.shard(), %error, "replica failed, reading its log again");
                self.stop_locked().await;
            }
        }
        error
    }

    /// Stops the group and deletes all its data.
    pub(crate) async fn destroy(self) -> Result<(), LogError> {
        let _one_at_a_time = self.lock().await;
        self.stop_locked().await;
        Ok(self.0.journal.destroy().await?)
    }
}
