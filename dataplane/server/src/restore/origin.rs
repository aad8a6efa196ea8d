//! Notices that the files of a data directory are not those that the last server has left (ADR 16).
//!
//! Each start and each stop creates a file that contains its own creation time (`btime`). No tool copies that time on Linux, so
//! the two differ in a copy. After a stop, the file also has the path of the directory, so that a copy can look at its original.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use tracing::warn;

use crate::data_dir::sync_directory;

pub(super) const FILE: &str = "BIRTH";
const NEW_FILE: &str = "BIRTH.new";
/// Enough for a time and a path.
const FILE_BYTES_MAX: u64 = 8 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The directory is no copy, or that cannot be determined.
    Original,
    /// No server has run on the original since the copy.
    CurrentCopy,
    /// The copy may be outdated. `id` stays the same until the directory is marked.
    Copy { id: u64 },
}

/// The content of [`FILE`], and the creation time that the file system reports for it.
struct Stamp {
    stored_nanos: u128,
    actual_nanos: u128,
    /// Where a server has stopped. `None` while it runs, and after a crash.
    stopped_in: Option<PathBuf>,
}

impl Stamp {
    fn read(directory: &Path) -> Option<Self> {
        let file = File::open(directory.join(FILE)).ok()?;
        let text = io::read_to_string((&file).take(FILE_BYTES_MAX)).ok()?;
        let (nanos, path) = text.split_once('\n')?;
        Some(Self {
            stored_nanos: nanos.parse().ok()?,
            actual_nanos: creation_nanos(&file)?,
            stopped_in: path.strip_suffix('\n').map(PathBuf::from),
        })
    }

    fn is_copy(&self) -> bool {
        self.stored_nanos != self.actual_nanos
    }
}

/// The caller has locked `directory`.
pub(super) fn origin(directory: &Path) -> Origin {
    let Some(stamp) = Stamp::read(directory).filter(Stamp::is_copy) else {
        return Origin::Original;
    };
    let original = stamp.stopped_in.as_deref().and_then(Stamp::read);
    if original
        .is_some_and(|original| !original.is_copy() && original.stored_nanos == stamp.stored_nanos)
    {
        return Origin::CurrentCopy;
    }
    let low_bits = (stamp.stored_nanos ^ stamp.actual_nanos) & u128::from(u64::MAX);
    let id = u64::try_from(low_bits).expect("64 bits");
    Origin::Copy { id }
}

/// Whether the directory is a copy of one whose server had not stopped.
pub(super) fn is_snapshot(directory: &Path) -> bool {
    Stamp::read(directory).is_some_and(|stamp| stamp.is_copy() && stamp.stopped_in.is_none())
}

/// Call it before the first request.
pub(super) fn mark_started(directory: &Path) {
    mark(directory, "");
}

/// Call it after the last write, while `directory` is locked.
pub(crate) fn mark_stopped(directory: &Path) {
    if let Ok(path) = directory.canonicalize() {
        mark(directory, &format!("{}\n", path.display()));
    }
}

fn mark(directory: &Path, path_line: &str) {
    if let Err(error) = renew(directory, path_line) {
        warn!(%error, file = FILE, "failed to mark the data directory, so a copy may not be noticed");
        // The old file would say that the directory is unchanged, or make each start take it for a copy.
        drop(fs::remove_file(directory.join(FILE)));
    }
}

/// Replaces the file by a new one, so that a backup that is copied over it contains another time.
fn renew(directory: &Path, path_line: &str) -> io::Result<()> {
    let new = directory.join(NEW_FILE);
    let path = directory.join(FILE);
    let mut file = File::create(&new)?;
    if let Some(nanos) = creation_nanos(&file) {
        file.write_all(format!("{nanos}\n{path_line}").as_bytes())?;
    }
    file.sync_all()?;
    drop(file);
    fs::rename(new, &path)?;
    // Some file systems report the time of the last change instead.
    if Stamp::read(directory).is_some_and(|stamp| stamp.is_copy()) {
        fs::remove_file(path)?;
    }
    sync_directory(directory)
}

/// `None` on a file system without creation times.
fn creation_nanos(file: &File) -> Option<u128> {
    let created = file.metadata().ok()?.created().ok()?;
    Some(created.duration_since(UNIX_EPOCH).ok()?.as_nanos())
}
