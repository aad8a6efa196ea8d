//! The segments of the log by number, in a map that is cheap to copy.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use rustix::buffer::spare_capacity;
use rustix::io::{pread, retry_on_intr};

use super::names::file_name;
use crate::data_dir::Access;

/// How many segment numbers share a page.
const PAGE_NUMBERS: u64 = 512;

/// One file of the log.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    directory: Arc<Path>,
    access: Access,
    /// `None` if each use opens the file.
    kept_open: RwLock<Option<Arc<File>>>,
}

impl Segment {
    pub(super) fn new(directory: &Arc<Path>, number: u64, access: Access) -> Self {
        Self {
            number,
            directory: Arc::clone(directory),
            access,
            kept_open: RwLock::default(),
        }
    }

    pub(super) fn keep_open(&self, file: Arc<File>) {
        *self.kept_open.write() = Some(file);
    }

    pub(super) fn close(&self) {
        *self.kept_open.write() = None;
    }

    /// The file keeps its name for as long as this segment has an owner.
    pub(crate) fn file(&self) -> io::Result<Arc<File>> {
        self.open(self.access)
    }

    /// A file system that has turned read-only refuses to open a file for writing.
    fn file_to_read(&self) -> io::Result<Arc<File>> {
        self.open(Access::Read)
    }

    fn open(&self, access: Access) -> io::Result<Arc<File>> {
        if let Some(file) = &*self.kept_open.read() {
            return Ok(Arc::clone(file));
        }
        File::options()
            .read(true)
            .write(access == Access::Write)
            .open(self.directory.join(file_name(self.number)))
            .map(Arc::new)
    }

    pub(crate) fn file_bytes(&self) -> io::Result<u64> {
        Ok(self.file_to_read()?.metadata()?.len())
    }

    pub(crate) fn read(&self, offset: u32, len: usize) -> io::Result<Bytes> {
        let file = self.file_to_read()?;
        let mut bytes = Vec::<u8>::with_capacity(len);
        while bytes.len() < len {
            let at = u64::from(offset) + bytes.len() as u64;
            if retry_on_intr(|| pread(&*file, spare_capacity(&mut bytes), at))? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        bytes.truncate(len);
        Ok(bytes.into())
    }
}

type Page = BTreeMap<u64, Arc<Segment>>;

/// Copies share their pages, so a change to a copy with 10 TiB of segments clones about a thousand pointers.
#[derive(Clone, Debug, Default)]
pub(crate) struct SegmentMap {
    /// No page is empty.
    pages: BTreeMap<u64, Arc<Page>>,
}

impl SegmentMap {
    pub(crate) fn get(&self, number: u64) -> Option<&Arc<Segment>> {
        self.pages.get(&(number / PAGE_NUMBERS))?.get(&number)
    }

    /// In increasing order.
    pub(crate) fn numbers(&self) -> impl DoubleEndedIterator<Item = u64> {
        self.pages.values().flat_map(|page| page.keys().copied())
    }

    pub(crate) fn last_number(&self) -> Option<u64> {
        self.numbers().next_back()
    }

    /// A map that keeps no other segments than `numbers` from being reused.
    pub(crate) fn only(&self, numbers: impl Iterator<Item = u64>) -> Self {
        let mut part = Self::default();
        for segment in numbers.filter_map(|number| self.get(number)) {
            part.insert(Arc::clone(segment));
        }
        part
    }

    /// Afterwards, this map shares the page of `segment` with no other.
    pub(super) fn insert(&mut self, segment: Arc<Segment>) {
        let page = self.pages.entry(segment.number / PAGE_NUMBERS).or_default();
        Arc::make_mut(page).insert(segment.number, segment);
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Arc<Segment>> {
        let page = self.pages.get_mut(&(number / PAGE_NUMBERS))?;
        let removed = Arc::make_mut(page).remove(&number);
        if page.is_empty() {
            self.pages.remove(&(number / PAGE_NUMBERS));
        }
        removed
    }
}
