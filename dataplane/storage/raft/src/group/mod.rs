//! The public interface of one shard's Raft group: start, append, stop. Elections, membership changes and other concerns are
//! separate types, which borrow the shared [`GroupState`] and send commands to the replica's loop.

mod archived;
mod bootstrap;
pub(crate) mod catch_up;
mod divergence;
mod election;
mod leadership;
mod leadership_transfer;
mod lifecycle;
mod log_start;
pub(crate) mod membership;
mod proposals;
mod quorum;
mod read_index;
pub(crate) mod receive;
pub(crate) mod repair;
pub(crate) mod room;
mod running;
pub(crate) mod settings;
mod state;
pub(crate) mod sync;
mod term_clock;
pub(crate) mod throttle;
mod trimming;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anabranch_domain::tiering::ShardEnd;
use anabranch_domain::{Bootstrap, PodName, ReplicaId, Timestamp};
use anabranch_store::LogError;
use anabranch_store::entry::Close;
use tokio::time::Instant;

use self::catch_up::CatchUp;
use self::election::Election;
use self::leadership::{Leadership, NextCampaign};
use self::leadership_transfer::LeadershipTransfer;
use self::lifecycle::Lifecycle;
use self::membership::{MembershipChange, forced};
use self::read_index::ReadIndex;
use self::receive::Receiver;
use self::repair::LogRepair;
use self::room::Room;
use self::settings::GroupSettings;
use self::state::GroupState;
use crate::core::puts::event::{Event, LeaderState};
use crate::core::puts::intake::Intake;
use crate::core::replica::Replica;
use crate::journal::Journal;
use crate::values::types::Trim;

/// This process's replica of one shard's Raft group.
pub struct Group(GroupState);

impl Group {
    /// A stopped group over `journal`.
    pub(crate) fn new(
        journal: Arc<Journal>,
        settings: GroupSettings,
        bootstrap: Bootstrap,
    ) -> Self {
        Self(GroupState::new(journal, settings, bootstrap))
    }

    pub fn journal(&self) -> &Arc<Journal> {
        &self.0.journal
    }

    /// Notes that an earlier process created this replica. An empty log then does not show that the group never ran, because the
    /// volume may have been rolled back. So the first initial member needs an election too.
    pub fn note_earlier_process(&self) {
        self.0.may_have_run.store(true, Ordering::Release);
    }

    /// Notes that somebody reads from this replica. Its leader then sends each commit index within milliseconds.
    pub fn note_reader(&self) {
        self.0.journal.change(|replica| replica.has_readers = true);
    }

    /// The write limits and the load of the shard. `change` runs inside the loop, and must not use a group or a journal.
    pub fn with_intake<T>(&self, change: impl FnOnce(&mut Option<Box<Intake>>) -> T) -> T {
        self.0.journal.change(|replica| change(&mut replica.intake))
    }

    /// Starts the group if it is stopped, and makes this replica its leader.
    pub async fn start(&self) -> Result<LeaderState, LogError> {
        Lifecycle(&self.0).start().await
    }

    /// The pods that have a replica. Empty before the log is loaded.
    pub fn pods(&self) -> Vec<PodName> {
        self.0.pods()
    }

    /// Starts an election if the shard has no leader and it is this replica's turn. Stops leading if the leadership was lost.
    ///
    /// Returns whether the leadership is settled: no further call is needed until the replica or one of its pods changes.
    pub fn update_leadership(&self) -> bool {
        let leadership = self.leadership();
        leadership.check_quorum();
        let gives_way = leadership.gives_way();
        if gives_way {
            self.post(Event::DiskStalled);
        }
        if self.0.journal.look(Replica::has_lost_leadership) {
            self.post(Event::LeadershipLost);
        }
        // Also after a loss: an actor that never led, as when the replica only handed the shard on, does not stop the group.
        let campaign = leadership.next_campaign();
        if campaign == NextCampaign::Now {
            self.post(Event::Lead);
        }
        campaign == NextCampaign::None && !gives_way
    }

    /// Starts a group that never ran if its first member is down or has lost its disk. Call it only for a shard whose creation
    /// is complete.
    pub async fn replace_missing_first_member(&self) -> Result<(), LogError> {
        Lifecycle(&self.0).replace_missing_first_member().await
    }

    /// Stops the group. Proposals that are not committed yet end without an outcome.
    pub async fn stop(&self) {
        Lifecycle(&self.0).stop().await;
    }

    /// Stops the group after a failure. The next start reads the log from disk again.
    pub(crate) async fn stop_failed(&self) {
        Lifecycle(&self.0).stop_failed().await;
    }

    /// Stops the group for good, because the process ends: later starts fail.
    pub async fn end(&self) {
        Lifecycle(&self.0).end().await;
    }

    /// Stops the group and deletes all its data.
    pub async fn destroy(&self) -> Result<(), LogError> {
        self.post(Event::Destroyed);
        Lifecycle(&self.0).destroy().await
    }

    /// Marks the shard as deleted, without touching its data.
    pub fn mark_destroyed(&self) {
        self.0.journal.mark_destroyed();
        self.post(Event::Destroyed);
    }

