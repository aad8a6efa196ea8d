//! Measures free disk space and compares it with the reserve.

use std::fs::File;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use anabranch_store::{Reserve, StoreError};
use rustix::fs::fstatvfs;

use crate::fault::io_error;
use crate::options::ReserveSize;

/// Tracks the free space of one file system.
#[derive(Debug)]
pub(crate) struct DiskReserve {
    directory: File,
    size: ReserveSize,
    /// As of the last measurement.
    free_bytes: AtomicU64,
    reserve_bytes: AtomicU64,
}

impl DiskReserve {
    pub(crate) fn new(path: &Path, size: ReserveSize) -> Result<Self, StoreError> {
        let directory = File::open(path);
        let reserve = Self {
            directory: directory.map_err(|error| io_error("read free disk space", &error))?,
            size,
            free_bytes: AtomicU64::new(0),
            reserve_bytes: AtomicU64::new(0),
        };
        reserve.measure()?;
        Ok(reserve)
    }

    /// Measures free space. Takes about 1 µs, so every group commit can do it.
    pub(crate) fn measure(&self) -> Result<Reserve, StoreError> {
        let status = fstatvfs(&self.directory)
            .map_err(|error| io_error("read free disk space", &error.into()))?;
        self.free_bytes.store(
            status.f_bavail.saturating_mul(status.f_frsize),
            Ordering::Relaxed,
        );
        let total_bytes = status.f_blocks.saturating_mul(status.f_frsize);
        self.reserve_bytes
            .store(self.size.of(total_bytes), Ordering::Relaxed);
        Ok(self.last())
    }

    /// Result of the last measurement.
    pub(crate) fn last(&self) -> Reserve {
        if self.free_bytes() < self.reserve_bytes() {
            Reserve::Low
        } else {
            Reserve::Intact
        }
    }

    pub(crate) fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.reserve_bytes.load(Ordering::Relaxed)
    }

    /// Whether the state of consumers may still be written, as of the last measurement. It leaves `trim_bytes`, or three quarters
    /// of a smaller reserve, for trims and deletes.
    pub(crate) fn has_room_for_state(&self, trim_bytes: u64) -> bool {
        self.free_bytes() >= trim_bytes.min(self.reserve_bytes() / 4 * 3)
    }

    /// The error for refused puts.
    pub(crate) fn storage_low_error(&self) -> StoreError {
        StoreError::StorageLow {
            free_bytes: self.free_bytes(),
            reserve_bytes: self.reserve_bytes(),
        }
    }
}
