use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard, Weak};
use std::time::Duration;

use anabranch_domain::retention::CLOCK_SKEW_MAX;
use anabranch_domain::{
    Bootstrap, HighWatermark, InitialState, ReplicaId, ShardPhase, ShardUid, Timestamp,
};
use anabranch_process::{Clock, abort_on_panic};
use anabranch_raft::{
    Damage, Directory, FollowerThrottle, Group, GroupSettings, Journal, Peers, RepairOutcome,
    TailCache,
};
use anabranch_shard_api::{ReadBatch, Resume};
use anabranch_store::entry::{Close, KeyRing};
use anabranch_store::keys::LogKey;
use anabranch_store::{LogError, MemoryStore, Store};

use super::{ShardHandle, ShardLimits, Tier};
use crate::archives::Archives;
use crate::batch_window::BatchWindow;
use crate::faults::Faults;
use crate::pod_budget::PodBudget;

/// State that all shards of a process share.
pub struct Shared {
    pub limits: ShardLimits,
    pub clock: Arc<dyn Clock>,
    pub budget: Arc<PodBudget>,
    pub store: Arc<dyn Store>,
    pub faults: Arc<Faults>,
    pub tier: OnceLock<Arc<Tier>>,
    /// Shared by moves to the bucket. A trim that counts entries from the start of a log excludes them.
    pub offloads: tokio::sync::RwLock<()>,
    /// The retention period of each shard that expires by age.
    retentions: RwLock<HashMap<ShardUid, Duration>>,
    pub(crate) batch_window: Arc<BatchWindow>,
    keys: RwLock<Arc<KeyRing>>,
    running_groups: Mutex<RunningGroups>,
}

/// Raft groups that run or are about to start.
#[derive(Default)]
struct RunningGroups {
    shards: HashMap<ShardUid, Weak<ShardHandle>>,
    /// Whether [`watch_idle`] runs.
    is_idle_watch_running: bool,
}

impl Shared {
    /// The keys that decrypt records.
    pub fn keys(&self) -> Arc<KeyRing> {
        self.keys
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// `None` if the records of `shard` do not expire by age.
    pub fn retention(&self, shard: ShardUid) -> Option<Duration> {
        let all = self.retentions.read();
        all.unwrap_or_else(PoisonError::into_inner)
            .get(&shard)
            .copied()
    }

    /// Registers a group that is about to start, so that it is stopped when idle.
    pub fn group_started(self: &Arc<Self>, shard: &Arc<ShardHandle>) {
        let mut running_groups = self.lock_running();
        running_groups
            .shards
            .insert(shard.uid(), Arc::downgrade(shard));
        if !std::mem::replace(&mut running_groups.is_idle_watch_running, true) {
            in_background(watch_idle(self.clone()));
        }
    }

    fn lock_running(&self) -> MutexGuard<'_, RunningGroups> {
        self.running_groups
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Unregisters a stopped group.
    pub fn group_stopped(&self, shard: ShardUid) {
        self.lock_running().shards.remove(&shard);
    }

    /// Stops groups without proposals for `idle_for`.
    fn stop_idle_groups(&self, idle_for: Duration) {
        let before = self.clock.now().minus(idle_for);
        // Do not hold the lock: a shard takes its own lock first and then this one when its group starts.
        let shards: Vec<_> = self.lock_running().shards.values().cloned().collect();
        for shard in shards.iter().filter_map(Weak::upgrade) {
            shard.stop_if_idle(before, idle_for);
        }
    }
}

/// Spawns `work`. Does nothing after the runtime has shut down, which ends all groups anyway.
pub(crate) fn in_background(work: impl Future<Output = ()> + Send + 'static) {
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        runtime.spawn(abort_on_panic("work of a shard", work));
    }
}

/// Stops idle groups periodically, while any group runs.
async fn watch_idle(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(shared.limits.idle_after / 2).await;
        shared.stop_idle_groups(shared.limits.idle_after);
        let mut running_groups = shared.lock_running();
        if running_groups.shards.is_empty() {
            running_groups.is_idle_watch_running = false;
            return;
        }
    }
}

