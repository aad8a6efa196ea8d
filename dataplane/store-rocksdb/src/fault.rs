//! Converts errors of RocksDB and the operating system into [`StoreError`].

use std::io;

use anabranch_store::keys::LogKey;
use anabranch_store::{DiskFault, Family, StoreError};
use rocksdb::{Error, ErrorKind};

/// Converts an `error` of RocksDB. `doing` names the failed operation.
pub(crate) fn rocks_error(doing: &'static str, family: Family, error: &Error) -> StoreError {
    let detail = error.as_ref();
    match error.kind() {
        ErrorKind::Corruption => StoreError::Corrupt {
            doing,
            family,
            entry: None,
            detail: detail.into(),
        },
        ErrorKind::ShutdownInProgress => StoreError::Closed,
        _ => StoreError::Disk {
            doing,
            fault: fault_in(detail),
            detail: detail.into(),
        },
    }
}

/// Converts an `error` of reading `key`. Corruption of a log entry includes its key.
pub(crate) fn read_error(
    doing: &'static str,
    family: Family,
    key: &[u8],
    error: &Error,
) -> StoreError {
    match rocks_error(doing, family, error) {
        StoreError::Corrupt { detail, .. } if family == Family::Log => {
            let entry = LogKey::decode(key).ok();
            StoreError::Corrupt {
                doing,
                family,
                entry,
                detail,
            }
        }
        error => error,
    }
}

/// The value under `key` cannot be read.
pub(crate) fn damaged_value(family: Family, key: &[u8], detail: &str) -> StoreError {
    let is_entry = family == Family::Log;
    StoreError::Corrupt {
        doing: if is_entry {
            "read a log entry"
        } else {
            "read a value"
        },
        family,
        entry: LogKey::decode(key).ok().filter(|_| is_entry),
        detail: detail.into(),
    }
}

/// Converts an `error` of the operating system. `doing` names the failed operation.
pub(crate) fn io_error(doing: &'static str, error: &io::Error) -> StoreError {
    let fault = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => DiskFault::NoSpace,
        io::ErrorKind::ReadOnlyFilesystem => DiskFault::ReadOnly,
        _ => DiskFault::Io,
    };
    StoreError::Disk {
        doing,
        fault,
        detail: error.to_string().into(),
    }
}

/// Classifies by message text, because RocksDB's Rust binding does not keep the error number.
fn fault_in(detail: &str) -> DiskFault {
    let has = |words: &str| detail.contains(words);
    if has("No space left on device") || has("Disk quota exceeded") || has("NoSpace") {
        DiskFault::NoSpace
    } else if has("Read-only file system") {
        DiskFault::ReadOnly
    } else {
        DiskFault::Io
    }
}
