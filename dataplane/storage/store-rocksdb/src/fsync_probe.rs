//! Checks after each sync that the file system still accepts changes, before writers are notified.
//!
//! A successful sync is not enough. When ext4 meets an error, it stops its journal. A sync in progress at that moment
//! writes the data but not its location, and still reports success (seen on Linux 6.18, in 7 of 60 such errors under
//! load). That data is lost at the next mount. A stopped journal never accepts changes again, so if the file system
//! accepts one after the sync, the journal was still running during it.

use std::fs::File;
use std::path::Path;
use std::time::SystemTime;

use anabranch_store::StoreError;

use crate::fault::{io_error, sync_error};

/// Updates the modification time of the file `SYNCED` in the data directory.
#[derive(Debug)]
pub(crate) struct FsyncProbe {
    file: File,
}

impl FsyncProbe {
    pub(crate) fn new(dir: &Path) -> Result<Self, StoreError> {
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(dir.join("SYNCED"))
            .map_err(|error| io_error("create SYNCED", &error))?;
        Ok(Self { file })
    }

    /// Fails if the file system accepts no changes. Takes about 5 µs.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        // Twice: ext4 detects a stopped journal during the first change, and reports it from the second one on.
        let now = SystemTime::now();
        self.file
            .set_modified(now)
            .and_then(|()| self.file.set_modified(now))
            .map_err(|error| sync_error(&error))
    }
}