/// All shards of this process, created at their first use. 10,000 shards take a few megabytes and no disk read.
pub struct ShardRegistry {
    store: Arc<dyn Store>,
    cache: Arc<TailCache>,
    settings: GroupSettings,
    shared: Arc<Shared>,
    shards: RwLock<HashMap<ShardUid, Arc<ShardHandle>>>,
    /// Initial state and bootstrap of the shards in this disk's manifest.
    bootstraps: RwLock<HashMap<ShardUid, (InitialState, Bootstrap)>>,
    /// Shards with asynchronous durability.
    async_durability: RwLock<HashSet<ShardUid>>,
    /// Shards that were deleted while this process runs. A task that started earlier, such as a round over all shards,
    /// may still use such a shard and must not create its log again. Shard UIDs are never reused, so only
    /// [`Self::register`] removes one.
    destroyed: RwLock<HashSet<ShardUid>>,
    /// The horizons of [`Self::withhold`], and the time of that call.
    withheld: RwLock<(HashMap<ShardUid, Timestamp>, Timestamp)>,
    pub(crate) archives: Archives,
}

/// Interval between two checks for shards without a leader.
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(150);

/// Replica number of the only voter in groups of one replica.
const SINGLE_REPLICA: u64 = 1;

impl ShardRegistry {
    pub fn new(
        store: Arc<dyn Store>,
        limits: ShardLimits,
        keys: KeyRing,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self::with_settings(
            store,
            limits,
            keys,
            clock,
            GroupSettings::one_voter(SINGLE_REPLICA),
        )
    }

    /// The processes with the other replicas are `peers`.
    pub fn replicated(
        store: Arc<dyn Store>,
        limits: ShardLimits,
        keys: KeyRing,
        clock: Arc<dyn Clock>,
        peers: Arc<Peers>,
    ) -> Self {
        let follower_throttle = FollowerThrottle::new(limits.catch_up_bytes_per_sec);
        let settings = GroupSettings::replicated(peers, follower_throttle);
        Self::with_settings(store, limits, keys, clock, settings)
    }

    fn with_settings(
        store: Arc<dyn Store>,
        limits: ShardLimits,
        keys: KeyRing,
        clock: Arc<dyn Clock>,
        settings: GroupSettings,
    ) -> Self {
        let shared = Shared {
            limits: limits.clamped(),
            budget: Arc::new(PodBudget::new(&limits)),
            store: store.clone(),
            clock,
            faults: Faults::new(store.clone(), &settings.damage),
            tier: OnceLock::new(),
            offloads: tokio::sync::RwLock::default(),
            retentions: RwLock::default(),
            keys: RwLock::new(Arc::new(keys)),
            running_groups: Mutex::default(),
            batch_window: Arc::default(),
        };
        Self {
            cache: Arc::new(TailCache::new(limits.tail_cache_bytes_max)),
            store,
            settings,
            shared: Arc::new(shared),
            shards: RwLock::default(),
            bootstraps: RwLock::default(),
            async_durability: RwLock::default(),
            destroyed: RwLock::default(),
            withheld: RwLock::default(),
            archives: Archives::default(),
        }
    }

