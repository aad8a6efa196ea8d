//! Group commit: queued write sets form one frame of the log, which is written with one sync. Their callbacks run in order.
//!
//! After a write has failed, all later writes fail too, until the process restarts. A log therefore never has a gap. A
//! shortage of disk space, file descriptors or memory is an exception: write sets that must not be refused are retried in order
//! until it has passed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anabranch_store::{Family, GroupCommitStats, Operation, Reserve, StoreError, failpoints};
use parking_lot::Mutex;
use tracing::{error, info, warn};

use crate::data_dir::DataDir;
use crate::directory_scan::DirectoryScan;
use crate::health::{Health, Shortage, has_headroom};
use crate::index::{Deleted, Index};
use crate::options::RocksOptions;
use crate::queue::{Answer, CommitQueue, Pending, Request};
use crate::regroup::{Occasion, Regrouper};
use crate::reserve::DiskReserve;
use crate::segments::contents::{LogSize, Remains};
use crate::segments::files::SegmentFiles;
use crate::segments::frame::{Frame, FrameBuilder};
use crate::segments::sparse::Copied;
use crate::segments::writer::LogWriter;
use crate::shared_database::SharedDatabase;
use crate::sync_receipt::SyncReceipt;
use crate::tuning::INDEX_BYTES_MAX;

/// With async durability, a write is synced after at most this time.
pub const ASYNC_SYNC_DELAY_MAX: Duration = Duration::from_millis(200);

/// After this time without a write, a marker frame is appended to say that the last frame was synced.
const NOTE_DELAY: Duration = Duration::from_millis(20);

/// How often the thread looks whether a flush of the index is done.
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long closing the index waits for running reads. Less than new reads wait for it, so they do not fail.
const READERS_WAIT_MAX: Duration = Duration::from_secs(3);

/// The index is flushed after this many segments, so that a start has few to read.
const SEGMENTS_PER_FLUSH: u64 = 4;

/// Regrouping starts only if this many segments fit above the reserve. It needs them until the next flush releases its sources.
const REGROUP_SEGMENTS_FREE: u64 = 8;
/// How long a stop goes on regrouping.
const REGROUP_AT_STOP_MAX: Duration = Duration::from_secs(3);
/// How many entries are relocated between two commits: a fixed number, and some for each operation of the last one.
const RELOCATED_MIN: usize = 512;
const RELOCATED_PER_OPERATION: usize = 8;

/// State of the commit thread.
pub(crate) struct Committer {
    pub(crate) log: LogWriter,
    pub(crate) files: Arc<SegmentFiles>,
    pub(crate) index: Index,
    pub(crate) regrouper: Regrouper,
    /// The size of the entries of each shard, for readers.
    pub(crate) log_bytes: Arc<Mutex<BTreeMap<u128, LogSize>>>,
    pub(crate) receipt: SyncReceipt,
    pub(crate) queue: Arc<CommitQueue>,
    pub(crate) reserve: Arc<DiskReserve>,
    pub(crate) health: Arc<Health>,
    /// The database of `index`, for readers.
    pub(crate) readers: Arc<SharedDatabase>,
    pub(crate) options: RocksOptions,
    pub(crate) flushes: Flushes,
    /// When the oldest unsynced write must be synced.
    pub(crate) sync_at: Option<Instant>,
    /// The directory stays locked until the thread ends.
    pub(crate) data_dir: Arc<DataDir>,
}

/// Flushes of the index.
#[derive(Default)]
pub(crate) struct Flushes {
    running: Option<Flush>,
    /// Callers that wait for the next one.
    waiting: Vec<Answer<Vec<Remains>>>,
    /// The segment of the log when the last one started.
    segment: u64,
}

struct Flush {
    deleted: Deleted,
    waiting: Vec<Answer<Vec<Remains>>>,
}

impl Committer {
    /// Starts the thread. It ends when the queue is closed and empty.
    pub(crate) fn start(self) -> std::io::Result<JoinHandle<()>> {
        thread::Builder::new()
            .name("store-commit".to_owned())
            .spawn(move || self.run())
    }

    fn run(mut self) {
        let queue = Arc::clone(&self.queue);
        let _refuse_on_exit = RefuseOnExit {
            queue: &queue,
            health: Arc::clone(&self.health),
        };
        let mut group = Vec::new();
        while queue.take(&mut group, self.wake_at()) {
            if let Err(error) = self.commit_or_sync(&mut group) {
                error!(%error, "disk failed: all writes are refused until the next start");
                self.health.fail(&error);
                refuse(group.drain(..), &error);
                return self.refuse_all(&error);
            }
        }
        self.close();
    }

