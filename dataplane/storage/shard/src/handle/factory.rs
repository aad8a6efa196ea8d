//! Creates the handles of a process, and connects each one to what they all share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anabranch_domain::{Bootstrap, InitialState, ShardUid, Timestamp};
use anabranch_raft::{Group, GroupSettings, Journal, TailCache};
use anabranch_store::MemoryStore;
use parking_lot::Mutex;

use super::ShardHandle;
use super::batch_window::BatchWindow;
use super::running_groups::RunningGroups;
use crate::append::actor::Actor;
use crate::append::admission::Budget;
use crate::pod::shared::Shared;
use crate::retention::expiry::Expiry;
use crate::retention::oldest::OldestRecord;
use crate::retention::spans::OldestSpans;

/// The replica number of the only voter in groups of one replica.
pub(crate) const SINGLE_REPLICA: u64 = 1;

#[derive(Clone)]
pub(crate) struct HandleFactory {
    pub shared: Arc<Shared>,
    pub running_groups: Arc<RunningGroups>,
    batch_window: Arc<BatchWindow>,
    tail_cache: Arc<TailCache>,
}

impl HandleFactory {
    pub(crate) fn new(shared: Shared) -> Self {
        let running_groups = RunningGroups::new(shared.clock.clone(), shared.limits.idle_after);
        Self {
            running_groups: Arc::new(running_groups),
            batch_window: Arc::default(),
            tail_cache: Arc::new(TailCache::new(shared.limits.tail_cache_bytes_max)),
            shared: Arc::new(shared),
        }
    }

    /// The log of a shard on the disk of this process. It is not loaded yet.
    pub(crate) fn journal(&self, uid: ShardUid, initial_state: InitialState) -> Arc<Journal> {
        let store = self.shared.store.clone();
        Journal::new(uid, initial_state, store, self.tail_cache.clone())
    }

    pub(crate) fn handle(&self, group: Group) -> Arc<ShardHandle> {
        let uid = group.journal().shard();
        let limits = self.shared.limits;
        Arc::new(ShardHandle {
            group: Arc::new(group),
            budget: Arc::new(Budget::new(limits.shard_inflight_bytes_max)),
            inbox: Mutex::default(),
            actor: Mutex::new(Actor::new(uid, limits)),
            is_batching: AtomicBool::new(false),
            has_load_failed: AtomicBool::new(false),
            is_handing_over: AtomicBool::new(false),
            expiry: Expiry::default(),
            spans: OldestSpans::default(),
            oldest: OldestRecord::default(),
            shared: self.shared.clone(),
            running_groups: self.running_groups.clone(),
            batch_window: self.batch_window.clone(),
        })
    }

    /// A shard with an empty log in memory.
    pub(crate) fn in_memory(&self, uid: ShardUid) -> Arc<ShardHandle> {
        let store = Arc::new(MemoryStore::new());
        let initial_state = InitialState::open(Timestamp::EPOCH);
        let journal = Journal::new(uid, initial_state, store, self.tail_cache.clone());
        let settings = GroupSettings::one_voter(SINGLE_REPLICA);
        self.handle(Group::new(journal, settings, Bootstrap::SingleVoter))
    }
}