    /// Returns a shard, and creates its handle at the first use.
    ///
    /// `initial_state` applies if the log is empty and the shard is not in the disk's manifest. The manifest takes
    /// precedence because all replicas must write the same first entry, and the catalog may have changed since. A
    /// deleted shard stays deleted.
    pub fn shard(&self, uid: ShardUid, initial_state: InitialState) -> Arc<ShardHandle> {
        if let Some(shard) = self.get(uid) {
            return shard;
        }
        let (initial_state, bootstrap) = {
            let bootstraps = self
                .bootstraps
                .read()
                .unwrap_or_else(PoisonError::into_inner);
            bootstraps
                .get(&uid)
                .cloned()
                .unwrap_or((initial_state, Bootstrap::default()))
        };
        let make = || {
            let journal = Journal::new(uid, initial_state, self.store.clone(), self.cache.clone());
            journal.set_async_durability(self.async_durability().contains(&uid));
            ShardHandle::new(
                Arc::new(Group::new(journal, self.settings.clone(), bootstrap)),
                self.shared.clone(),
            )
        };
        let mut shards = self.shards.write().unwrap_or_else(PoisonError::into_inner);
        if self.destroyed().contains(&uid) {
            let deleted = make();
            deleted.mark_destroyed();
            return deleted;
        }
        shards.entry(uid).or_insert_with(make).clone()
    }

    /// A shard with an empty log in memory, which the registry does not know.
    pub(crate) fn in_memory(&self, uid: ShardUid) -> Arc<ShardHandle> {
        let store = Arc::new(MemoryStore::new());
        let cache = self.cache.clone();
        let journal = Journal::new(uid, InitialState::open(Timestamp::EPOCH), store, cache);
        let settings = GroupSettings::one_voter(SINGLE_REPLICA);
        let group = Group::new(journal, settings, Bootstrap::SingleVoter);
        ShardHandle::new(Arc::new(group), self.shared.clone())
    }

    /// The clock of arrival times and retention.
    pub fn clock(&self) -> &dyn Clock {
        &*self.shared.clock
    }

    /// Sets the retention periods, by which a replica finds its expired records after a change of the leader.
    pub fn set_retentions(&self, retentions: HashMap<ShardUid, Duration>) {
        *self
            .shared
            .retentions
            .write()
            .unwrap_or_else(PoisonError::into_inner) = retentions;
    }

    /// Sets the trim horizons that apply if the clock is right, while that is not known. A shard that has only older
    /// records looks empty to `GetRecords`, which does not move on. Once a newer record follows, it gets them all.
    pub fn withhold(&self, horizons: HashMap<ShardUid, Timestamp>) {
        *self
            .withheld
            .write()
            .unwrap_or_else(PoisonError::into_inner) = (horizons, self.clock().now());
    }

    /// Replaces `batch`, which was read from `start`, with an empty one if its shard is withheld.
    pub(crate) fn unless_withheld(
        &self,
        shard: ShardUid,
        start: Resume,
        batch: ReadBatch,
    ) -> ReadBatch {
        let end = batch.high_watermark;
        let withheld = self.withheld.read().unwrap_or_else(PoisonError::into_inner);
        let (horizons, set_at) = &*withheld;
        let is_withheld = horizons.get(&shard).is_some_and(|horizon| end.last_arrival < *horizon)
            // The reader of a closed shard must reach its end, to go on with the children.
            && end.phase != ShardPhase::Closed
            // Otherwise the clock was wrong, and has been corrected.
            && self.clock().now().plus(CLOCK_SKEW_MAX) >= *set_at;
        if !is_withheld {
            return batch;
        }
        let end = HighWatermark {
            end_index: start.log_index,
            ..end
        };
        ReadBatch::new(start, end)
    }

    fn destroyed(&self) -> RwLockReadGuard<'_, HashSet<ShardUid>> {
        self.destroyed
            .read()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the shards with asynchronous durability: their appends are acknowledged once a majority has them in memory.
    /// For all other shards, a majority must have them on stable storage.
    pub fn set_async_durability(&self, uids: HashSet<ShardUid>) {
        let shards = self.shards.write().unwrap_or_else(PoisonError::into_inner);
        for (uid, shard) in &*shards {
            shard
                .group()
                .journal()
                .set_async_durability(uids.contains(uid));
        }
        *self
            .async_durability
            .write()
            .unwrap_or_else(PoisonError::into_inner) = uids;
    }