    /// Writes everything in the queue on the thread of the caller, and waits for a flush of the index that this starts.
    pub(crate) fn commit_queued(&mut self) {
        let queue = Arc::clone(&self.queue);
        let mut group = Vec::new();
        while !queue.is_empty() || self.flushes.is_pending() || self.log.needs_note() {
            queue.take(&mut group, Some(Instant::now()));
            thread::yield_now();
            if let Err(error) = self.commit_or_sync(&mut group) {
                refuse(group.drain(..), &error);
                self.flushes.refuse(&error);
                self.health.fail(&error);
                drop(RefuseOnExit {
                    queue: &queue,
                    health: Arc::clone(&self.health),
                });
                return;
            }
        }
    }

    /// Leaves the index as it was last flushed, because it may have entries whose sync has failed.
    fn refuse_all(mut self, error: &StoreError) {
        self.regrouper.cancel();
        self.flushes.refuse(error);
        let mut group = Vec::new();
        while self.queue.take(&mut group, None) {
            refuse(group.drain(..), error);
            self.queue.refuse_requests(error);
        }
    }

    /// Syncs the log and flushes the index, so that the next start has nothing to replay.
    fn close(mut self) {
        let closed = failpoints::pass(failpoints::CLOSE_BEFORE_FLUSH)
            .and_then(|()| self.regroup_before_stop())
            .and_then(|()| self.sync())
            .and_then(|()| self.index.flush());
        if let Err(error) = &closed {
            warn!(%error, "closed without a flush: the next start replays the log");
        }
        self.flushes.refuse(&StoreError::Closed);
    }

