//! Migrates a data directory from format 1 to format 2. `docs/internals/adr/0011-data-migration.md` has the reasons.
//!
//! ```text
//! FORMAT says   step     what happens                                                  after a crash
//! 1             copy     all values go to a new store in `migration-1-to-2/`           continues after its last key
//! 1             verify   the new store is opened again and compared with the old one   starts again
//! 1 to 2        switch   `rocks/` and `log/` change places with those of the copy      continues
//! 2             remove   `migration-1-to-2/` is deleted, with the old files in it      continues
//! ```
//!
//! Nothing writes to the old files. Until the switch, the old release can still run on them.

mod copy;
mod format1;

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anabranch_store::{DiskFault, StoreError, failpoints};
use tracing::{error, info, warn};

pub(crate) use self::format1::OldStore;
use crate::data_dir::{self, DataDir, Format, LOG, ROCKS, sync_directory};
use crate::fault::io_error;
use crate::options::{ReserveSize, RocksOptions};
use crate::reserve::DiskReserve;
use crate::rocks_store::RocksStore;

/// The folder for the new store. It is a data directory of its own, with the same ID as the original.
const STAGING: &str = "migration-1-to-2";
/// In [`STAGING`]: which state of the old store the copy was made from.
const SOURCE: &str = "SOURCE";
/// In [`STAGING`]: the old `rocks/`, after the switch.
const OLD_ROCKS: &str = "old-rocks";
/// A name that RocksDB does not use.
const NO_FILE: &str = "no-such-file";

// The fail-points, in order. `tests/releases` reads their names from this file.
const BEFORE_SOURCE: &str = "store-migration-before-source";
const BEFORE_BATCH: &str = "store-migration-before-batch";
const BEFORE_VERIFY: &str = "store-migration-before-verify";
const BEFORE_SWITCH: &str = "store-migration-before-switch";
const BEFORE_MOVE: &str = "store-migration-before-move";
const BEFORE_FORMAT: &str = "store-migration-before-format";
const BEFORE_REMOVAL: &str = "store-migration-before-removal";

/// What the log and its index need for an entry beside its value, with room for a compaction of the index.
const ENTRY_OVERHEAD_BYTES: u64 = 160;
const MIB: u64 = 1 << 20;

/// Whether [`RocksStore::open`] migrates `dir`. That takes time in proportion to its size.
pub fn needs_migration(dir: &Path) -> bool {
    let file = data_dir::read_format(dir).ok().flatten();
    file.is_some_and(|file| matches!(file.format, Format::One | Format::Switching))
}

/// Brings `data_dir` from format 1 to the current one. The old files stay until [`remove_old_files`].
pub(crate) fn migrate(
    data_dir: &mut DataDir,
    old: OldStore,
    options: &RocksOptions,
) -> Result<(), StoreError> {
    let staging = data_dir.path().join(STAGING);
    let staged = stage(data_dir, &old, &staging, options);
    drop(old);
    if let Err(cancelled) = options.check_cancelled() {
        info!("migration stopped: the next start continues it");
        return Err(cancelled);
    }
    if let Err(failure) = staged {
        error!(%failure, "migration failed: the data is unchanged, and the previous release still opens it");
        if let Err(failure) = remove_staging(&staging) {
            warn!(%failure, "the incomplete copy still uses disk space");
        }
        return Err(failure);
    }
    failpoints::pass(BEFORE_SWITCH)?;
    data_dir.set_format(Format::Switching)?;
    complete(data_dir)
}

/// Continues a migration whose copy is verified.
pub(crate) fn complete(data_dir: &mut DataDir) -> Result<(), StoreError> {
    switch(data_dir.path(), &data_dir.path().join(STAGING))?;
    failpoints::pass(BEFORE_FORMAT)?;
    data_dir.set_format(Format::Current)
}

/// Removes what a complete migration has left.
pub(crate) fn remove_old_files(data_dir: &DataDir) -> Result<(), StoreError> {
    let staging = data_dir.path().join(STAGING);
    if staging.exists() {
        failpoints::pass(BEFORE_REMOVAL)?;
        remove_staging(&staging)?;
        info!("migration complete");
    }
    Ok(())
}

