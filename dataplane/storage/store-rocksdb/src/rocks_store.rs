//! Implements [`Store`] for an open data directory: writes go to the commit thread, and reads go to the index and the log.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use anabranch_domain::ShardUid;
use anabranch_store::keys::LogKey;
use anabranch_store::{
    CommitCallback, Family, KeyRange, Order, Regrouping, Reserve, Store, StoreError, StoreObserver,
    Unwritable, Usage, WriteSet, failpoints,
};
use bytes::Bytes;
use parking_lot::Mutex;

use crate::commit_thread::{Committer, Flushes};
use crate::data_dir::{DataDir, DataDirUid, sync_directory};
use crate::directory_scan::DirectoryScan;
use crate::fault::io_error;
use crate::health::Health;
use crate::log_scan::ScatteredScans;
use crate::open::Database;
use crate::options::RocksOptions;
use crate::queue::{Answer, Bounds, CommitQueue, Rejected, Request};
use crate::read;
use crate::regroup::Regrouper;
use crate::reserve::DiskReserve;
use crate::segments::contents::{LogSize, Remains};
use crate::segments::files::SegmentFiles;
use crate::segments::sparse::{Copied, SparseSegment};
use crate::segments::writer::LogWriter;
use crate::shared_database::SharedDatabase;
use crate::sync_receipt::SyncReceipt;

/// An erasure flushes the index once for this many segments, and has the lists of their entries in memory.
const ERASED_PER_FLUSH: usize = 64;

/// Where groups are committed.
enum CommitsOn {
    /// `None` once the thread was waited for.
    Thread(Option<JoinHandle<()>>),
    /// The lock is that of std, because it is poisoned: after a panic in a commit, no later caller may write to the log.
    Caller(Box<std::sync::Mutex<Committer>>),
}

/// An open data directory. Dropping the store writes all queued sets first.
pub struct RocksStore {
    database: Arc<SharedDatabase>,
    files: Arc<SegmentFiles>,
    scans: ScatteredScans,
    queue: Arc<CommitQueue>,
    reserve: Arc<DiskReserve>,
    health: Arc<Health>,
    /// Segments whose space a release has failed to return. The index reports each only once.
    unreleased: Mutex<Vec<Remains>>,
    /// The size of the entries of each segment at the last erasure. A segment that still has this size needs no other.
    erased: Mutex<BTreeMap<u64, u64>>,
    /// The size of the entries of each shard.
    log_bytes: Arc<Mutex<BTreeMap<u128, LogSize>>>,
    regrouping: Arc<Mutex<Regrouping>>,
    observer: Option<Arc<dyn StoreObserver>>,
    committer: CommitsOn,
    data_dir: Arc<DataDir>,
}

