//! Builds a data directory in a folder of itself, and then moves the files up.
//!
//! Invariant: no server opens the directory before all files are durable. The first file is a `FORMAT` that servers refuse, and the
//! last step replaces it. Until then, the next restore may delete everything.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anabranch_store::failpoints;
use anabranch_store_rocksdb::FORMAT_OF_PARTIAL_COPY;
use anyhow::{Context as _, ensure};

use super::copy::{FORMAT, LOST_AND_FOUND};
use crate::data_dir::sync_directory;

const FOLDER: &str = "restoring";
/// In [`FOLDER`].
const STORE: &str = "store";
/// Fail-point: some files are in place.
const WHILE_MOVING: &str = "restore-while-moving";

pub(super) struct Staging {
    target: PathBuf,
    /// Keeps a second restore out.
    _lock: File,
}

fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let all = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        all => all?,
    };
    let mut paths = all
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| !path.ends_with(LOST_AND_FOUND));
    Ok(paths)
}

/// Fails unless `target` is missing, empty, or left by an interrupted restore from a bucket.
pub(super) fn check_target(target: &Path) -> anyhow::Result<()> {
    let found = entries(target).with_context(|| format!("read {}", target.display()))?;
    let format = fs::read(target.join(FORMAT)).ok();
    let is_interrupted = format.is_some_and(|bytes| bytes == FORMAT_OF_PARTIAL_COPY.as_bytes())
        && (found.len() == 1 || target.join(FOLDER).is_dir());
    ensure!(
        found.is_empty() || is_interrupted,
        "{} is not empty: move its files away, or choose another --data-dir",
        target.display()
    );
    Ok(())
}

impl Staging {
    /// Creates and locks `target`, and deletes what an interrupted restore has left in it.
    pub(super) fn begin(target: &Path) -> anyhow::Result<Self> {
        let writing = || format!("write to {}", target.display());
        let target = std::path::absolute(target).with_context(writing)?;
        let missing = target
            .ancestors()
            .take_while(|ancestor| !ancestor.exists())
            .count();
        let lock = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&target)
            .and_then(|()| File::open(&target))
            .with_context(writing)?;
        ensure!(
            lock.try_lock().is_ok(),
            "another process uses {}",
            target.display()
        );
        check_target(&target)?;

        let prepare = || {
            let format = target.join(FORMAT);
            let folder = target.join(FOLDER);
            if !format.exists() {
                let mut file = File::create_new(&format)?;
                file.write_all(FORMAT_OF_PARTIAL_COPY.as_bytes())?;
                file.sync_all()?;
            }
            fs::create_dir_all(&folder)?;
            for path in [entries(&folder)?, entries(&target)?].concat() {
                if path.is_dir() && path != folder {
                    fs::remove_dir_all(path)?;
                } else if path.is_file() && path != format {
                    fs::remove_file(path)?;
                }
            }
            target
                .ancestors()
                .take(missing + 1)
                .try_for_each(sync_directory)
        };
        prepare().with_context(writing)?;
        Ok(Self {
            target,
            _lock: lock,
        })
    }

    /// Where the store is built.
    pub(super) fn store(&self) -> PathBuf {
        self.target.join(FOLDER).join(STORE)
    }

    /// Writes a file that only the owner can read.
    pub(super) fn write_secret(&self, name: &str, text: &str) -> anyhow::Result<()> {
        let path = self.target.join(name);
        let write = || {
            let mut file = File::options()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&path)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()
        };
        write().with_context(|| format!("write {}", path.display()))
    }

    /// Moves the files of the store into the data directory. The store must be closed.
    pub(super) fn finish(self) -> anyhow::Result<()> {
        let store = self.store();
        let target = &self.target;
        let finish = || {
            for path in entries(&store)?
                .iter()
                .filter(|path| !path.ends_with(FORMAT))
            {
                fs::rename(path, target.join(path.file_name().unwrap_or_default()))?;
                failpoints::pass(WHILE_MOVING).map_err(io::Error::other)?;
            }
            sync_directory(target)?;
            fs::rename(store.join(FORMAT), target.join(FORMAT))?;
            sync_directory(target)?;
            fs::remove_dir_all(target.join(FOLDER))
        };
        finish().with_context(|| format!("write to {}", target.display()))
    }
}
