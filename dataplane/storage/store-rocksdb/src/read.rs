//! Reads on the caller's thread. Log entries come from the segments, and are verified.

use std::ops::ControlFlow;

use anabranch_store::entry::{Envelope, HEADER_LEN};
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, KeyRange, Order, StoreError};
use bytes::Bytes;

use crate::fault::damaged_value;
use crate::index::decode_pointer;
use crate::log_scan::{ScatteredScans, advance, visit_entries};
use crate::open::Database;
use crate::segments::files::{OpenSegments, SegmentFiles};
use crate::segments::reader::read_value;

pub(crate) fn get(
    database: &Database,
    files: &SegmentFiles,
    family: Family,
    key: &[u8],
) -> Result<Option<Bytes>, StoreError> {
    let (segments, stored) = files.with(|| database.get(family, key));
    stored?
        .map(|stored| value(&segments, family, key, &stored))
        .transpose()
}

/// Returns the header of the log value under `key`.
pub(crate) fn head(
    database: &Database,
    files: &SegmentFiles,
    key: &[u8],
) -> Result<Option<Bytes>, StoreError> {
    let (segments, stored) = files.with(|| database.get(Family::Log, key));
    let Some(stored) = stored? else {
        return Ok(None);
    };
    let Some((pointer, header)) = decode_pointer(&stored) else {
        return Err(damaged_value(Family::Log, key, "invalid index"));
    };
    if !header.is_empty() {
        return Ok(Some(Bytes::copy_from_slice(header)));
    }
    // The header has a checksum of its own, so it outlives damage to its records.
    let intact_header = || {
        let header = SegmentFiles::read(&segments, pointer.position, HEADER_LEN).ok()?;
        Envelope::decode(LogKey::decode(key).ok()?, &header).ok()?;
        Some(header)
    };
    let value = read_value(&segments, Family::Log, key, pointer)
        .or_else(|error| intact_header().ok_or(error))?;
    Ok(Some(value.slice(..value.len().min(HEADER_LEN))))
}

/// Visits the index of each log entry in `range`, and its size with its key. Reads no segment.
pub(crate) fn sizes(
    database: &Database,
    range: &KeyRange,
    visit: &mut dyn FnMut(u64, u64),
) -> Result<(), StoreError> {
    let mut cursor = database.cursor(Family::Log, range);
    cursor.seek_to_first();
    while let Some((key, stored)) = cursor.item() {
        let (Ok(entry), Some((pointer, _))) = (LogKey::decode(key), decode_pointer(stored)) else {
            return Err(damaged_value(Family::Log, key, "invalid index"));
        };
        visit(entry.index, key.len() as u64 + u64::from(pointer.len));
        cursor.next();
    }
    let end = cursor.status();
    end.map_err(|error| database.read_error("scan", Family::Log, range.start(), &error))
}

/// Reads a value. `stored` is what RocksDB has under its key.
pub(crate) fn value(
    segments: &OpenSegments,
    family: Family,
    key: &[u8],
    stored: &[u8],
) -> Result<Bytes, StoreError> {
    if family != Family::Log {
        return Ok(Bytes::copy_from_slice(stored));
    }
    match decode_pointer(stored) {
        Some((pointer, _)) => read_value(segments, family, key, pointer),
        None => Err(damaged_value(family, key, "invalid index")),
    }
}

pub(crate) fn scan(
    database: &Database,
    files: &SegmentFiles,
    scans: &ScatteredScans,
    family: Family,
    range: &KeyRange,
    order: Order,
    visit: &mut dyn FnMut(&[u8], Bytes) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    if range.is_empty() {
        return Ok(());
    }
    let (segments, mut cursor) = files.with(|| database.cursor(family, range));
    match order {
        Order::Forward => cursor.seek_to_first(),
        Order::Backward => cursor.seek_to_last(),
    }
    let mut last = range.start().to_vec();
    if family == Family::Log {
        let visited = visit_entries(&segments, scans, &mut cursor, order, &mut |key, value| {
            key.clone_into(&mut last);
            visit(key, value)
        })?;
        if visited.is_break() {
            return Ok(());
        }
    } else {
        while let Some((key, value)) = cursor.item() {
            if visit(key, Bytes::copy_from_slice(value)).is_break() {
                return Ok(());
            }
            advance(&mut cursor, order);
        }
    }
    // The cursor also stops at a read error.
    let end = cursor.status();
    end.map_err(|error| database.read_error("scan", family, &last, &error))
}
