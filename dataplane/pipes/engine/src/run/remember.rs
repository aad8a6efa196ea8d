//! Adds discarded records to the ranges of their pipe, within the bound of that list.

use anabranch_pipes_records::UserRecord;

use super::Run;
use crate::state::discarded_range::Discard;
use crate::tasks::Stop;

/// With this many ranges, a pipe retries as if `retry` had no limit. A range takes about 700 bytes at most.
pub(crate) const RANGES_MAX: u64 = 10_000;
/// Skips, replays and the batches that are being sent can add more ranges, up to this number. All of them fit into one write.
const RANGES_WITH_RESERVE: u64 = 2 * RANGES_MAX;
/// Up to this many ranges, neighbours with different errors get different ranges. Many errors quote their record.
const RANGES_WITH_OWN_ERRORS: u64 = 1_000;
const ERROR_BYTES_MAX: usize = 400;

/// Adds records of one shard to the ranges, and counts them.
pub(crate) fn remember(run: &Run, records: &[UserRecord], error: &str) -> Result<(), Stop> {
    let Run {
        journal, report, ..
    } = run;
    let ranges = report.totals.lock().discarded_ranges();
    if ranges >= RANGES_WITH_RESERVE {
        let problem = "the list of discarded records is full: set onFailure, which takes the records that fail from now on";
        return Err(Stop::Problem(problem.to_owned()));
    }

    // The floor is read under the lock, so a write that begins after a rise of the floor has all ranges before it.
    let mut ledger = journal.ledger();
    let floor = report.letters.floor();
    let discard = Discard {
        time: run.services.now().max(floor),
        generation: journal.generation(),
        floor,
        error: &error[..error.floor_char_boundary(ERROR_BYTES_MAX)],
        filter: run.intake.filter_checksum,
        shares_error: ranges >= RANGES_WITH_OWN_ERRORS,
    };
    let mut added = 0;
    for record in records {
        if record.wanted_pieces.is_empty() {
            added += u64::from(ledger.discard(record, &discard));
        }
        // The pieces between two spans are delivered, so each span gets a range.
        for pieces in &record.wanted_pieces {
            let mut span = record.clone();
            span.wanted_pieces = vec![pieces.clone()];
            added += u64::from(ledger.discard(&span, &discard));
        }
    }
    // The ledger stays locked, so a write that has the ranges also has their count.
    let mut totals = report.totals.lock();
    totals.add_discarded(discard.time, records.len() as u64, added);
    Ok(())
}
