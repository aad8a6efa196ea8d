//! Sorts the entries of full segments by shard, so that a reader of one shard needs few disk reads.
//!
//! ```text
//!              segment 7     segment 8     segment 9
//! reserve      a b c a b c   (empty)       puts continue here
//! replace      a b c a b c   a a b b c c   …                    a job writes the file, and a rename puts it in place
//! relocate     (unused)      a a b b c c   …                    the index follows, and its next flush releases segment 7
//! ```
//!
//! The new segment consists of ordinary frames, which put entries that were live at the reservation. At that place of the log,
//! they change no value, and whatever has happened to the entries since then comes later. So the log means the same with either
//! file, and a start needs to know nothing about regrouping. [`Index`] sees to it that a start replays the new segment until all
//! its entries are relocated.

mod job;
mod pace;
mod plan;
mod recent;
mod slowdown;

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anabranch_store::{Regrouping, StoreError, failpoints};
use parking_lot::Mutex;
use tracing::{debug, warn};

use self::job::{Job, Regrouped, Source};
use self::pace::Pace;
pub(crate) use self::plan::Occasion;
use self::plan::Planner;
use self::recent::RecentEntries;
use self::slowdown::Slowdown;
use crate::fault::io_error;
use crate::index::Index;
use crate::segments::files::SegmentFiles;
use crate::segments::frame::{Frame, Placement};
use crate::shared_database::SharedDatabase;

/// How often the commit thread looks whether the job is done.
const JOB_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How often it looks whether a job that is due may start.
const START_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The time from one job for the backlog to the next, while there are puts. Such a job reads and writes about one segment, and puts
/// speed it up, so one after the other would leave no bandwidth to readers. Without puts, [`Pace`] alone sees to that.
const BACKLOG_INTERVAL: Duration = Duration::from_secs(8);
/// A job ends the open segment, whose space stays allocated. So the pause grows fourfold with each failure in a row.
const FAILURE_PAUSE: Duration = Duration::from_secs(10);
const FAILURE_PAUSE_MAX: Duration = Duration::from_hours(1);
/// How often the entries that wait are counted, besides after each job.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);

/// A fail-point.
const BEFORE_REPLACE: &str = "store-regroup-before-replace";

/// Runs one job at a time. Belongs to the commit thread.
pub(crate) struct Regrouper {
    files: Arc<SegmentFiles>,
    database: Arc<SharedDatabase>,
    directory: u128,
    /// `None` if regrouping is off.
    recent: Option<RecentEntries>,
    running: Option<Running>,
    /// Whether no plan was made since the start.
    is_new: bool,
    slowdown: Slowdown,
    /// After a failure.
    paused_until: Instant,
    backlog_at: Instant,
    count_at: Instant,
    progress: Arc<Mutex<Regrouping>>,
}

struct Running {
    thread: JoinHandle<Result<Regrouped, StoreError>>,
    pace: Arc<Pace>,
    sources: Vec<u64>,
}

impl Regrouper {
    /// `open` is the segment at the end of the log. Without `memory_bytes`, no job ever starts.
    pub(crate) fn new(
        files: Arc<SegmentFiles>,
        database: Arc<SharedDatabase>,
        directory: u128,
        open: u64,
        memory_bytes: Option<usize>,
        progress: Arc<Mutex<Regrouping>>,
    ) -> Self {
        Self {
            files,
            database,
            directory,
            recent: memory_bytes.map(|bytes| RecentEntries::new(open, bytes)),
            running: None,
            is_new: true,
            slowdown: Slowdown::new(0, Instant::now()),
            paused_until: Instant::now(),
            backlog_at: Instant::now(),
            count_at: Instant::now(),
            progress,
        }
    }

    /// Call it with each new frame that `index` has applied.
    pub(crate) fn note_frame(&mut self, frame: &Frame, index: &Index) {
        if let Some(recent) = &mut self.recent {
            recent.add(frame, &index.contents.occupancy);
        }
        if let Some(job) = &self.running {
            // A job and its pause should end before the next segment is full. One with several sources is late already.
            let bytes = u64::from(frame.end().offset - frame.placement.position.offset);
            job.pace.grant(if job.sources.len() == 1 {
                bytes * 2
            } else {
                bytes * 4
            });
        }
    }

    /// Call it after each commit of `bytes`, and with 0 after each wait for one.
    pub(crate) fn note_commit(&mut self, bytes: u64, index: &Index) {
        if self.running.is_some() || index.is_regrouping() {
            self.slowdown.count_job(bytes, Instant::now());
        } else {
            self.slowdown.count_pause(bytes, Instant::now());
        }
        if self.recent.is_some() && self.count_at <= Instant::now() && !index.is_relocating() {
            self.count_at = Instant::now() + COUNT_INTERVAL;
            let waiting_bytes = self.planner(index).waiting_bytes();
            self.progress.lock().waiting_bytes = waiting_bytes;
        }
    }

    pub(crate) fn note_failure(&mut self, error: &StoreError) {
        warn!(%error, "regrouping failed: the records stay where they are");
        let mut progress = self.progress.lock();
        let pause = FAILURE_PAUSE.saturating_mul(4_u32.saturating_pow(progress.failures));
        self.paused_until = Instant::now() + pause.min(FAILURE_PAUSE_MAX);
        progress.failures = progress.failures.saturating_add(1);
    }

    /// Lets the running job use the whole disk.
    pub(crate) fn hurry(&self) {
        if let Some(job) = &self.running {
            job.pace.grant(u64::MAX);
        }
    }

