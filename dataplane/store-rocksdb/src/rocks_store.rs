//! [`RocksStore`] combines the other modules.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::{self, JoinHandle};

use anabranch_store::{
    CommitCallback, Family, KeyRange, Order, Reserve, Store, StoreError, StoreObserver, Usage,
    WriteSet, failpoints,
};
use bytes::Bytes;

use crate::commit_thread::{Committer, Flushes};
use crate::data_dir::{DataDir, DataDirUid};
use crate::fault::io_error;
use crate::fsync_probe::FsyncProbe;
use crate::index::Index;
use crate::open::Database;
use crate::options::RocksOptions;
use crate::queue::{Answer, Bounds, CommitQueue, Request};
use crate::read::{self, CheckReport};
use crate::reserve::DiskReserve;
use crate::segments::contents::Remains;
use crate::segments::files::SegmentFiles;
use crate::segments::sparse::{Copied, SparseSegment};
use crate::segments::writer::LogWriter;
use crate::{index_rebuild, migration};

/// Where groups are committed.
enum CommitsOn {
    /// `None` once the thread was waited for.
    Thread(Option<JoinHandle<()>>),
    Caller(Box<Mutex<Committer>>),
}

/// An open data directory. Dropping the store writes all queued sets first.
pub struct RocksStore {
    database: Arc<Database>,
    files: Arc<SegmentFiles>,
    queue: Arc<CommitQueue>,
    reserve: Arc<DiskReserve>,
    observer: Option<Arc<dyn StoreObserver>>,
    committer: CommitsOn,
    data_dir: Arc<DataDir>,
}

impl RocksStore {
    /// Opens the data directory `dir`, or creates it. The time does not depend on the amount of data, unless the directory
    /// [needs a migration](crate::needs_migration).
    pub fn open(dir: &Path, options: &RocksOptions) -> Result<Self, StoreError> {
        let data_dir = Arc::new(migration::open(dir, options)?);
        let reserve = Arc::new(DiskReserve::new(dir, options.reserve)?);
        failpoints::pass(failpoints::OPEN_BEFORE_ROCKS)?;
        let database = Arc::new(index_rebuild::open(&data_dir, options)?);
        let files = Arc::new(SegmentFiles::open(
            &data_dir.log_path(),
            options.segment_bytes,
        )?);
        let directory = data_dir.uid().to_bits();
        let (index, end, epoch) = Index::open(Arc::clone(&database), &files.segments(), directory)?;
        failpoints::pass(failpoints::OPEN_AFTER_ROCKS)?;
        let queue = Arc::new(CommitQueue::new(Bounds {
            queue_bytes: options.queue_bytes,
            queue_sets: options.queue_sets,
            group_bytes: options.group_bytes,
        }));
        let observer = options.observer.clone();
        let committer = Committer {
            log: LogWriter::start(Arc::clone(&files), directory, end, epoch + 1)?,
            files: Arc::clone(&files),
            index,
            fsync_probe: FsyncProbe::new(dir)?,
            queue: queue.clone(),
            reserve: reserve.clone(),
            observer: observer.clone(),
            flushes: Flushes::default(),
            sync_at: None,
            _data_dir: Arc::clone(&data_dir),
        };
        let committer = if options.writes_on_caller {
            CommitsOn::Caller(Box::new(Mutex::new(committer)))
        } else {
            let started = committer.start();
            let thread = started.map_err(|error| io_error("start the commit thread", &error))?;
            CommitsOn::Thread(Some(thread))
        };
        Ok(Self {
            database,
            files,
            queue,
            reserve,
            observer,
            committer,
            data_dir,
        })
    }

    pub fn uid(&self) -> DataDirUid {
        self.data_dir.uid()
    }

    /// Reads and verifies everything.
    pub fn check(&self) -> Result<CheckReport, StoreError> {
        read::check(&self.database, &self.files)
    }

    pub fn path(&self) -> &Path {
        self.data_dir.path()
    }

    fn commit_here(&self) {
        // A callback may submit again. The commit that called it then also writes this set.
        if let CommitsOn::Caller(committer) = &self.committer
            && let Ok(mut committer) = committer.try_lock()
        {
            committer.commit_queued();
        }
    }

