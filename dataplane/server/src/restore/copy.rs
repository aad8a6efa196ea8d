//! Copies a backup into an empty directory.
//!
//! Invariant: no server opens the directory before all files and the marker are durable. The first file is a `FORMAT` that
//! servers refuse, and the last step replaces it.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{
    DirBuilderExt as _, FileExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::Path;

use anabranch_store_rocksdb::FORMAT_OF_PARTIAL_COPY;
use anyhow::{Context as _, bail, ensure};

use super::marker::{self, Marker};
use super::origin;
use crate::data_dir::sync_directory;

pub(super) const FORMAT: &str = "FORMAT";
const NEW_FORMAT: &str = "FORMAT.new";
/// The root of an empty ext4 volume has it.
pub(super) const LOST_AND_FOUND: &str = "lost+found";
const NOT_COPIED: [&str; 7] = [
    anabranch_store_rocksdb::BALLAST,
    FORMAT,
    NEW_FORMAT,
    marker::FILE,
    origin::FILE,
    "LOCK",
    LOST_AND_FOUND,
];
/// A block of zeros becomes a hole.
const BLOCK_BYTES: usize = 64 << 10;

/// Fails unless `target` is missing or empty, and outside of `source`.
pub(crate) fn check_target(source: &Path, target: &Path) -> anyhow::Result<()> {
    let reading = |path: &Path| format!("read {}", path.display());
    let source = source.canonicalize().with_context(|| reading(source))?;
    ensure!(source.is_dir(), "{} is not a directory", source.display());
    let absolute = std::path::absolute(target).with_context(|| reading(target))?;
    let existing = absolute
        .ancestors()
        .find_map(|ancestor| ancestor.canonicalize().ok());
    if existing.is_some_and(|ancestor| ancestor.starts_with(&source)) {
        bail!(
            "{} is inside the backup: choose another --data-dir",
            target.display()
        );
    }

    let entries = match fs::read_dir(target) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.with_context(|| reading(target))?,
    };
    for entry in entries {
        ensure!(
            entry.with_context(|| reading(target))?.file_name() == LOST_AND_FOUND,
            "{} is not empty: move its files away, or choose another --data-dir",
            target.display()
        );
    }
    Ok(())
}

/// Copies `source`, which the caller has locked, and adds `marker`.
pub(crate) fn copy(source: &Path, target: &Path, marker: Marker) -> anyhow::Result<()> {
    let writing = || format!("write to {}", target.display());
    begin(source, target).with_context(writing)?;
    copy_entries(source, target, &NOT_COPIED)?;
    copy_entry(&source.join(FORMAT), &target.join(NEW_FORMAT))?;
    let finish = || {
        marker.write(target)?;
        sync_directory(target)?;
        fs::rename(target.join(NEW_FORMAT), target.join(FORMAT))?;
        sync_directory(target)
    };
    finish().with_context(writing)
}

/// Creates `target` with the `FORMAT` that keeps servers out.
fn begin(source: &Path, target: &Path) -> io::Result<()> {
    let target = std::path::absolute(target)?;
    let missing = target
        .ancestors()
        .take_while(|ancestor| !ancestor.exists())
        .count();
    DirBuilder::new()
        .recursive(true)
        .mode(fs::metadata(source)?.permissions().mode() | 0o700)
        .create(&target)?;
    // Of two restores into one directory, the second fails here.
    let mut format = File::create_new(target.join(FORMAT))?;
    format.write_all(FORMAT_OF_PARTIAL_COPY.as_bytes())?;
    format.sync_all()?;
    target
        .ancestors()
        .take(missing + 1)
        .try_for_each(sync_directory)
}

fn copy_entries(source: &Path, target: &Path, except: &[&str]) -> anyhow::Result<()> {
    let reading = || format!("read {}", source.display());
    for entry in fs::read_dir(source).with_context(reading)? {
        let name = entry.with_context(reading)?.file_name();
        if !except.iter().any(|skipped| name == *skipped) {
            copy_entry(&source.join(&name), &target.join(&name))?;
        }
    }
    sync_directory(target).with_context(|| format!("sync {}", target.display()))
}

/// Follows symbolic links: a server must not write to the backup through one. A backup may be read-only, so the owner gets
/// the permission to write.
fn copy_entry(source: &Path, target: &Path) -> anyhow::Result<()> {
    let copying = || format!("copy {} to {}", source.display(), target.display());
    let metadata = fs::metadata(source).with_context(copying)?;
    let mode = metadata.permissions().mode();
    if metadata.is_dir() {
        let created = DirBuilder::new().mode(mode | 0o700).create(target);
        created.with_context(copying)?;
        return copy_entries(source, target, &[]);
    }
    ensure!(
        metadata.is_file(),
        "{} is not a regular file",
        source.display()
    );
    copy_file(source, target, mode | 0o600).with_context(copying)
}

fn copy_file(source: &Path, target: &Path, mode: u32) -> io::Result<()> {
    let mut source = File::open(source)?;
    let target = File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(target)?;
    let mut block = vec![0; BLOCK_BYTES];
    let zeros = vec![0; BLOCK_BYTES];
    let mut offset = 0;
    loop {
        let length = source.read(&mut block)?;
        if length == 0 {
            break;
        }
        if block[..length] != zeros[..length] {
            target.write_all_at(&block[..length], offset)?;
        }
        offset += length as u64;
    }
    target.set_len(offset)?;
    target.sync_all()
}
