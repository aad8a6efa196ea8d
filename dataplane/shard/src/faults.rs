//! Remembers what has failed in the store and in single shards, for the status of their streams.
//!
//! Only lasting causes count: damage and missing keys. A fault ends when its entry is trimmed or may have been replaced.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_domain::ShardUid;
use anabranch_raft::Damage;
use anabranch_shard_api::ServerProblem;
use anabranch_store::entry::{EntryError, EntryFault};
use anabranch_store::{LogError, Unwritable};
use tracing::warn;

use crate::ShardRegistry;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// The log cannot be loaded, or its group cannot start.
    Unusable,
    Unreadable,
    MissingKey,
}

#[derive(Clone)]
struct Fault {
    /// The log entry, if it is known.
    index: Option<u64>,
    /// How many entries of this disk were replaced before.
    replaced: u64,
    problem: ServerProblem,
}

/// At most one fault of each kind for a shard.
pub struct Faults {
    damage: Arc<Damage>,
    all: Mutex<BTreeMap<(ShardUid, Kind), Fault>>,
}

impl Faults {
    pub(crate) fn new(damage: Arc<Damage>) -> Self {
        Self {
            damage,
            all: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(ShardUid, Kind), Fault>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that loading the log or starting its group has failed.
    pub(crate) fn note_failed_start(&self, shard: ShardUid, error: &LogError) {
        if error.is_damage() {
            let problem = ServerProblem::error(
                format!("The log is damaged, so it accepts no records and no reads ({error})."),
                "Without the lost part, it could give a sequence number twice. If another pod has an intact replica, replace this \
                 volume. Otherwise restore an intact backup, or delete the stream and create it again. If the shard is closed, it is \
                 enough to start the consumers at the first sequence number of a child. `anabranch check` lists the damage.",
            );
            self.note(shard, Kind::Unusable, error, problem);
        }
    }

    pub(crate) fn note_start(&self, shard: ShardUid) {
        self.lock().remove(&(shard, Kind::Unusable));
    }

    /// Notes that a read has failed, and that no other replica has helped.
    pub(crate) fn note_failed_read(&self, shard: ShardUid, error: &LogError) {
        if let LogError::Entry(EntryError {
            fault: EntryFault::MissingKey(key),
            ..
        }) = error
        {
            let problem = ServerProblem::of_missing_key(*key);
            if self.note(shard, Kind::MissingKey, error, problem) {
                warn!(%shard, %key, "the key file lacks the key of stored records");
            }
        } else if error.is_damage() {
            let problem = ServerProblem::error(
                format!("Damaged records cannot be read ({error})."),
                "Restore a backup, or move the consumers past these records. `anabranch check` lists the damage.",
            );
            self.note(shard, Kind::Unreadable, error, problem);
        }
    }

    /// Keeps the fault with the later entry, which is trimmed last. Returns whether it is the first of its kind in the shard.
    fn note(&self, shard: ShardUid, kind: Kind, error: &LogError, problem: ServerProblem) -> bool {
        let fault = Fault {
            index: error.damaged_entry().map(|entry| entry.index),
            replaced: self.damage.counts().1,
            problem: problem.in_shard(shard),
        };
        let mut all = self.lock();
        let is_known = all
            .get(&(shard, kind))
            .is_some_and(|known| known.index > fault.index && !self.may_be_repaired(kind, known));
        !is_known && all.insert((shard, kind), fault).is_none()
    }

    fn may_be_repaired(&self, kind: Kind, fault: &Fault) -> bool {
        kind != Kind::MissingKey && fault.replaced != self.damage.counts().1
    }

    pub(crate) fn forget(&self, shard: ShardUid) {
        let mut all = self.lock();
        for kind in [Kind::Unusable, Kind::Unreadable, Kind::MissingKey] {
            all.remove(&(shard, kind));
        }
    }
}

impl ShardRegistry {
    /// What keeps the store from writing, and single shards from working.
    pub(crate) fn problems(&self) -> Vec<ServerProblem> {
        let faults = self.faults();
        // A copy, so that no lock of a shard is taken under this one.
        let all = faults.lock().clone();
        let lasting = all.into_iter().filter(|((uid, kind), fault)| {
            let is_over = self.get(*uid).is_some_and(|shard| {
                let first = shard.journal().visible().map(|visible| visible.start);
                let is_trimmed = fault.index.zip(first).is_some_and(|(at, first)| at < first);
                is_trimmed || (*kind == Kind::Unusable && shard.group().is_running())
            });
            !is_over && !faults.may_be_repaired(*kind, fault)
        });
        let store = self.store().unwritable().map(|why| of_store(&why));
        let shards = lasting.map(|(_, fault)| fault.problem);
        store.into_iter().chain(shards).collect()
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