    fn wake_at(&self) -> Option<Instant> {
        let is_flushing = self.flushes.is_pending();
        let poll_at = is_flushing.then(|| Instant::now() + FLUSH_POLL_INTERVAL);
        let note_at = self.log.needs_note().then(|| Instant::now() + NOTE_DELAY);
        let regroup_at = self.regrouper.wake_at(&self.index);
        [self.sync_at, poll_at, note_at, regroup_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Reserves a segment and starts a job, if one is due. A flush goes first, because it would have to wait for the job.
    fn start_regrouping(&mut self, occasion: Occasion) -> Result<(), StoreError> {
        let room = self
            .reserve
            .free_bytes()
            .saturating_sub(self.reserve.reserve_bytes());
        if room < REGROUP_SEGMENTS_FREE * u64::from(self.options.segment_bytes)
            || self.is_flush_due()
        {
            return Ok(());
        }
        let Some(sources) = self.regrouper.plan(&self.index, occasion) else {
            return Ok(());
        };
        let reserved = self.log.reserve_segment();
        // The frame after the reserved segment moves the index past it.
        let started = match reserved
            .and_then(|reserved| Ok((reserved, self.log.append(FrameBuilder::new())?)))
        {
            Ok((reserved, frame)) => {
                self.apply(&frame)?;
                self.regrouper.start(&mut self.index, sources, reserved)
            }
            Err(error) if error.is_retryable() => Err(error),
            Err(error) => return Err(error),
        };
        if let Err(error) = started {
            self.regrouper.note_failure(&error);
        }
        Ok(())
    }

    /// Takes the result of a job that has ended, and relocates about `entries` entries.
    fn continue_regrouping(&mut self, entries: usize) -> Result<(), StoreError> {
        // In both cases, the next flush cannot wait any longer.
        if self.reserve.last() == Reserve::Low || self.index.unflushed_bytes >= 2 * INDEX_BYTES_MAX
        {
            self.index.cancel_reservation();
        }
        // Releasing sparse segments takes a flush for each, and must keep up with the puts.
        let occupancy = &self.index.contents.occupancy;
        if !self.flushes.waiting.is_empty() && occupancy.has_much_garbage(self.index.open_segment())
        {
            self.regrouper.hurry();
        }
        if self.regrouper.poll(&self.index) {
            if !self.log.is_synced() {
                self.sync()?;
            }
            self.regrouper.finish(&mut self.index)?;
            // If measuring fails, the next write shows whether the disk works.
            let _ = self.reserve.measure();
        }
        let mut shortage = self.shortage();
        while let Err(error) = self.index.relocate(entries) {
            self.recover_index(error, &mut shortage)?;
        }
        Ok(())
    }

    /// Regroups the newest entries while they are in memory. The next start would have to read them back.
    fn regroup_before_stop(&mut self) -> Result<(), StoreError> {
        // Writes with async durability cannot wait that long for their sync.
        if !self.log.is_synced() {
            self.sync()?;
        }
        let deadline = Instant::now() + REGROUP_AT_STOP_MAX;
        while self.options.regroup_bytes.is_some() && Instant::now() < deadline {
            self.regrouper.hurry();
            self.continue_regrouping(usize::MAX)?;
            self.flush_index()?;
            self.start_regrouping(Occasion::StartOrStop)?;
            if !self.index.is_regrouping() && !self.is_flush_due() {
                break;
            }
            thread::sleep(FLUSH_POLL_INTERVAL);
        }
        self.regrouper.cancel();
        Ok(())
    }

    /// Does the work between two commits. The last one had `operations` with `bytes`.
    fn maintain(&mut self, operations: usize, bytes: usize) -> Result<(), StoreError> {
        self.regrouper.note_commit(bytes as u64, &self.index);
        self.continue_regrouping(RELOCATED_MIN + RELOCATED_PER_OPERATION * operations)?;
        self.flush_index()?;
        self.start_regrouping(Occasion::BetweenCommits)
    }

    fn is_flush_due(&self) -> bool {
        self.log.position().segment >= self.flushes.segment + SEGMENTS_PER_FLUSH
            || self.index.unflushed_bytes >= INDEX_BYTES_MAX
            || !self.flushes.waiting.is_empty()
    }

    /// Releases what the last flush has freed, and starts the next one if it is due.
    fn flush_index(&mut self) -> Result<(), StoreError> {
        let mut shortage = self.shortage();
        while self.flushes.running.is_some() && !self.index.database()?.is_flushed() {
            // A flush that has failed never ends.
            match self.index.database()?.check_writable() {
                Ok(()) => return Ok(()),
                Err(error) => self.recover_index(error, &mut shortage)?,
            };
        }
        if self.flushes.running.is_some() {
            failpoints::pass(failpoints::RELEASE_BEFORE_FILES)?;
            if let Some(flush) = self.flushes.running.take() {
                let Deleted { unused, mut sparse } = flush.deleted;
                self.files.release(&unused);
                failpoints::pass(failpoints::RELEASE_AFTER)?;
                for done in flush.waiting {
                    done(Ok(std::mem::take(&mut sparse)));
                }
            }
        }
        let segment = self.log.position().segment;
        if self.is_flush_due() && !self.index.is_regrouping() {
            if !self.log.is_synced() {
                self.sync()?;
            }
            let with_sparse = !self.flushes.waiting.is_empty();
            let deleted = loop {
                let started = failpoints::pass(failpoints::RELEASE_BEFORE_FLUSH)
                    .and_then(|()| self.index.start_flush(with_sparse));
                match started {
                    Ok(deleted) => break deleted,
                    Err(error) => self.recover_index(error, &mut shortage)?,
                };
            };
            let waiting = std::mem::take(&mut self.flushes.waiting);
            self.flushes.segment = segment;
            self.flushes.running = Some(Flush { deleted, waiting });
        }
        Ok(())
    }

    fn shortage(&self) -> Shortage {
        Shortage::new(&self.health, &self.queue, &self.reserve)
    }

    /// Waits a moment after RocksDB has rejected a write. If the shortage is over, opens it again and replays the log, as a start
    /// does, and returns true. By itself, RocksDB resumes only after a full disk, and only with the space of a whole memtable
    /// (`db/error_handler.cc`). Until then, it still serves reads.
    fn recover_index(
        &mut self,
        cause: StoreError,
        shortage: &mut Shortage,
    ) -> Result<bool, StoreError> {
        shortage.pause(cause.clone())?;
        if !has_headroom(self.data_dir.path(), &self.reserve) {
            // If a deletion fails, the next release reports it.
            let _ = self.files.delete_spare(self.reserve.last());
            return Ok(false);
        }
        self.sync()?;
        self.readers.set(Err(cause));
        if !self.index.close(Instant::now() + READERS_WAIT_MAX) {
            warn!("a read keeps the index from being opened again, retrying");
            self.readers.set(self.index.database().cloned());
            return Ok(false);
        }
        self.index = loop {
            match self.open_index() {
                Ok(index) => break index,
                Err(error) => {
                    self.readers.set(Err(error.clone()));
                    shortage.pause(error)?;
                }
            }
        };
        self.readers.set(self.index.database().cloned());
        self.flushes.repeat();
        info!("opened the index again after a shortage");
        Ok(true)
    }

    fn open_index(&self) -> Result<Index, StoreError> {
        let rocks = self.data_dir.rocks_path();
        let files = Arc::clone(&self.files);
        let mut scan = DirectoryScan::read(&self.data_dir, &rocks, files, &self.options)?;
        scan.check_end()?;
        // A write that has failed may have left a whole frame behind the end of the log.
        let end = self.log.position();
        scan.replay.frames.retain(|frame| frame.end() <= end);
        scan.open_index(&self.data_dir, &self.options)
    }

    /// Writes `group` and notifies its writers. Also syncs earlier unsynced writes and flushes the index when that is due.
    fn commit_or_sync(&mut self, group: &mut Vec<Pending>) -> Result<(), StoreError> {
        let is_due = self.sync_at.is_some_and(|due| due <= Instant::now());
        // True for an empty group. A group without async durability syncs all earlier writes itself.
        let is_async = group
            .iter()
            .all(|pending| pending.set.allows_async_durability());
        if is_due && is_async {
            self.sync()?;
            self.sync_at = None;
        }
        for request in self.queue.take_requests() {
            self.serve(request)?;
        }
        if group.is_empty() {
            if self.log.needs_note() {
                self.log.note_sync()?;
            }
            return self.maintain(0, 0);
        }
        let operations = group
            .iter()
            .map(|pending| pending.set.operations().len())
            .sum();
        let bytes = group.iter().map(|pending| pending.set.bytes()).sum();
        // A group that was refused as a whole has synced nothing.
        if self.commit(group, is_async)? > 0 {
            if is_async {
                self.sync_at
                    .get_or_insert_with(|| Instant::now() + ASYNC_SYNC_DELAY_MAX);
            } else {
                self.sync_at = None;
            }
        }
        self.maintain(operations, bytes)
    }

    /// An error is final for the store.
    fn serve(&mut self, request: Request) -> Result<(), StoreError> {
        let failure = match request {
            Request::Release(done)
                if !self.index.has_much_garbage() && !self.flushes.is_releasing() =>
            {
                answer(done, Ok(Vec::new()))
            }
            Request::Release(done) | Request::Flush(done) => {
                self.flushes.waiting.push(done);
                None
            }
            Request::Copy(entries, done) => answer(done, self.copy(entries)),
            Request::EndSegment(done) => answer(done, self.end_segment()),
            Request::Remains(segments, done) => {
                answer(done, Ok(self.index.contents.find_remains(&segments)))
            }
        };
        let is_final = |error: &StoreError| !error.is_retryable() || self.queue.is_closed();
        failure.filter(is_final).map_or(Ok(()), Err)
    }

    /// See [`Request::EndSegment`].
    fn end_segment(&mut self) -> Result<BTreeMap<u64, u64>, StoreError> {
        // A write that has failed may have left a whole frame here, which must not become part of the log.
        self.log.append(FrameBuilder::new())?;
        let next = self.log.position().segment + 1;
        self.files.reuse_none_before(next);
        self.log.end_segment()?;
        // This frame moves the index to the new segment.
        let frame = self.log.append(FrameBuilder::new())?;
        self.apply(&frame)?;
        Ok(self.index.contents.occupancy.live_bytes_before(next))
    }

    /// Writes log entries again, without a sync: their old places are released only after the next flush of the index.
    fn copy(&mut self, entries: Vec<Copied>) -> Result<(), StoreError> {
        let mut frame = FrameBuilder::new();
        for Copied { key, value, from } in entries {
            if self.index.position_of(&key)? == Some(from) {
                frame.add(&Operation::Put {
                    family: Family::Log,
                    key: key.into(),
                    value,
                });
            }
        }
        let frame = self.log.append(frame)?;
        self.apply(&frame)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.log.sync()?;
        let directory = self.data_dir.uid().to_bits();
        self.receipt.confirm(directory, self.log.written())
    }

    /// Writes `group` and notifies its writers. Returns how many write sets were written: those that the disk has no
    /// space for are refused. If this fails, no writer has been notified, and the error is final.
    fn commit(&mut self, group: &mut Vec<Pending>, is_async: bool) -> Result<usize, StoreError> {
        failpoints::pass(failpoints::COMMIT_BEFORE_WRITE)?;
        // If measuring fails, the write itself shows whether the disk works.
        while matches!(self.reserve.measure(), Ok(Reserve::Low)) {
            // If a deletion fails, the next release reports it.
            if !self.files.delete_spare(Reserve::Low).unwrap_or(false) {
                refuse_puts(group, &self.reserve.storage_low_error());
                break;
            }
        }
        let started_at = Instant::now();
        if !self
            .log
            .has_room(group.iter().map(|pending| pending.set.bytes()).sum())
        {
            self.start_regrouping(Occasion::SegmentFull)?;
        }
        let written = self.write(group, is_async);
        self.observe(group, started_at, written.is_ok(), is_async);
        written?;
        let sets = group.len();
        failpoints::pass(failpoints::COMMIT_BEFORE_CALLBACKS)?;
        for pending in group.drain(..) {
            (pending.done)(Ok(()));
            failpoints::pass(failpoints::COMMIT_BETWEEN_CALLBACKS)?;
        }
        Ok(sets)
    }

    fn write(&mut self, group: &mut Vec<Pending>, is_async: bool) -> Result<(), StoreError> {
        let Some(frame) = self.write_log(group)? else {
            return Ok(());
        };
        failpoints::pass(failpoints::COMMIT_BEFORE_SYNC)?;
        if !is_async {
            self.sync()?;
        }
        failpoints::pass(failpoints::COMMIT_BEFORE_INDEX)?;
        self.apply(&frame)
    }

    /// Updates the index. The log has the frame, so it cannot be refused any more.
    fn apply(&mut self, frame: &Frame) -> Result<(), StoreError> {
        let mut shortage = self.shortage();
        while let Err(error) = self.index.apply(frame) {
            if self.recover_index(error, &mut shortage)? {
                // The replay has applied the frame.
                break;
            }
        }
        self.index.contents.take_sizes(&mut self.log_bytes.lock());
        self.reserve.note_end(&self.log);
        self.regrouper.note_frame(frame, &self.index);
        Ok(())
    }

    /// Returns `None` if there is a shortage and every write set was refused.
    fn write_log(&mut self, group: &mut Vec<Pending>) -> Result<Option<Frame>, StoreError> {
        let mut shortage = self.shortage();
        while !group.is_empty() {
            let mut frame = FrameBuilder::new();
            for operation in group.iter().flat_map(|pending| pending.set.operations()) {
                frame.add(operation);
            }
            match self.log.append(frame) {
                Ok(frame) => return Ok(Some(frame)),
                Err(error) => {
                    shortage.pause(error.clone())?;
                    refuse_puts(group, &error);
                }
            }
        }
        Ok(None)
    }

    fn observe(&self, group: &[Pending], started_at: Instant, durable: bool, is_async: bool) {
        let Some(first) = group.first() else {
            return;
        };
        let stats = GroupCommitStats {
            sets: group.len(),
            bytes: group.iter().map(|pending| pending.set.bytes()).sum(),
            queued: started_at.saturating_duration_since(first.queued_at),
            write: started_at.elapsed(),
            durable,
            async_durability: is_async,
        };
        if let Some(observer) = &self.options.observer {
            observer.group_committed(&stats);
        }
    }
}

/// Refuses all requests when the thread ends, even after a panic in a callback, so that no caller waits forever.
struct RefuseOnExit<'a> {
    queue: &'a CommitQueue,
    health: Arc<Health>,
}

impl Drop for RefuseOnExit<'_> {
    fn drop(&mut self) {
        self.health.fail(&StoreError::Closed);
        self.queue.close();
        refuse(self.queue.drain(), &StoreError::Closed);
        self.queue.refuse_requests(&StoreError::Closed);
    }
}

