//! The file `SYNCED`, which the store changes after each sync of the log, before writers are notified.
//!
//! ```text
//! segment u64 ‖ offset u32 ‖ CRC-32C of the directory's ID and of this position u32
//! ```
//!
//! **The change verifies the sync.** When ext4 meets an error, it stops its journal. A sync in progress at that moment
//! writes the data but not its location, and still reports success (seen on Linux 6.18, in 7 of 60 such errors under
//! load). That data is lost at the next mount. A stopped journal never accepts changes again, so if the file system
//! accepts one after the sync, the journal was still running during it.
//!
//! **The position tells a log that has lost its end from one that ends there.** The file is not synced itself, so it may be behind
//! the log, but never ahead of it.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anabranch_store::StoreError;
use rustix::fs::{Timespec, Timestamps, UTIME_NOW, futimens};
use tracing::warn;

use crate::data_dir::DataDir;
use crate::fault::{io_error, sync_error};
use crate::index::{POSITION_BYTES, decode_position, encode_position};
use crate::segments::frame::LogPosition;

const FILE: &str = "SYNCED";
const FILE_BYTES: usize = POSITION_BYTES + 4;

/// What the file says about the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Synced {
    AtLeast(LogPosition),
    /// The file is missing, or its first write has not reached the disk.
    Unknown,
    Damaged(PathBuf),
}

#[derive(Debug)]
pub(crate) struct SyncReceipt {
    file: File,
}

impl SyncReceipt {
    pub(crate) fn open(dir: &Path) -> Result<Self, StoreError> {
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(dir.join(FILE))
            .map_err(|error| io_error("create SYNCED", &error))?;
        Ok(Self { file })
    }

    pub(crate) fn read(data_dir: &DataDir) -> Result<Synced, StoreError> {
        let path = data_dir.path().join(FILE);
        let mut bytes = Vec::new();
        let read =
            File::open(&path).and_then(|file| file.take(FILE_BYTES as u64).read_to_end(&mut bytes));
        match read {
            Ok(_) if bytes.is_empty() || bytes == [0; FILE_BYTES] => return Ok(Synced::Unknown),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Synced::Unknown),
            read => {
                read.map_err(|error| io_error("read SYNCED, which a start can do without", &error))?
            }
        };
        let position = bytes.get(..POSITION_BYTES).and_then(decode_position);
        let position =
            position.filter(|position| bytes == encode(data_dir.uid().to_bits(), *position));
        if position.is_none() {
            warn!(file = %path.display(), "damaged file ignored, so the end of the log is not verified");
        }
        Ok(position.map_or(Synced::Damaged(path), Synced::AtLeast))
    }

    /// Verifies a sync of the log up to `end`, and records it.
    pub(crate) fn confirm(&self, directory: u128, end: LogPosition) -> Result<(), StoreError> {
        self.check_writable()?;
        let written = self.file.write_all_at(&encode(directory, end), 0);
        match written.map_err(|error| io_error("write SYNCED", &error)) {
            // Deletions must succeed on a full disk, and the earlier position is still true.
            Err(shortage) if shortage.is_retryable() => Ok(()),
            written => written,
        }
    }

    /// Fails if the file system accepts no changes. Takes about 5 µs.
    pub(crate) fn check_writable(&self) -> Result<(), StoreError> {
        // Only the owner may set any other time, and a volume keeps its owner when the user of its pod changes.
        let now = Timespec {
            tv_sec: 0,
            tv_nsec: UTIME_NOW,
        };
        let times = Timestamps {
            last_access: now,
            last_modification: now,
        };
        // Twice: ext4 detects a stopped journal during the first change, and reports it from the second one on.
        futimens(&self.file, &times)
            .and_then(|()| futimens(&self.file, &times))
            .map_err(|error| sync_error(&error.into()))
    }
}

fn encode(directory: u128, end: LogPosition) -> [u8; FILE_BYTES] {
    let position = encode_position(end);
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&directory.to_be_bytes()), &position);
    let mut bytes = [0; FILE_BYTES];
    bytes[..POSITION_BYTES].copy_from_slice(&position);
    bytes[POSITION_BYTES..].copy_from_slice(&checksum.to_be_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    const END: LogPosition = LogPosition {
        segment: 2,
        offset: 0x1238,
    };

    #[test]
    fn the_stored_form_is_stable() {
        let golden = 0x0000_0000_0000_0002_0000_1238_b76f_611b_u128;
        assert_eq!(encode(7, END), golden.to_be_bytes());
    }

    #[test]
    fn only_an_intact_position_of_this_directory_counts() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let data_dir = DataDir::open(dir.path()).expect("a new directory");
        let read = |bytes: &[u8]| {
            std::fs::write(dir.path().join(FILE), bytes).expect("written");
            SyncReceipt::read(&data_dir).expect("readable")
        };
        let intact = encode(data_dir.uid().to_bits(), END);
        assert_eq!(read(&intact), Synced::AtLeast(END));
        let rejected = Synced::Damaged(data_dir.path().join(FILE));
        assert_eq!(read(&encode(data_dir.uid().to_bits() ^ 1, END)), rejected);
        for length in 1..FILE_BYTES {
            assert_eq!(read(&intact[..length]), rejected);
        }
        for at in 0..FILE_BYTES {
            let mut damaged = intact;
            damaged[at] ^= 1;
            assert_eq!(read(&damaged), rejected);
        }
        assert_eq!(read(&[]), Synced::Unknown);
        assert_eq!(read(&[0; FILE_BYTES]), Synced::Unknown);
    }

    #[test]
    fn a_failed_write_fails_the_sync() {
        let stored = tempfile::NamedTempFile::new().expect("a temporary file");
        let file = File::open(stored.path()).expect("opened only for reading");
        let error = SyncReceipt { file }.confirm(7, END).expect_err("rejected");
        assert!(error.to_string().contains("write SYNCED"), "{error}");
    }
}
