//! Reads from disk what a lagging follower needs: entries that are no longer in memory, or the snapshot that precedes the log.

use std::sync::Arc;

use anabranch_store::LogError;
use anabranch_store::entry::{Entry, Position};
use tokio::sync::OwnedSemaphorePermit;

use crate::core::log_state::LogState;
use crate::group::repair::LogRepair;
use crate::group::throttle::budget::{FollowerReads, Permit};
use crate::values::leader_history::LeaderHistory;
use crate::{FollowerThrottle, Journal, RepairAttempts, ShardSnapshot};

/// The entries of one message to a lagging follower.
pub(crate) struct Fetched {
    pub entries: Vec<Entry>,
    /// The follower's state in the throttle, for the next read.
    pub reads: FollowerReads,
    /// The message's share of the memory for catching up.
    pub memory: OwnedSemaphorePermit,
}

#[derive(Clone, Debug)]
pub(crate) struct CatchUp {
    pub journal: Arc<Journal>,
    pub repair: LogRepair,
    pub throttle: Arc<FollowerThrottle>,
}

impl CatchUp {
    /// Reads the entries of one message from `index` on, at the rate of the follower throttle, and repairs damaged ones. There
    /// are none if that entry is trimmed or in memory. `None` if it is unreadable.
    pub(crate) async fn read(&self, index: u64, reads: Option<FollowerReads>) -> Option<Fetched> {
        let mut reads = reads.unwrap_or_else(|| FollowerReads::new(self.throttle.clone()));
        let permit = if index < self.journal.tail_start()? {
            reads.acquire(&self.journal).await
        } else {
            Permit::Free
        };
        let memory = self.throttle.reserve_message().await;
        let mut attempts = RepairAttempts::default();
        let entries = loop {
            let journal = self.journal.clone();
            let read = move || {
                let end = journal.with(LogState::tail_start);
                journal.read_message(index..end.ok_or(LogError::Reloading)?)
            };
            match self.journal.read_blocking(read).await {
                Ok(entries) => break entries,
                Err(error) if self.repair.repair_after(&error, &mut attempts).await => {}
                Err(error) => {
                    let shard = self.journal.shard();
                    tracing::debug!(%shard, index, %error, "failed to read entries for a follower");
                    return None;
                }
            }
        };
        if permit == Permit::Charged {
            reads.charge(
                entries
                    .iter()
                    .map(|entry| entry.payload().len() as u64)
                    .sum(),
            );
        }
        Some(Fetched {
            entries,
            reads,
            memory,
        })
    }

    /// The leaders of the entries through `purged`. `None` if the disk fails.
    pub(crate) async fn history(&self, purged: Position) -> Option<LeaderHistory> {
        let journal = self.journal.clone();
        let read = move || LeaderHistory::read(&**journal.store(), journal.shard(), purged);
        self.journal.read_blocking(read).await.ok()
    }

    /// The snapshot at the start of the log. `None` if the entry after it is unreadable.
    pub(crate) async fn snapshot(&self) -> Option<ShardSnapshot> {
        let mut attempts = RepairAttempts::default();
        loop {
            let journal = self.journal.clone();
            let read = self
                .journal
                .read_blocking(move || journal.trimmed_snapshot());
            match read.await {
                Err(error) if self.repair.repair_after(&error, &mut attempts).await => {}
                snapshot => return snapshot.ok().flatten(),
            }
        }
    }
}
