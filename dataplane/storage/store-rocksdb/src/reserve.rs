//! Measures free disk space and compares it with the reserve.

use std::fs::File;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use anabranch_store::{Reserve, StoreError};
use rustix::fs::fstatvfs;

use crate::ballast::Ballast;
use crate::fault::io_error;
use crate::options::{ReserveSize, RocksOptions};
use crate::segments::writer::LogWriter;

/// Twice the size of a flush of the index.
pub(crate) const HEADROOM_BYTES: u32 = 32 << 20;

/// Tracks the free space of one file system.
#[derive(Debug)]
pub(crate) struct DiskReserve {
    directory: File,
    size: ReserveSize,
    /// What trims and deletions need, unless the whole reserve is smaller.
    trim_bytes_max: u64,
    ballast: Ballast,
    /// As of the last measurement. The ballast counts as free.
    free_bytes: AtomicU64,
    reserve_bytes: AtomicU64,
    /// The part of the open segment that has no frame yet.
    unwritten_bytes: AtomicU64,
    next_segment_bytes: AtomicU64,
}

impl DiskReserve {
    pub(crate) fn new(path: &Path, options: &RocksOptions) -> Result<Self, StoreError> {
        let directory = File::open(path);
        let reserve = Self {
            directory: directory.map_err(|error| io_error("read free disk space", &error))?,
            size: options.reserve,
            trim_bytes_max: options.reserve_bytes_min(),
            ballast: Ballast::of(path),
            free_bytes: AtomicU64::new(0),
            reserve_bytes: AtomicU64::new(0),
            unwritten_bytes: AtomicU64::new(0),
            next_segment_bytes: AtomicU64::new(0),
        };
        reserve.measure()?;
        Ok(reserve)
    }

    /// Measures free space. Takes about 1 µs, so every group commit can do it.
    pub(crate) fn measure(&self) -> Result<Reserve, StoreError> {
        let status = fstatvfs(&self.directory)
            .map_err(|error| io_error("read free disk space", &error.into()))?;
        let available = status.f_bavail.saturating_mul(status.f_frsize);
        let free_bytes = available.saturating_add(self.ballast.bytes());
        self.free_bytes.store(free_bytes, Ordering::Relaxed);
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

    /// The part of the reserve that only trims and deletions may use.
    fn trim_bytes(&self) -> u64 {
        self.trim_bytes_max.min(self.reserve_bytes() / 4 * 3)
    }

    /// Whether the state of consumers may still be written, as of the last measurement.
    pub(crate) fn has_room_for_state(&self) -> bool {
        // The open segment has its space already. Its last sixteenth is for the frames of trims.
        let unwritten = self.unwritten_bytes.load(Ordering::Relaxed);
        let fits_in_segment = unwritten > self.next_segment_bytes.load(Ordering::Relaxed) / 16;
        let needed = if fits_in_segment {
            // Trims then need no new segment, only space for a flush of the index.
            self.trim_bytes() / 8
        } else {
            self.trim_bytes()
        };
        self.free_bytes() >= needed
    }

    /// Whether a new segment leaves the space that trims need, as of the last measurement.
    pub(crate) fn has_room_for_segment(&self) -> bool {
        let needed = self.trim_bytes() + self.next_segment_bytes.load(Ordering::Relaxed);
        self.free_bytes() >= needed.min(self.reserve_bytes())
    }

    /// Notes where `log` ends, for [`Self::room_bytes`].
    pub(crate) fn note_end(&self, log: &LogWriter) {
        let (unwritten, next_segment) = log.space_ahead();
        self.unwritten_bytes
            .store(unwritten.into(), Ordering::Relaxed);
        self.next_segment_bytes
            .store(next_segment.into(), Ordering::Relaxed);
    }

    /// How many bytes the log can take before a new segment would reach into the reserve, if it reuses `spare_bytes`. Free space
    /// falls by whole segments, and this falls with each write.
    pub(crate) fn room_bytes(&self, spare_bytes: u64) -> u64 {
        let Some(above_reserve) = self.free_bytes().checked_sub(self.reserve_bytes()) else {
            return 0;
        };
        let unused = spare_bytes + self.unwritten_bytes.load(Ordering::Relaxed);
        let next_segment = self.next_segment_bytes.load(Ordering::Relaxed);
        above_reserve
            .saturating_add(unused)
            .saturating_sub(next_segment)
    }

    /// Restores the ballast, as far as that leaves room to flush the index.
    pub(crate) fn fill_ballast(&self) {
        if self.measure().is_ok() {
            let spare = self.free_bytes().saturating_sub(HEADROOM_BYTES.into());
            self.ballast.grow_to(spare.min(self.trim_bytes()));
        }
    }

    pub(crate) fn release_ballast(&self) {
        self.ballast.release();
    }

    /// A start may need a new segment, and flushes the index.
    pub(crate) fn make_room_for_start(&self) {
        if self.free_bytes().saturating_sub(self.ballast.bytes()) < self.trim_bytes() {
            self.ballast.release();
        }
    }

    /// The error for refused puts.
    pub(crate) fn storage_low_error(&self) -> StoreError {
        StoreError::StorageLow {
            free_bytes: self.free_bytes(),
            reserve_bytes: self.reserve_bytes(),
        }
    }
}
