//! Finds the oldest record in the target of a mirror that has not come from its source, which a moved consumer must not pass.
//!
//! Only the marks of the records tell. So the mirror calls `FindOriginal` as it goes and stores how far the search is, and a
//! failover or an import reads only the rest.

use std::ops::Range;
use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::copy_mark::OriginId;
use anabranch_pipe_api::failover::{
    CarriedConsumer, CarriedPositions, ConsumerPosition, FindOriginalInput, FindOriginalOutput,
    LocalTime, SOURCE_CONSUMERS, rules,
};
use anabranch_pipe_api::pipe_state::{HEALTH, MirrorProgress, PipeEntries, StoredPipeHealth};
use anabranch_shard_api::{ReadError, ReadFrom, ReadLimits, Reader};
use anabranch_wire::versioned_json::decode;
use anabranch_wire::{ApiError, ErrorKind};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use tokio::time::{Instant, timeout_at};

use super::positions::{local, timestamp};
use crate::own_operations::{entries, find_stream};
use crate::request::errors::invalid_argument;
use crate::services::Services;

const CONCURRENT_SHARDS: usize = 8;
const READ_LIMITS: ReadLimits = ReadLimits::new(10_000, 1 << 20);
/// One round reads about this much of all shards together, and at least once in each.
const ROUND_BYTES: usize = 256 << 20;
/// A record can get an arrival time this far in the past, because the pods of a site have different clocks.
const CLOCK_MARGIN: Duration = Duration::from_secs(10);
/// How long the search for one consumer may take. The consumer then starts where the search has ended.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

pub(in crate::own_operations) async fn find_original(
    services: &Services,
    input: &FindOriginalInput,
) -> Result<FindOriginalOutput, ApiError> {
    let snapshot = services.snapshot();
    let stream = find_stream(&snapshot, &input.stream_name)?;
    let mirror = &input.mirror_name;
    let stored = entries::read(services, mirror, &[HEALTH, SOURCE_CONSUMERS]).await?;
    let progress = progress_of(&stored, mirror, stream).ok_or_else(|| {
        invalid_argument(format!(
            "No mirror {mirror} has copied into {}.",
            stream.name
        ))
    })?;
    let carried = CarriedPositions::stored(&stored, mirror);
    let until = input.until.or(carried.map(|it| it.originals_since()));
    let until = until.unwrap_or(LocalTime::NEVER);
    let settled = local(services.now().minus(CLOCK_MARGIN));
    let search = OriginalSearch::new(services, stream, &progress);
    search
        .round(input.from..until.min(settled))
        .await
        .map_err(|error| {
            let message = format!("The records cannot be read: {error}. Try again.");
            ApiError::new(ErrorKind::ServiceUnavailable, message)
        })
}

/// `None` unless `mirror` has reached its source, and copies into `stream`.
pub(super) fn progress_of(
    entries: &PipeEntries,
    mirror: &str,
    stream: &Stream,
) -> Option<MirrorProgress> {
    let key = format!("{HEALTH}{mirror}");
    let health: StoredPipeHealth = decode(&key, entries.get(&key)?).ok()?;
    let is_target = health.stream == stream.name.as_str();
    health
        .mirror
        .filter(|it| is_target && it.started_at.is_some())
}

#[derive(Clone, Copy)]
pub(super) struct OriginalSearch<'a> {
    services: &'a Services,
    stream: &'a Stream,
    source: OriginId,
    only_copies_until: LocalTime,
}

impl<'a> OriginalSearch<'a> {
    pub(super) fn new(services: &'a Services, stream: &'a Stream, mirror: &MirrorProgress) -> Self {
        let source = mirror.source_origin_id.map(OriginId::from_number);
        Self {
            services,
            stream,
            source: source.unwrap_or_else(|| OriginId::of_arn(&mirror.source)),
            only_copies_until: mirror
                .only_copies_until
                .map_or(LocalTime::OLDEST, LocalTime),
        }
    }

    /// Lowers the start of `source` to the first original that the consumer has had at neither site.
    pub(super) async fn limit(
        self,
        mut source: CarriedConsumer,
        twin: Option<&ConsumerPosition>,
    ) -> CarriedConsumer {
        let deadline = Instant::now() + SEARCH_TIMEOUT;
        for Range { mut start, end } in rules::unseen_periods(&source, twin) {
            while let Ok(Ok(round)) = timeout_at(deadline, self.round(start..end)).await {
                start = round.only_copies_until;
                if round.is_complete {
                    break;
                }
            }
            if start < end {
                source.stop_at_original(start);
                break;
            }
        }
        source
    }

    async fn round(self, period: Range<LocalTime>) -> Result<FindOriginalOutput, ReadError> {
        let start = period.start.max(self.only_copies_until);
        let mut earliest = FindOriginalOutput {
            only_copies_until: period.end.max(start),
            is_complete: true,
        };
        if start >= period.end {
            return Ok(earliest);
        }
        let period = timestamp(start)..timestamp(period.end);
        let is_relevant = |shard: &Shard| {
            (shard.closed_at()).is_none_or(|closed| closed.plus(CLOCK_MARGIN) >= period.start)
        };
        let shards: Vec<_> = self
            .stream
            .shards
            .values()
            .filter(|it| is_relevant(it))
            .collect();
        let bytes = ROUND_BYTES / shards.len().max(1);
        let searches: Vec<_> = (shards.into_iter())
            .map(|shard| self.in_shard(shard, period.clone(), bytes).boxed())
            .collect();
        let mut results = stream::iter(searches).buffer_unordered(CONCURRENT_SHARDS);
        while let Some(result) = results.next().await {
            if let Some(found) = result?
                && found.only_copies_until < earliest.only_copies_until
            {
                earliest = found;
            }
        }
        Ok(earliest)
    }

    /// `None` if the shard has only copies in the period.
    async fn in_shard(
        self,
        shard: &Shard,
        period: Range<Timestamp>,
        mut bytes_left: usize,
    ) -> Result<Option<FindOriginalOutput>, ReadError> {
        let mut from = ReadFrom::Timestamp(period.start);
        loop {
            let shards = &self.services.shards;
            let batch = shards
                .read(self.stream, shard, from, READ_LIMITS, Reader::Search)
                .await?;
            for record in batch.records() {
                let record = record?;
                if record.arrival >= period.end {
                    return Ok(None);
                }
                let is_original = !self.source.is_origin_of(record.explicit_hash_key);
                // The next round begins at a time, so this one must pass its own start.
                if is_original || (bytes_left == 0 && record.arrival > period.start) {
                    return Ok(Some(FindOriginalOutput {
                        only_copies_until: local(record.arrival),
                        is_complete: is_original,
                    }));
                }
            }
            if batch.is_at_end() && batch.may_be_behind && !batch.is_at_end_of_closed() {
                return Err(ReadError::Unavailable(
                    "no leader confirms the end of the shard".to_owned(),
                ));
            }
            if batch.is_at_end() {
                return Ok(None);
            }
            bytes_left = bytes_left.saturating_sub(batch.stored_bytes().max(1));
            from = ReadFrom::Resume(batch.next);
        }
    }
}
