//! Manages the segment files of the log: `log/NUMBER.segment`. A file that is no longer needed is renamed and overwritten as a
//! later segment, because a disk syncs existing blocks faster than new ones.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anabranch_store::{Reserve, StoreError};
use bytes::{Bytes, BytesMut};
use parking_lot::{Mutex, RwLock};

use super::direct_writer::DirectWriter;
use super::frame::LogPosition;
use super::names::{file_name, number_of};
use super::platform::{allocate, allow_many_files, read_ahead};
use crate::data_dir::{Access, sync_directory};
use crate::fault::{io_error, sync_error};
use crate::options::RocksOptions;

/// How many spare files are kept for reuse, in addition to a sixteenth of the files in use. Others are deleted.
const SPARE_MIN: usize = 4;

/// The size of the first segment. The next ones double until they have their full size, so that a new server uses little space.
const FIRST_SEGMENT_BYTES: u32 = 4 << 20;

/// Smaller values are not read ahead.
const PREFETCH_BYTES_MIN: u32 = 64 << 10;

/// How often a release looks whether the readers are done.
const READER_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// One file of the log.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) file: File,
}

impl Segment {
    pub(crate) fn read(&self, offset: u32, len: usize) -> io::Result<Bytes> {
        let mut bytes = BytesMut::zeroed(len);
        self.file.read_exact_at(&mut bytes, u64::from(offset))?;
        Ok(bytes.freeze())
    }
}

/// The segments by number.
pub(crate) type OpenSegments = Arc<BTreeMap<u64, Arc<Segment>>>;

/// The files of one log.
#[derive(Debug)]
pub(crate) struct SegmentFiles {
    directory: PathBuf,
    segment_bytes: u32,
    direct_io: bool,
    /// Copied on each change. A reader keeps its copy, and so the files in it.
    open: RwLock<OpenSegments>,
    released: Mutex<Released>,
}

/// Files that the log no longer needs.
#[derive(Debug, Default)]
struct Released {
    /// Some readers may still have these.
    read: Vec<Arc<Segment>>,
    spare: Vec<PathBuf>,
}

impl SegmentFiles {
    /// Changes nothing. `directory` may not exist yet.
    pub(crate) fn open(
        directory: &Path,
        options: &RocksOptions,
        access: Access,
    ) -> Result<Self, StoreError> {
        let fail = |error: io::Error| io_error("open the log", &error);
        let entries = match fs::read_dir(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            listed => Some(listed.map_err(fail)?),
        };
        allow_many_files();
        let mut open = BTreeMap::new();
        for entry in entries.into_iter().flatten() {
            let path = entry.map_err(fail)?.path();
            let Some(number) = number_of(&path) else {
                continue;
            };
            let file = File::options()
                .read(true)
                .write(access == Access::Write)
                .open(&path)
                .map_err(fail)?;
            open.insert(number, Arc::new(Segment { number, file }));
        }
        Ok(Self {
            directory: directory.to_owned(),
            segment_bytes: options.segment_bytes,
            direct_io: options.direct_io,
            open: RwLock::new(Arc::new(open)),
            released: Mutex::default(),
        })
    }

    /// Returns the segments together with the result of `look`, which reads the index. Repeats `look` if the set of segments
    /// has changed meanwhile, so that the result points only to these segments.
    pub(crate) fn with<T>(&self, look: impl Fn() -> T) -> (OpenSegments, T) {
        loop {
            let before = self.segments();
            let found = look();
            if Arc::ptr_eq(&before, &self.segments()) {
                return (before, found);
            }
        }
    }

    pub(crate) fn segments(&self) -> OpenSegments {
        Arc::clone(&self.open.read())
    }

    fn change(&self, change: impl FnOnce(&mut BTreeMap<u64, Arc<Segment>>)) {
        let mut open = self.open.write();
        let mut changed = BTreeMap::clone(&open);
        change(&mut changed);
        *open = Arc::new(changed);
    }

    /// The size of a segment.
    pub(crate) fn size_of(&self, number: u64) -> u32 {
        let doublings = u32::try_from(number).unwrap_or(u32::MAX).min(16);
        let bytes = FIRST_SEGMENT_BYTES.saturating_mul(1 << doublings);
        bytes.min(self.segment_bytes)
    }

