//! Audits a cold range: lists the bucket to check that none of its chunks is missing. The leader audits each shard once a day.

use std::sync::Arc;
use std::time::Duration;

use anabranch_bucket::CHUNKS_PAGE;
use anabranch_domain::tiering::covered_end;
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_raft::Journal;

use super::cold::{Boundary, Cold, missing};
use super::{Tier, TierError};
use crate::metrics::Role;

/// How far the trim horizon moves before the leader looks for expired chunks again. Each listing costs money, and nothing
/// depends on a short interval: readers find the start of a range themselves, and restore points take the leader's.
const EXPIRY_INTERVAL: Duration = Duration::from_hours(6);
const AUDIT_INTERVAL: Duration = Duration::from_hours(24);

/// When the next audit of a shard is due. An earlier time compares as less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AuditDue {
    /// A finding has ended, and may have hidden another missing chunk. Followers and archived shards run this audit too.
    Immediately,
    /// The daily audit, which only the leader runs.
    At(Timestamp),
}

impl AuditDue {
    /// The inverse of [`Self::time`].
    pub(super) fn at(time: Timestamp) -> Self {
        if time == Timestamp::EPOCH {
            Self::Immediately
        } else {
            Self::At(time)
        }
    }

    /// The form in which it is stored.
    pub(super) fn time(self) -> Timestamp {
        match self {
            Self::Immediately => Timestamp::EPOCH,
            Self::At(time) => time,
        }
    }
}

/// How far the checks of one shard have got.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Audit {
    /// The trim horizon at the last scan for expired chunks.
    expired_before: Timestamp,
    /// Where the running audit continues.
    next_index: Option<u64>,
}

impl Audit {
    pub(super) const fn is_running(&self) -> bool {
        self.next_index.is_some()
    }
}

/// The time of the next daily audit. Each shard has a fixed time of day, so that restarts do not postpone its audit.
fn next_audit(shard: ShardUid, now: Timestamp) -> Timestamp {
    let day = AUDIT_INTERVAL.as_millis();
    let passed = (shard.to_bits() % day + u128::from(now.as_millis())) % day;
    let left = u64::try_from(day - passed).expect("at most a day");
    now.plus(Duration::from_millis(left))
}

impl Tier {
    /// Checks one listing if an audit is running or due. Otherwise the leader looks for expired chunks from time to time.
    pub(super) async fn audit(
        &self,
        journal: &Arc<Journal>,
        now: Timestamp,
        role: Role,
        audit: &mut Audit,
    ) -> Result<(), TierError> {
        let Some(range) = journal.cold_range() else {
            return Ok(());
        };
        let shard = journal.shard();
        let next_daily = AuditDue::at(next_audit(shard, now));

        // The previous leader may have known of a missing chunk, so a shard without a schedule is audited now. A short cold range
        // can wait, because the checks of the backup cover it.
        let cold_entries = journal
            .visible()
            .map_or(0, |local| local.start.saturating_sub(range.start_index));
        let if_unscheduled = if cold_entries > CHUNKS_PAGE as u64 {
            AuditDue::at(now)
        } else {
            next_daily
        };

        let due = {
            let mut state = self.state.lock();
            let scheduled = state.audits.get(&shard).copied();
            match role {
                Role::Leader => {
                    // A time from a clock that was ahead must not postpone the audit.
                    let due = scheduled.unwrap_or(if_unscheduled).min(next_daily);
                    state.schedule_audit(shard, due);
                    Some(due)
                }
                Role::Follower => scheduled.filter(|due| *due == AuditDue::Immediately),
            }
        };

        if audit.is_running() || due.is_some_and(|due| due.time() <= now) {
            let listing = self
                .check_listing(journal, audit.next_index.unwrap_or(0))
                .await?;
            audit.next_index = match listing {
                Listing::ContinuesAt(index) => Some(index),
                Listing::Complete => None,
                Listing::Lacks(index) => {
                    self.note_unreadable(shard, index, &missing(shard, index));
                    None
                }
            };
            if audit.next_index.is_none() {
                self.state.lock().schedule_audit(shard, next_daily);
            }
        } else if role == Role::Leader
            && audit.expired_before.plus(EXPIRY_INTERVAL) <= range.expired_before
        {
            self.pass_expired(journal).await?;
            audit.expired_before = range.expired_before;
        }
        Ok(())
    }

    /// Moves the start of the cold range past its expired chunks. Returns what is left of the range.
    pub(super) async fn pass_expired(
        &self,
        journal: &Arc<Journal>,
    ) -> Result<Option<Boundary>, TierError> {
        if let Some(boundary) = Boundary::of(journal).await? {
            let cold = Cold {
                tier: self,
                downloads: &self.downloads,
                journal,
                boundary,
            };
            cold.pass_expired_chunks().await?;
        }
        Ok(Boundary::of(journal).await?)
    }

    /// Checks one listing of the cold range, from `index` or from its start.
    pub(super) async fn check_listing(
        &self,
        journal: &Arc<Journal>,
        index: u64,
    ) -> Result<Listing, TierError> {
        let Some(boundary) = self.pass_expired(journal).await? else {
            return Ok(Listing::Complete);
        };
        let Boundary { range, local, .. } = boundary;
        let cold = Cold {
            tier: self,
            downloads: &self.downloads,
            journal,
            boundary,
        };
        let from = index.max(range.start_index);
        let chunks = self
            .bucket
            .whole_chunks(journal.shard(), from, CHUNKS_PAGE)
            .await?;
        let end = covered_end(&chunks, from);
        self.note_listed(journal.shard(), from..end);

        // Entries without records at the end of the range may have no chunk.
        let has_all_records = chunks
            .iter()
            .any(|chunk| chunk.end_index == end && chunk.next_ordinal >= local.ordinal);
        Ok(if end >= local.log_index || has_all_records {
            Listing::Complete
        } else if end > from || cold.pass_deleted(end).await? {
            Listing::ContinuesAt(end)
        } else {
            Listing::Lacks(end)
        })
    }

    /// Checks all listings of the cold range. A missing chunk is an error, and becomes a finding.
    pub(super) async fn check_whole_listing(
        &self,
        journal: &Arc<Journal>,
    ) -> Result<(), TierError> {
        let mut index = 0;
        loop {
            match self.check_listing(journal, index).await? {
                Listing::ContinuesAt(next) => index = next,
                Listing::Complete => return Ok(()),
                Listing::Lacks(index) => {
                    let error = missing(journal.shard(), index);
                    self.note_unreadable(journal.shard(), index, &error);
                    return Err(error.into());
                }
            }
        }
    }
}

/// What one listing shows about a cold range.
pub(super) enum Listing {
    /// The chunks reach the end of the range.
    Complete,
    /// The chunks have all entries before this index. The next listing starts there.
    ContinuesAt(u64),
    /// No chunk has the entry with this index.
    Lacks(u64),
}
