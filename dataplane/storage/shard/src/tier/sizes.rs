//! Knows how many bytes the bucket has of each shard, and where its unexpired records start there.
//!
//! A new leader lists the chunks once, and then adds those that it uploads. So a shard costs no further request until its oldest
//! record expires. An archived shard is measured by the leader of the open shard whose pods serve it.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_bucket::CHUNKS_PAGE;
use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::size::{LogStart, ReplicaSize, shards_to_measure};
use anabranch_domain::size_limit::Span;
use anabranch_domain::tiering::{ChunkName, ChunkSizes};
use anabranch_domain::{Backoff, ShardUid, Timestamp};
use anabranch_raft::Journal;
use anabranch_shard_api::ShardRef;
use anabranch_store::LogError;
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tracing::debug;

use super::cold::{Boundary, Cold};
use super::downloads::Downloads;
use super::{Tier, TierError};
use crate::{ListedArchive, ShardRegistry};

/// Records in the bucket may count for this long after they have expired, because each look for the start costs requests.
const EXPIRED_MAX: Duration = Duration::from_mins(15);
/// The shards for which one round sends requests, one after the other.
const STEPS_MAX: usize = 256;
/// The memory for the downloads of one round.
const DOWNLOADS_BYTES: usize = 4 << 20;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_mins(5));

/// What is known about the chunks of one shard.
#[derive(Clone, Debug, Default)]
pub(super) struct Measured {
    chunks: ChunkSizes,
    /// `chunks` has all chunks that end at this index or earlier.
    end_index: u64,
    /// Whether the listing has reached the last chunk.
    is_listed: bool,
    cold_start: Option<ColdStart>,
    /// The next ordinal of a shard that is archived.
    archived_end: Option<u64>,
    backoff: Option<Backoff>,
    retry_at: Option<Instant>,
}

/// The first unexpired record of a cold range.
#[derive(Clone, Copy, Debug)]
struct ColdStart {
    /// `None` if the range has no such record.
    record: Option<LogStart>,
    range: RangeState,
}

/// The values that decide which record of a cold range is the first.
#[derive(Clone, Copy, Debug)]
struct RangeState {
    expired_before: Timestamp,
    start_index: u64,
    end_index: u64,
}

impl RangeState {
    fn of(journal: &Journal) -> Option<Self> {
        let cold = journal.cold_range()?;
        Some(Self {
            start_index: cold.start_index,
            end_index: journal.visible()?.start,
            expired_before: cold.expired_before,
        })
    }
}

impl ColdStart {
    fn is_valid_for(self, range: RangeState) -> bool {
        match self.record.and_then(|record| record.arrival) {
            Some(_) if range.start_index != self.range.start_index => false,
            Some(arrival) => {
                range.expired_before <= arrival.max(self.range.expired_before).plus(EXPIRED_MAX)
            }
            None => range.end_index == self.range.end_index,
        }
    }
}

impl Measured {
    fn add(&mut self, chunk: &ChunkName) {
        self.chunks.push(
            chunk.first_ordinal..chunk.next_ordinal,
            chunk.previous_time,
            chunk.bytes.into(),
        );
        self.end_index = chunk.end_index;
    }

    /// The start of a log with the cold range `range`, whose entries on the volume start at `local`.
    fn start(&self, range: RangeState, local: Option<LogStart>) -> Option<LogStart> {
        let cold = self.cold_start?;
        cold.record.or(local.filter(|_| cold.is_valid_for(range)))
    }

    /// The spans of the unexpired records before the ordinal `end`. Empty while they are unknown.
    fn spans_before(&self, end: u64) -> Vec<Span> {
        let first = self.cold_start.and_then(|it| it.record);
        let first = first.filter(|_| self.is_listed);
        first.map_or_else(Vec::new, |first| self.chunks.spans(first.ordinal..end))
    }

    fn bytes_from(&mut self, start: Option<LogStart>) -> Option<u64> {
        let first = start.filter(|_| self.is_listed)?;
        Some(self.chunks.trim_to(first.ordinal))
    }
}

/// A shard that this process measures.
pub(super) enum Subject {
    Log(Arc<Journal>),
    Archive(ListedArchive),
}