    /// Bytes on the disk.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let segments = self.segments();
        let blocks = segments
            .values()
            .map(|segment| segment.file.metadata().map_or(0, |file| file.blocks()));
        blocks.sum::<u64>() * 512
    }

    /// Makes the segment `number`. Its name is on stable storage before the first frame is written.
    pub(crate) fn create(&self, number: u64) -> Result<Arc<Segment>, StoreError> {
        let fail = |error: io::Error| io_error("create a segment of the log", &error);
        if self.segments().is_empty() {
            fs::create_dir_all(&self.directory).map_err(fail)?;
            sync_directory(&self.directory.join(".."))?;
        }
        let path = self.path(number);
        let spare = self.released.lock().spare.pop();
        let is_new = spare.is_none();
        if let Some(spare) = spare {
            let renamed = fs::rename(&spare, &path);
            renamed.map_err(|error| fail(self.keep_spare(spare, error)))?;
        }
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(is_new);
        let file = options.open(&path).map_err(fail)?;
        allocate(&file, self.size_of(number)).map_err(fail)?;
        let directory = File::open(&self.directory).map_err(fail)?;
        directory.sync_all().map_err(|error| sync_error(&error))?;
        let segment = Arc::new(Segment { number, file });
        self.change(|open| drop(open.insert(number, Arc::clone(&segment))));
        Ok(segment)
    }

    /// Opens `segment` once more, for writes from `offset` on.
    pub(crate) fn writer(
        &self,
        segment: &Segment,
        offset: u32,
    ) -> Result<DirectWriter, StoreError> {
        let file = File::options().write(true).open(self.path(segment.number));
        let writer =
            file.and_then(|file| DirectWriter::new(file, &segment.file, offset, self.direct_io));
        writer.map_err(|error| io_error("open a segment of the log", &error))
    }

    /// Waits for the reads of a segment that have already begun.
    pub(crate) fn wait_for_readers(&self, segment: u64) {
        // Later reads have another copy of the map. Each copy in use counts as an owner of the segment.
        self.change(|_| ());
        let is_read = || {
            let segments = self.segments();
            let segment = segments.get(&segment);
            segment.is_some_and(|segment| Arc::strong_count(segment) > 1)
        };
        while is_read() {
            thread::sleep(READER_POLL_INTERVAL);
        }
    }

    /// Gives up segments without entries, whose files become spare. Nothing in the index may point to them.
    pub(crate) fn release(&self, numbers: &[u64]) {
        if !numbers.is_empty() {
            let read = &mut self.released.lock().read;
            self.change(|open| {
                read.extend(numbers.iter().filter_map(|number| open.remove(number)));
            });
        }
        self.collect_spare();
    }

    /// A released file becomes spare when its last reader is done.
    fn collect_spare(&self) {
        let Released { read, spare } = &mut *self.released.lock();
        let free = read.extract_if(.., |segment| Arc::strong_count(segment) == 1);
        spare.extend(free.map(|segment| self.path(segment.number)));
    }

    /// Deletes one spare file, which can take 50 ms. Keeps some for the next segments while the `reserve` is intact. Returns
    /// whether it has deleted one.
    pub(crate) fn delete_spare(&self, reserve: Reserve) -> Result<bool, StoreError> {
        let spare_max = match reserve {
            Reserve::Intact => SPARE_MIN + self.segments().len() / 16,
            Reserve::Low => 0,
        };
        self.collect_spare();
        let mut released = self.released.lock();
        let has_too_many = released.spare.len() > spare_max;
        let Some(path) = released.spare.pop_if(|_| has_too_many) else {
            return Ok(false);
        };
        drop(released);
        let fail = |error: io::Error| io_error("delete a segment of the log", &error);
        let removed = fs::remove_file(&path);
        removed.map_err(|error| fail(self.keep_spare(path, error)))?;
        Ok(true)
    }

    /// Takes a spare file back after `error`, so that its space is not forgotten.
    fn keep_spare(&self, path: PathBuf, error: io::Error) -> io::Error {
        if error.kind() != io::ErrorKind::NotFound {
            self.released.lock().spare.insert(0, path);
        }
        error
    }

    /// Gives a segment that is missing or too short its full size, with zeros. Open the files again afterwards.
    pub(crate) fn fill(&self, number: u64) -> Result<(), StoreError> {
        let mut options = File::options();
        options.write(true).create(true).truncate(false);
        let filled = options.open(self.path(number)).and_then(|file| {
            file.set_len(file.metadata()?.len().max(self.size_of(number).into()))?;
            file.sync_all()
        });
        filled.map_err(|error| io_error("replace a segment of the log", &error))?;
        sync_directory(&self.directory)
    }

    pub(crate) fn path(&self, number: u64) -> PathBuf {
        self.directory.join(file_name(number))
    }

    /// Starts to read what is needed next. A small value is read as fast without this.
    pub(crate) fn prefetch(segments: &OpenSegments, position: LogPosition, len: u32) {
        if len >= PREFETCH_BYTES_MIN
            && let Some(segment) = segments.get(&position.segment)
        {
            read_ahead(&segment.file, position.offset, len);
        }
    }

    /// Reads from the segment that has `position`.
    pub(crate) fn read(
        segments: &OpenSegments,
        position: LogPosition,
        len: usize,
    ) -> io::Result<Bytes> {
        let segment = segments.get(&position.segment).ok_or_else(|| {
            let message = format!("segment {} of the log is missing", position.segment);
            io::Error::new(io::ErrorKind::NotFound, message)
        })?;
        segment.read(position.offset, len)
    }
}