/// Leaves a durable and verified copy of the old store in `staging`.
fn stage(
    data_dir: &DataDir,
    old: &OldStore,
    staging: &Path,
    options: &RocksOptions,
) -> Result<(), StoreError> {
    check_layout(data_dir)?;
    let size = old.size()?;
    // If the old release ran after an interrupted migration, the copy is out of date.
    let source = old.version().to_string();
    let resumes = fs::read(staging.join(SOURCE)).is_ok_and(|found| found == source.as_bytes());
    if !resumes {
        remove_staging(staging)?;
    }
    info!(
        entries = size.entries,
        bytes = size.bytes,
        resumes,
        "migrating the data directory from format 1 to format 2"
    );
    let disk = DiskReserve::new(data_dir.path(), options)?;
    // The old files are deleted before the first put, so only the store itself needs a reserve.
    let reserve_bytes = disk.reserve_bytes().min(options.reserve_bytes_min());
    let needed_bytes = copy_bytes_max(size, options) + reserve_bytes;
    check_space(needed_bytes, disk.free_bytes() + file_bytes(staging))?;
    data_dir.claim()?;
    if !resumes {
        data_dir.create_empty_copy(staging)?;
        failpoints::pass(BEFORE_SOURCE)?;
        let written = fs::write(staging.join(SOURCE), source);
        written.map_err(|error| io_error("start the migration", &error))?;
    }
    let options = RocksOptions {
        reserve: ReserveSize::Bytes(reserve_bytes),
        observer: None,
        ..options.clone()
    };
    copy::copy(
        old,
        &RocksStore::open(staging, &options)?,
        size.entries,
        &options,
    )?;
    failpoints::pass(BEFORE_VERIFY)?;
    // Opened again, so that the comparison reads what the next start finds.
    copy::verify(
        old,
        &RocksStore::open(staging, &options)?,
        size.entries,
        &options,
    )?;
    sync_directory(staging)?;
    sync_directory(data_dir.path())
}

/// Fails if the switch could not move the folders. This is checked beforehand, because the switch cannot be undone.
fn check_layout(data_dir: &DataDir) -> Result<(), StoreError> {
    let rocks = data_dir.rocks_path();
    // rename(2) compares the mounts before it looks for the file, so this moves nothing and also finds a bind mount.
    let probe = fs::rename(rocks.join(NO_FILE), data_dir.path().join(NO_FILE));
    let is_mounted = probe.is_err_and(|error| error.kind() == io::ErrorKind::CrossesDevices);
    let detail = if data_dir.log_path().symlink_metadata().is_ok() {
        format!("format 2 needs the name `{LOG}` in it: move that file or folder away")
    } else if is_mounted || rocks.is_symlink() {
        format!(
            "`{ROCKS}` is a mount point or a symbolic link, and format 2 keeps the records beside it: make it a plain \
             folder, and mount or link the whole data directory instead"
        )
    } else {
        return Ok(());
    };
    Err(StoreError::NotADataDirectory {
        path: data_dir.path().to_owned(),
        detail: detail.into(),
    })
}

/// An upper estimate of the size of the new store.
fn copy_bytes_max(size: format1::Size, options: &RocksOptions) -> u64 {
    let overhead = size.entries.saturating_mul(ENTRY_OVERHEAD_BYTES);
    let bytes = size.bytes.saturating_add(overhead).min(u64::MAX / 2);
    // A batch that does not fit leaves the end of a segment empty. The last segment has its full size from the start.
    bytes + bytes / 16 + (bytes + 4 * MIB).min(options.segment_bytes.into())
}

fn check_space(needed_bytes: u64, free_bytes: u64) -> Result<(), StoreError> {
    if needed_bytes <= free_bytes {
        return Ok(());
    }
    let needed = needed_bytes.div_ceil(MIB);
    let free = free_bytes / MIB;
    Err(StoreError::Disk {
        doing: "migrate from data format 1",
        fault: DiskFault::NoSpace,
        detail: format!(
            "the copy needs {needed} MiB, and {free} MiB are free: enlarge the volume, or start the previous release and \
             delete streams"
        )
        .into(),
    })
}

/// The disk space of all files below `path`, with what they have preallocated. What cannot be read counts as empty.
fn file_bytes(path: &Path) -> u64 {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => file_bytes(&entry.path()),
        Ok(found) => found.blocks() * 512,
        Err(_) => 0,
    };
    entries.map(size).sum()
}

/// Puts the copy in the place of the old store. Each move is durable before the next one, and is skipped if it is done.
fn switch(dir: &Path, staging: &Path) -> Result<(), StoreError> {
    let mut moves: Vec<(PathBuf, PathBuf)> = Vec::new();
    if staging.join(ROCKS).exists() && dir.join(ROCKS).exists() {
        moves.push((dir.join(ROCKS), staging.join(OLD_ROCKS)));
    }
    for name in [ROCKS, LOG] {
        if staging.join(name).exists() {
            moves.push((staging.join(name), dir.join(name)));
        } else if !dir.join(name).exists() {
            return Err(StoreError::NotADataDirectory {
                path: dir.to_owned(),
                detail: format!("its migration was interrupted, and {STAGING}/{name} is missing")
                    .into(),
            });
        }
    }
    for (from, to) in moves {
        failpoints::pass(BEFORE_MOVE)?;
        fs::rename(from, to).map_err(|error| io_error("move the migrated files", &error))?;
        sync_directory(staging)?;
        sync_directory(dir)?;
    }
    // An earlier start may have made the last move without its sync.
    sync_directory(dir)
}

fn remove_staging(staging: &Path) -> Result<(), StoreError> {
    let fail = |error: io::Error| io_error("remove the files of the migration", &error);
    // First, so that no start resumes a copy of which files are missing.
    if staging.join(SOURCE).exists() {
        fs::remove_file(staging.join(SOURCE)).map_err(fail)?;
        sync_directory(staging)?;
    }
    if staging.exists() {
        fs::remove_dir_all(staging).map_err(fail)?;
    }
    Ok(())
}
