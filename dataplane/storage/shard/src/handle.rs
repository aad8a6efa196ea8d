//! The handle of one shard, through which the rest of the process uses it.
//!
//! It adds what the replica does not know: the faults and the free space of the process, retention, and the bucket.

mod factory;
mod purge;
mod room;
mod tail;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anabranch_domain::shard_state::StoredRun;
use anabranch_domain::{HighWatermark, ReplicaId, ShardId, ShardUid, Timestamp};
use anabranch_raft::{Control, Failure, Group, Journal, RepairAttempts, Standing};
use anabranch_shard_api::{
    Append, AppendError, Appended, CallAttempt, ReadBatch, ReadError, ReadFrom, ReadLimits, Resume,
    ShardSummary, Unread,
};
use anabranch_store::{LogError, StoreError};

pub(crate) use self::factory::{HandleFactory, SINGLE_REPLICA};
pub use self::tail::Tail;
use crate::health::faults::SUPERSEDED;
use crate::pod::shared::Shared;
use crate::read::locate;
use crate::retention::expiry::Expiry;
use crate::retention::oldest::OldestRecord;
use crate::retention::spans::OldestSpans;
use crate::retention::trim;
use crate::tier::SlowRead;
use crate::{ControlError, Trimmed, tier};

/// Appends to one shard and reads from it. [`ShardRegistry`](crate::ShardRegistry) returns the handle of a shard.
pub struct ShardHandle {
    group: Arc<Group>,
    has_load_failed: AtomicBool,
    /// Whether the leadership is on its way to a replica with room.
    is_handing_over: AtomicBool,
    expiry: Expiry,
    pub(crate) oldest: OldestRecord,
    pub(crate) spans: OldestSpans,
    shared: Arc<Shared>,
}

impl ShardHandle {
    pub fn uid(&self) -> ShardUid {
        self.group.journal().shard()
    }

    /// What a put with `bytes` finds at this replica.
    pub(crate) fn standing(self: &Arc<Self>, bytes: usize) -> Standing {
        let admitted = self.shared.store.admits(bytes);
        Standing {
            // The queue of the store also has the entries of shards that other pods lead.
            is_store_full: matches!(admitted, Err(StoreError::Overloaded { .. })),
            refusal: (self
                .check_accepts_puts()
                .and_then(|()| self.admit(admitted)))
            .err(),
            redirects: self.check_not_resigned().is_err() || self.check_leading().is_err(),
            is_follower: !self.may_lead(),
        }
    }

    /// Whether this replica leads, or will with the next append: as the first replica of a new shard, or as the only one.
    pub(crate) fn may_lead(&self) -> bool {
        let leadership = self.group.leadership();
        if leadership.is_here() {
            return true;
        }
        leadership.other_leader().is_none() && {
            let roles = leadership.roles();
            roles.leader.is_some() || roles.voters.len() <= 1
        }
    }

    fn check_not_resigned(&self) -> Result<(), Failure> {
        let leadership = self.group.leadership();
        if leadership.has_resigned() {
            return Err(Failure::NotLeader(leadership.other_leader()));
        }
        Ok(())
    }

    /// Appends records. They are durable, applied and readable when this returns.
    ///
    /// The append continues if the caller drops this future.
    pub async fn append(self: &Arc<Self>, append: Append) -> Result<Appended, AppendError> {
        self.check_accepts_puts()?;
        self.append_from(None, append).await
    }

    /// Fails if the bucket has shown that a new record would be in no backup, or get the ordinal of a lost one.
    pub(crate) fn check_accepts_puts(&self) -> Result<(), AppendError> {
        // A follower redirects the put, because only the leader's loss counts.
        let reason = if self.shared.faults.is_superseded() {
            SUPERSEDED
        } else if self.has_lost_entries() && self.check_leading().is_ok() {
            "the bucket has records of the shard that its volumes have lost"
        } else {
            return Ok(());
        };
        Err(AppendError::Failed(reason.to_owned()))
    }

    /// Appends records if the first one gets the ordinal `first_ordinal`. Otherwise fails with
    /// [`PositionTaken`](AppendError::PositionTaken): the caller has not seen all records of the shard.
    ///
    /// This is how replicated state is written, so it may use a part of the disk reserve.
    pub async fn append_at(
        self: &Arc<Self>,
        first_ordinal: u64,
        append: Append,
    ) -> Result<Appended, AppendError> {
        self.append_from(Some(first_ordinal), append).await
    }

    async fn append_from(
        self: &Arc<Self>,
        first_ordinal: Option<u64>,
        append: Append,
    ) -> Result<Appended, AppendError> {
        let append = append.pack().map_err(|_| AppendError::TooLarge)?;
        let bytes = append.records.bytes().len();
        self.admit(match first_ordinal {
            Some(_) => self.shared.store.admits_state(bytes),
            None => self.shared.store.admits(bytes),
        })?;
        self.group.append(append, first_ordinal).await
    }

