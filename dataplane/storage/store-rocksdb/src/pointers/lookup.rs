//! Finds log entries in the newest runs and in those of RocksDB.

use std::iter;
use std::ops::Range;
use std::sync::Arc;

use anabranch_store::{Family, KeyRange, Order, StoreError};

use super::run::{Pointer, PointerRun, RUN_ENTRIES_MAX};
use crate::fault::damaged_value;
use crate::open::{Database, advance};
use crate::segments::contents::{Place, key, place};

/// A log entry and where it is. No entry follows an error.
pub(crate) type Found = Result<(Place, Pointer), StoreError>;

pub(crate) fn find(database: &Database, key: &[u8]) -> Result<Option<Pointer>, StoreError> {
    let (shard, index) = place(key);
    let range = (shard, index)..(shard, index.saturating_add(1));
    let found = between(database, range, Order::Forward)
        .next()
        .transpose()?;
    Ok(found.map(|(_, pointer)| pointer))
}

/// The entries in a snapshot of `range`.
pub(crate) fn entries<'a>(
    database: &'a Database,
    range: &KeyRange,
    order: Order,
) -> impl Iterator<Item = Found> + use<'a> {
    between(database, place(range.start())..place(range.end()), order)
}

fn between(database: &Database, range: Range<Place>, order: Order) -> impl Iterator<Item = Found> {
    // A frame changes both parts under this lock.
    let locked = database.newest_runs.read();
    let mut newest: Vec<_> = locked.overlapping(&range).cloned().collect();
    let stored = stored_runs(database, range.clone(), order);
    drop(locked);
    if order == Order::Forward {
        newest.reverse();
    }
    let entries_of = move |run: Arc<PointerRun>| {
        let mut indexes = run.within(&range);
        iter::from_fn(move || {
            let index = match order {
                Order::Forward => indexes.next(),
                Order::Backward => indexes.next_back(),
            };
            index.map(|index| run.entry(index))
        })
    };
    let mut newest = newest.into_iter().flat_map(entries_of.clone()).peekable();
    let stored = stored.flat_map(move |run| {
        let (entries, error) = match run {
            Ok(run) => (Some(entries_of(Arc::new(run))), None),
            Err(error) => (None, Some(Err(error))),
        };
        entries.into_iter().flatten().map(Ok).chain(error)
    });
    let mut stored = stored.peekable();
    iter::from_fn(move || {
        let (Some((new, _)), Some(Ok((old, _)))) = (newest.peek(), stored.peek()) else {
            let next = stored.next();
            if matches!(next, Some(Err(_))) {
                newest.by_ref().for_each(drop);
            }
            return next.or_else(|| newest.next().map(Ok));
        };
        if new == old {
            stored.next();
        } else if (old < new) == (order == Order::Forward) {
            return stored.next();
        }
        newest.next().map(Ok)
    })
}

/// The runs of RocksDB with entries in `range`, as they are now. No run follows an error.
pub(super) fn stored_runs(
    database: &Database,
    range: Range<Place>,
    order: Order,
) -> impl Iterator<Item = Result<PointerRun, StoreError>> {
    let start = key(range.start.0, range.start.1);
    let (shard, end) = range.end;
    let beyond = if end == 0 {
        0
    } else {
        end.saturating_add(RUN_ENTRIES_MAX - 1)
    };
    let keys = KeyRange::new(start, key(shard, beyond));
    let mut cursor = (!range.is_empty()).then(|| database.cursor(Family::Log, &keys));
    let mut last_key = None;
    let runs = iter::from_fn(move || {
        let mut open = cursor.take()?;
        match (last_key, order) {
            (None, Order::Forward) => open.seek_to_first(),
            (None, Order::Backward) => open.seek_to_last(),
            (Some(_), _) => advance(&mut open, order),
        }
        let Some((key, value)) = open.item() else {
            let error = open.status().err()?;
            let at = last_key.unwrap_or(start);
            return Some(Err(database.read_error(
                "read the index",
                Family::Log,
                &at,
                &error,
            )));
        };
        let Some(run) = PointerRun::decode(key, value) else {
            return Some(Err(damaged_value(Family::Log, key, "invalid index")));
        };
        last_key = Some(run.key());
        cursor = Some(open);
        Some(Ok(run))
    });
    let end = range.end;
    let is_beyond =
        move |run: &Result<PointerRun, _>| run.as_ref().is_ok_and(|it| it.places().start >= end);
    runs.skip_while(move |run| order == Order::Backward && is_beyond(run))
        .take_while(move |run| !is_beyond(run))
}
