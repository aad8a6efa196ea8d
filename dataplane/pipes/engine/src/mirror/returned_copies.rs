//! Brings the records of an archive back to the stream that they were copied from.
//!
//! A source leaves out the copies that have come from the mirror's target, or two opposite mirrors would pass them around forever.
//! But if no opposite mirror exists when a mirror is created or moved, that mirror returns the copies that its source has by then.
//! The target stores only those whose records it no longer has.
//!
//! **Invariant:** a copy that arrives later is left out, so an opposite mirror can be added at any time.

use std::sync::Arc;

use anabranch_client::{CallError, Position, ShardEvent};
use anabranch_wire::Text;
use anabranch_wire::shapes::Record;
use futures_util::StreamExt as _;
use futures_util::stream::unfold;

use crate::run::Run;
use crate::run::services::{Reading, ShardEvents};

/// Asks the source of a new mirror for an opposite mirror. If the source refuses, all copies are left out, and the status counts them.
pub(crate) async fn decide(run: &Run) -> Result<(), CallError> {
    if run.report.is_new_mirror() {
        let report = match run.services.source_positions().await {
            Err(error) if !error.is_transient() => None,
            answer => answer?,
        };
        let until = report.and_then(|report| report.without_way_back_at.map(|time| time.0));
        (run.report).update_mirror(|progress| progress.returns_copies_until = until);
    }
    Ok(())
}

/// Reads a shard with the copies that have arrived before `until`. Most sources have none, so it asks for them only after the
/// source has left one out.
pub(crate) fn read(run: &Arc<Run>, shard: &Text, from: Position, until: i64) -> ShardEvents {
    let reader = Reader {
        events: run.read(shard, from.clone(), Reading::Live),
        run: Arc::clone(run),
        shard: shard.clone(),
        position: from,
        until,
        phase: Phase::Watching,
    };
    let events = unfold(reader, |mut reader| async move {
        Some((reader.next().await?, reader))
    });
    events.boxed()
}

#[derive(Clone, Copy)]
enum Phase {
    /// The source has left out nothing so far.
    Watching,
    Returning,
    /// All records before `until` are read.
    Passed,
}

struct Reader {
    run: Arc<Run>,
    shard: Text,
    events: ShardEvents,
    /// Where the next record is.
    position: Position,
    until: i64,
    phase: Phase,
}

impl Reader {
    async fn next(&mut self) -> Option<Result<ShardEvent, CallError>> {
        let mut event = self.events.next().await?;
        if let Ok(ShardEvent::Records(records)) = &mut event {
            self.take(records);
        }
        Some(event)
    }

    /// Removes the records that have to be read again in the other way.
    fn take(&mut self, records: &mut Vec<Record>) {
        let is_later = |record: &Record| {
            let arrival = record.approximate_arrival_timestamp;
            arrival.is_none_or(|arrival| arrival.as_millis() >= self.until)
        };
        let lacks_copies = records.iter().any(|record| record.omitted_copies.is_some());
        let mut next_reading = None;
        match (self.phase, records.iter().position(is_later)) {
            (Phase::Watching, _) if lacks_copies => {
                records.clear();
                self.phase = Phase::Returning;
                next_reading = Some(Reading::WithCopies);
            }
            (Phase::Watching, Some(_)) => self.phase = Phase::Passed,
            (Phase::Returning, Some(later)) => {
                records.truncate(later);
                self.phase = Phase::Passed;
                next_reading = Some(Reading::Live);
            }
            _ => {}
        }
        if let Some(last) = records.last() {
            self.position = Position::After(last.sequence_number.to_string());
        }
        if let Some(reading) = next_reading {
            self.events = self.run.read(&self.shard, self.position.clone(), reading);
        }
    }
}