impl Subject {
    /// An idle shard may have no leader. Each of its replicas then measures it.
    fn of(registry: &ShardRegistry, stream: &Stream, shard: &Shard) -> Option<Self> {
        let log_unless_follower = |uid| {
            registry
                .get(uid)
                .filter(|log| log.group().leadership().other_leader().is_none())
        };
        if shard.archive.is_none() {
            let journal = Arc::clone(log_unless_follower(shard.uid)?.journal());
            return (journal.high_watermark()?.next_ordinal > 0).then_some(Self::Log(journal));
        }
        let open = stream.open_shards.shard_of(shard.range.start())?;
        log_unless_follower(stream.shards.get(&open)?.uid)?;
        let listed = registry
            .archives()
            .listed(&ShardRef::of(stream, shard).owned());
        listed.map(Self::Archive)
    }

    fn all(registry: &ShardRegistry, catalog: &Snapshot) -> Vec<(ShardUid, Self)> {
        let mut all = Vec::new();
        for stream in catalog.streams.values().filter(|it| !it.name.is_internal()) {
            for shard in shards_to_measure(stream) {
                all.extend(Self::of(registry, stream, shard).map(|subject| (shard.uid, subject)));
            }
        }
        all
    }

    fn cold_range(&self) -> Option<RangeState> {
        match self {
            Self::Log(journal) => RangeState::of(journal),
            Self::Archive(listed) => Some(RangeState {
                expired_before: listed.horizon.max(listed.archive.expired_before),
                start_index: listed.archive.start_index,
                end_index: listed.archive.end_index,
            }),
        }
    }
}

