//! Keeps a pipe that upserts from overwriting the rows of a failover with the older records of the site that was lost.
//!
//! Those records arrive as copies when their site returns, after the newer originals of this site. The pipe does not know which
//! rows a record changes, so any such original in the same shard makes a copy a dead letter. So does a [`Twin`] that may have
//! written newer rows itself.

use std::sync::Arc;

use anabranch_client::Position;
use anabranch_domain::SequenceNumber;
use anabranch_domain::copy_mark::OriginId;
use anabranch_pipe_api::failover::LocalTime;
use anabranch_pipes_records::UserRecord;
use anabranch_wire::shapes::{Record, Shard};

use crate::dead_letters::Stage;
use crate::model::retry::{FailureCondition, Part};
use crate::read::repeats::Twin;
use crate::run::Run;
use crate::run::other_sites::Known;
use crate::run::undeliverable::Undeliverable;
use crate::status::report::Place;
use crate::tasks::Stop;

const LATE: &str =
    "the record is from the other site, and after the failover it could overwrite a newer row";

/// What a failover means for a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Timing {
    InOrder,
    /// The pipe at the other site has written it.
    Written,
    Late,
}

/// Follows the records of one shard.
pub(crate) struct LateCopies {
    /// `None` until a pipe that upserts has read a copy.
    known: Option<Arc<Known>>,
    twin: Option<Arc<Twin>>,
    /// No original before the next record is newer. A record that this run has not read counts as an original.
    original_at: LocalTime,
}

impl LateCopies {
    pub(crate) fn new(shard: &Shard, position: &Position, twin: Option<Arc<Twin>>) -> Self {
        let end_of_second = |text: &str| {
            let number: SequenceNumber = text.parse().ok()?;
            Some(LocalTime::from_millis(number.time_secs() * 1_000 + 999))
        };
        let passed = match position {
            Position::At(number) | Position::After(number) => end_of_second(number),
            Position::Time(time) => Some(LocalTime(time.as_millis())),
            _ => None,
        };
        let in_parents = end_of_second(&shard.sequence_number_range.starting_sequence_number);
        Self {
            known: None,
            twin,
            original_at: passed.max(in_parents).unwrap_or(LocalTime::OLDEST),
        }
    }

    /// Prepares for the records of a response.
    pub(crate) async fn admit(&mut self, run: &Run, records: &[Record]) -> Result<(), Stop> {
        if let Some(sites) = &run.other_sites
            && records.iter().any(|record| record.copy_mark.is_some())
        {
            self.known = Some(sites.known().await?);
        }
        Ok(())
    }

    /// Call this for each admitted record, in the order of the shard.
    pub(crate) fn timing(&mut self, record: &Record) -> Timing {
        let arrival = arrival(record);
        let mark = || record.copy_mark.as_ref()?.parse().ok();
        let mut sources = self.known.iter().flat_map(|known| &known.sources);
        let source =
            sources.find(|(_, it)| OriginId::from_number(it.report.origin_id).is_origin_of(mark()));
        let Some((mirror, carried)) = source else {
            self.original_at = self.original_at.max(arrival);
            return Timing::InOrder;
        };
        let twin = self.twin.as_ref().filter(|it| it.is_at_source_of(mirror));
        let number = record.sequence_number.parse().ok();
        let is_overtaken = twin.is_some_and(|twin| twin.may_have_overtaken(arrival));
        let newer_row_at = if is_overtaken {
            LocalTime::NEVER
        } else {
            self.original_at
        };
        if twin
            .zip(number)
            .is_some_and(|(twin, number)| twin.has_written(number, arrival))
        {
            Timing::Written
        } else if carried.is_late(arrival, newer_row_at) {
            Timing::Late
        } else {
            Timing::InOrder
        }
    }
}

fn arrival(record: &Record) -> LocalTime {
    let time = record.approximate_arrival_timestamp;
    time.map_or(LocalTime::OLDEST, |time| LocalTime(time.as_millis()))
}

/// No retry makes a late copy newer, so it never blocks its shard.
pub(crate) async fn dead_letter(
    run: &Run,
    place: Place,
    records: Vec<UserRecord>,
) -> Result<(), Stop> {
    if records.is_empty() {
        return Ok(());
    }
    let mut part = Part::new(records);
    part.verdict.rejections = 1;
    LATE.clone_into(&mut part.verdict.reason);
    let undeliverable = Undeliverable {
        part,
        condition: FailureCondition::RetryAttemptsExhausted,
        stage: Stage::DECODED,
    };
    run.dead_letter(place, vec![undeliverable]).await
}