/// Passes `result` to `done`, and returns its error.
fn answer<T>(done: Answer<T>, result: Result<T, StoreError>) -> Option<StoreError> {
    let failure = result.as_ref().err().cloned();
    done(result);
    failure
}

fn refuse(pending: impl IntoIterator<Item = Pending>, error: &StoreError) {
    for pending in pending {
        (pending.done)(Err(error.clone()));
    }
}

/// Fails the write sets that may be refused, and leaves the others in `group`.
fn refuse_puts(group: &mut Vec<Pending>, error: &StoreError) {
    refuse(group.extract_if(.., |pending| pending.set.grows()), error);
}

impl Flushes {
    fn is_pending(&self) -> bool {
        self.running.is_some() || !self.waiting.is_empty()
    }

    /// Whether the running flush frees segments.
    fn is_releasing(&self) -> bool {
        self.running
            .as_ref()
            .is_some_and(|flush| !flush.deleted.unused.is_empty())
    }

    /// The running flush has failed: its callers wait for the next one.
    fn repeat(&mut self) {
        if let Some(failed) = self.running.take() {
            self.waiting.extend(failed.waiting);
            self.segment = 0;
        }
    }

    fn refuse(&mut self, error: &StoreError) {
        let running = self
            .running
            .take()
            .map_or_else(Vec::new, |flush| flush.waiting);
        let waiting = std::mem::take(&mut self.waiting);
        for done in running.into_iter().chain(waiting) {
            done(Err(error.clone()));
        }
    }
}
