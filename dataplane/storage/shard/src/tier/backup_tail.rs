//! Uploads the tail of each shard for a restore point: the committed entries that are not in a chunk yet.

use std::sync::Arc;

use anabranch_backup::TailWriter;
use anabranch_domain::backup::{BackedUp, Continuity, Loss, TailError, TailReport, TailRequest};
use anabranch_domain::tiering::{Rewind, ShardEnd};
use anabranch_domain::with_causes;
use anabranch_shard_api::ReadError;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};

use crate::{ShardHandle, ShardRegistry};

/// How many shards confirm the end of their log concurrently. Their messages to a peer are batched.
const CONCURRENT_ENDS: usize = 256;
pub(crate) const READ_BYTES: usize = 4 << 20;
/// The largest tail of one shard. More bytes than this outside of chunks mean that the chunk uploads are behind.
const SHARD_BYTES_MAX: usize = 128 << 20;

/// A shard whose end is confirmed, before its entries are uploaded.
struct Confirmed {
    shard: Arc<ShardHandle>,
    /// The bucket already has the entries before this index.
    from: u64,
    /// The first entry that may have encrypted records which the last restore point lacks.
    first_new: u64,
    /// The end of the log. Its `last_checksum` is still that of the entry before `from`.
    end: ShardEnd,
}

/// Confirms the end of each shard of `request`, and uploads through it. A shard that this process does not lead gets an error.
pub fn upload_tail<'a>(
    registry: &'a ShardRegistry,
    pod: &'a str,
    request: &'a TailRequest,
) -> BoxFuture<'a, TailReport> {
    Box::pin(upload_tail_within(registry, pod, request, SHARD_BYTES_MAX))
}

/// A shard that has more than `bytes_max` to upload gets an error.
#[tracing::instrument(name = "upload_tail", skip_all, fields(round = request.round))]
pub(crate) async fn upload_tail_within(
    registry: &ShardRegistry,
    pod: &str,
    request: &TailRequest,
    bytes_max: usize,
) -> TailReport {
    let Some(tier) = registry.tier() else {
        let fail = |known: &BackedUp| (known.uid, Err(format!("{pod} has no bucket").into()));
        return request.shards.iter().map(fail).collect();
    };
    let confirmations: Vec<_> = (request.shards.iter())
        .map(|known| async move { (known, confirm(registry, known, request.round).await) })
        .collect();
    let mut confirmed: Vec<_> = stream::iter(confirmations)
        .buffered(CONCURRENT_ENDS)
        .collect()
        .await;
    // For slow shards, a restore needs the tails of many hours. If their blocks are adjacent, one request reads them all.
    confirmed.sort_by_key(|(known, confirmed)| {
        let next_ordinal = confirmed
            .as_ref()
            .map_or(0, |confirmed| confirmed.end.next_ordinal);
        next_ordinal.saturating_sub(known.span.next_ordinal)
    });
    let mut writer =
        TailWriter::new(tier.bucket(), request, pod).reporting_to(tier.backup_activity());
    let mut report = TailReport::new();
    for (known, confirmed) in confirmed {
        let end = match confirmed {
            Ok(confirmed) => add_entries(confirmed, bytes_max, &mut writer).await,
            Err(error) => Err(error),
        };
        report.push((known.uid, end));
    }
    let mut failed = writer.finish().await;
    let with_upload = |(uid, end)| {
        (
            uid,
            failed.remove(&uid).map_or(end, |error| Err(error.into())),
        )
    };
    report.into_iter().map(with_upload).collect()
}

fn tail_error(error: &ReadError) -> TailError {
    with_causes(error).into()
}

