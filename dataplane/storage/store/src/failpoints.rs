//! Named places where a test can stop the process or make the disk fail.
//!
//! Fail-points are compiled into every build and armed at run time. A cargo feature would need a second build of
//! RocksDB, and tests would run a different binary than the shipped one. Until [`arm_from_environment`] finds
//! `ANABRANCH_FAILPOINTS=1`, a fail-point costs one relaxed load, and the `FAILPOINTS` variable is ignored.
//!
//! `FAILPOINTS` has the syntax of the `fail` crate (`name=[p%][n*]action;…`). The argument of a `return` action selects
//! the effect: `abort` aborts the process, `enospc`, `emfile` and `eio` return the corresponding disk error.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::{DiskFault, StoreError};

static ARMED: AtomicBool = AtomicBool::new(false);

/// The data directory is still unchanged.
pub const OPEN_BEFORE_FORMAT: &str = "store-open-before-format";
/// The format file is written under a temporary name and not yet renamed.
pub const OPEN_BEFORE_FORMAT_RENAME: &str = "store-open-before-format-rename";
/// The format file is in place. RocksDB is not yet open.
pub const OPEN_BEFORE_ROCKS: &str = "store-open-before-rocks";
/// The log is replayed. No request has been served.
pub const OPEN_AFTER_ROCKS: &str = "store-open-after-rocks";
/// A group was taken from the queue. Nothing is written.
pub const COMMIT_BEFORE_WRITE: &str = "store-commit-before-write";
/// A group is in the log, but not synced.
pub const COMMIT_BEFORE_SYNC: &str = "store-commit-before-sync";
/// A group is on stable storage, but not in the index.
pub const COMMIT_BEFORE_INDEX: &str = "store-commit-before-index";
/// A group is on stable storage and in the index. No writer has been notified.
pub const COMMIT_BEFORE_CALLBACKS: &str = "store-commit-before-callbacks";
/// Only the first writer of a group has been notified.
pub const COMMIT_BETWEEN_CALLBACKS: &str = "store-commit-between-callbacks";
/// Before the index is flushed, which frees segments.
pub const RELEASE_BEFORE_FLUSH: &str = "store-release-before-flush";
/// The index is flushed. Unused segments are still there.
pub const RELEASE_BEFORE_FILES: &str = "store-release-before-files";
/// Unused segments may be written over or deleted.
pub const RELEASE_AFTER: &str = "store-release-after";
/// The queue is drained. RocksDB is still open.
pub const CLOSE_BEFORE_FLUSH: &str = "store-close-before-flush";

/// All fail-points of this crate, in the order in which a process reaches them.
pub const NAMES: [&str; 13] = [
    OPEN_BEFORE_FORMAT,
    OPEN_BEFORE_FORMAT_RENAME,
    OPEN_BEFORE_ROCKS,
    OPEN_AFTER_ROCKS,
    COMMIT_BEFORE_WRITE,
    COMMIT_BEFORE_SYNC,
    COMMIT_BEFORE_INDEX,
    COMMIT_BEFORE_CALLBACKS,
    COMMIT_BETWEEN_CALLBACKS,
    RELEASE_BEFORE_FLUSH,
    RELEASE_BEFORE_FILES,
    RELEASE_AFTER,
    CLOSE_BEFORE_FLUSH,
];

/// The `FAILPOINTS` variable cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("FAILPOINTS: {part:?}: {reason}")]
pub struct InvalidFailpoints {
    part: String,
    reason: String,
}

/// Arms the fail-points in `FAILPOINTS` if `ANABRANCH_FAILPOINTS` is `1`. Call it once, from `main`.
pub fn arm_from_environment() -> Result<(), InvalidFailpoints> {
    if std::env::var_os("ANABRANCH_FAILPOINTS").is_none_or(|value| value != "1") {
        return Ok(());
    }
    arm(&std::env::var("FAILPOINTS").unwrap_or_default())
}

/// Arms the fail-points in `points`, in addition to those already armed.
pub fn arm(points: &str) -> Result<(), InvalidFailpoints> {
    for part in points
        .split(';')
        .map(str::trim)
        .filter(|part| !part.is_empty())
    {
        let invalid = |reason: String| InvalidFailpoints {
            part: part.to_owned(),
            reason,
        };
        let (name, actions) = part
            .split_once('=')
            .ok_or_else(|| invalid("no '='".to_owned()))?;
        fail::cfg(name.trim(), actions.trim()).map_err(invalid)?;
    }
    ARMED.store(true, Ordering::Relaxed);
    Ok(())
}

/// Whether fail-points may be armed.
pub fn armed() -> bool {
    ARMED.load(Ordering::Relaxed)
}

/// Executes the fail-point `name`. Other crates call this for their own fail-points.
pub fn pass(name: &'static str) -> Result<(), StoreError> {
    if !armed() {
        return Ok(());
    }
    match action(name).as_deref() {
        None => Ok(()),
        Some("abort") => std::process::abort(),
        Some("enospc") => Err(failure(name, DiskFault::NoSpace)),
        Some("emfile") => Err(failure(name, DiskFault::Exhausted)),
        Some(_) => Err(failure(name, DiskFault::Io)),
    }
}

fn action(name: &'static str) -> Option<String> {
    fail::fail_point!(name, |argument: Option<String>| Some(
        argument.unwrap_or_default()
    ));
    None
}

fn failure(name: &'static str, fault: DiskFault) -> StoreError {
    StoreError::Disk {
        doing: name,
        fault,
        detail: "injected by a fail-point".into(),
    }
}
