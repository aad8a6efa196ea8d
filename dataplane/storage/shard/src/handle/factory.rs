//! Creates the handles of a process, and connects each one to what they all share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anabranch_domain::{Bootstrap, InitialState, ShardUid, Timestamp};
use anabranch_raft::{Group, GroupSettings, Replicas, ReplicasParts};
use anabranch_store::{LogError, MemoryStore, Store};
use tracing::warn;

use super::ShardHandle;
use crate::pod::shared::Shared;
use crate::retention::expiry::Expiry;
use crate::retention::oldest::OldestRecord;
use crate::retention::spans::OldestSpans;

/// The replica number of the only voter in groups of one replica.
pub(crate) const SINGLE_REPLICA: u64 = 1;

#[derive(Clone)]
pub(crate) struct HandleFactory {
    pub shared: Arc<Shared>,
}

impl HandleFactory {
    pub(crate) fn new(shared: Shared) -> Self {
        let shared = Arc::new(shared);
        Self { shared }
    }

    /// The parts of replicas whose logs are in `store`.
    pub(crate) fn parts(&self, store: Arc<dyn Store>, settings: GroupSettings) -> ReplicasParts {
        // Weak, because the faults keep the store open.
        let faults = Arc::downgrade(&self.shared.faults);
        let on_started = move |shard, error: Option<&LogError>| match (faults.upgrade(), error) {
            (Some(faults), None) => faults.note_start(shard),
            // Callers only learn that the outcome is unknown, so the cause is logged here.
            (Some(faults), Some(error)) => {
                warn!(%shard, %error, "failed to start leading shard");
                faults.note_failed_start(shard, error);
            }
            (None, _) => {}
        };
        ReplicasParts {
            store,
            settings,
            limits: self.shared.limits,
            clock: self.shared.clock.clone(),
            budget: self.shared.budget.clone(),
            on_started: Arc::new(on_started),
        }
    }

    pub(crate) fn handle(&self, group: Arc<Group>) -> Arc<ShardHandle> {
        Arc::new(ShardHandle {
            group,
            has_load_failed: AtomicBool::new(false),
            is_handing_over: AtomicBool::new(false),
            expiry: Expiry::default(),
            spans: OldestSpans::default(),
            oldest: OldestRecord::default(),
            shared: self.shared.clone(),
        })
    }

    /// A shard with an empty log in memory.
    pub(crate) fn in_memory(&self, uid: ShardUid) -> Arc<ShardHandle> {
        let settings = GroupSettings::one_voter(SINGLE_REPLICA);
        let replicas = Replicas::with_loops(1, self.parts(Arc::new(MemoryStore::new()), settings));
        let initial_state = InitialState::open(Timestamp::EPOCH);
        self.handle(replicas.group(uid, initial_state, Bootstrap::SingleVoter))
    }
}