/// Confirms the end of the shard as its leader, compares the log with the last restore point, and finds the first entry that the
/// bucket lacks.
async fn confirm(
    registry: &ShardRegistry,
    known: &BackedUp,
    round: u64,
) -> Result<Confirmed, TailError> {
    let shard = registry
        .known(known.uid)
        .ok_or_else(|| "the pod has no replica of it".to_owned())?;
    let mut end = shard.committed_end().await.map_err(|it| tail_error(&it))?;
    let may_rewind = end.is_closed || known.is_internal;
    // A chunk with a lost entry stops the uploads until a rewind, also if that entry has no records.
    let has_last_entry = (!may_rewind && known.is_unchanged(&end))
        || (shard.has_end_of(&known.span).await).map_err(|it| tail_error(&it))?;
    let mut continuity = known.continuity(&end, has_last_entry);
    // Taking over a bucket accepts the loss of entries, but leaves no span that shows the loss. Without this check, the leader
    // would wait for a restore point, and the restore point would wait for the leader.
    if may_rewind
        && known.span.end_index == 0
        && shard
            .has_lost_chunks()
            .await
            .map_err(|it| tail_error(&it))?
    {
        continuity = Continuity::Rewound;
    }
    let mut backed_up = known.span.end_index;
    let mut rewind = None;
    match continuity {
        Continuity::Continues => {}
        Continuity::Rewound => {
            shard.rechunk().await.map_err(|it| tail_error(&it))?;
            let start_index = end.start_index;
            backed_up = 0;
            rewind = Some(Rewind { round, start_index });
        }
        Continuity::Waits => return Err(Loss::NotAccepted.into()),
        Continuity::Broken => {
            shard.note_lost_entries();
            return Err(Loss::Broken.into());
        }
    }
    if known.resend_from.is_some() || rewind.is_some() {
        shard.forget_chunks();
    }
    let resend_from = known.resend_from.unwrap_or(u64::MAX);
    let mut from = backed_up.min(resend_from).max(end.start_index);
    if from < end.end_index {
        let chunked_end = shard.chunked_end().await.map_err(|it| tail_error(&it))?;
        if chunked_end > from {
            // `chunked_end` also passes entries that have just expired without a chunk, so the start of the log is read again.
            end = shard.committed_end().await.map_err(|it| tail_error(&it))?;
            from = chunked_end.max(end.start_index);
        }
    }
    let from = from.min(end.end_index);
    // After a restore, looking up the checksum would take a listing for each closed shard.
    let is_restored = end.is_closed && from == end.end_index && known.span.end_index == 0;
    // The restore point that records a rewind can fail. If the log is trimmed before the next point, it no longer shows the
    // rewind.
    let is_same_log = rewind.is_none() && (!end.is_closed || known.is_unchanged(&end));
    end.last_checksum = if from == known.span.end_index && is_same_log {
        known.span.last_checksum
    } else if is_restored && shard.journal().visible().is_some_and(|it| it.is_empty()) {
        None
    } else {
        (shard.checksum_before(from).await).map_err(|it| tail_error(&it))?
    };
    let has_new_records = rewind.is_some() || end.next_ordinal != known.span.next_ordinal;
    let first_new = if known.may_need_keys && has_new_records {
        backed_up.max(end.start_index)
    } else {
        from
    };
    Ok(Confirmed {
        shard,
        from,
        first_new,
        end: ShardEnd { rewind, ..end },
    })
}

/// Gives the entries from `from` to `end` to `writer`. Entries after the last record wait for the next record, as they do for a
/// chunk, so the returned end leaves them out. It has the keys of all new entries, also of those in chunks.
async fn add_entries(
    confirmed: Confirmed,
    bytes_max: usize,
    writer: &mut TailWriter<'_>,
) -> Result<ShardEnd, TailError> {
    let Confirmed {
        shard,
        from,
        first_new,
        end,
    } = confirmed;
    let reading_keys = shard.keys_of_chunked(first_new..from, bytes_max);
    let mut keys = reading_keys.await.map_err(|it| tail_error(&it))?;
    let mut next = from;
    let mut end_index = from;
    let mut bytes = 0;
    let mut without_records = Vec::new();
    let mut last_checksum = end.last_checksum;
    let behind = || TailError::from("the upload of its chunks is behind".to_owned());
    while next < end.end_index {
        let reading = shard.entries(next..end.end_index, READ_BYTES);
        let entries = reading.await.map_err(|it| tail_error(&it))?;
        if entries
            .first()
            .is_none_or(|first| first.key().index != next)
        {
            // A concurrent trim has the same effect. The next round then starts after the trimmed entries.
            return Err(format!("neither its log nor a chunk has the entry {next}").into());
        }
        // An upload that fails at the limit would take the bandwidth that the chunks need to catch up, in each round.
        if next == from && from + (entries.len() as u64) < end.end_index {
            let measuring = shard.clearly_exceeds(from..end.end_index, bytes_max);
            if measuring.await.map_err(|it| tail_error(&it))? {
                return Err(behind());
            }
        }
        keys.note(&entries);
        for entry in entries {
            next += 1;
            bytes += entry.payload().len();
            let has_records = entry.envelope().record_count > 0;
            without_records.push(entry);
            if has_records {
                end_index = next;
                for entry in without_records.drain(..) {
                    let checksum = entry.envelope().checksum(shard.uid());
                    writer.push(entry, last_checksum.replace(checksum)).await;
                }
            }
        }
        if bytes > bytes_max {
            return Err(behind());
        }
    }
    Ok(ShardEnd {
        end_index,
        last_checksum,
        new_keys: keys.of(first_new..end_index),
        ..end
    })
}
