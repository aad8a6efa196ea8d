//! Reads every log entry on the disk from time to time, to find damaged entries while another replica still has an
//! intact copy.
//!
//! Scans the disk, not the shards, and so also finds entries that no consumer reads. The caller controls the pace.
//!
//! It also compares the last entry of each step, of each leader and of each log with the other replicas. A header has the checksum
//! of its records and the number of all earlier ones, and logs that have diverged stay different at least until the leader changes.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use anabranch_domain::ShardUid;
use anabranch_raft::RepairOutcome;
use anabranch_store::entry::{Entry, Position};
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, KeyRange, LogError, Order, StoreError, run_blocking};
use futures_util::future::BoxFuture;

use crate::ShardRegistry;
use crate::health::faults::Difference;
use crate::health::start_check::try_keys;

/// A step ends after the disk has read this many bytes.
const STEP_BYTES_ENOUGH: usize = 1 << 20;
/// The disk reads whole pages, and the entries of a shard lie between those of others. So an entry costs on average a page more
/// than its size.
const PAGE_BYTES: usize = 4 << 10;

/// Result of one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scrubbed {
    /// The size of the entries.
    pub bytes: u64,
    /// An estimate of what the disk has read for them.
    pub disk_bytes: u64,
    /// Damaged entries that could not be replaced from another replica.
    pub lost: u64,
    /// True at the end of the disk. The next step starts over.
    pub is_complete: bool,
}

/// Scans all logs on the disk, one step at a time.
#[derive(Debug)]
pub struct Scrubber {
    registry: Arc<ShardRegistry>,
    /// Start of the next step. `None` is the start of the disk.
    next_key: Option<LogKey>,
    /// The shards in which this round has found a difference from the other replicas.
    different: BTreeSet<ShardUid>,
}

struct Scan {
    end: ScanEnd,
    bytes: u64,
    disk_bytes: u64,
    /// The entries to compare with the other replicas.
    samples: Vec<LogKey>,
}

/// Why a scan ended.
enum ScanEnd {
    EndOfDisk,
    StepComplete(LogKey),
    Damaged(LogKey),
}

impl Scrubber {
    /// Scans the logs on `registry`'s disk.
    pub fn new(registry: Arc<ShardRegistry>) -> Self {
        Self {
            registry,
            next_key: None,
            different: BTreeSet::new(),
        }
    }

    /// Scans about 1 MiB, or up to a damaged entry, which it then repairs. Fails if the disk fails.
    pub fn step(&mut self) -> BoxFuture<'_, Result<Scrubbed, LogError>> {
        Box::pin(async move {
            let scrubbed = self.try_step().await;
            self.registry.faults().note_scrub(scrubbed.as_ref().err());
            scrubbed
        })
    }

    async fn try_step(&mut self) -> Result<Scrubbed, LogError> {
        let registry = Arc::clone(&self.registry);
        let next_key = self.next_key;
        let scanned = run_blocking(&**self.registry.store(), move || scan(&registry, next_key));
        let Scan {
            end,
            bytes,
            disk_bytes,
            samples,
        } = scanned.await??;
        for key in samples {
            self.compare(key).await;
        }
        let mut scrubbed = Scrubbed {
            bytes,
            disk_bytes,
            ..Scrubbed::default()
        };
        match end {
            ScanEnd::EndOfDisk => {
                self.next_key = None;
                scrubbed.is_complete = true;
            }
            ScanEnd::StepComplete(next) => self.next_key = Some(next),
            ScanEnd::Damaged(key) => {
                let repaired = match self.registry.repair(key).await {
                    // The end of the log is unreadable as well. `Elections::lead_leaderless_shards` repairs that first.
                    Err(error) if error.damaged_entry().is_some() => Some(RepairOutcome::Lost),
                    repaired => repaired?,
                };
                scrubbed.lost = u64::from(matches!(repaired, None | Some(RepairOutcome::Lost)));
                if scrubbed.lost > 0 {
                    let faults = self.registry.faults();
                    faults.note_failed_read(key.shard, &lost(key));
                }
                self.next_key = match repaired {
                    // There may be nothing readable after this entry, because a damaged block hides where the log ends.
                    None | Some(RepairOutcome::NoEntry) => after(key.shard),
                    Some(_) => Some(LogKey::new(key.shard, key.index.saturating_add(1))),
                };
                scrubbed.is_complete = self.next_key.is_none();
            }
        }
        if scrubbed.is_complete {
            let different = std::mem::take(&mut self.different);
            self.registry.faults().keep_differences(&different);
        }
        Ok(scrubbed)
    }

    async fn compare(&mut self, key: LogKey) {
        let shard = self.registry.get(key.shard);
        let Some(shard) = shard.filter(|_| !self.different.contains(&key.shard)) else {
            return;
        };
        let rewinds = shard.journal().rewinds();
        if shard.group().differs_from_others(key.index).await {
            let index = key.index;
            tracing::error!(shard = %key.shard, index, "log differs from that of the other replicas");
            self.different.insert(key.shard);
            let difference = Difference { index, rewinds };
            self.registry
                .faults()
                .note_difference(key.shard, difference);
        }
    }
}

