//! The state of a disk that survives a crash of the machine: the files of a real store, and faults.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::ops::ControlFlow;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_store::keys::LogKey;
use anabranch_store::{Family, KeyRange, Order, Store, WriteSet, failpoints};
use anabranch_store_rocksdb::{ReserveSize, RocksOptions, RocksStore};
use bytes::Bytes;

use crate::disk_observer::DiskObserver;
use crate::seeded_random::SeededRandom;

/// Small, so that a run reuses many.
const SEGMENT_BYTES: u32 = 64 << 10;

/// The unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// How many of 1000 sectors a crash can take back.
const LOST_SECTORS: [u64; 4] = [0, 50, 500, 1000];

/// Has the number of the last set that a crash interrupted.
const INTERRUPTED: &[u8] = b"interrupted";

/// Faults of a disk.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Condition {
    /// No free space apart from the reserve.
    pub(crate) is_full: bool,
    /// Syncs that fail, of 1000.
    pub(crate) sync_failures: u64,
    /// Every write fails and leaves nothing. The store needs no restart afterwards.
    pub(crate) fails_writes: bool,
    /// Maximum additional duration of a sync, in milliseconds.
    pub(crate) delay_ms: u64,
    /// No write completes or fails. Reads continue, as on a frozen file system.
    pub(crate) hangs: bool,
}

impl Condition {
    pub(crate) fn hanging() -> Self {
        Self {
            hangs: true,
            ..Self::default()
        }
    }
}

pub(crate) struct DiskImage {
    /// For the trace.
    pub(crate) name: String,
    pub(super) random: SeededRandom,
    files: PathBuf,
    state: Mutex<State>,
    observer: Arc<dyn DiskObserver>,
}

#[derive(Default)]
struct State {
    /// `None` before the first mount. Stays open after a crash, until the next mount.
    store: Option<Arc<RocksStore>>,
    /// Submitted but not written. After a crash, a random number of them survive, starting with the first.
    waiting: VecDeque<WriteSet>,
    interrupted: u64,
    condition: Condition,
    /// Only for disks that are to forget writes.
    history: Option<History>,
}

#[derive(Default)]
struct History {
    written: Vec<WriteSet>,
    /// How many of them survive a power loss for certain.
    synced: usize,
}

