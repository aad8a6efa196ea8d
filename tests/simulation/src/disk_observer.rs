//! Observes all disk writes and checks the invariants of the Raft logs.

use std::sync::{Mutex, MutexGuard, PoisonError};

use anabranch_domain::ShardUid;
use anabranch_store::entry::Envelope;
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, Operation};

use crate::invariants::{LeadersStay, LeadershipsGrow, LogsAgree};
use crate::trace;

/// Receives all durable writes.
pub(crate) trait DiskObserver: Send + Sync {
    /// `operation` became durable on `disk`.
    fn written(&self, disk: &str, operation: &Operation);
}

/// Checks the logs on all disks of a simulation.
#[derive(Default)]
pub(crate) struct LogChecker(Mutex<Checks>);

#[derive(Default)]
struct Checks {
    leaderships_grow: LeadershipsGrow,
    logs_agree: LogsAgree,
    leaders_stay: LeadersStay,
}

impl LogChecker {
    fn lock(&self) -> MutexGuard<'_, Checks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// See [`LeadersStay::has_changed`].
    pub(crate) fn has_leader_changed(&self, shard: ShardUid) -> bool {
        self.lock().leaders_stay.has_changed(shard)
    }

    /// See [`LeadersStay::limit`].
    pub(crate) fn limit_leader_changes(&self, changes_max: Option<u32>) {
        self.lock().leaders_stay.limit(changes_max);
    }
}

impl DiskObserver for LogChecker {
    fn written(&self, disk: &str, operation: &Operation) {
        trace::digest(disk.as_bytes());
        let Operation::Put { family, key, value } = operation else {
            return;
        };
        trace::digest(key);
        trace::digest(value);
        if *family != Family::Log {
            return;
        }
        let Ok(key) = LogKey::decode(key) else {
            return trace::violated("logs agree", "a log entry has an invalid key");
        };
        let Ok(envelope) = Envelope::decode(key, value) else {
            let what = format!("{disk} wrote an invalid entry at {key:?}");
            return trace::violated("logs agree", &what);
        };
        let mut checks = self.lock();
        checks.leaders_stay.entry(key.shard, &envelope.position);
        checks.leaderships_grow.entry(disk, key, &envelope.position);
        checks
            .logs_agree
            .entry(disk, key, &envelope.position, value);
    }
}
