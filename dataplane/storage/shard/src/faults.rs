//! Remembers what has failed in the store and in single shards, for the status of their streams.
//!
//! Only lasting causes count: damage and missing keys. A fault ends when its entry is trimmed or replaced. The store keeps the
//! indexes of these entries, so that the next start reads them again.

mod differences;
mod keys;
mod stored;
mod superseded;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_domain::ShardUid;
use anabranch_raft::Damage;
use anabranch_shard_api::ServerProblem;
use anabranch_store::entry::{EntryError, EntryFault, KeyFingerprint};
use anabranch_store::keys::LogKey;
use anabranch_store::{LogError, Store, Unwritable};
use tracing::warn;

pub(crate) use self::differences::Difference;
use crate::ShardRegistry;

/// Entries of one kind in a shard. The latest are kept, because they are trimmed last. The scrubber finds the others again.
const ENTRIES_MAX: usize = 16;
pub(crate) const SUPERSEDED: &str = "the backup of this installation was restored elsewhere";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// The log cannot be loaded, or its group cannot start.
    Unusable,
    Unreadable,
    MissingKey(KeyFingerprint),
    /// The check after the start could not read the log.
    Unchecked,
}

/// By the index of the log entry, if it is known.
type Entries = BTreeMap<Option<u64>, ServerProblem>;

#[derive(Default)]
struct State {
    of_shards: BTreeMap<ShardUid, BTreeMap<Kind, Entries>>,
    differences: BTreeMap<ShardUid, Difference>,
    of_scrubber: Option<ServerProblem>,
    of_start: Option<ServerProblem>,
    of_recall: Option<ServerProblem>,
    of_owner: Option<ServerProblem>,
    /// Shards whose entries have changed since they were stored.
    unsaved: BTreeSet<ShardUid>,
    is_saving: bool,
}

pub struct Faults {
    store: Arc<dyn Store>,
    state: Mutex<State>,
    /// Each put reads it, so it is outside of the lock.
    is_superseded: AtomicBool,
}

impl Faults {
    pub(crate) fn new(store: Arc<dyn Store>, damage: &Damage) -> Arc<Self> {
        let faults = Arc::new(Self {
            store,
            state: Mutex::default(),
            is_superseded: AtomicBool::new(false),
        });
        let weak = Arc::downgrade(&faults);
        damage.on_replaced(move |entry| {
            if let Some(faults) = weak.upgrade() {
                faults.note_replaced(entry);
            }
        });
        faults
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that loading the log or starting its group has failed.
    pub(crate) fn note_failed_start(self: &Arc<Self>, shard: ShardUid, error: &LogError) {
        if error.is_damage() {
            let problem = ServerProblem::error(
                format!("The log is damaged, so it accepts no records and no reads ({error})."),
                "Without the lost part, it could give a sequence number twice. If another pod has an intact replica, replace this \
                 volume. Otherwise restore an intact backup, or delete the stream and create it again. If the shard is closed, it is \
                 enough to start the consumers at the first sequence number of a child. `anabranch check` lists the damage.",
            );
            self.note(shard, Kind::Unusable, index_of(error), problem);
        }
    }

    pub(crate) fn note_start(&self, shard: ShardUid) {
        self.end(shard, Kind::Unusable);
    }

    /// Notes that a read has failed, and that no other replica has helped.
    pub(crate) fn note_failed_read(self: &Arc<Self>, shard: ShardUid, error: &LogError) {
        if let LogError::Entry(EntryError {
            fault: EntryFault::MissingKey(key),
            ..
        }) = error
        {
            let problem = ServerProblem::of_missing_key(*key);
            if self.note(shard, Kind::MissingKey(*key), index_of(error), problem) {
                warn!(%shard, %key, "the key file lacks the key of stored records");
            }
        } else if error.is_damage() {
            self.note_unreadable(shard, index_of(error), error);
        }
    }

    fn note_unreadable(self: &Arc<Self>, shard: ShardUid, index: Option<u64>, error: &LogError) {
        let problem = ServerProblem::error(
            format!("Damaged records cannot be read ({error})."),
            "Restore a backup, or move the consumers past these records. `anabranch check` lists the damage.",
        );
        self.note(shard, Kind::Unreadable, index, problem);
    }

    /// Notes the result of the check of a log after the start.
    pub(crate) fn note_check(self: &Arc<Self>, shard: ShardUid, failure: Option<&LogError>) {
        self.end(shard, Kind::Unchecked);
        if let Some(error) = failure {
            let text = format!("The log is not checked, because a read has failed ({error}).");
            let problem = ServerProblem::warning(text, CHECK_ADVICE);
            self.note(shard, Kind::Unchecked, None, problem);
        }
    }

    /// Notes the result of a step of the scrubber.
    pub(crate) fn note_scrub(&self, failure: Option<&LogError>) {
        self.lock().of_scrubber = failure.map(|error| {
            let text = format!("The check of the disk cannot continue ({error}).");
            ServerProblem::warning(text, CHECK_ADVICE)
        });
    }

    /// Returns whether the fault is the first of its kind in the shard.
    fn note(
        self: &Arc<Self>,
        shard: ShardUid,
        kind: Kind,
        index: Option<u64>,
        problem: ServerProblem,
    ) -> bool {
        let mut state = self.lock();
        let kinds = state.of_shards.entry(shard).or_default();
        let entries = kinds.entry(kind).or_default();
        let is_first = entries.is_empty();
        let is_new = entries.insert(index, problem.in_shard(shard)).is_none();
        if entries.len() > ENTRIES_MAX {
            entries.pop_first();
        }
        let is_changed = is_new && index.is_some() && entries.contains_key(&index);
        drop(state);
        if is_changed {
            self.save_soon(shard);
        }
        is_first
    }

    /// The next start removes the entry from the store.
    fn note_replaced(&self, entry: LogKey) {
        if let Some(kinds) = self.lock().of_shards.get_mut(&entry.shard) {
            // The next load shows whether this entry was the only cause.
            kinds.remove(&Kind::Unusable);
            if let Some(entries) = kinds.get_mut(&Kind::Unreadable) {
                entries.retain(|index, _| index.is_some_and(|index| index != entry.index));
            }
        }
    }

    fn end(&self, shard: ShardUid, kind: Kind) {
        if let Some(kinds) = self.lock().of_shards.get_mut(&shard) {
            kinds.remove(&kind);
        }
    }

    pub(crate) fn forget(self: &Arc<Self>, shard: ShardUid) {
        self.lock().differences.remove(&shard);
        let known = self.lock().of_shards.remove(&shard);
        if known.is_some() {
            self.save_soon(shard);
        }
    }
}

const CHECK_ADVICE: &str =
    "The check is repeated. If this lasts, look at the disk and at the limit of open files.";

fn index_of(error: &LogError) -> Option<u64> {
    error.damaged_entry().map(|entry| entry.index)
}

impl ShardRegistry {
    /// Shows what the start has found in the status of all streams, until the process ends.
    pub fn report_start(&self, problem: ServerProblem) {
        self.faults().lock().of_start = Some(problem);
    }