    /// The store must refuse before an append gets a position in the log. A later refusal would leave a gap.
    fn admit(self: &Arc<Self>, by_store: Result<(), StoreError>) -> Result<(), AppendError> {
        self.check_not_resigned()?;
        self.check_room()?;
        Ok(by_store.map_err(|error| Failure::Log(LogError::Store(error)))?)
    }

    /// The records that earlier attempts of a call have stored. Waits for their pending appends, and rejects later ones.
    pub async fn find_call(
        self: &Arc<Self>,
        attempt: CallAttempt,
    ) -> Result<Vec<StoredRun>, AppendError> {
        self.check_not_resigned()?;
        self.group.fence_call(attempt).await?;
        // A deposed leader would miss what its successor has stored.
        match self.group.read_index().confirm().await {
            Ok(()) => {}
            Err(LogError::NotLeader { leader }) => return Err(AppendError::NotLeader { leader }),
            Err(error) => return Err(AppendError::Unavailable(error.to_string())),
        }
        let journal = self.group.journal();
        let now = self.shared.clock.now();
        let found = journal.with_shard(|shard| shard.recent.calls.find(attempt.call, now));
        found.ok_or_else(|| Failure::OutcomeUnknown.into())
    }

    /// Closes the shard: no record follows. Idempotent.
    pub async fn close(
        self: &Arc<Self>,
        epoch: u64,
        children: Vec<ShardId>,
    ) -> Result<ShardSummary, ControlError> {
        self.control(Control::Close { epoch, children }).await
    }

    /// Opens a child of closed shards for records. No record gets an arrival time before `floor`, the last arrival in
    /// the parents. Idempotent.
    pub async fn activate(
        self: &Arc<Self>,
        epoch: u64,
        floor: Timestamp,
    ) -> Result<ShardSummary, ControlError> {
        self.control(Control::Activate { epoch, floor }).await
    }

    async fn control(self: &Arc<Self>, command: Control) -> Result<ShardSummary, ControlError> {
        self.check_not_resigned()?;
        self.group.control(command).await
    }

    /// Takes the next step towards the desired replicas. Fails if this replica does not lead. Returns whether the
    /// change is complete.
    pub async fn change_replicas(
        self: &Arc<Self>,
        wanted: &[ReplicaId],
    ) -> Result<bool, ControlError> {
        self.check_not_resigned()?;
        let in_bucket = Box::pin(async { self.shared.tier.get()?.not_to_copy(&self.group).await });
        Ok(self
            .group
            .membership_change()
            .step(wanted, in_bucket)
            .await?)
    }

    /// Transfers leadership to the replica on disk `transfer_target`. Fails if this replica does not lead.
    pub async fn transfer_leadership_to(
        self: &Arc<Self>,
        transfer_target: u64,
    ) -> Result<(), ControlError> {
        self.check_not_resigned()?;
        Ok(self.group.leadership_transfer().to(transfer_target).await?)
    }

    /// Reads records, starting at `from`.
    ///
    /// Damaged entries are replaced with another replica's copy, if there is one.
    pub async fn read(&self, from: ReadFrom, limits: ReadLimits) -> Result<ReadBatch, ReadError> {
        self.read_with(from, limits, SlowRead::Wait).await
    }

    pub(crate) async fn read_with(
        &self,
        from: ReadFrom,
        limits: ReadLimits,
        if_slow: SlowRead,
    ) -> Result<ReadBatch, ReadError> {
        self.group.note_reader();
        let resume = self.locate(from).await?;
        let mut attempts = RepairAttempts::default();
        loop {
            match tier::read(&self.shared, self.journal(), resume, limits, if_slow).await {
                Err(ReadError::Log(error))
                    if self
                        .group
                        .repair()
                        .repair_after(&error, &mut attempts)
                        .await => {}
                read => return read.inspect_err(|error| self.note_failed_read(error)),
            }
        }
    }

    /// Resolves a starting point to a log position.
    pub async fn locate(&self, from: ReadFrom) -> Result<Resume, ReadError> {
        self.load_for_reading().await?;
        let mut attempts = RepairAttempts::default();
        loop {
            match tier::locate(&self.shared, self.journal(), from).await {
                Err(ReadError::Log(error))
                    if self
                        .group
                        .repair()
                        .repair_after(&error, &mut attempts)
                        .await => {}
                located => {
                    let resume = located.inspect_err(|error| self.note_failed_read(error))?;
                    return self.expiry.skip(&self.group, &self.shared, resume).await;
                }
            }
        }
    }

    fn note_failed_read(&self, error: &ReadError) {
        if let ReadError::Log(error) = error {
            self.shared.faults.note_failed_read(self.uid(), error);
        }
    }

    /// Counts the records from `next_ordinal` on that are not trimmed.
    pub async fn unread(&self, next_ordinal: u64) -> Result<Unread, ReadError> {
        self.load_for_reading().await?;
        tier::unread(&self.shared, self.journal(), next_ordinal).await
    }

    /// The first use of a shard loads its state from disk.
    pub async fn high_watermark(&self) -> Result<HighWatermark, ReadError> {
        self.load_for_reading().await?;
        Ok(self
            .group
            .journal()
            .high_watermark()
            .ok_or(LogError::Reloading)?)
    }