impl RocksStore {
    /// Opens a directory that `scan` has found to be usable.
    pub(crate) fn start(
        data_dir: DataDir,
        scan: DirectoryScan,
        options: &RocksOptions,
    ) -> Result<Self, StoreError> {
        let data_dir = Arc::new(data_dir);
        let dir = data_dir.path();
        let reserve = Arc::new(DiskReserve::new(dir, options)?);
        failpoints::pass(failpoints::OPEN_BEFORE_ROCKS)?;
        let files = Arc::clone(&scan.files);
        let directory = data_dir.uid().to_bits();
        let end = scan.replay.end;
        let epoch = scan.replay.epoch;
        let rocks = data_dir.rocks_path();
        let seemed_intact = scan.index_damage.is_none();
        files.remove_replacement();
        if files.segments().last_number().is_some() {
            // After a kill, the name of a regrouped segment may not be on stable storage yet.
            sync_directory(&data_dir.log_path())?;
        }
        let mut index = match scan.open_index(&data_dir, options) {
            // A compaction can find damage during the replay. That marks the index, so the second attempt builds it again.
            Err(StoreError::Corrupt { .. }) if seemed_intact && Database::is_marked(&rocks) => {
                DirectoryScan::read(&data_dir, &rocks, Arc::clone(&files), options)?
                    .open_index(&data_dir, options)?
            }
            opened => opened?,
        };
        let database = Arc::new(SharedDatabase::new(Arc::clone(index.database()?)));
        failpoints::pass(failpoints::OPEN_AFTER_ROCKS)?;
        let queue = Arc::new(CommitQueue::new(Bounds {
            queue_bytes: options.queue_bytes,
            queue_sets: options.queue_sets,
            group_bytes: options.group_bytes,
        }));
        let health = Arc::new(Health::default());
        let log = LogWriter::start(Arc::clone(&files), directory, end, epoch + 1)?;
        let receipt = SyncReceipt::open(dir)?;
        // Readers see the replayed frames from now on.
        receipt.confirm(directory, log.written())?;
        reserve.note_end(&log);
        reserve.fill_ballast();
        let log_bytes = Arc::new(Mutex::new(BTreeMap::new()));
        index.contents.take_sizes(&mut log_bytes.lock());
        let regrouping = Arc::default();
        let committer = Committer {
            regrouper: Regrouper::new(
                Arc::clone(&files),
                Arc::clone(&database),
                directory,
                log.position().segment,
                options.regroup_bytes,
                Arc::clone(&regrouping),
            ),
            log_bytes: Arc::clone(&log_bytes),
            log,
            files: Arc::clone(&files),
            index,
            receipt,
            queue: queue.clone(),
            reserve: reserve.clone(),
            health: Arc::clone(&health),
            readers: Arc::clone(&database),
            options: options.clone(),
            flushes: Flushes::default(),
            sync_at: None,
            data_dir: Arc::clone(&data_dir),
        };
        let committer = if options.writes_on_caller {
            CommitsOn::Caller(Box::new(std::sync::Mutex::new(committer)))
        } else {
            let started = committer.start();
            let thread = started.map_err(|error| io_error("start the commit thread", &error))?;
            CommitsOn::Thread(Some(thread))
        };
        Ok(Self {
            database,
            files,
            scans: ScatteredScans::default(),
            queue,
            reserve,
            health,
            unreleased: Mutex::default(),
            erased: Mutex::default(),
            log_bytes,
            regrouping,
            observer: options.observer.clone(),
            committer,
            data_dir,
        })
    }

