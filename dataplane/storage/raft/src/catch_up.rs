//! Reads what a lagging follower needs and memory no longer has: old entries, or the snapshot before them.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use anabranch_store::entry::Entry;
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, LogError, Order};
use tokio::sync::OwnedSemaphorePermit;

use crate::log_state::LogState;
use crate::repair::LogRepair;
use crate::throttle::budget::{FollowerReads, Permit};
use crate::{FollowerThrottle, Journal, RepairAttempts, ShardSnapshot, recovery};

/// A message to a follower takes no more entries once it has this size, or this many.
pub(crate) const MESSAGE_TARGET_BYTES: usize = 2 << 20;
const MESSAGE_ENTRIES_MAX: usize = 512;

/// The size of one message to a follower.
#[derive(Debug, Default)]
pub(crate) struct MessageSize {
    entries: usize,
    bytes: usize,
}

impl MessageSize {
    pub(crate) fn add(&mut self, entry: &Entry) {
        self.entries += 1;
        self.bytes += entry.payload().len();
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= MESSAGE_TARGET_BYTES || self.entries >= MESSAGE_ENTRIES_MAX
    }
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
    pub(crate) async fn read(
        &self,
        index: u64,
        reads: Option<FollowerReads>,
    ) -> Option<(Vec<Entry>, FollowerReads, OwnedSemaphorePermit)> {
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
                read_message(&journal, index..end.ok_or(LogError::Reloading)?)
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
            reads.charge(entries.iter().map(|it| it.payload().len() as u64).sum());
        }
        Some((entries, reads, memory))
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

/// Reads the first of `indexes` from disk, and as many of the next as one message takes. None if the first is trimmed. Blocks.
pub(crate) fn read_message(journal: &Journal, indexes: Range<u64>) -> Result<Vec<Entry>, LogError> {
    if indexes.is_empty() {
        return Ok(Vec::new());
    }
    let mut entries = Vec::new();
    let mut size = MessageSize::default();
    let mut failure = None;
    let range = LogKey::between(journal.shard(), indexes.start, indexes.end);
    let mut visit = |key: &[u8], value| match recovery::decode(key, &value) {
        Ok(entry) if entry.key().index == indexes.start + entries.len() as u64 => {
            size.add(&entry);
            entries.push(entry);
            if size.is_full() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        }
        other => {
            failure = other.err();
            ControlFlow::Break(())
        }
    };
    let scanned = journal
        .store()
        .scan(Family::Log, &range, Order::Forward, &mut visit);
    if entries.is_empty() {
        // What is wrong with a later entry shows when it is the first.
        scanned?;
        failure.map_or(Ok(()), Err)?;
        journal.check_trimmed(indexes.start)?;
    }
    Ok(entries)
}
