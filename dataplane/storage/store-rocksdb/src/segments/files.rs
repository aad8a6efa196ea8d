//! Manages the segment files of the log: `log/NUMBER.segment`. A file that is no longer needed is renamed and overwritten as a
//! later segment, because a disk syncs existing blocks faster than new ones.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anabranch_store::{Reserve, StoreError, failpoints};
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::direct_writer::DirectWriter;
use super::frame::LogPosition;
use super::names::{file_name, number_of};
use super::platform::{allocate, allow_many_files, punch_hole, read_ahead};
use super::segment_map::{Segment, SegmentMap};
use crate::data_dir::{Access, sync_directory};
use crate::fault::{io_error, sync_error};
use crate::options::RocksOptions;

/// How many spare files are kept for reuse, in addition to a sixteenth of the files in use. Others are deleted.
const SPARE_MIN: usize = 4;

/// The size of the first segment. The next ones double until they have their full size, so that a new server uses little space.
const FIRST_SEGMENT_BYTES: u32 = 4 << 20;

/// The most that is read ahead at once. Linux cuts a request at the largest read of the disk, which is this on cloud volumes.
pub(crate) const PREFETCH_BYTES: u32 = 256 << 10;

/// The files within this many numbers of the end of the log stay open. An older one is opened for each read.
const OPEN_NUMBERS: u64 = 4096;

/// The name of a [`Replacement`].
const REPLACEMENT: &str = "regrouped.tmp";

/// A fail-point.
const AFTER_RENAME: &str = "store-regroup-after-rename";

/// How often a release looks whether the readers are done.
const READER_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The segments at one moment.
pub(crate) type OpenSegments = Arc<SegmentMap>;

/// A temporary file that is to take the place of a segment. At most one exists at a time.
pub(crate) struct Replacement {
    pub(crate) file: Arc<File>,
    number: u64,
    path: PathBuf,
}

impl Drop for Replacement {
    fn drop(&mut self) {
        // The name is gone after a rename. After any other failure, the next replacement or start removes the file.
        let _ = fs::remove_file(&self.path);
    }
}

/// The disk space of the segments in use, as last measured.
#[derive(Debug, Default)]
struct Sizes {
    by_number: BTreeMap<u64, u64>,
    total: u64,
}

impl Sizes {
    fn set(&mut self, number: u64, bytes: u64) {
        self.total += bytes;
        self.total -= self.by_number.insert(number, bytes).unwrap_or(0);
    }

    /// Returns the size that the segment had.
    fn remove(&mut self, number: u64) -> u64 {
        let bytes = self.by_number.remove(&number).unwrap_or(0);
        self.total -= bytes;
        bytes
    }
}

/// The files of one log.
#[derive(Debug)]
pub(crate) struct SegmentFiles {
    directory: Arc<Path>,
    segment_bytes: u32,
    direct_io: bool,
    /// Copied on each change. A reader keeps its copy, and so the files in it.
    open: RwLock<OpenSegments>,
    sizes: Mutex<Sizes>,
    released: Mutex<Released>,
}

/// Files that the log no longer needs.
#[derive(Debug, Default)]
struct Released {
    /// Some readers may still have these.
    read: Vec<Arc<Segment>>,
    spare: Vec<PathBuf>,
    /// Of `read` and `spare`.
    sizes: Sizes,
    /// The files with lower numbers may have bytes that are being erased.
    first_reusable: u64,
}

impl Released {
    fn is_reusable(&self, spare: &Path) -> bool {
        number_of(spare).is_some_and(|number| number >= self.first_reusable)
    }

    fn take_reusable(&mut self) -> Option<PathBuf> {
        let offset = self.spare.iter().rposition(|it| self.is_reusable(it))?;
        Some(self.take(offset))
    }

    fn take(&mut self, offset: usize) -> PathBuf {
        let path = self.spare.remove(offset);
        if let Some(number) = number_of(&path) {
            self.sizes.remove(number);
        }
        path
    }