    pub fn uid(&self) -> DataDirUid {
        self.data_dir.uid()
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

    /// Releases segments without entries. Adds what is left in those with few to `sparse`.
    fn flush_index(&self, sparse: &mut BTreeMap<u64, Remains>) -> Result<(), StoreError> {
        // An idle store has no commit that would notice that other files have filled the disk.
        let reserve = self.reserve.measure().unwrap_or(self.reserve.last());
        // Delete spare segments first, because the flush needs disk space too.
        while self.files.delete_spare(reserve)? {}
        sparse.extend(self.ask(Request::Release)?.into_iter().map(by_segment));
        // Delete here and not on the commit thread, where the deletion would delay all writes.
        while self.files.delete_spare(reserve)? {}
        Ok(())
    }

    /// Returns the space of the deleted entries in one segment. Adds the segments that the next flush reports to `sparse`.
    fn shrink(
        &self,
        remains: &Remains,
        sparse: &mut BTreeMap<u64, Remains>,
    ) -> Result<(), StoreError> {
        self.files.wait_for_readers(remains.segment);
        let segment = SparseSegment {
            segments: &self.files.segments(),
            directory: self.uid().to_bits(),
            remains,
        };
        let needs_copy = segment.make_holes();
        self.files.measure(remains.segment);
        if needs_copy? {
            segment.copy_remains(&mut |entries| self.copy(entries))?;
            // Flush now, to free space before the next copies need it.
            self.flush_index(sparse)?;
        }
        Ok(())
    }

    /// Flushes the index in any case. The next release gets the sparse segments that the flush reports.
    fn force_flush(&self) -> Result<(), StoreError> {
        let sparse = self.ask(Request::Flush)?;
        self.unreleased.lock().extend(sparse);
        Ok(())
    }

    fn erase_segment(&self, remains: &Remains) -> Result<(), StoreError> {
        self.files.wait_for_readers(remains.segment);
        let segment = SparseSegment {
            segments: &self.files.segments(),
            directory: self.uid().to_bits(),
            remains,
        };
        segment.erase()?;
        self.files.measure(remains.segment);
        Ok(())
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

    fn log_size(&self, shard: ShardUid) -> LogSize {
        let shard = u128::from_be_bytes(shard.to_bytes());
        let sizes = self.log_bytes.lock();
        sizes.get(&shard).copied().unwrap_or_default()
    }

    fn report_refusal(&self) {
        if let Some(observer) = &self.observer {
            observer.write_refused();
        }
    }

    /// `None` while the database is closed, or if this version of RocksDB does not have the property.
    fn family_bytes(&self, family: Family) -> Option<u64> {
        let database = self.database.get_now().ok()?;
        let column = database.family(family);
        let bytes = database
            .db()
            .property_int_value_cf(column, "rocksdb.live-sst-files-size");
        bytes.ok()?
    }
}

fn by_segment(remains: Remains) -> (u64, Remains) {
    (remains.segment, remains)
}

impl Store for RocksStore {
    fn submit(&self, set: WriteSet, done: CommitCallback) {
        if let Err(Rejected { done, error }) = self.queue.push(set, done) {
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

    fn admits_state(&self, bytes: usize) -> Result<(), StoreError> {
        self.reserve.measure()?;
        if self.reserve.has_room_for_state() {
            self.queue
                .admits(bytes)
                .inspect_err(|_| self.report_refusal())
        } else {
            self.admits(bytes)
        }
    }

    fn unwritable(&self) -> Option<Unwritable> {
        self.health.unwritable(self.path(), Instant::now())
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        read::get(&*self.database.get()?, &self.files, family, key)
    }

    fn head(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        read::head(&*self.database.get()?, &self.files, key)
    }

    fn scan(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut dyn FnMut(&[u8], Bytes) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let database = self.database.get()?;
        read::scan(
            &database,
            &self.files,
            &self.scans,
            family,
            range,
            order,
            visit,
        )
    }

    fn release(&self) -> Result<(), StoreError> {
        let mut sparse: BTreeMap<_, _> = self.unreleased.lock().drain(..).map(by_segment).collect();
        let mut released = self.flush_index(&mut sparse);
        while let Some((_, remains)) = sparse.pop_first() {
            if let Err(error) = self.shrink(&remains, &mut sparse) {
                self.unreleased.lock().push(remains);
                released = released.and(Err(error));
            }
        }
        self.reserve.fill_ballast();
        released
    }

    fn erase(&self, is_cancelled: &dyn Fn() -> bool) -> Result<(), StoreError> {
        let mut erased = self.erased.lock();
        self.reserve.measure()?;
        if !self.reserve.has_room_for_segment() {
            return Err(self.reserve.storage_low_error());
        }
        let sizes = self.ask(Request::EndSegment)?;
        // This completes a regrouping, so the ended segments gain no entry from here on.
        self.force_flush()?;
        let mut changed = sizes.clone();
        changed.retain(|segment, bytes| erased.get(segment) != Some(&*bytes));
        let changed: Vec<u64> = changed.into_keys().collect();
        for segments in changed.chunks(ERASED_PER_FLUSH) {
            let segments = segments.iter().copied().collect();
            let all_remains = self.ask(|done| Request::Remains(segments, done))?;
            // After this flush, no start needs an entry that has left these segments. Those without entries are released.
            self.force_flush()?;
            for remains in &all_remains {
                if is_cancelled() {
                    return Err(StoreError::Closed);
                }
                self.erase_segment(remains)?;
            }
        }
        self.files.reuse_all()?;
        *erased = sizes;
        Ok(())
    }

    fn log_bytes(&self, shard: ShardUid) -> u64 {
        self.log_size(shard).bytes
    }

    fn oldest_sizes(
        &self,
        shard: ShardUid,
        entries: u64,
        visit: &mut dyn FnMut(u64, u64),
    ) -> Result<Option<i64>, StoreError> {
        let first_run = self.log_size(shard).first_run;
        let end = first_run.first + entries.max(first_run.last + 1 - first_run.first);
        let range = LogKey::between(shard, first_run.first, end);
        let mut run_bytes = 0;
        let mut is_run_whole = false;
        read::sizes(&*self.database.get()?, &range, &mut |index, bytes| {
            is_run_whole |= index == first_run.first;
            if index <= first_run.last {
                run_bytes += bytes;
            }
            visit(index, bytes);
        })?;
        Ok(is_run_whole.then(|| run_bytes.cast_signed() - first_run.bytes.cast_signed()))
    }

    fn regrouping(&self) -> Regrouping {
        *self.regrouping.lock()
    }

    fn usage(&self) -> Result<Usage, StoreError> {
        let reserve = self.reserve.measure()?;
        let index_bytes = Family::ALL.map(|family| self.family_bytes(family).unwrap_or(0));
        Ok(Usage {
            disk_bytes: self.files.disk_bytes() + index_bytes.iter().sum::<u64>(),
            free_bytes: self.reserve.free_bytes(),
            room_bytes: self.reserve.room_bytes(self.files.spare_bytes()),
            has_room_for_state: self.reserve.has_room_for_state(),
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
