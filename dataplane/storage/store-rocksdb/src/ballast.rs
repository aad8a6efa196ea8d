//! Keeps a part of the reserve in a file, where no other process can take it. Deleting records needs some space before it frees any,
//! and so does a start.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tracing::{debug, warn};

use crate::segments::platform::allocate;

/// The name of the file in the data directory. It has no content.
pub const BALLAST: &str = "BALLAST";

#[derive(Debug)]
pub(crate) struct Ballast {
    /// Locked while the file changes.
    path: Mutex<PathBuf>,
    bytes: AtomicU64,
}

impl Ballast {
    pub(crate) fn of(data_dir: &Path) -> Self {
        let path = data_dir.join(BALLAST);
        Self {
            bytes: AtomicU64::new(allocated_bytes(&path)),
            path: Mutex::new(path),
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// After a failure, the ballast is smaller than `bytes` until the next call.
    pub(crate) fn grow_to(&self, bytes: u64) {
        let path = self.path.lock();
        if bytes <= self.bytes() {
            return;
        }
        let file = File::options().create(true).append(true).open(&*path);
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        if let Err(error) = file.and_then(|file| allocate(&file, bytes)) {
            debug!(%error, "ballast not allocated");
        }
        self.bytes.store(allocated_bytes(&path), Ordering::Relaxed);
    }

    /// Gives the space back to the file system.
    pub(crate) fn release(&self) {
        let path = self.path.lock();
        if self.bytes() > 0 && fs::remove_file(&*path).is_ok() {
            warn!(bytes = self.bytes(), "disk is full, using the ballast");
            self.bytes.store(0, Ordering::Relaxed);
        }
    }
}

fn allocated_bytes(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |file| file.blocks() * 512)
}