    fn async_durability(&self) -> RwLockReadGuard<'_, HashSet<ShardUid>> {
        self.async_durability
            .read()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets how a shard's group starts on this disk. Called before the shard is used.
    pub fn register(&self, uid: ShardUid, initial_state: InitialState, bootstrap: Bootstrap) {
        let mut bootstraps = self
            .bootstraps
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        bootstraps.insert(uid, (initial_state, bootstrap));
        self.destroyed
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&uid);
    }

    /// The shards in the disk's manifest.
    pub fn registered(&self) -> Vec<(ShardUid, InitialState)> {
        let bootstraps = self
            .bootstraps
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        let all = bootstraps.iter();
        all.map(|(uid, (initial_state, _))| (*uid, *initial_state))
            .collect()
    }

    /// Returns the shard if it is in the disk's manifest or was used before.
    pub(crate) fn known(&self, uid: ShardUid) -> Option<Arc<ShardHandle>> {
        if let Some(shard) = self.get(uid) {
            return Some(shard);
        }
        let bootstraps = self
            .bootstraps
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        let initial_state = bootstraps
            .get(&uid)
            .map(|(initial_state, _)| *initial_state)?;
        drop(bootstraps);
        Some(self.shard(uid, initial_state))
    }

    /// Starts elections for shards that have a replica here and no leader. Runs until dropped. The replicas of a shard
    /// take turns as candidates.
    ///
    /// It also registers each running group: a message that starts a group while it stops leaves it unregistered.
    pub async fn lead_leaderless_shards(self: Arc<Self>) {
        loop {
            let shards: Vec<_> = {
                let bootstraps = self
                    .bootstraps
                    .read()
                    .unwrap_or_else(PoisonError::into_inner);
                let all = bootstraps
                    .iter()
                    .filter(|(_, (_, bootstrap))| *bootstrap != Bootstrap::SingleVoter);
                all.map(|(uid, (initial_state, _))| (*uid, *initial_state))
                    .collect()
            };
            for (uid, initial_state) in shards {
                let shard = self.shard(uid, initial_state);
                if shard.group().is_running() {
                    self.shared.group_started(&shard);
                }
                match shard.load().await {
                    Ok(()) => {
                        shard.update_leadership();
                        if shard.group().leadership().is_commit_index_overdue() {
                            in_background(
                                async move { shard.group().election().wake_leader().await },
                            );
                        }
                    }
                    // Callers of this shard get the error. Another replica may have an intact copy of the entry.
                    Err(error) => {
                        if let Some(damaged) = error.damaged_entry() {
                            in_background(async move {
                                shard.group().repair().repair_log_end(damaged.index).await;
                            });
                        }
                    }
                }
            }
            tokio::time::sleep(ELECTION_POLL_INTERVAL).await;
        }
    }

    /// Transfers all leaderships of this process to other replicas before a shutdown, so that producers do not have to
    /// discover the new leaders.
    pub async fn transfer_leadership(&self) {
        let shards: Vec<_> = self
            .shared
            .lock_running()
            .shards
            .values()
            .cloned()
            .collect();
        let shards = shards.iter().filter_map(Weak::upgrade);
        let transfers =
            shards.map(|shard| async move { shard.group().leadership_transfer().to_any().await });
        futures_util::future::join_all(transfers).await;
    }

    /// Returns the shard if it was used before.
    pub fn get(&self, uid: ShardUid) -> Option<Arc<ShardHandle>> {
        self.shards
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&uid)
            .cloned()
    }

    /// All shards that were used before.
    pub(crate) fn handles(&self) -> Vec<Arc<ShardHandle>> {
        let shards = self.shards.read().unwrap_or_else(PoisonError::into_inner);
        shards.values().cloned().collect()
    }

    pub fn budget(&self) -> &PodBudget {
        &self.shared.budget
    }

    /// Replaces the keys that decrypt records. A key rotation adds one.
    pub fn set_keys(&self, keys: KeyRing) {
        *self
            .shared
            .keys
            .write()
            .unwrap_or_else(PoisonError::into_inner) = Arc::new(keys);
    }

    /// Deletes a shard and all its data. Waiting callers get
    /// [`AppendError::Gone`](anabranch_shard_api::AppendError::Gone).
    pub async fn destroy(&self, uid: ShardUid) -> Result<(), LogError> {
        // Creates the handle if needed: the shard may have data on disk without being used by this process.
        let shard = self.shard(uid, InitialState::open(Timestamp::EPOCH));
        shard.destroy().await?;
        self.shared.faults.forget(uid);
        self.destroyed
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(uid);
        self.bootstraps
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&uid);
        self.shards
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&uid);
        Ok(())
    }

    /// Makes `own` the only voter of `shard`, and closes it with `close`. The shard gets a new handle, because the state of
    /// the old one describes another log. Until then its callers find no log.
    pub(crate) async fn force_leader(
        &self,
        shard: &Arc<ShardHandle>,
        own: &ReplicaId,
        close: Option<Close>,
    ) -> Result<(), LogError> {
        let uid = shard.uid();
        let initial_state = shard.journal().initial_state();
        let bootstrap = Bootstrap::InitialMembers(shard.group().leadership().roles().voters);
        shard.mark_destroyed();
        shard.group().end().await;
        self.shared.group_stopped(uid);
        let journal = Journal::new(uid, initial_state, self.store.clone(), self.cache.clone());
        let group = Group::new(journal, self.settings.clone(), bootstrap);
        let forced = group.force_leader(own, close).await;
        let mut shards = self.shards.write().unwrap_or_else(PoisonError::into_inner);
        shards.remove(&uid);
        forced
    }

    /// Stops all groups permanently. Called after the last request was accepted. Callers of appends in flight get an
    /// unknown outcome.
    pub async fn stop(&self) {
        let shards: Vec<_> = {
            let shards = self.shards.read().unwrap_or_else(PoisonError::into_inner);
            shards.values().cloned().collect()
        };
        for shard in shards {
            shard.group().end().await;
        }
        self.shared.faults.save().await;
        if let Some(tier) = self.tier() {
            tier.save_findings(&*self.store).await;
        }
    }

    /// Reads one entry from disk, and replaces it with another replica's copy if it is damaged. Returns `None` if this
    /// disk has no such shard.
    pub async fn repair(&self, entry: LogKey) -> Result<Option<RepairOutcome>, LogError> {
        match self.known(entry.shard) {
            Some(shard) => shard
                .group()
                .repair()
                .repair_entry(entry.index)
                .await
                .map(Some),
            None => Ok(None),
        }
    }

    pub fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    pub(crate) fn keys(&self) -> Arc<KeyRing> {
        self.shared.keys()
    }

    /// `None` on a single server.
    pub(crate) fn peers(&self) -> Option<&Peers> {
        self.settings.peers.as_deref()
    }

    pub(crate) fn faults(&self) -> &Arc<Faults> {
        &self.shared.faults
    }

    /// Damaged entries found on this disk.
    pub fn damage(&self) -> &Arc<Damage> {
        &self.settings.damage
    }

    /// Rate limit for data that is sent to lagging followers.
    pub fn follower_throttle(&self) -> &Arc<FollowerThrottle> {
        &self.settings.follower_throttle
    }

    /// Size of the recent log entries in memory.
    pub fn tail_cache_bytes(&self) -> usize {
        self.cache.bytes()
    }
}

impl Directory for ShardRegistry {
    fn group(&self, shard: ShardUid) -> Option<Arc<Group>> {
        let shard = self.known(shard)?;
        if !shard.group().is_running() {
            // The group is about to start. Register it, so that it is stopped when idle.
            self.shared.group_started(&shard);
        }
        Some(shard.group().clone())
    }
}

impl fmt::Debug for ShardRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shards = self
            .shards
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .len();
        f.debug_struct("ShardRegistry")
            .field("shards", &shards)
            .finish_non_exhaustive()
    }
}
