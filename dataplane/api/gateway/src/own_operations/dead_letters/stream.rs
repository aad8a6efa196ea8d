//! Reads a page of dead letters from their stream, shard by shard. Like a search, it counts against no limit of a shard.

use std::fmt::Display;
use std::time::Duration;

use anabranch_domain::catalog::Stream;
use anabranch_domain::{ShardId, Timestamp};
use anabranch_pipe_api::dead_letters::{LetterPage, PageBuilder, PageQuery};
use anabranch_pipe_api::failure_record;
use anabranch_shard_api::{ReadBatch, ReadFrom, ReadLimits, Reader, ShardClient};
use anabranch_wire::{ApiError, ErrorKind};
use tokio::time::Instant;

use crate::request::errors::invalid_argument;

/// How long one call reads, unless it is among the fragments of a dead letter.
const TIME_MAX: Duration = Duration::from_millis(500);
/// What one call reads in any case. It bounds the fragments in memory.
const BYTES_MAX: usize = 64 << 20;
/// A dead letter has its time from the clock of a worker, which may be this far ahead.
const CLOCK_MARGIN: Duration = Duration::from_mins(1);
const LIMITS: ReadLimits = ReadLimits::new(500, 1 << 20);

/// Where a page begins. Its token is `SHARD:ORDINAL`.
#[derive(Clone, Copy)]
struct Place {
    shard: ShardId,
    ordinal: u64,
}

impl Place {
    fn parse(token: &str) -> Option<Self> {
        let (shard, ordinal) = token.split_once(':')?;
        Some(Self {
            shard: shard.parse().ok()?,
            ordinal: ordinal.parse().ok()?,
        })
    }
}

/// One call.
struct Scan<'a> {
    page: PageBuilder<'a>,
    reader: failure_record::Reader,
    deadline: Instant,
    bytes: usize,
}

impl Scan<'_> {
    /// Takes the records of `batch`. If the page ends within it, returns the ordinal of the first record that is left.
    fn take(&mut self, batch: &ReadBatch) -> Option<u64> {
        // A damaged record ends the batch. The next read starts behind it.
        for record in batch.records().map_while(Result::ok) {
            // A call takes a record however long its reads take, so that a list always ends.
            let is_late = self.bytes > 0 && Instant::now() >= self.deadline;
            let may_end = !self.reader.has_unfinished();
            if self.bytes >= BYTES_MAX || (may_end && (self.page.is_full() || is_late)) {
                return Some(record.ordinal);
            }
            self.bytes += record.data.len() + 1;
            // The stream can have other records too.
            if let Ok(Some(failure)) = self.reader.read(record.data) {
                self.page.add(failure);
                if self.page.is_full() {
                    // The fragments of an interrupted write never end, and must not keep the page open.
                    self.reader = failure_record::Reader::default();
                }
            }
        }
        None
    }
}

fn unavailable(cause: impl Display) -> ApiError {
    let message = format!("A shard does not respond: {cause}. Try again.");
    ApiError::new(ErrorKind::ServiceUnavailable, message)
}

pub(super) async fn page(
    shards: &dyn ShardClient,
    stream: &Stream,
    pipe: &str,
    query: &PageQuery,
) -> Result<LetterPage, ApiError> {
    let invalid = || invalid_argument("NextToken is not from an earlier response.");
    let token = query.next_token.as_deref();
    let start = token
        .map(|token| Place::parse(token).ok_or_else(invalid))
        .transpose()?;
    let handled_before = u64::try_from(query.handled.before).unwrap_or(0);
    let oldest = Timestamp::from_millis(handled_before).minus(CLOCK_MARGIN);
    let mut scan = Scan {
        page: PageBuilder::new(pipe, query),
        reader: failure_record::Reader::default(),
        deadline: Instant::now() + TIME_MAX,
        bytes: 0,
    };

    for shard in stream.shards.values() {
        let mut from = match start {
            Some(start) if shard.id < start.shard => continue,
            Some(start) if shard.id == start.shard => ReadFrom::Ordinal(start.ordinal),
            _ => ReadFrom::Timestamp(oldest),
        };
        loop {
            let read = shards.read(stream, shard, from, LIMITS, Reader::Search);
            let batch = read.await.map_err(unavailable)?;
            // The end of a lagging replica would hide the newest dead letters.
            if batch.may_be_behind && batch.is_at_end() && !batch.is_at_end_of_closed() {
                return Err(unavailable("it has no leader"));
            }
            let is_stuck =
                batch.is_empty() && !batch.is_at_end() && Instant::now() >= scan.deadline;
            if let Some(ordinal) = scan.take(&batch).or(is_stuck.then_some(batch.next.ordinal)) {
                return Ok(scan.page.finish(Some(format!("{}:{ordinal}", shard.id))));
            }
            if batch.is_at_end() {
                break;
            }
            from = ReadFrom::Resume(batch.next);
        }
    }
    Ok(scan.page.finish(None))
}
