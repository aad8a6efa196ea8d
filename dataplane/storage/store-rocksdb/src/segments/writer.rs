//! Appends frames to the log. Belongs to the commit thread.

use std::sync::Arc;

use anabranch_store::{StoreError, failpoints};

use super::direct_writer::DirectWriter;
use super::files::SegmentFiles;
use super::frame::{Frame, FrameBuilder, LogPosition, Placement};
use super::segment_map::Segment;
use crate::fault::{io_error, sync_error};

/// A fail-point.
const WHILE_RESERVING: &str = "store-regroup-while-reserving";

#[derive(Debug)]
pub(crate) struct LogWriter {
    files: Arc<SegmentFiles>,
    directory: u128,
    epoch: u32,
    segment: Arc<Segment>,
    direct: DirectWriter,
    end: u32,
    /// All of the log before this position is on stable storage.
    synced: LogPosition,
    /// The end of the last frame with operations.
    written: LogPosition,
    /// What the last frame says about `synced`.
    noted: LogPosition,
}

impl LogWriter {
    /// Continues the log at `end`, which must be after its last frame. The first frame of the new epoch is synced before any
    /// other is written, so that two starts never have the same epoch.
    pub(crate) fn start(
        files: Arc<SegmentFiles>,
        directory: u128,
        end: LogPosition,
        epoch: u32,
    ) -> Result<Self, StoreError> {
        let segments = files.segments();
        let segment = match segments.get(end.segment) {
            Some(segment) => Arc::clone(segment),
            None => files.create(end.segment)?,
        };
        let mut writer = Self {
            direct: files.writer(&segment, end.offset)?,
            files,
            directory,
            epoch,
            segment,
            end: end.offset,
            synced: end,
            written: end,
            noted: end,
        };
        // The frame says that the log before it is synced. After a kill, the last frames may not be.
        writer.sync()?;
        writer.append(FrameBuilder::new())?;
        writer.sync()?;
        Ok(writer)
    }

    /// Where the next frame starts.
    pub(crate) fn position(&self) -> LogPosition {
        LogPosition {
            segment: self.segment.number,
            offset: self.end,
        }
    }

    pub(crate) fn written(&self) -> LogPosition {
        self.written
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.synced == self.position()
    }

    /// Writes a frame without a sync. After an error, the log is as before.
    pub(crate) fn append(&mut self, frame: FrameBuilder) -> Result<Frame, StoreError> {
        if !self.has_room(frame.len() as usize) {
            self.end_segment()?;
        }
        let frame = frame.finish(
            self.directory,
            Placement {
                position: self.position(),
                epoch: self.epoch,
                synced: self.synced,
            },
        );
        let written = self.direct.write(self.end, frame.pieces());
        written.map_err(|error| io_error("write to the log", &error))?;
        self.end = frame.end().offset;
        self.noted = self.synced;
        if frame.operations().next().is_some() {
            self.written = frame.end();
        }
        Ok(frame)
    }

    /// Whether a frame of `bytes` goes into the open segment.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        self.end == 0
            || self.end as usize + bytes <= self.files.size_of(self.segment.number) as usize
    }

    /// The bytes that are left in the open segment, and the size of the next one.
    pub(crate) fn space_ahead(&self) -> (u32, u32) {
        let number = self.segment.number;
        let unwritten = self.files.size_of(number).saturating_sub(self.end);
        (unwritten, self.files.size_of(number + 1))
    }

    /// Ends the open segment, and adds one that has only an empty frame. Returns the placement of this frame. After an error, the
    /// log continues in one of the two.
    pub(crate) fn reserve_segment(&mut self) -> Result<Placement, StoreError> {
        // A write that has failed may have left a whole frame here, which must not become part of the log.
        self.append(FrameBuilder::new())?;
        self.start_next_segment(SegmentFiles::create_new)?;
        let reserved = self.append(FrameBuilder::new())?;
        failpoints::pass(WHILE_RESERVING)?;
        self.start_next_segment(SegmentFiles::create)?;
        Ok(reserved.placement)
    }

    /// Continues the log in the next segment.
    pub(crate) fn end_segment(&mut self) -> Result<(), StoreError> {
        let end = self.position();
        self.start_next_segment(SegmentFiles::create)?;
        // The rest of a reused file has old records, which no erasure would find. The log does not depend on their removal.
        let _ = self.files.release_after(end);
        Ok(())
    }

    fn start_next_segment(
        &mut self,
        create: impl FnOnce(&SegmentFiles, u64) -> Result<Arc<Segment>, StoreError>,
    ) -> Result<(), StoreError> {
        self.sync()?;
        self.files.measure(self.segment.number);
        let next = create(&self.files, self.segment.number + 1)?;
        self.direct = self.files.writer(&next, 0)?;
        self.segment = next;
        self.end = 0;
        Ok(())
    }

    /// Whether nothing in the log says yet that its last frame was synced. Damage to it then looks like an incomplete write.
    pub(crate) fn needs_note(&self) -> bool {
        self.noted < self.written && self.written <= self.synced
    }

    /// Writes that the last frame was synced. During a shortage, this is left to a later frame.
    pub(crate) fn note_sync(&mut self) -> Result<(), StoreError> {
        match self.append(FrameBuilder::new()) {
            Err(error) if !error.is_retryable() => return Err(error),
            _ => self.noted = self.synced,
        }
        Ok(())
    }

    /// Waits until everything is on stable storage.
    pub(crate) fn sync(&mut self) -> Result<(), StoreError> {
        let synced = self.segment.file().and_then(|file| file.sync_data());
        synced.map_err(|error| sync_error(&error))?;
        // The first frame of a segment must say where the segment before has ended.
        if self.end > 0 {
            self.synced = self.position();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_dir::Access;
    use crate::options::RocksOptions;
    use crate::segments::reader::read_tail;

    #[test]
    fn a_sync_after_a_failed_first_write_to_a_segment_leaves_a_readable_log() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let files = SegmentFiles::open(dir.path(), &RocksOptions::default(), Access::Write);
        let files = Arc::new(files.expect("an empty log"));
        let start = LogPosition::default();
        let mut log = LogWriter::start(Arc::clone(&files), 7, start, 1).expect("started");
        log.start_next_segment(SegmentFiles::create)
            .expect("created");
        log.sync().expect("synced");
        let last = log.append(FrameBuilder::new()).expect("written");
        let tail = read_tail(&files.segments(), 7, 0, start).expect("no damage");
        assert_eq!(tail.end, last.end());
    }
}