impl DiskImage {
    /// An empty disk, with its files in `disks`. `observer` receives all durable writes.
    pub(crate) fn new(
        disks: &Path,
        name: String,
        random: SeededRandom,
        observer: Arc<dyn DiskObserver>,
    ) -> Arc<Self> {
        Arc::new(Self {
            files: disks.join(&name),
            name,
            random,
            state: Mutex::default(),
            observer,
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn condition(&self) -> Condition {
        self.lock().condition
    }

    pub(crate) fn set_condition(&self, condition: Condition) {
        self.lock().condition = condition;
    }

    pub(super) fn store(&self) -> Arc<RocksStore> {
        Arc::clone(self.lock().store.as_ref().expect("the disk is mounted"))
    }

    /// Opens the store as the last process has left it. Returns how many sets waited when it crashed, and how many of them
    /// survived.
    pub(super) fn mount(&self) -> (usize, usize) {
        let crashed = self.lock().store.take();
        let mut left = std::mem::take(&mut self.lock().waiting);
        let count = left.len();
        let mut survived = self.random.below(count + 1);
        let mut interrupted = None;
        if let Some(crashed) = crashed {
            for set in left.drain(..survived) {
                self.write_to(&crashed, set);
            }
            if let Some(set) = left.pop_front() {
                self.interrupt(&crashed, set.clone());
                interrupted = Some(set);
            }
        }
        let store = self.open();
        if let Some(set) = interrupted {
            let found = store.get(Family::Catalog, INTERRUPTED).expect("readable");
            if found.as_deref() == Some(&self.lock().interrupted.to_be_bytes()) {
                self.observe(&set);
                survived += 1;
            }
        }
        let mut state = self.lock();
        state.store = Some(Arc::new(store));
        if let Some(history) = &mut state.history {
            // A start syncs the log.
            history.synced = history.written.len();
        }
        (count, survived)
    }

    fn open(&self) -> RocksStore {
        let options = RocksOptions {
            reserve: ReserveSize::Bytes(0),
            segment_bytes: SEGMENT_BYTES,
            writes_on_caller: true,
            ..RocksOptions::default()
        };
        RocksStore::open(&self.files, &options).expect("the disk is whole")
    }

    /// Remembers all writes from now on, so that the disk can go back to any of them.
    pub(crate) fn keep_history(&self) {
        self.lock().history = Some(History::default());
    }

    /// Loses none, some or all of the writes since the last sync. The real store also syncs every 0.2 s, so it loses less.
    /// Returns how many are lost.
    pub(crate) fn lose_power(&self) -> usize {
        self.forget(|history| {
            let unsynced = history.written.len() - history.synced;
            let some = self.random.below(unsynced + 1);
            *self.random.pick(&[0, some, unsynced])
        })
    }

    /// Goes back to a snapshot from any earlier moment. Returns how many writes are lost.
    pub(crate) fn roll_back(&self) -> usize {
        self.forget(|history| self.random.below(history.written.len()))
    }

    /// Makes the files again without the last writes, whose number `lost` chooses. No process may use the disk.
    fn forget(&self, lost: impl FnOnce(&History) -> usize) -> usize {
        let mut state = self.lock();
        state.waiting.clear();
        let history = state.history.as_mut().expect("the disk keeps its history");
        let lost = lost(history);
        history.synced = history.written.len() - lost;
        history.written.truncate(history.synced);
        if lost > 0 {
            let kept = history.written.clone();
            state.store = None;
            fs::remove_dir_all(&self.files).expect("the files of the disk");
            let store = self.open();
            for set in kept {
                store.submit(set, Box::new(|written| written.expect("the disk works")));
            }
            state.store = Some(Arc::new(store));
        }
        lost
    }

    /// Adds a submitted set.
    pub(super) fn note_waiting(&self, set: WriteSet) {
        self.lock().waiting.push_back(set);
    }

    /// Drops all waiting sets after the first `kept`.
    pub(super) fn forget_waiting(&self, kept: usize) {
        self.lock().waiting.truncate(kept);
    }

    /// Whether a full disk refuses the first waiting set.
    pub(super) fn first_waiting_grows(&self) -> bool {
        self.lock().waiting.front().is_some_and(WriteSet::grows)
    }

    /// Removes the first waiting set, which was refused.
    pub(super) fn drop_waiting(&self) {
        self.lock().waiting.pop_front();
    }

    /// Writes the first waiting set.
    pub(super) fn write_first(&self) {
        let set = self.lock().waiting.pop_front();
        self.write_to(&self.store(), set.expect("a set waits"));
    }

    fn write_to(&self, store: &RocksStore, set: WriteSet) {
        self.observe(&set);
        store.submit(set, Box::new(|written| written.expect("the disk works")));
    }

    fn observe(&self, set: &WriteSet) {
        if let Some(history) = &mut self.lock().history {
            history.written.push(set.clone());
            if !set.allows_async_durability() {
                history.synced = history.written.len();
            }
        }
        for operation in set.operations() {
            self.observer.written(&self.name, operation);
        }
    }

    /// Writes `set` without a sync, and takes some of its sectors back.
    fn interrupt(&self, store: &RocksStore, mut set: WriteSet) {
        let number = {
            let mut state = self.lock();
            state.interrupted += 1;
            state.interrupted
        };
        let number = number.to_be_bytes().to_vec();
        set.put_critical(Family::Catalog, INTERRUPTED, number);
        let before = self.segments();
        let point = format!("{}=1*return(eio)", failpoints::COMMIT_BEFORE_SYNC);
        failpoints::arm(&point).expect("a valid fail-point");
        store.submit(set, Box::new(|_| ()));
        let lost = *self.random.pick(&LOST_SECTORS);
        for segment in self.segments() {
            // A file that is used again gets another name.
            let old = before.iter().find(|old| old.inode == segment.inode);
            let old = old.map_or(&[][..], |old| &old.bytes);
            let file = File::options().write(true).open(&segment.path);
            let file = file.expect("a segment");
            for (number, sector) in segment.bytes.chunks(SECTOR_BYTES).enumerate() {
                let start = number * SECTOR_BYTES;
                let mut was = old.get(start..).unwrap_or_default().to_vec();
                was.resize(sector.len(), 0);
                if was != sector && self.random.chance_per_mille(lost) {
                    file.write_all_at(&was, start as u64).expect("written");
                }
            }
        }
    }

    /// The files of the log, by name.
    fn segments(&self) -> Vec<Segment> {
        let files = fs::read_dir(self.files.join("log")).expect("the log");
        let read = |file: io::Result<fs::DirEntry>| -> io::Result<Segment> {
            let path = file?.path();
            Ok(Segment {
                inode: fs::metadata(&path)?.ino(),
                bytes: fs::read(&path)?,
                path,
            })
        };
        let segments = files.map(|file| read(file).expect("a segment"));
        let mut segments: Vec<_> = segments.collect();
        segments.sort_unstable_by(|one, other| one.path.cmp(&other.path));
        segments
    }

    /// Flips one bit of a random log entry. Returns its key, or `None` if there are no entries.
    pub(crate) fn flip_a_bit(&self) -> Option<LogKey> {
        let store = self.lock().store.clone()?;
        let mut entries = Vec::new();
        let mut visit = |key: &[u8], value: Bytes| {
            entries.push((key.to_vec(), value));
            ControlFlow::Continue(())
        };
        let everything = KeyRange::prefix([]);
        // Stops at an entry that is damaged already.
        let _ = store.scan(Family::Log, &everything, Order::Forward, &mut visit);
        if entries.is_empty() {
            return None;
        }
        let (key, value) = &entries[self.random.below(entries.len())];
        let bit = self.random.below(value.len() * 8);
        for segment in self.segments() {
            let places = segment.bytes.windows(value.len()).enumerate();
            for (at, _) in places.filter(|(_, bytes)| bytes == value) {
                let at = at + bit / 8;
                let byte = segment.bytes[at];
                overwrite(&segment.path, at, byte ^ (1 << (bit % 8)));
                if store.get(Family::Log, key).is_err() {
                    return LogKey::decode(key).ok();
                }
                // An old copy, which nothing needs.
                overwrite(&segment.path, at, byte);
            }
        }
        None
    }
}

struct Segment {
    path: PathBuf,
    inode: u64,
    bytes: Vec<u8>,
}

fn overwrite(path: &Path, at: usize, byte: u8) {
    let file = File::options().write(true).open(path).expect("a segment");
    file.write_all_at(&[byte], at as u64).expect("written");
}
