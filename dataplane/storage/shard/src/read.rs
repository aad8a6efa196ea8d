//! Reads records: from memory near the end of the log, and otherwise from disk. Never returns entries past the last
//! applied one.

pub(crate) mod locate;

use std::ops::ControlFlow;
use std::sync::Arc;

use anabranch_raft::Journal;
use anabranch_shard_api::{ReadBatch, ReadError, ReadFrom, ReadLimits, Resume};
use anabranch_store::entry::{Entry, KeyRing};
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, LogError, Order};

use crate::pod::disk_turns::{DiskTurns, Turn};

/// `journal` must be loaded. Without `turns`, the read does not wait for other readers.
pub(crate) async fn read(
    journal: &Arc<Journal>,
    keys: &Arc<KeyRing>,
    turns: Option<&DiskTurns>,
    resume: Resume,
    limits: ReadLimits,
) -> Result<ReadBatch, ReadError> {
    let high_watermark = journal.high_watermark().ok_or(LogError::Reloading)?;
    let resume = past_trimmed(journal, resume).await?;
    let mut batch = ReadBatch::new(resume, high_watermark);
    let is_full = read_memory(journal, keys, &limits, &mut batch)?;
    if !is_full && batch.next.log_index < high_watermark.end_index {
        let turn = match turns {
            Some(turns) => turns.take(limits.records_max).await,
            None => Turn::immediate(),
        };
        let log = journal.clone();
        let keys = keys.clone();
        let whole = journal.read_blocking(move || {
            // First the entries on disk, then the tail again, because the disk read may have reached it.
            if !read_disk(&log, &keys, &limits, &turn, &mut batch)? {
                read_memory(&log, &keys, &limits, &mut batch)?;
            }
            Ok(batch)
        });
        return whole.await;
    }
    Ok(batch)
}

/// Moves `resume` forward past trimmed entries. A read skips nothing else, whatever any clock shows.
pub(crate) async fn past_trimmed(
    journal: &Arc<Journal>,
    resume: Resume,
) -> Result<Resume, ReadError> {
    if resume.log_index >= journal.visible().ok_or(LogError::Reloading)?.start {
        return Ok(resume);
    }
    let oldest = locate::locate(journal, ReadFrom::TrimHorizon).await?;
    Ok(Resume {
        log_index: oldest.log_index,
        ordinal: resume.ordinal.max(oldest.ordinal),
    })
}

/// Adds entries from memory. Returns whether the batch is full.
fn read_memory(
    journal: &Journal,
    keys: &Arc<KeyRing>,
    limits: &ReadLimits,
    batch: &mut ReadBatch,
) -> Result<bool, LogError> {
    loop {
        let mut entries: Vec<Entry> = Vec::new();
        let mut records = batch.len();
        let mut bytes = batch.stored_bytes();
        // Only clone handles under the journal's lock, and process the records after it.
        journal.visit_tail(
            batch.next.log_index,
            batch.high_watermark.end_index,
            |entry| {
                records += entry.envelope().record_count as usize;
                bytes += entry.payload().len();
                entries.push(entry.clone());
                records < limits.records_max && bytes < limits.bytes_max
            },
        );
        if entries.is_empty() {
            return Ok(false);
        }
        for entry in &entries {
            if !batch.add(entry, limits, keys)? {
                return Ok(true);
            }
        }
    }
}

/// Adds entries from disk, up to the first one in memory. Returns whether the batch is full or the turn is over.
fn read_disk(
    journal: &Journal,
    keys: &Arc<KeyRing>,
    limits: &ReadLimits,
    turn: &Turn,
    batch: &mut ReadBatch,
) -> Result<bool, LogError> {
    // An entry can have many megabytes, so its header decides whether it is read. The scan reports a damaged one.
    if limits.entry_bytes_max < usize::MAX
        && let Ok(Some(header)) = journal.envelope(batch.next.log_index)
        && batch.ends_before(&header, limits)
    {
        return Ok(true);
    }
    let range = LogKey::between(
        journal.shard(),
        batch.next.log_index,
        batch.high_watermark.end_index,
    );
    let mut in_memory = 0;
    let mut is_full = false;
    let mut failed = None;
    journal
        .store()
        .scan(Family::Log, &range, Order::Forward, &mut |key, value| {
            let entry = LogKey::decode(key).map_err(LogError::from).and_then(|key| {
                if key.index > batch.next.log_index {
                    journal.check_trimmed(key.index - 1)?;
                }
                Ok(Entry::decode(key, &value)?)
            });
            match entry.and_then(|entry| Ok(batch.add(&entry, limits, keys)?)) {
                Ok(true) if !turn.is_over(batch.slices().len(), batch.stored_bytes()) => {
                    // Puts need the journal's lock too, so it is not taken for each entry.
                    if batch.next.log_index >= in_memory {
                        in_memory = journal.tail_start().unwrap_or(u64::MAX);
                    }
                    if batch.next.log_index < in_memory {
                        return ControlFlow::Continue(());
                    }
                }
                Ok(_) => is_full = true,
                Err(error) => failed = Some(error),
            }
            ControlFlow::Break(())
        })?;
    failed.map_or(Ok(is_full), Err)
}
