//! `--last` and `--until`: where `tail` and `records` start and stop.
//!
//! Shards can only be read forward. So the last records are found by a binary search for a time with enough records after it.

use std::ops::Range;

use anabranch_client::command::Failure;
use anabranch_client::{CallError, Kinesis, Operation, Position};
use anabranch_status::SearchInput;
use anabranch_status::shapes::SearchOutput;
use anabranch_wire::Timestamp;
use clap::Args;
use clap::builder::RangedU64ValueParser;

use crate::server_time;

const LAST_MAX: u64 = 100_000;
/// The header `Date` has whole seconds, and the clocks of a gateway and a shard pod differ.
const CLOCK_MARGIN_MILLIS: u64 = 2_000;

#[derive(Debug, Args)]
pub(crate) struct RangeArgs {
    /// Only the last COUNT of the existing records, by their arrival over all shards; needs an Anabranch server
    #[arg(long, value_name = "COUNT", value_parser = RangedU64ValueParser::<usize>::new().range(1..=LAST_MAX))]
    pub(crate) last: Option<usize>,

    /// Only records that arrive before this time (2026-01-31T12:00:00Z), or longer ago than this (10m)
    #[arg(long, value_name = "TIME", value_parser = parse_end)]
    until: Option<Position>,
}

pub(crate) fn parse_end(text: &str) -> Result<Position, &'static str> {
    match text.parse() {
        Ok(end @ (Position::Time(_) | Position::Ago(_))) => Ok(end),
        _ => Err(
            "expected a time with its offset (2026-01-31T12:00:00Z), a date, or how long ago (1h30m)",
        ),
    }
}

impl RangeArgs {
    /// `--until` as a time of the server. `from` must be resolved.
    pub(crate) async fn end(
        &self,
        kinesis: &Kinesis,
        from: &Position,
    ) -> Result<Option<Timestamp>, Failure> {
        let Some(until) = self.until.clone() else {
            return Ok(None);
        };
        match (from, server_time::resolve(kinesis, until).await?) {
            (Position::Time(start), Position::Time(end)) if end < *start => {
                Err(Failure::usage("--until must not be earlier than --from"))
            }
            (_, Position::Time(end)) => Ok(Some(end)),
            _ => Ok(None),
        }
    }
}

/// A time as `SearchRecords` takes it.
pub(crate) fn millis(time: Timestamp) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(0)
}

/// Whether no more records can arrive before `end`.
pub(crate) fn is_past(kinesis: &Kinesis, end: Timestamp) -> bool {
    millis(end) + CLOCK_MARGIN_MILLIS <= millis(kinesis.server_now())
}

/// The times in which `--last` looks for records, in milliseconds since 1970.
pub(crate) async fn period(
    kinesis: &Kinesis,
    from: &Position,
    until: Option<Timestamp>,
) -> Result<Range<u64>, Failure> {
    let start = match from {
        Position::Time(time) => millis(*time),
        Position::At(_) | Position::After(_) => {
            return Err(Failure::usage("with --last, --from must be a time"));
        }
        _ => 0,
    };
    server_time::ask_for_time(kinesis).await?;
    let present = millis(kinesis.server_now()) + CLOCK_MARGIN_MILLIS;
    Ok(start..until.map_or(present, |end| millis(end).min(present)))
}

/// A time in `period` from which on `count` records have arrived, and at most a quarter or one millisecond of records more. If
/// the period has fewer, returns its start. Of `scope`, only the stream, the shards and the end time count.
pub(crate) async fn start_of_last(
    kinesis: &Kinesis,
    scope: &SearchInput,
    mut period: Range<u64>,
    count: u64,
) -> Result<u64, CallError> {
    let mut time = period.start;
    loop {
        let input = SearchInput {
            stream_name: scope.stream_name.clone(),
            shard_id: scope.shard_id.clone(),
            with_descendants: scope.with_descendants,
            from: time.into(),
            until: scope.until,
            raw: true,
            limit: Some(1),
            ..SearchInput::default()
        };
        let page: SearchOutput = kinesis.call(Operation::SEARCH_RECORDS, &input).await?;
        let records = page.searched_records + page.remaining_records;
        if records < count {
            period.end = time;
        } else if records <= count + count / 4 {
            return Ok(time);
        } else {
            // No record has arrived between `time` and the first one that was searched.
            let first = page
                .reached_at
                .filter(|first| page.searched_records == 1 && (time..period.end).contains(first));
            period.start = first.unwrap_or(time);
        }
        if period.end <= period.start + 1 {
            return Ok(period.start);
        }
        time = period.start.midpoint(period.end);
    }
}
