//! Reads on the caller's thread. Log entries come from the segments, and are verified.

use std::ops::ControlFlow;

use anabranch_store::entry::{Envelope, HEADER_LEN};
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, KeyRange, Order, StoreError};
use bytes::Bytes;

use crate::log_scan::{ScatteredScans, visit_entries};
use crate::open::{Database, advance};
use crate::pointers::{self, Pointer};
use crate::segments::files::SegmentFiles;
use crate::segments::reader::read_value;

pub(crate) fn get(
    database: &Database,
    files: &SegmentFiles,
    family: Family,
    key: &[u8],
) -> Result<Option<Bytes>, StoreError> {
    if family != Family::Log {
        return Ok(database.get(family, key)?.map(Bytes::from));
    }
    let (segments, found) = files.with(|| pointers::find(database, key));
    found?
        .map(|pointer| read_value(&segments, family, key, pointer.value))
        .transpose()
}

/// Returns the header of the log value under `key`.
pub(crate) fn head(
    database: &Database,
    files: &SegmentFiles,
    key: &[u8],
) -> Result<Option<Bytes>, StoreError> {
    let (segments, found) = files.with(|| pointers::find(database, key));
    let Some(Pointer {
        value: pointer,
        header,
    }) = found?
    else {
        return Ok(None);
    };
    if let Some(header) = header {
        return Ok(Some(Bytes::copy_from_slice(&header[..])));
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
    for entry in pointers::entries(database, range, Order::Forward) {
        let ((_, index), pointer) = entry?;
        visit(index, LogKey::LEN as u64 + u64::from(pointer.value.len));
    }
    Ok(())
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
    if family == Family::Log {
        let (segments, entries) = files.with(|| pointers::entries(database, range, order));
        return visit_entries(&segments, scans, entries, visit);
    }
    let mut cursor = database.cursor(family, range);
    match order {
        Order::Forward => cursor.seek_to_first(),
        Order::Backward => cursor.seek_to_last(),
    }
    while let Some((key, value)) = cursor.item() {
        if visit(key, Bytes::copy_from_slice(value)).is_break() {
            return Ok(());
        }
        advance(&mut cursor, order);
    }
    // The cursor also stops at a read error.
    let end = cursor.status();
    end.map_err(|error| database.read_error("scan", family, range.start(), &error))
}