    /// Fails with [`NotLeader`](LogError::NotLeader) where another replica is known to lead, or this one gives way.
    pub fn check_leading(&self) -> Result<(), ReadError> {
        let leadership = self.group.leadership();
        match leadership.other_leader() {
            None if !leadership.gives_way() => Ok(()),
            leader => Err(LogError::NotLeader { leader }.into()),
        }
    }

    /// Confirms that everything acknowledged before this call is readable here. Otherwise fails with
    /// [`NotLeader`](LogError::NotLeader). Records that were read before the confirmation are valid as well.
    pub async fn confirm_current(&self) -> Result<(), ReadError> {
        self.load().await?;
        Ok(self.group.read_index().confirm().await?)
    }

    /// The first use of a shard loads its state from disk.
    pub async fn summary(&self) -> Result<ShardSummary, ReadError> {
        self.load().await?;
        let summary = self.group.journal().with_shard(ShardSummary::of);
        Ok(summary.ok_or(LogError::Reloading)?)
    }

    /// Whether the log, including its uncommitted part, has nothing but the bootstrap and leadership entries.
    pub async fn is_unused(&self) -> Result<bool, ReadError> {
        self.load().await?;
        Ok(self.group.journal().is_unused())
    }

    /// Returns a waiter for new records.
    pub async fn tail(self: &Arc<Self>) -> Result<Tail, ReadError> {
        self.group.note_reader();
        self.load().await?;
        Ok(Tail::new(self.clone()))
    }

    /// Whether a record is left that is not trimmed.
    pub async fn has_records(&self) -> Result<bool, ReadError> {
        self.load().await?;
        // In this order, because entries move from the log to the cold range.
        let is_local = locate::has_records(self.group.journal()).await?;
        let is_cold = self.journal().with(|state| state.cold.is_some());
        Ok(is_local || is_cold.ok_or(LogError::Reloading)?)
    }

    /// Trims log entries whose records arrived before `before`, and looks at about `reads_max` of them.
    pub async fn trim(&self, before: Timestamp, reads_max: u64) -> Result<Trimmed, ReadError> {
        self.load().await?;
        if before < Timestamp::MAX && self.expire_cold(before).await? {
            return Ok(Trimmed::default());
        }
        let horizon = trim::Horizon {
            before,
            hidden_end: self.expiry.hidden_end(self.journal()),
            // `Timestamp::MAX` trims a number of entries, whatever their age.
            is_age: before < Timestamp::MAX && self.shared.retention.period(self.uid()).is_some(),
        };
        trim::trim(&self.group, horizon, reads_max).await
    }

    /// Moves the trim horizon of the records in the bucket. Returns whether some have not expired, and so no local one has.
    async fn expire_cold(&self, before: Timestamp) -> Result<bool, LogError> {
        if self.journal().cold_range().is_some() {
            self.group.expire_cold(before).await?;
        }
        // If a wrong clock dated the cold range after the newest entry, ignore the range and let the local entries be trimmed.
        let is_left = self.journal().with(|state| {
            state
                .cold
                .is_some_and(|cold| cold.newest <= state.shard.last_arrival)
        });
        is_left.ok_or(LogError::Reloading)
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    pub async fn load(&self) -> Result<(), LogError> {
        let loaded = self.group.journal().load().await;
        loaded.inspect_err(|error| {
            self.has_load_failed.store(true, Ordering::Relaxed);
            self.shared.faults.note_failed_start(self.uid(), error);
        })
    }

    /// A replica that has diverged sends its readers to the leader. One that has just learnt of a purge carries it out.
    async fn load_for_reading(&self) -> Result<(), LogError> {
        self.load().await?;
        if self.journal().divergence().is_some() {
            let leader = self.group.leadership().other_leader();
            return Err(LogError::NotLeader { leader });
        }
        if self.has_purged_entries() {
            // Damage to a purged entry must not fail the readers of later ones. Gateways still skip the purged records.
            let _ = Box::pin(self.trim_before(self.journal().shard_start())).await;
        }
        Ok(())
    }

    /// Whether [`Self::load`] has ever failed.
    pub(crate) fn has_load_failed(&self) -> bool {
        self.has_load_failed.load(Ordering::Relaxed)
    }

    pub fn journal(&self) -> &Arc<Journal> {
        self.group.journal()
    }

    pub fn group(&self) -> &Arc<Group> {
        &self.group
    }

    /// Deletes the shard and all its data. Returns after the disk space is freed, because users delete streams to make room
    /// on a full disk.
    pub async fn destroy(self: &Arc<Self>) -> Result<(), LogError> {
        self.group.destroy().await?;
        let store = Arc::clone(self.group.journal().store());
        let release = move || Ok(store.release()?);
        self.group.journal().read_blocking(release).await
    }
}

impl fmt::Debug for ShardHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardHandle")
            .field("uid", &self.uid())
            .finish_non_exhaustive()
    }
}
