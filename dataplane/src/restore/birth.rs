//! Notices that the files of a data directory are not those that the last start has left.
//!
//! Each start creates a file that contains its own birth time. No tool copies a birth time on Linux. A move to another disk looks like
//! an outdated copy, and a snapshot of the volume like the original, so the result is only a warning (ADR 16).

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::UNIX_EPOCH;

use anabranch_shard::ShardRegistry;
use anabranch_shard_api::ServerProblem;
use tracing::warn;

pub(super) const FILE: &str = "BIRTH";
const NEW_FILE: &str = "BIRTH.new";

/// Warns if `directory`, which the caller has locked, was copied since its last start.
pub(crate) fn warn_of_copy(directory: &Path, shards: &ShardRegistry) {
    if is_copy(directory) {
        let text = "The data directory was copied or moved since its last start. If it is a backup, consumers can skip new records.";
        let advice = "If a server has used the original after the copy, stop this one and run `anabranch restore`. Otherwise all is \
                      well, and the next start ends this warning.";
        warn!(
            advice,
            "the data directory was copied or moved since its last start"
        );
        shards.report_start(ServerProblem::warning(text.to_owned(), advice));
    }
    if let Err(error) = renew(directory) {
        warn!(%error, file = FILE, "failed to mark the data directory, so a copy is not noticed");
    }
}

/// False if that is unknown.
fn is_copy(directory: &Path) -> bool {
    let times = || {
        let file = File::open(directory.join(FILE)).ok()?;
        let stored: u128 = io::read_to_string(&file)
            .ok()?
            .strip_suffix('\n')?
            .parse()
            .ok()?;
        Some((stored, birth_nanos(&file)?))
    };
    times().is_some_and(|(stored, actual)| stored != actual)
}

/// A new file, so that a backup that is copied over it brings another time. It is not synced: an empty one says nothing.
fn renew(directory: &Path) -> io::Result<()> {
    let path = directory.join(NEW_FILE);
    let mut file = File::create(&path)?;
    if let Some(nanos) = birth_nanos(&file) {
        file.write_all(format!("{nanos}\n").as_bytes())?;
    }
    fs::rename(path, directory.join(FILE))
}

/// `None` on a file system without birth times.
fn birth_nanos(file: &File) -> Option<u128> {
    let birth = file.metadata().ok()?.created().ok()?;
    Some(birth.duration_since(UNIX_EPOCH).ok()?.as_nanos())
}