/// Scans entries, starting at `next_key`. Blocks.
fn scan(registry: &ShardRegistry, next_key: Option<LogKey>) -> Result<Scan, LogError> {
    let store = registry.store();
    let range = match next_key {
        Some(key) => KeyRange::new(key.encode(), KeyRange::prefix([]).end()),
        None => KeyRange::prefix([]),
    };
    let mut previous = None::<LogKey>;
    let mut bytes = 0;
    let mut disk_bytes = 0;
    let mut end = None::<ScanEnd>;
    let mut samples = Vec::new();
    let mut last_position = Position::default();
    let scanned = store.scan(Family::Log, &range, Order::Forward, &mut |key, value| {
        let Ok(key) = LogKey::decode(key) else {
            return ControlFlow::Continue(());
        };
        let next = |key: LogKey| LogKey::new(key.shard, key.index.saturating_add(1));
        let missing = previous
            .filter(|previous| previous.shard == key.shard)
            .map(next)
            .filter(|expected| *expected != key);
        if let Some(missing) = missing {
            end = Some(ScanEnd::Damaged(missing));
            return ControlFlow::Break(());
        }
        bytes += value.len();
        disk_bytes += value.len() + PAGE_BYTES;
        let Ok(entry) = Entry::decode(key, &value) else {
            end = Some(ScanEnd::Damaged(key));
            return ControlFlow::Break(());
        };
        try_keys(registry, &entry);
        let position = entry.envelope().position;
        let has_same_leader =
            position.term == last_position.term && position.leader == last_position.leader;
        samples.extend(previous.filter(|previous| previous.shard != key.shard || !has_same_leader));
        last_position = position;
        previous = Some(key);
        if disk_bytes >= STEP_BYTES_ENOUGH {
            end = Some(ScanEnd::StepComplete(next(key)));
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    });
    samples.extend(previous);
    let end = match scanned.map_err(LogError::Store) {
        Ok(()) => end.unwrap_or(ScanEnd::EndOfDisk),
        Err(error) => ScanEnd::Damaged(error.damaged_entry().ok_or(error)?),
    };
    Ok(Scan {
        end,
        bytes: bytes as u64,
        disk_bytes: disk_bytes as u64,
        samples,
    })
}

fn lost(entry: LogKey) -> LogError {
    LogError::Store(StoreError::Corrupt {
        doing: "check an entry",
        family: Family::Log,
        entry: Some(entry),
        detail: "no intact copy was found".into(),
    })
}

/// The first key after the log of `shard`.
fn after(shard: ShardUid) -> Option<LogKey> {
    let next = shard.to_bits().checked_add(1)?;
    Some(LogKey::new(ShardUid::from_bits(next), 0))
}