    /// Releases segments without entries. Returns what is left in those with few.
    fn flush_index(&self) -> Result<Vec<Remains>, StoreError> {
        let reserve = self.reserve.last();
        // The flush needs space too.
        while self.files.delete_spare(reserve)? {}
        let sparse = self.ask(Request::Release)?;
        // Not on the commit thread, where all writes would wait.
        while self.files.delete_spare(reserve)? {}
        Ok(sparse)
    }

    fn copy(&self, entries: Vec<Copied>) -> Result<(), StoreError> {
        self.ask(|done| Request::Copy(entries, done))
    }

    /// Queues a request and waits for its answer.
    fn ask<T: Send + 'static>(
        &self,
        request: impl FnOnce(Answer<T>) -> Request,
    ) -> Result<T, StoreError> {
        let (sender, receiver) = mpsc::channel();
        let done = Box::new(move |answer| drop(sender.send(answer)));
        self.queue.request(request(done));
        self.commit_here();
        receiver.recv().unwrap_or(Err(StoreError::Closed))
    }

    fn report_refusal(&self) {
        if let Some(observer) = &self.observer {
            observer.write_refused();
        }
    }

    fn family_bytes(&self, column: &rocksdb::ColumnFamily) -> u64 {
        let database = self.database.db();
        let bytes = database.property_int_value_cf(column, "rocksdb.total-sst-files-size");
        // A property that this version of RocksDB does not have counts as zero.
        bytes.ok().flatten().unwrap_or(0)
    }
}

impl Store for RocksStore {
    fn submit(&self, set: WriteSet, done: CommitCallback) {
        if let Err((done, error)) = self.queue.push(set, done) {
            self.report_refusal();
            done(Err(error));
        }
        self.commit_here();
    }

    fn admits(&self, bytes: usize) -> Result<(), StoreError> {
        let admitted = match self.reserve.last() {
            Reserve::Intact => self.queue.admits(bytes),
            // The last measurement may be old: while puts are refused, nothing else measures free space.
            Reserve::Low if self.reserve.measure()? == Reserve::Intact => self.queue.admits(bytes),
            Reserve::Low => Err(self.reserve.storage_low_error()),
        };
        if admitted.is_err() {
            self.report_refusal();
        }
        admitted
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        read::get(&self.database, &self.files, family, key)
    }

    fn head(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        read::head(&self.database, &self.files, key)
    }

    fn scan(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut dyn FnMut(&[u8], Bytes) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        read::scan(&self.database, &self.files, family, range, order, visit)
    }

    fn release(&self) -> Result<(), StoreError> {
        let mut sparse = VecDeque::from(self.flush_index()?);
        while let Some(remains) = sparse.pop_front() {
            self.files.wait_for_readers(remains.segment);
            let segment = SparseSegment {
                segments: &self.files.segments(),
                directory: self.uid().to_bits(),
                remains: &remains,
            };
            if segment.make_holes()? {
                segment.copy_remains(&mut |entries| self.copy(entries))?;
                // Before the next copies need space.
                sparse.extend(self.flush_index()?);
            }
        }
        Ok(())
    }

    fn usage(&self) -> Result<Usage, StoreError> {
        let reserve = self.reserve.measure()?;
        let families = Family::ALL.map(|family| self.database.family(family));
        let index_bytes = families.map(|family| self.family_bytes(family));
        Ok(Usage {
            disk_bytes: self.files.disk_bytes() + index_bytes.iter().sum::<u64>(),
            free_bytes: self.reserve.free_bytes(),
            reserve_bytes: self.reserve.reserve_bytes(),
            reserve,
        })
    }
}

impl Drop for RocksStore {
    fn drop(&mut self) {
        self.queue.close();
        let CommitsOn::Thread(thread) = &mut self.committer else {
            return;
        };
        // A callback on the commit thread may drop the last reference. The thread must then not wait for itself.
        let is_callback = |thread: &JoinHandle<()>| thread.thread().id() == thread::current().id();
        if let Some(committer) = thread.take().filter(|it| !is_callback(it)) {
            // A panic in a callback ends the thread. Acknowledged writes are still safe.
            let _ = committer.join();
        }
    }
}
