//! Reads on the caller's thread. Log entries come from the segments, and are verified.

use std::ops::ControlFlow;

use anabranch_store::entry::{Envelope, HEADER_LEN};
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, KeyRange, Order, StoreError};
use bytes::Bytes;
use rocksdb::ReadOptions;

use crate::fault::damaged_value;
use crate::index::decode_pointer;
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
    family: Family,
    range: &KeyRange,
    order: Order,
    visit: &mut dyn FnMut(&[u8], Bytes) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    if range.is_empty() {
        return Ok(());
    }
    let (segments, mut cursor) = files.with(|| {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(range.start());
        options.set_iterate_upper_bound(range.end());
        let column = database.family(family);
        database.db().raw_iterator_cf_opt(column, options)
    });
    match order {
        Order::Forward => cursor.seek_to_first(),
        Order::Backward => cursor.seek_to_last(),
    }
    let copy = |(key, stored): (&[u8], &[u8])| (key.to_vec(), stored.to_vec());
    let mut next = cursor.item().map(copy);
    let mut last = range.start().to_vec();
    while let Some((key, stored)) = next {
        match order {
            Order::Forward => cursor.next(),
            Order::Backward => cursor.prev(),
        }
        next = cursor.item().map(copy);
        if family == Family::Log
            && let Some((_, stored)) = &next
            && let Some((pointer, _)) = decode_pointer(stored)
        {
            SegmentFiles::prefetch(&segments, pointer.position, pointer.len);
        }
        let value = value(&segments, family, &key, &stored)?;
        if visit(&key, value).is_break() {
            return Ok(());
        }
        last = key;
    }
    // The cursor also stops at a read error.
    let end = cursor.status();
    end.map_err(|error| database.read_error("scan", family, &last, &error))
}