    /// Shows a doubt about the owner of the bucket in the status of all streams, or ends it.
    pub fn report_owner(&self, problem: Option<ServerProblem>) {
        self.faults().lock().of_owner = problem;
    }

    /// What keeps the store from writing, and single shards from working.
    pub(crate) fn problems(&self) -> Vec<ServerProblem> {
        let store = self.store().unwritable().map(|why| of_store(&why));
        let mut problems = Vec::from_iter(store);
        problems.extend(self.budget().problem());
        problems.extend(self.faults().is_superseded().then(|| {
            let advice = "Send the clients to the installation that was restored from the bucket.";
            ServerProblem::error(format!("Puts fail: {SUPERSEDED}."), advice)
        }));
        problems.extend(self.tier().into_iter().flat_map(|it| it.problems(self)));
        problems.extend(self.differing_replicas());
        // A copy, so that no lock of a shard is taken under this one.
        let mut latest = Vec::new();
        let state = self.faults().lock();
        let of_process = [
            &state.of_scrubber,
            &state.of_start,
            &state.of_recall,
            &state.of_owner,
        ];
        problems.extend(of_process.into_iter().flatten().cloned());
        for (uid, kinds) in &state.of_shards {
            latest.extend(kinds.iter().filter_map(|(kind, entries)| {
                let (index, problem) = entries.last_key_value()?;
                Some((*uid, *kind, *index, problem.clone()))
            }));
        }
        drop(state);
        for (uid, kind, index, problem) in latest {
            let is_over = self.get(uid).is_some_and(|shard| {
                let local = shard.journal().visible().map(|visible| visible.start);
                // The copy in the bucket needs the same key.
                let cold = shard.journal().cold_range().map(|it| it.start_index);
                let first = cold
                    .filter(|_| matches!(kind, Kind::MissingKey(_)))
                    .or(local);
                let is_trimmed = index.zip(first).is_some_and(|(at, first)| at < first);
                is_trimmed || (kind == Kind::Unusable && shard.group().is_running())
            });
            // A read that began before the key came back can note its fault afterwards.
            if !is_over && !kind.is_ended_by(&self.keys()) {
                problems.push(problem);
            }
        }
        problems
    }
}

fn of_store(why: &Unwritable) -> ServerProblem {
    let advice = match (why.error.is_retryable(), why.needs_restart) {
        (true, true) => "Raise the limit of open files or of memory. Writes then continue.",
        (true, false) => "Add disk space or quota. Writes then continue.",
        (false, true) => "Check the disk, and restart the process.",
        (false, false) => {
            "The file system accepts no changes. Stop the process, repair the file system, and start it again."
        }
    };
    let text = format!("The store cannot write, so puts fail ({}).", why.error);
    ServerProblem::error(text, advice)
}
