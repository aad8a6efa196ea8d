//! Reads what a group needs from its log before it starts: the unapplied entries, and where each leader's entries begin.

use anabranch_store::LogError;
use anabranch_store::entry::Position;

use crate::group::bootstrap::FIRST_TERM;
use crate::group::state::GroupState;
use crate::journal::recovery;
use crate::values::types::LeaderId;
use crate::{Journal, RepairAttempts};

/// How far from the middle a bisection looks for an entry that is not damaged.
const DAMAGED_ENTRIES_MAX: usize = 64;

/// Brings the entries that are not applied into memory. Only a crash leaves any that are only on disk.
pub(crate) async fn load_unapplied(group: &GroupState) -> Result<(), LogError> {
    let journal = &group.journal;
    let mut indexes = journal
        .with(|state| state.visible_end()..state.tail_start())
        .ok_or(LogError::Reloading)?;
    let mut entries = Vec::new();
    while !indexes.is_empty() {
        let reading = journal.clone();
        let rest = indexes.clone();
        let read = journal.read_blocking(move || reading.read_message(rest));
        match read.await {
            Ok(read) if read.is_empty() => {
                return Err(recovery::missing(journal.shard(), indexes.start).into());
            }
            Ok(read) => {
                indexes.start += read.len() as u64;
                entries.extend(read);
            }
            Err(error) => match error.damaged_entry() {
                Some(damaged) if group.repair.repair_log_end(damaged.index).await => {}
                _ => return Err(error),
            },
        }
    }
    journal.with_mut(|state| state.restore_tail(entries));
    Ok(())
}

/// The last trimmed entry or the first one, and then the first entry of each later leader.
pub(crate) async fn first_entries(group: &GroupState) -> Result<Vec<Position>, LogError> {
    let ends = group.journal.with(|state| (state.purged, state.last));
    let (purged, Some(last)) = ends.ok_or(LogError::Reloading)? else {
        return Ok(Vec::new());
    };
    // The first term has one leader. So a group that never had an election reads nothing.
    let first = purged.or((last.term == FIRST_TERM).then_some(Position { index: 0, ..last }));
    if let Some(first) = first.filter(|first| LeaderId::of(*first) == LeaderId::of(last)) {
        return Ok(vec![first]);
    }
    let mut attempts = RepairAttempts::default();
    loop {
        let journal = group.journal.clone();
        let search = move || search(&journal, first, last);
        match group.journal.read_blocking(search).await {
            Err(error) if group.repair.repair_after(&error, &mut attempts).await => {}
            found => return found,
        }
    }
}

/// Leader IDs never decrease along a log, so a binary search finds the first entry of each leader. Blocks.
pub(crate) fn search(
    journal: &Journal,
    first: Option<Position>,
    last: Position,
) -> Result<Vec<Position>, LogError> {
    let position = |index| {
        let envelope = journal
            .envelope(index)?
            .ok_or_else(|| recovery::missing(journal.shard(), index))?;
        Ok::<_, LogError>(envelope.position)
    };
    let mut newest = first.map_or_else(|| position(0), Ok)?;
    let mut firsts = vec![newest];
    while LeaderId::of(newest) != LeaderId::of(last) && newest.index < last.index {
        let mut low = newest.index;
        let mut high = last;
        while low + 1 < high.index {
            let middle = readable_between(low, high.index, position)?;
            if LeaderId::of(middle) == LeaderId::of(newest) {
                low = middle.index;
            } else {
                high = middle;
            }
        }
        newest = high;
        firsts.push(newest);
    }
    Ok(firsts)
}

/// A readable entry near the middle between `low` and `high`. The search skips damaged entries, so damage prevents a start only
/// near a change of leader.
fn readable_between(
    low: u64,
    high: u64,
    position: impl Fn(u64) -> Result<Position, LogError>,
) -> Result<Position, LogError> {
    let middle = low.midpoint(high);
    position(middle).or_else(|error| {
        let after = (middle + 1..high).take(DAMAGED_ENTRIES_MAX);
        let before = (low + 1..middle).rev().take(DAMAGED_ENTRIES_MAX);
        let is_damage = error.is_damage();
        let mut others = after.chain(before).filter(|_| is_damage);
        others.find_map(|index| position(index).ok()).ok_or(error)
    })
}