    /// When the commit thread has something to do here, if no write wakes it.
    pub(crate) fn wake_at(&self, index: &Index) -> Option<Instant> {
        self.recent.as_ref()?;
        let now = Instant::now();
        if index.is_relocating() {
            return Some(now);
        }
        if self.running.is_some() {
            return Some(now + JOB_POLL_INTERVAL);
        }
        let planner = self.planner(index);
        let is_due = planner
            .recent(self.occasion(Occasion::BetweenCommits))
            .is_some()
            || planner.backlog().is_some();
        is_due.then(|| now + START_POLL_INTERVAL)
    }

    fn occasion(&self, asked: Occasion) -> Occasion {
        if self.is_new {
            Occasion::StartOrStop
        } else {
            asked
        }
    }

    fn planner<'a>(&self, index: &'a Index) -> Planner<'a> {
        let open = index.open_segment();
        Planner {
            occupancy: &index.contents.occupancy,
            open,
            // The first jobs of a log double in size as its segments do. Each job takes two numbers.
            job_bytes: self.files.size_of(open / 2).into(),
        }
    }

    /// The sources of a job that should start now.
    pub(crate) fn plan(&mut self, index: &Index, occasion: Occasion) -> Option<Vec<u64>> {
        self.recent.as_ref()?;
        let now = Instant::now();
        let is_paused = now < self.paused_until && occasion != Occasion::SegmentFull;
        if self.running.is_some() || index.is_regrouping() || is_paused {
            return None;
        }
        if occasion != Occasion::StartOrStop && !self.slowdown.allows_job() {
            return None;
        }
        let planner = self.planner(index);
        let recent = planner.recent(self.occasion(occasion));
        self.is_new = false;
        let backlog_waits = now < self.backlog_at && !self.slowdown.is_quiet();
        if recent.is_some() || occasion == Occasion::StartOrStop || backlog_waits {
            return recent;
        }
        planner
            .backlog()
            .inspect(|_| self.backlog_at = now + BACKLOG_INTERVAL)
    }

    /// Starts a job. No entry may have changed since the log has `reserved` a segment.
    pub(crate) fn start(
        &mut self,
        index: &mut Index,
        sources: Vec<u64>,
        reserved: Placement,
    ) -> Result<(), StoreError> {
        let mut inputs = Vec::new();
        for &segment in &sources {
            inputs.push(Source {
                remains: index.remains(segment)?,
                written: self.recent.as_mut().and_then(|recent| recent.take(segment)),
            });
        }
        let pace = Arc::new(Pace::new());
        let job = Job {
            files: Arc::clone(&self.files),
            database: Arc::clone(&self.database),
            segments: Arc::new(self.files.segments().only(sources.iter().copied())),
            directory: self.directory,
            reserved,
            pace: Arc::clone(&pace),
        };
        let thread = thread::Builder::new()
            .name("store-regroup".to_owned())
            .spawn(move || job.run(inputs))
            .map_err(|error| io_error("start a thread", &error))?;
        index.reserve();
        let usages = sources.iter().map(|it| index.contents.occupancy.of(*it));
        let job_bytes = usages.map(|usage| usage.live_bytes).sum();
        self.slowdown = Slowdown::new(job_bytes, Instant::now());
        self.running = Some(Running {
            thread,
            pace,
            sources,
        });
        Ok(())
    }

    /// Whether a job has ended. Cancels one whose reservation is void.
    pub(crate) fn poll(&self, index: &Index) -> bool {
        let Some(job) = &self.running else {
            return false;
        };
        if !index.is_reserved() {
            job.pace.cancel();
        }
        job.thread.is_finished()
    }

    /// Makes the file of a job that has ended part of the log, which must be synced. An error is final for the store.
    pub(crate) fn finish(&mut self, index: &mut Index) -> Result<(), StoreError> {
        let Some(Running {
            thread, sources, ..
        }) = self.running.take()
        else {
            return Ok(());
        };
        self.count_at = Instant::now();
        let result = thread.join().unwrap_or(Err(StoreError::Closed));
        if !index.is_reserved() {
            return Ok(());
        }
        let error = match result {
            Ok(Regrouped {
                replacement,
                relocation,
            }) => {
                match failpoints::pass(BEFORE_REPLACE)
                    .and_then(|()| self.files.replace(&replacement))
                {
                    Ok(()) => {
                        debug!(?sources, "regrouped segments");
                        index.start_relocation(relocation, sources);
                        self.progress.lock().failures = 0;
                        self.paused_until = Instant::now();
                        return Ok(());
                    }
                    Err(error) if error.is_retryable() => error,
                    // It is unknown which of the two files a start would find.
                    Err(error) => return Err(error),
                }
            }
            Err(error) => error,
        };
        index.cancel_reservation();
        self.note_failure(&error);
        if !error.is_retryable() {
            // A segment that cannot be read must not hold up the others. The next start tries it again.
            index.contents.occupancy.clear_gaps(&sources);
        }
        Ok(())
    }

    /// Tells the running job to end, without waiting for it.
    pub(crate) fn cancel(&self) {
        if let Some(job) = &self.running {
            job.pace.cancel();
        }
    }
}

/// The job must have removed its file before the data directory is unlocked.
impl Drop for Regrouper {
    fn drop(&mut self) {
        self.cancel();
        if let Some(job) = self.running.take() {
            drop(job.thread.join());
        }
    }
}