impl Tier {
    /// Does a bounded amount of the measurements that are due. Rounds must not overlap.
    pub fn measure_sizes<'a>(
        &'a self,
        registry: &'a ShardRegistry,
        catalog: &'a Snapshot,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            self.measure_subjects(registry, Subject::all(registry, catalog))
                .await;
        })
    }

    pub(super) async fn measure_subjects(
        &self,
        registry: &ShardRegistry,
        subjects: Vec<(ShardUid, Subject)>,
    ) {
        let uids: HashSet<_> = subjects.iter().map(|(uid, _)| *uid).collect();
        self.state.lock().sizes.retain(|uid, _| uids.contains(uid));

        // The oldest blocks of all shards must not evict what readers have downloaded.
        let store = Arc::clone(registry.store());
        let downloads = Downloads::new(self.bucket.clone(), store, DOWNLOADS_BYTES);
        let mut steps = 0;
        for (shard, subject) in subjects {
            tokio::task::coop::consume_budget().await;
            let Some(mut measured) = self.if_due(shard, &subject) else {
                continue;
            };
            let measuring = self.measure(registry, &downloads, shard, subject, &mut measured);
            if let Err(error) = Box::pin(measuring).await {
                debug!(%shard, %error, "size in the bucket not measured");
                let pause = measured.backoff.get_or_insert(BACKOFF).next_delay();
                measured.retry_at = Some(Instant::now() + pause);
            } else {
                measured.backoff = None;
            }
            // This may drop a concurrent upload, which the next round then lists.
            self.state.lock().sizes.insert(shard, measured);
            steps += 1;
            if steps == STEPS_MAX {
                break;
            }
        }
    }

    /// The index up to which the bucket is known to have the entries of a shard.
    fn uploaded_end(&self, shard: ShardUid, cold: Option<RangeState>) -> u64 {
        let uploaded = self
            .state
            .lock()
            .progress
            .get(&shard)
            .and_then(|it| it.uploaded);
        uploaded
            .map_or(0, |it| it.end_index)
            .max(cold.map_or(0, |it| it.end_index))
    }

    /// A copy of what is known, without its outdated parts, if a request is due. Reports use the original meanwhile.
    fn if_due(&self, shard: ShardUid, subject: &Subject) -> Option<Measured> {
        let cold = subject.cold_range();
        let uploaded_end = self.uploaded_end(shard, cold);
        let mut state = self.state.lock();
        let known = state.sizes.entry(shard).or_default();
        if let Subject::Archive(listed) = subject {
            known.archived_end = Some(listed.archive.next_ordinal);
        }
        let is_listed = known.is_listed && uploaded_end <= known.end_index;
        let cold_start = known
            .cold_start
            .filter(|start| cold.is_some_and(|range| start.is_valid_for(range)));
        if is_listed && cold.is_some() == cold_start.is_some() {
            known.cold_start = cold_start;
            return None;
        }
        let may_retry = known.retry_at.is_none_or(|time| time <= Instant::now());
        may_retry.then(|| Measured {
            is_listed,
            cold_start,
            ..known.clone()
        })
    }

    /// Finds the start of the cold range, and lists one page of chunks, as far as `measured` lacks them.
    async fn measure(
        &self,
        registry: &ShardRegistry,
        downloads: &Arc<Downloads>,
        shard: ShardUid,
        subject: Subject,
        measured: &mut Measured,
    ) -> Result<(), TierError> {
        let cold = subject.cold_range();
        let journal = match subject {
            Subject::Log(journal) => journal,
            Subject::Archive(listed) => {
                let opening = registry
                    .archives()
                    .open(shard, listed.archive, listed.horizon);
                Arc::clone(opening.await?.journal())
            }
        };
        if let (Some(range), None) = (cold, measured.cold_start) {
            let record = self.first_cold_record(downloads, &journal).await?;
            measured.cold_start = Some(ColdStart { record, range });
        }
        if !measured.is_listed {
            let uploaded_end = self.uploaded_end(shard, cold);
            let local = journal.visible().ok_or(LogError::Reloading)?;
            let start = journal
                .cold_range()
                .map_or(local.start, |it| it.start_index);
            let page = self
                .bucket
                .chunks(shard, measured.end_index.max(start), CHUNKS_PAGE)
                .await?;
            for chunk in &page {
                measured.add(chunk);
            }
            if page.len() < CHUNKS_PAGE {
                measured.is_listed = true;
                measured.end_index = measured.end_index.max(uploaded_end).max(start);
            }
        }
        Ok(())
    }

    async fn first_cold_record(
        &self,
        downloads: &Arc<Downloads>,
        journal: &Arc<Journal>,
    ) -> Result<Option<LogStart>, TierError> {
        let Some(boundary) = Boundary::of(journal).await? else {
            return Ok(None);
        };
        let cold = Cold {
            tier: self,
            downloads,
            journal,
            boundary,
        };
        Ok(cold.first_header(0).await?.map(|header| LogStart {
            ordinal: header.first_ordinal,
            arrival: Some(header.time),
        }))
    }

    /// Counts a chunk that this process has uploaded, if it follows the known ones.
    pub(super) fn count_upload(&self, chunk: &ChunkName) {
        if let Some(known) = self.state.lock().sizes.get_mut(&chunk.shard)
            && known.is_listed
            && chunk.contains(known.end_index)
        {
            known.add(chunk);
        }
    }

    /// Extends the size of a log on the volume by its part in the bucket.
    pub(crate) fn with_chunks(&self, journal: &Journal, local: ReplicaSize) -> ReplicaSize {
        let cold = RangeState::of(journal);
        let mut state = self.state.lock();
        let known = state.sizes.get_mut(&journal.shard());
        let start = if let Some(range) = cold {
            known.as_ref().and_then(|it| it.start(range, local.start))
        } else {
            local.start
        };
        ReplicaSize {
            start,
            bucket_bytes: known.and_then(|it| it.bytes_from(start)),
            ..local
        }
    }

    /// The spans of the records of a log that only the bucket has. The volume has those from `on_volume` on.
    pub(crate) fn cold_spans(&self, journal: &Journal, on_volume: u64) -> Vec<Span> {
        let state = self.state.lock();
        let known = state.sizes.get(&journal.shard());
        known.map_or_else(Vec::new, |known| known.spans_before(on_volume))
    }

    /// `None` unless the shard is archived, and this process measures it.
    pub(crate) fn archived_spans(&self, shard: ShardUid) -> Option<Vec<Span>> {
        let state = self.state.lock();
        let known = state.sizes.get(&shard)?;
        Some(known.spans_before(known.archived_end?))
    }

    /// `None` unless the shard is archived, and this process measures it.
    pub(crate) fn archived_size(&self, shard: ShardUid) -> Option<ReplicaSize> {
        let mut state = self.state.lock();
        let known = state.sizes.get_mut(&shard)?;
        let next_ordinal = known.archived_end?;
        let start = known.cold_start?.record.or(Some(LogStart {
            ordinal: next_ordinal,
            arrival: None,
        }));
        Some(ReplicaSize {
            volume_bytes: 0,
            next_ordinal,
            start,
            bucket_bytes: known.bytes_from(start),
        })
    }
}