    /// Makes `own` the only voter on disk, and closes the shard with `close`. No other group may use the log meanwhile.
    pub async fn force_leader(
        &self,
        own: &ReplicaId,
        close: Option<Close>,
    ) -> Result<(), LogError> {
        forced::force_leader(&self.0, own, close).await
    }

    /// Moves the start of the shard forward to `index`, which this replica has applied. A leader also moves that of its followers.
    /// Each replica then trims its own log.
    pub async fn move_shard_start(&self, index: u64) -> Result<(), LogError> {
        trimming::move_shard_start(&self.0, index).await
    }

    /// Trims the log through entry `index`, which has expired. This also drops the cold range (older entries in the bucket).
    pub async fn trim_through(&self, index: u64) -> Result<(), LogError> {
        trimming::trim_through(&self.0, index, Trim::Expired).await
    }

    /// Moves the entries through `index` to the cold range, which the bucket serves. The caller has verified them in the bucket.
    /// `newest` is their latest arrival time.
    pub async fn offload_through(&self, index: u64, newest: Timestamp) -> Result<(), LogError> {
        trimming::trim_through(&self.0, index, Trim::Offloaded { newest }).await
    }

    /// Moves the trim horizon of the cold range forward to `before`.
    pub async fn expire_cold(&self, before: Timestamp) -> Result<(), LogError> {
        trimming::shorten_cold(&self.0, |journal| journal.expire_cold(before)).await
    }

    /// Moves the start of the cold range forward to entry `index`.
    pub async fn trim_cold(&self, index: u64) -> Result<(), LogError> {
        let advance = |journal: &Journal| {
            journal.advance_cold_start(index);
            true
        };
        trimming::shorten_cold(&self.0, advance).await
    }

    /// Returns once the committed entries before `end_index` survive a power loss of all replicas.
    pub async fn sync_through(&self, end_index: u64) -> Result<(), LogError> {
        if !self.0.journal.has_async_durability() {
            return Ok(());
        }
        sync::on_majority(&self.0, end_index).await
    }

    /// Whether at least half of the replicas that answer have committed another entry at `index`, or at the last committed index
    /// if that is lower. The log must be loaded.
    pub async fn differs_from_others(&self, index: u64) -> bool {
        self.0.has_peers() && divergence::is_outvoted(&self.0, index).await
    }

    /// Turns a group that never ran into a closed shard whose entries are only in the bucket. Idempotent.
    pub async fn adopt_archived(&self, end: &ShardEnd) -> Result<(), LogError> {
        archived::adopt(&self.0, end).await
    }

    /// Whether the group runs, as a leader or a follower.
    pub fn is_running(&self) -> bool {
        self.0.look(|_| ()).is_some()
    }

    /// The term of this replica's vote. `None` without other replicas, and before the log is loaded.
    pub fn replicated_term(&self) -> Option<u64> {
        self.0.settings.peers.as_ref()?;
        let vote = self.0.journal.with(|state| state.vote).flatten()?;
        self.0.has_peers().then_some(vote.leader.term)
    }

    pub fn room(&self) -> Room {
        let is_here = self.0.settings.room.has(self.0.journal.shard());
        let lacks_majority = if self.0.has_peers() {
            self.0.look(|replica| replica.lacks_room(is_here)) == Some(true)
        } else {
            !is_here
        };
        match (lacks_majority, is_here) {
            (true, _) => Room::Nowhere,
            (false, true) => Room::Here,
            (false, false) => Room::Elsewhere,
        }
    }

    /// Whether this process has given up committed records that the leader lacks within the last `duration`.
    pub fn gave_up_records_within(&self, duration: Duration) -> bool {
        let last = self
            .0
            .journal
            .look(|replica| replica.watch.gave_up_records_at);
        last.is_some_and(|last| Instant::from_std(last).elapsed() < duration)
    }

    pub(crate) fn is_joining(&self) -> bool {
        self.0.is_joining()
    }

    pub fn leadership(&self) -> Leadership<'_> {
        Leadership(&self.0)
    }

    pub fn election(&self) -> Election<'_> {
        Election(&self.0)
    }

    pub fn leadership_transfer(&self) -> LeadershipTransfer<'_> {
        LeadershipTransfer(&self.0)
    }

    pub fn membership_change(&self) -> MembershipChange<'_> {
        MembershipChange(&self.0)
    }

    pub fn read_index(&self) -> ReadIndex<'_> {
        ReadIndex(&self.0)
    }

    pub fn repair(&self) -> &LogRepair {
        &self.0.repair
    }

    pub(crate) fn catch_up(&self) -> CatchUp {
        CatchUp {
            journal: self.0.journal.clone(),
            repair: self.0.repair.clone(),
            throttle: self.0.settings.follower_throttle.clone(),
        }
    }

    pub(crate) fn receiver(&self) -> Receiver<'_> {
        Receiver(&self.0)
    }
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group")
            .field("shard", &self.0.journal.shard())
            .field("running", &self.0.look(|replica| format!("{replica:?}")))
            .finish_non_exhaustive()
    }
}
