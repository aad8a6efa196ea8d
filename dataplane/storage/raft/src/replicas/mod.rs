//! The replicas of a process, in their loops. A shard always belongs to the same loop.

mod chores;
mod driver;
mod lists;
#[cfg(test)]
mod lists_test;
mod puts;
mod service;

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anabranch_domain::shard_state::BytesByAge;
use anabranch_domain::{Bootstrap, InitialState, ShardUid};
use anabranch_process::Clock;
use anabranch_store::Store;
use tokio::runtime::Handle;
use tokio::sync::mpsc::unbounded_channel;

use self::chores::{OnStarted, group_of};
use self::driver::Driver;
pub use self::puts::PutRules;
pub use self::service::{Directory, RaftServer};
use crate::core::Core;
use crate::core::limits::ShardLimits;
use crate::core::puts::budget::AppendBudget;
use crate::core::puts::shared::Shared;
use crate::group::Group;
use crate::group::settings::GroupSettings;
use crate::journal::Journal;
use crate::journal::pod_loop::{PodLoop, time_of};

/// What all replicas of a process share.
pub struct ReplicasParts {
    pub store: Arc<dyn Store>,
    pub settings: GroupSettings,
    pub limits: ShardLimits,
    /// The clock of arrival times.
    pub clock: Arc<dyn Clock>,
    pub budget: Arc<dyn AppendBudget>,
    /// Learns the result when a group has started in order to lead.
    pub on_started: OnStarted,
}

pub struct Replicas {
    loops: Vec<Arc<PodLoop>>,
    settings: GroupSettings,
}

impl Replicas {
    /// Starts one loop for two worker threads, because callers do about half of the work on their own tasks.
    pub fn new(parts: ReplicasParts) -> Self {
        let workers = Handle::current().metrics().num_workers();
        Self::with_loops(workers.div_ceil(2), parts)
    }

    /// The loops end once this and all its groups are dropped.
    pub fn with_loops(count: usize, parts: ReplicasParts) -> Self {
        let limits = ShardLimits {
            tail_cache_bytes_max: parts.limits.tail_cache_bytes_max / count,
            ..parts.limits.clamped()
        };
        let start = |_| {
            let shared = Shared::new(limits, parts.budget.clone(), time_of(&*parts.clock));
            let mut core = Core::new(parts.settings.node, shared);
            if parts.settings.peers.is_some() {
                core.track_leaderships();
            }
            let (inbox, events) = unbounded_channel();
            let pod_loop = Arc::new(PodLoop::new(
                core,
                inbox,
                parts.store.clone(),
                parts.clock.clone(),
            ));
            Driver::new(
                &pod_loop,
                events,
                &parts.settings,
                parts.on_started.clone(),
                limits.idle_after,
            )
            .spawn();
            pod_loop
        };
        Self {
            loops: (0..count).map(start).collect(),
            settings: parts.settings,
        }
    }

    pub fn settings(&self) -> &GroupSettings {
        &self.settings
    }

    /// A stopped group. Its log is not loaded yet.
    pub fn group(
        &self,
        shard: ShardUid,
        initial_state: InitialState,
        bootstrap: Bootstrap,
    ) -> Arc<Group> {
        let pod_loop = self.loops[self.loop_of(shard)].clone();
        Arc::new_cyclic(|owner: &Weak<Group>| {
            let journal = Journal::new(pod_loop, shard, initial_state, owner.clone());
            Group::new(journal, self.settings.clone(), bootstrap)
        })
    }

    /// Shard UIDs are random.
    fn loop_of(&self, shard: ShardUid) -> usize {
        let [.., high, low] = shard.to_bytes();
        usize::from(u16::from_be_bytes([high, low])) % self.loops.len()
    }

    /// Sorts `items` by the loops of their shards. Each keeps its index, and those of one loop keep their order.
    fn by_loop<T>(
        &self,
        items: Vec<T>,
        shard_of: impl Fn(&T) -> ShardUid,
    ) -> impl Iterator<Item = (&PodLoop, Vec<(usize, T)>)> {
        let share = items.len().div_ceil(self.loops.len());
        let mut sorted: Vec<_> = self.loops.iter().map(|it| (&**it, Vec::new())).collect();
        for (index, item) in items.into_iter().enumerate() {
            let (_, of_loop) = &mut sorted[self.loop_of(shard_of(&item))];
            if of_loop.is_empty() {
                of_loop.reserve(share);
            }
            of_loop.push((index, item));
        }
        sorted.into_iter().filter(|(_, items)| !items.is_empty())
    }

    /// The groups that run.
    pub fn running(&self) -> Vec<Arc<Group>> {
        let owners_of =
            |it: &Arc<PodLoop>| it.look(|core| core.running_owners().cloned().collect::<Vec<_>>());
        let owners = self.loops.iter().flat_map(owners_of);
        owners.filter_map(|owner| group_of(&owner)).collect()
    }

    /// Adds `shard` to the next result of [`Self::take_unsettled`].
    pub fn unsettle(&self, shard: ShardUid) {
        self.loops[self.loop_of(shard)].change(|core| core.unsettle(shard));
    }

    /// The shards whose leadership may have changed since the last call. There are none in a process without peers.
    pub fn take_unsettled(&self) -> Vec<ShardUid> {
        let mut unsettled = Vec::new();
        for pod_loop in &self.loops {
            pod_loop.change(|core| unsettled.extend(core.take_unsettled()));
        }
        unsettled
    }

    /// The shards with entries that have waited for their commit index for seconds. The group of their leader may be stopped.
    pub fn take_overdue(&self) -> Vec<ShardUid> {
        let overdue_of = |pod_loop: &Arc<PodLoop>| {
            let time = pod_loop.time();
            pod_loop.change(|core| core.take_overdue(time))
        };
        self.loops.iter().flat_map(overdue_of).collect()
    }

    /// Counts a second, drops the tokens and calls that are older than `window`, and adds the others to `ages`. Returns their memory.
    pub fn expire_tokens(&self, window: Duration, ages: &mut BytesByAge) -> usize {
        let expire = |it: &Arc<PodLoop>| it.change(|core| core.expire_tokens(window, ages));
        self.loops.iter().map(expire).sum()
    }
}

impl fmt::Debug for Replicas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replicas")
            .field("loops", &self.loops.len())
            .finish_non_exhaustive()
    }
}
