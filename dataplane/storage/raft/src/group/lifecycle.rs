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

use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::Ordering;
use std::time::Duration;

use anabranch_domain::{Bootstrap, ReplicaId};
use anabranch_store::{LogError, StoreError};
use tokio::sync::MutexGuard;
use tokio::time::{Instant, timeout};

use crate::RepairAttempts;
use crate::core::consensus::Consensus;
use crate::core::log_state::LogState;
use crate::core::puts::event::LeaderState;
use crate::core::replica::Replica;
use crate::group::bootstrap::bootstrap;
use crate::group::election::Election;
use crate::group::log_start;
use crate::group::running::Running;
use crate::group::state::GroupState;
use crate::journal::{IfDamaged, ReplicaHandle};
use crate::peers::disk::DiskWait;

/// How long a shutdown waits for unfinished writes, so that a hung disk cannot block the exit.
const LAST_WRITES_TIMEOUT: Duration = Duration::from_secs(5);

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
        let leader = match running
            .leader
            .filter(|it| Some(*it) == running.replica.leadership())
        {
            Some(leader) => leader,
            None => Election(self.0).lead(&running.replica).await?,
        };
        let random = RandomState::new().hash_one(self.0.journal.shard());
        let leader_state = self.0.journal.change(|replica| {
            let run = replica.run_mut()?;
            run.leader = Some(leader);
            let state = run.consensus.state();
            Some(LeaderState {
                entry_position: state.entry_position,
                children: state.shard.children.clone(),
                run: run.number,
                leader,
                random,
            })
        });
        leader_state.ok_or(LogError::Reloading)
    }

    /// Starts the group if it is stopped, as a leader or a follower. The caller holds the lifecycle lock.
    async fn start_replica(self) -> Result<Running, LogError> {
        if let Some(running) = self.0.running() {
            return Ok(running);
        }
        if self.0.has_ended.load(Ordering::Acquire) {
            return Err(LogError::Store(StoreError::Closed));
        }
        // The caller of the last stop may have been cancelled.
        self.stop_locked().await;
        self.0.load().await?;
        if self.0.journal.with(LogState::is_uninitialized) == Some(true) {
            // Only the other pods show that this disk hangs.
            self.watch_hosts();
            bootstrap(self.0).await?;
        }
        self.watch_hosts();
        self.load_recent_appends().await?;
        self.launch().await?;
        self.0.running().ok_or(LogError::Reloading)
    }

    /// The group for a message of another replica: starts it if it is stopped.
    pub(crate) async fn running_or_start(self) -> Result<ReplicaHandle, LogError> {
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
    fn watch_hosts(self) {
        if let Some(peers) = &self.0.settings.peers {
            self.0.pods().iter().for_each(|pod| peers.watch(pod));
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

    async fn launch(self) -> Result<(), LogError> {
        let journal = &self.0.journal;
        log_start::load_unapplied(self.0).await?;
        let firsts = log_start::first_entries(self.0).await?;
        // It leads without an election only if this disk has lost nothing that another replica may have.
        let was_cleanly_stopped = self.0.is_cleanly_stopped.swap(false, Ordering::AcqRel);
        let resumes = was_cleanly_stopped || !self.0.has_peers();
        let node = self.0.settings.node;
        let now = Instant::now().into_std();
        let launched = journal.pod_loop.change(|core| {
            let key = core.start(journal.slot, &firsts, now)?;
            if resumes {
                return core.try_change(key, Consensus::resume);
            }
            core.change(key.slot, |replica| {
                if let Some(run) = replica.run_mut() {
                    run.crashed = run.consensus.state().vote.filter(|vote| vote.elected(node));
                }
            });
            Ok(())
        });
        if launched.is_err() {
            self.stop_locked().await;
        }
        launched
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
        let journal = &self.0.journal;
        let Some(crashed) = journal.look(|replica| replica.run().map(|run| run.crashed)) else {
            return;
        };
        journal.change(Replica::stop);
        loop {
            let changed = journal.changed();
            if journal.look(|replica| replica.run().is_none()) {
                break;
            }
            changed.await;
        }
        if journal.look(|replica| replica.has_stopped_intact) && self.0.has_peers() {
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
    pub(crate) async fn stop_if_failed(self, replica: &ReplicaHandle) -> LogError {
        let status = replica.look(|it| (it.check_running().err(), it.has_failed()));
        let (error, has_failed) = status.unwrap_or_default();
        let error = error.unwrap_or(LogError::Reloading);
        if has_failed {
            let _one_at_a_time = self.lock().await;
            if self.0.runs(replica) {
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
