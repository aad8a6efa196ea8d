//! Converts errors of RocksDB and the operating system into [`StoreError`].

use std::io;

use anabranch_store::keys::LogKey;
use anabranch_store::{DiskFault, Family, StoreError};
use rocksdb::{Error, ErrorKind};
use rustix::io::Errno;

/// The errors that mean a shortage of file descriptors or memory.
const EXHAUSTED: [Errno; 3] = [Errno::MFILE, Errno::NFILE, Errno::NOMEM];

/// Converts an `error` of RocksDB. `doing` names the failed operation.
pub(crate) fn rocks_error(doing: &'static str, family: Family, error: &Error) -> StoreError {
    let detail = error.as_ref();
    let fault = fault_in(detail);
    match error.kind() {
        ErrorKind::Corruption if fault == DiskFault::Io => StoreError::Corrupt {
            doing,
            family,
            entry: None,
            detail: detail.into(),
        },
        ErrorKind::ShutdownInProgress => StoreError::Closed,
        _ => StoreError::Disk {
            doing,
            fault,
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
        _ if Errno::from_io_error(error).is_some_and(|it| EXHAUSTED.contains(&it)) => {
            DiskFault::Exhausted
        }
        _ => DiskFault::Io,
    };
    StoreError::Disk {
        doing,
        fault,
        detail: error.to_string().into(),
    }
}

/// Converts the `error` of a sync. It is never retryable: an earlier write may be lost, and the next sync would not say so
/// (`fsync(2)`).
pub(crate) fn sync_error(error: &io::Error) -> StoreError {
    let is_read_only = error.kind() == io::ErrorKind::ReadOnlyFilesystem;
    StoreError::Disk {
        doing: "sync",
        fault: if is_read_only {
            DiskFault::ReadOnly
        } else {
            DiskFault::Io
        },
        detail: error.to_string().into(),
    }
}

/// Classifies by message text, because RocksDB's Rust binding does not keep the error number.
fn fault_in(detail: &str) -> DiskFault {
    let has = |errno| names(detail, errno);
    if has(Errno::NOSPC) || has(Errno::DQUOT) {
        DiskFault::NoSpace
    } else if EXHAUSTED.into_iter().any(has) {
        DiskFault::Exhausted
    } else if has(Errno::ROFS) {
        DiskFault::ReadOnly
    } else {
        DiskFault::Io
    }
}

/// Whether `detail` has the text that this system gives to `errno`.
fn names(detail: &str, errno: Errno) -> bool {
    let text = io::Error::from(errno).to_string();
    detail.contains(text.split(" (os error").next().unwrap_or(&text))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORTAGES: [Errno; 5] = [
        Errno::MFILE,
        Errno::NFILE,
        Errno::NOMEM,
        Errno::NOSPC,
        Errno::DQUOT,
    ];

    #[test]
    fn a_shortage_is_retryable_unless_a_sync_reports_it() {
        for errno in SHORTAGES {
            assert!(io_error("write", &errno.into()).is_retryable(), "{errno}");
            assert!(!sync_error(&errno.into()).is_retryable(), "{errno}");
        }
        assert!(!io_error("write", &Errno::IO.into()).is_retryable());
    }

    #[test]
    fn a_message_of_rocksdb_is_classified_as_its_error_number() {
        for errno in SHORTAGES.into_iter().chain([Errno::IO, Errno::ROFS]) {
            let detail = format!("IO error: While open a file for appending: 000012.sst: {errno}");
            let error = io_error("flush", &errno.into());
            assert!(
                matches!(error, StoreError::Disk { fault, .. } if fault == fault_in(&detail)),
                "{errno}"
            );
        }
    }
}
