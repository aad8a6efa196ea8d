//! Serves reads from the bucket or from the local log, depending on where the requested entries are.
//!
//! The functions that read the local log treat everything before it as expired. So their result is valid only if no entry that
//! they may have needed has moved to the bucket meanwhile. Otherwise the functions here start again.

use std::sync::Arc;
use std::time::Duration;

use anabranch_bucket::BucketError;
use anabranch_raft::Journal;
use anabranch_shard_api::{ReadBatch, ReadError, ReadFrom, ReadLimits, Resume, Unread};
use anabranch_store::LogError;
use tokio::time::timeout;

use super::TierError;
use super::cold::{Boundary, Cold};
use crate::pod::shared::Shared;
use crate::read::{self as local_read, locate as local_locate};

/// How long a polling read waits for the bucket. It is less than a gateway waits for a replica.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long all other reads wait for the bucket.
const TIMEOUT: Duration = Duration::from_secs(10);

/// What a read does if the bucket is slow. The download continues in both cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SlowRead {
    /// It returns no records and the same position.
    Poll,
    /// The read waits longer, and then fails. For callers that would interpret an empty batch as an expired record.
    Wait,
}

/// Fails in a process without a bucket.
fn cold<'a>(
    shared: &'a Shared,
    journal: &'a Journal,
    boundary: Boundary,
) -> Result<Cold<'a>, ReadError> {
    let tier = shared.tier.get().ok_or_else(|| {
        let text =
            "only the bucket has these records, and this process runs without --object-store";
        ReadError::Unavailable(text.to_owned())
    })?;
    Ok(Cold {
        tier,
        downloads: &tier.downloads,
        journal,
        boundary,
    })
}

fn too_slow() -> ReadError {
    ReadError::Unavailable(format!(
        "the bucket did not respond in {} s",
        TIMEOUT.as_secs()
    ))
}

/// Where the local log starts, if a cold range precedes it.
fn cold_end(journal: &Journal) -> Result<Option<u64>, LogError> {
    let end = journal.with(|state| state.cold.map(|_| state.first_index()));
    end.ok_or(LogError::Reloading)
}

/// Reads one batch from `resume` on, from the bucket or from the local log. `journal` must be loaded.
pub(crate) async fn read(
    shared: &Shared,
    journal: &Arc<Journal>,
    mut resume: Resume,
    limits: ReadLimits,
    if_slow: SlowRead,
) -> Result<ReadBatch, ReadError> {
    let keys = shared.keys();
    let is_cold = |resume: Resume| Ok::<_, LogError>(cold_end(journal)? > Some(resume.log_index));
    loop {
        if is_cold(resume)?
            && let Some(boundary) = Boundary::of(journal).await?
        {
            if boundary.has(resume) {
                let mut batch = ReadBatch::new(resume, boundary.high_watermark);
                let cold = cold(shared, journal, boundary)?;
                let limit = match if_slow {
                    SlowRead::Poll => POLL_TIMEOUT,
                    SlowRead::Wait => TIMEOUT,
                };
                let read = timeout(limit, Box::pin(cold.read(&keys, &limits, &mut batch))).await;
                match read {
                    // The records that were read are valid. If there was an error, the next read meets it again.
                    _ if batch.first().is_some() => return Ok(batch),
                    Err(_) if if_slow == SlowRead::Wait => return Err(too_slow()),
                    Ok(Err(TierError::Bucket(BucketError::Missing { .. })))
                        if cold.has_start_moved() =>
                    {
                        continue;
                    }
                    Ok(Err(error)) => return Err(error.into()),
                    _ if boundary.has(batch.next) => {
                        // The bucket was too slow. The lag of an empty batch is computed from this time, and the reader is at
                        // least as far behind as the end of the cold range.
                        let last_arrival = &mut batch.high_watermark.last_arrival;
                        *last_arrival = boundary.range.newest.min(*last_arrival);
                        return Ok(batch);
                    }
                    _ => resume = batch.next,
                }
            }
            resume.log_index = resume.log_index.max(boundary.local.log_index);
        }
        // Lease tables, queues and searches make many reads in a row, and must not wait behind the backlogs of consumers each time.
        let turns = (if_slow == SlowRead::Poll).then_some(&shared.disk_turns);
        let read = local_read::read(journal, &keys, turns, resume, limits).await;
        if !is_cold(resume)? {
            return read;
        }
    }
}

