//! Frees the space of deleted entries in a segment that still contains live ones. It punches holes in the file, and then copies
//! the live entries to the end of the log if the holes free too little. An erasure also clears the blocks that they share.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};

use anabranch_store::{Family, StoreError, failpoints};
use bytes::Bytes;
use tracing::debug;

use super::contents::Remains;
use super::files::OpenSegments;
use super::frame::{Frame, LogPosition, StoredOperation};
use super::platform::punch_hole;
use super::reader::{Reader, read_value};
use crate::fault::io_error;

/// File systems release whole blocks.
const BLOCK_BYTES: u64 = 4096;

/// Entries are copied in groups of about this size, so that other writes need not wait long.
const COPY_BYTES: usize = 1 << 20;

/// A fail-point.
const BEFORE_HOLES: &str = "store-release-before-holes";

/// A log entry that is written again, at the end of the log.
pub(crate) struct Copied {
    pub(crate) key: Vec<u8>,
    pub(crate) value: Bytes,
    /// The old place of the entry. The copy is dropped if the index no longer points there.
    pub(crate) from: LogPosition,
}

/// The place of a value in its segment. The derived order is that of the offsets.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Extent {
    offset: u32,
    len: u32,
    is_needed: bool,
}

/// A segment with deleted entries. No reader may need them.
pub(crate) struct SparseSegment<'a> {
    pub(crate) segments: &'a OpenSegments,
    pub(crate) directory: u128,
    pub(crate) remains: &'a Remains,
}

impl SparseSegment<'_> {
    /// Makes holes where deleted entries were. Returns whether the file still has more than 1.3 times the
    /// blocks that it needs.
    pub(crate) fn make_holes(&self) -> Result<bool, StoreError> {
        let fail = |error: io::Error| io_error("release the space of deleted entries", &error);
        let number = self.remains.segment;
        let Some(segment) = self.segments.get(number) else {
            return Ok(false);
        };
        failpoints::pass(BEFORE_HOLES)?;
        let file = segment.file().map_err(fail)?;
        let mut needed = 0;
        self.visit_frames(&mut |frame| {
            let mut values = Vec::new();
            for operation in frame.operations() {
                if let StoredOperation::Put { family, key, value } = operation {
                    let is_needed = family == Family::Log && self.remains.has(key);
                    values.push(Extent {
                        offset: value.position.offset,
                        len: value.len,
                        is_needed,
                    });
                    needed += u64::from(value.len) * u64::from(is_needed);
                }
            }
            values.sort_unstable();
            for run in values.chunk_by(|one, other| one.is_needed == other.is_needed) {
                let (Some(first), Some(last)) = (run.first(), run.last()) else {
                    continue;
                };
                let start = u64::from(first.offset).next_multiple_of(BLOCK_BYTES);
                let end = u64::from(last.offset) + u64::from(last.len);
                let len = (end / BLOCK_BYTES * BLOCK_BYTES).saturating_sub(start);
                if first.is_needed || len == 0 {
                    continue;
                }
                punch_hole(&file, start, len).map_err(fail)?;
            }
            Ok(())
        })?;
        let used = file.metadata().map_err(fail)?.blocks() * 512;
        debug!(segment = number, needed, used, "released deleted entries");
        Ok(used > needed / 10 * 13)
    }

    /// Makes the deleted entries read as zeros, and waits until that is on stable storage.
    pub(crate) fn erase(&self) -> Result<(), StoreError> {
        let fail = |error: io::Error| io_error("erase deleted entries", &error);
        let Some(segment) = self.segments.get(self.remains.segment) else {
            return Ok(());
        };
        let file = segment.file().map_err(fail)?;
        self.visit_frames(&mut |frame| {
            let mut deleted = Vec::new();
            for operation in frame.operations() {
                if let StoredOperation::Put { family, key, value } = operation
                    && family == Family::Log
                    && !self.remains.has(key)
                {
                    let start = u64::from(value.position.offset);
                    deleted.push(start..start + u64::from(value.len));
                }
            }
            deleted.sort_unstable_by_key(|bytes| (bytes.start, bytes.end));
            for run in deleted.chunk_by(|one, next| one.end == next.start) {
                clear(&file, run[0].start..run[run.len() - 1].end).map_err(fail)?;
            }
            Ok(())
        })?;
        file.sync_data().map_err(fail)
    }

    /// Gives what is left to `copy`, in groups. Damaged entries stay.
    pub(crate) fn copy_remains(
        &self,
        copy: &mut dyn FnMut(Vec<Copied>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut group = Vec::new();
        let mut bytes = 0;
        self.visit_frames(&mut |frame| {
            for operation in frame.operations() {
                if let StoredOperation::Put {
                    family: Family::Log,
                    key,
                    value,
                } = operation
                    && self.remains.has(key)
                {
                    let found = match read_value(self.segments, Family::Log, key, value) {
                        Err(StoreError::Corrupt { .. }) => continue,
                        read => read?,
                    };
                    bytes += found.len();
                    group.push(Copied {
                        key: key.to_vec(),
                        value: found,
                        from: value.position,
                    });
                }
            }
            if bytes >= COPY_BYTES {
                bytes = 0;
                copy(std::mem::take(&mut group))?;
            }
            Ok(())
        })?;
        copy(group)
    }

    fn visit_frames(
        &self,
        visit: &mut dyn FnMut(&Frame) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let reader = Reader {
            segments: self.segments,
            directory: self.directory,
        };
        let mut position = LogPosition::start_of(self.remains.segment);
        while let Some(frame) = reader.frame(position)? {
            position = frame.end();
            visit(&frame)?;
        }
        Ok(())
    }
}

/// Makes `bytes` of the file read as zeros, and frees the whole blocks among them.
fn clear(file: &File, bytes: Range<u64>) -> io::Result<()> {
    static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
    if bytes.is_empty() || punch_hole(file, bytes.start, bytes.end - bytes.start)? {
        return Ok(());
    }
    for start in bytes.clone().step_by(ZEROS.len()) {
        let left = usize::try_from(bytes.end - start).unwrap_or(usize::MAX);
        file.write_all_at(&ZEROS[..left.min(ZEROS.len())], start)?;
    }
    Ok(())
}