    /// A file that is not reusable, or one beyond `spare_max`.
    fn take_needless(&mut self, spare_max: usize) -> Option<PathBuf> {
        match self.spare.iter().position(|it| !self.is_reusable(it)) {
            Some(offset) => Some(self.take(offset)),
            None if self.spare.len() > spare_max => Some(self.take(self.spare.len() - 1)),
            None => None,
        }
    }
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
        let directory = Arc::<Path>::from(directory);
        let mut open = SegmentMap::default();
        let mut sizes = Sizes::default();
        for entry in entries.into_iter().flatten() {
            let path = entry.map_err(fail)?.path();
            if let Some(number) = number_of(&path) {
                sizes.set(number, path.metadata().map_err(fail)?.blocks() * 512);
                open.insert(Arc::new(Segment::new(&directory, number, access)));
            }
        }
        let end = open.last_number().map_or(0, |last| last + 1);
        for segment in (end.saturating_sub(OPEN_NUMBERS)..end).filter_map(|number| open.get(number))
        {
            segment.keep_open(segment.file().map_err(fail)?);
        }
        Ok(Self {
            directory,
            sizes: Mutex::new(sizes),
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

    fn change(&self, change: impl FnOnce(&mut SegmentMap)) {
        let mut open = self.open.write();
        let mut changed = SegmentMap::clone(&open);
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
        // The last segment grows if the file system cannot allocate ahead.
        if let Some(last) = self.segments().last_number() {
            self.measure(last);
        }
        self.sizes.lock().total
    }

    /// The disk space of the files that the next segments can reuse.
    pub(crate) fn spare_bytes(&self) -> u64 {
        self.released.lock().sizes.total
    }

    /// Call it when the disk space of a segment has changed. If this fails, the last measurement stays.
    pub(crate) fn measure(&self, number: u64) {
        if let Some(segment) = self.segments().get(number)
            && let Ok(file) = segment.file().and_then(|file| file.metadata())
        {
            let mut sizes = self.sizes.lock();
            if sizes.by_number.contains_key(&number) {
                sizes.set(number, file.blocks() * 512);
            }
        }
    }

    /// Makes the segment `number`, from a spare file if there is one. Its name is on stable storage before the first frame is
    /// written.
    pub(crate) fn create(&self, number: u64) -> Result<Arc<Segment>, StoreError> {
        self.collect_spare();
        let spare = self.released.lock().take_reusable();
        self.create_from(number, spare)
    }

    /// Like [`SegmentFiles::create`], for a segment on which a spare file would be wasted.
    pub(crate) fn create_new(&self, number: u64) -> Result<Arc<Segment>, StoreError> {
        self.create_from(number, None)
    }

    fn create_from(&self, number: u64, spare: Option<PathBuf>) -> Result<Arc<Segment>, StoreError> {
        let fail = |error: io::Error| io_error("create a segment of the log", &error);
        if self.segments().last_number().is_none() {
            fs::create_dir_all(&self.directory).map_err(fail)?;
            sync_directory(&self.directory.join(".."))?;
        }
        let path = self.path(number);
        let is_new = spare.is_none();
        if let Some(spare) = spare {
            let renamed = fs::rename(&spare, &path);
            renamed.map_err(|error| fail(self.keep_spare(spare, error)))?;
        }
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(is_new);
        let file = options.open(&path).map_err(fail)?;
        let size = self.size_of(number);
        // A regrouped segment can be larger than the others.
        if file.metadata().map_err(fail)?.len() > u64::from(size) {
            file.set_len(size.into()).map_err(fail)?;
        }
        allocate(&file, size).map_err(fail)?;
        let directory = File::open(&self.directory).map_err(fail)?;
        directory.sync_all().map_err(|error| sync_error(&error))?;
        Ok(self.add(number, Arc::new(file)))
    }

    fn add(&self, number: u64, file: Arc<File>) -> Arc<Segment> {
        let segment = Arc::new(Segment::new(&self.directory, number, Access::Write));
        segment.keep_open(file);
        self.change(|open| {
            open.insert(Arc::clone(&segment));
            if let Some(old) = number
                .checked_sub(OPEN_NUMBERS)
                .and_then(|old| open.get(old))
            {
                old.close();
            }
        });
        self.sizes.lock().set(number, 0);
        self.measure(number);
        segment
    }

    /// Makes a file with space for about `bytes`, for [`SegmentFiles::replace`].
    pub(crate) fn create_replacement(&self, number: u64, bytes: u32) -> io::Result<Replacement> {
        self.remove_replacement();
        let path = self.directory.join(REPLACEMENT);
        let file = Arc::new(File::create_new(&path)?);
        let replacement = Replacement { file, number, path };
        // A start suspects a shorter segment of having lost its end.
        replacement.file.set_len(self.size_of(number).into())?;
        allocate(&replacement.file, bytes.max(1))?;
        Ok(replacement)
    }

    /// Removes the file that a crash has left. If this fails, the next one cannot be created and reports why.
    pub(crate) fn remove_replacement(&self) {
        let _ = fs::remove_file(self.directory.join(REPLACEMENT));
    }

    pub(crate) fn replacement_writer(&self, replacement: &Replacement) -> io::Result<DirectWriter> {
        let file = File::options().write(true).open(&replacement.path)?;
        DirectWriter::new(file, &replacement.file, 0, self.direct_io)
    }

    /// Puts a synced file in the place of a segment to which nothing points. After a retryable error, nothing has changed.
    pub(crate) fn replace(&self, replacement: &Replacement) -> Result<(), StoreError> {
        let fail = |error: io::Error| io_error("replace a segment of the log", &error);
        let directory = File::open(&self.directory).map_err(fail)?;
        fs::rename(&replacement.path, self.path(replacement.number)).map_err(fail)?;
        failpoints::pass(AFTER_RENAME)
            .map_err(io::Error::other)
            .and_then(|()| directory.sync_all())
            .map_err(|error| sync_error(&error))?;
        self.add(replacement.number, Arc::clone(&replacement.file));
        Ok(())
    }

    /// Returns the unused space of a segment that has ended at `end`.
    pub(crate) fn release_after(&self, end: LogPosition) -> Result<(), StoreError> {
        // A hole that begins amid a block would make the file system write that block again.
        let start = end.offset.next_multiple_of(4096);
        let len = self.size_of(end.segment).saturating_sub(start);
        if let Some(segment) = self.segments().get(end.segment).filter(|_| len > 0) {
            let punched = segment
                .file()
                .and_then(|file| punch_hole(&file, start.into(), len.into()));
            punched.map_err(|error| io_error("shorten a segment of the log", &error))?;
            self.measure(end.segment);
        }
        Ok(())
    }

    /// Opens `segment` once more, for writes from `offset` on.
    pub(crate) fn writer(
        &self,
        segment: &Segment,
        offset: u32,
    ) -> Result<DirectWriter, StoreError> {
        let file = File::options().write(true).open(self.path(segment.number));
        let writer = file
            .and_then(|file| DirectWriter::new(file, &*segment.file()?, offset, self.direct_io));
        writer.map_err(|error| io_error("open a segment of the log", &error))
    }

    /// Waits for the reads of a segment that have already begun.
    pub(crate) fn wait_for_readers(&self, segment: u64) {
        // Later reads have another copy of its page. Each copy in use counts as an owner of the segment.
        self.change(|open| {
            if let Some(same) = open.get(segment).cloned() {
                open.insert(same);
            }
        });
        let is_read = || {
            let segments = self.segments();
            let segment = segments.get(segment);
            segment.is_some_and(|segment| Arc::strong_count(segment) > 1)
        };
        while is_read() {
            thread::sleep(READER_POLL_INTERVAL);
        }
    }

    /// Gives up segments without entries, whose files become spare. Nothing in the index may point to them.
    pub(crate) fn release(&self, numbers: &[u64]) {
        if !numbers.is_empty() {
            let Released { read, sizes, .. } = &mut *self.released.lock();
            self.change(|open| {
                read.extend(numbers.iter().filter_map(|number| open.remove(*number)));
            });
            let mut in_use = self.sizes.lock();
            for number in numbers {
                sizes.set(*number, in_use.remove(*number));
            }
        }
        self.collect_spare();
    }

    /// A released file becomes spare when its last reader is done.
    fn collect_spare(&self) {
        let Released { read, spare, .. } = &mut *self.released.lock();
        let free = read.extract_if(.., |segment| Arc::strong_count(segment) == 1);
        spare.extend(free.map(|segment| self.path(segment.number)));
    }

    /// Deletes one spare file, which can take 50 ms. Keeps some for the next segments while the `reserve` is intact. Returns
    /// whether it has deleted one.
    pub(crate) fn delete_spare(&self, reserve: Reserve) -> Result<bool, StoreError> {
        let spare_max = match reserve {
            Reserve::Intact => SPARE_MIN + self.sizes.lock().by_number.len() / 16,
            Reserve::Low => 0,
        };
        self.collect_spare();
        let Some(path) = self.released.lock().take_needless(spare_max) else {
            return Ok(false);
        };
        let fail = |error: io::Error| io_error("delete a segment of the log", &error);
        let removed = fs::remove_file(&path);
        removed.map_err(|error| fail(self.keep_spare(path, error)))?;
        Ok(true)
    }

    /// Makes the files before `number` be deleted when they are released, until [`SegmentFiles::reuse_all`].
    pub(crate) fn reuse_none_before(&self, number: u64) {
        self.released.lock().first_reusable = number;
    }

    /// Deletes the released files that are not reusable, once their readers are done. Files that are released later are reused.
    pub(crate) fn reuse_all(&self) -> Result<(), StoreError> {
        loop {
            while self.delete_spare(Reserve::Intact)? {}
            let mut released = self.released.lock();
            let first = released.first_reusable;
            if released.read.iter().all(|it| it.number >= first)
                && released.spare.iter().all(|it| released.is_reusable(it))
            {
                released.first_reusable = 0;
                return Ok(());
            }
            drop(released);
            thread::sleep(READER_POLL_INTERVAL);
        }
    }

    /// Takes a spare file back after `error`, so that its space is not forgotten.
    fn keep_spare(&self, path: PathBuf, error: io::Error) -> io::Error {
        if error.kind() != io::ErrorKind::NotFound {
            self.released.lock().spare.insert(0, path);
        }
        error
    }

    /// Gives a segment that is missing or too short its full size, and at least `bytes`, with zeros. Open the files again afterwards.
    pub(crate) fn fill(&self, number: u64, bytes: u64) -> Result<(), StoreError> {
        let mut options = File::options();
        options.write(true).create(true).truncate(false);
        let filled = options.open(self.path(number)).and_then(|file| {
            file.set_len(
                file.metadata()?
                    .len()
                    .max(bytes)
                    .max(self.size_of(number).into()),
            )?;
            file.sync_all()
        });
        filled.map_err(|error| io_error("replace a segment of the log", &error))?;
        sync_directory(&self.directory)
    }

    pub(crate) fn path(&self, number: u64) -> PathBuf {
        self.directory.join(file_name(number))
    }

    /// Starts to read what is needed next.
    pub(crate) fn prefetch(segments: &OpenSegments, position: LogPosition, len: u32) {
        if let Some(Ok(file)) = segments.get(position.segment).map(|segment| segment.file()) {
            let end = position.offset.saturating_add(len);
            for offset in (position.offset..end).step_by(PREFETCH_BYTES as usize) {
                read_ahead(&file, offset, PREFETCH_BYTES.min(end - offset));
            }
        }
    }

    /// Reads from the segment that has `position`.
    pub(crate) fn read(
        segments: &OpenSegments,
        position: LogPosition,
        len: usize,
    ) -> io::Result<Bytes> {
        let segment = segments.get(position.segment).ok_or_else(|| {
            let message = format!("segment {} of the log is missing", position.segment);
            io::Error::new(io::ErrorKind::NotFound, message)
        })?;
        segment.read(position.offset, len)
    }
}