/// Resolves a starting point to a log position.
///
/// Only a search by time or past damage asks the bucket. Other positions in the cold range are hints, which the read corrects.
pub(crate) async fn locate(
    shared: &Shared,
    journal: &Arc<Journal>,
    from: ReadFrom,
) -> Result<Resume, ReadError> {
    if matches!(from, ReadFrom::Resume(_) | ReadFrom::Latest) {
        return local_locate::locate(journal, from).await;
    }
    loop {
        let boundary = Boundary::of(journal).await?;
        match (boundary, from) {
            (Some(boundary), ReadFrom::TrimHorizon) => return Ok(boundary.start()),
            (Some(boundary), ReadFrom::Ordinal(ordinal)) if ordinal < boundary.local.ordinal => {
                return Ok(Resume {
                    ordinal,
                    ..boundary.start()
                });
            }
            (Some(boundary), ReadFrom::AfterDamage(ordinal))
                if ordinal < boundary.local.ordinal =>
            {
                let cold = cold(shared, journal, boundary)?;
                let found = timeout(TIMEOUT, Box::pin(cold.next_block(ordinal))).await;
                return Ok(found.map_err(|_| too_slow())?.map_err(TierError::from)?);
            }
            (Some(boundary), ReadFrom::Timestamp(time))
                if time <= boundary.range.expired_before =>
            {
                return Ok(boundary.start());
            }
            _ => {}
        }
        let located = local_locate::locate(journal, from).await;
        let end = cold_end(journal)?;
        if end.is_some() && end != boundary.map(|it| it.local.log_index) {
            continue;
        }
        let located = located?;
        if let (Some(boundary), ReadFrom::Timestamp(time)) = (boundary, from)
            && located.log_index <= boundary.local.log_index
            && time <= boundary.range.newest
        {
            let cold = cold(shared, journal, boundary)?;
            let found = timeout(TIMEOUT, Box::pin(cold.at_time(time))).await;
            return match found.map_err(|_| too_slow())? {
                Err(BucketError::Missing { .. }) if cold.has_start_moved() => continue,
                found => Ok(found.map_err(TierError::from)?.unwrap_or(located)),
            };
        }
        return Ok(located);
    }
}

/// Counts the unexpired records from `next_ordinal` on.
pub(crate) async fn unread(
    shared: &Shared,
    journal: &Arc<Journal>,
    next_ordinal: u64,
) -> Result<Unread, ReadError> {
    loop {
        let boundary = Boundary::of(journal).await?;
        if let Some(boundary) = boundary.filter(|it| next_ordinal < it.local.ordinal) {
            let cold = cold(shared, journal, boundary)?;
            let found = timeout(TIMEOUT, Box::pin(cold.first_header(next_ordinal))).await;
            let header = match found.map_err(|_| too_slow())? {
                Err(TierError::Bucket(BucketError::Missing { .. })) if cold.has_start_moved() => {
                    continue;
                }
                found => found?,
            };
            if let Some(header) = header {
                let first = header.first_ordinal.max(next_ordinal);
                let records = boundary.high_watermark.next_ordinal.saturating_sub(first);
                return Ok(local_locate::unread_at(
                    journal,
                    &header,
                    next_ordinal,
                    records,
                ));
            }
        }
        let unread = local_locate::unread(journal, next_ordinal).await;
        let end = cold_end(journal)?;
        if end.is_none() || end == boundary.map(|it| it.local.log_index) {
            return unread;
        }
    }
}
