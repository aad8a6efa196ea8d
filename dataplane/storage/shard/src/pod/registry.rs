//! The registry of the shards that this process has opened, and of those that are stored on its disk.
//!
//! The registry creates the handle of a shard at its first use, and removes the handle when the shard is deleted. Work on all
//! shards has types of its own, such as [`Elections`](crate::Elections) and [`Tiering`](crate::Tiering).

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use anabranch_domain::{Bootstrap, InitialState, ReplicaId, ShardUid, Timestamp};
use anabranch_process::Clock;
use anabranch_raft::{
    Damage, Directory, FollowerThrottle, Group, GroupSettings, Peers, RepairOutcome, Replicas,
};
use anabranch_store::entry::{Close, KeyRing};
use anabranch_store::keys::LogKey;
use anabranch_store::{LogError, Store};
use parking_lot::RwLock;

use crate::handle::{HandleFactory, SINGLE_REPLICA};
use crate::pod::shared::Shared;
use crate::{ArchivedShards, Faults, PodBudget, RetentionRules, ShardHandle, ShardLimits, Tier};

/// A shard that has a log on this disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredShard {
    pub uid: ShardUid,
    /// The state of the shard while its log is empty.
    pub initial_state: InitialState,
}

/// How the Raft group of a shard in the disk's manifest starts.
#[derive(Clone)]
struct Registration {
    initial_state: InitialState,
    bootstrap: Bootstrap,
}

/// All shards of this process, created at their first use. 10,000 shards take a few megabytes and no disk read.
pub struct ShardRegistry {
    factory: HandleFactory,
    replicas: Replicas,
    shards: RwLock<HashMap<ShardUid, Arc<ShardHandle>>>,
    /// The shards in this disk's manifest.
    registrations: RwLock<HashMap<ShardUid, Registration>>,
    /// Shards with asynchronous durability.
    async_durability: RwLock<HashSet<ShardUid>>,
    /// Shards that were deleted while this process runs. A task that started earlier, such as a round over all shards,
    /// may still use such a shard and must not create its log again. Shard UIDs are never reused, so only
    /// [`Self::register`] removes one.
    destroyed: RwLock<HashSet<ShardUid>>,
    archives: ArchivedShards,
}

impl ShardRegistry {
    /// The shards of a single server: each has one replica.
    pub fn new(
        store: Arc<dyn Store>,
        limits: ShardLimits,
        keys: KeyRing,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let settings = GroupSettings::one_voter(SINGLE_REPLICA);
        Self::with_settings(store, limits, keys, clock, settings)
    }

    /// The shards of a shard pod. The processes with the other replicas are `peers`.
    pub fn replicated(
        store: Arc<dyn Store>,
        limits: ShardLimits,
        keys: KeyRing,
        clock: Arc<dyn Clock>,
        peers: Arc<Peers>,
    ) -> Self {
        peers.watch_disk(&store);
        let follower_throttle = FollowerThrottle::new(limits.catch_up_bytes_per_sec);
        let settings = GroupSettings::replicated(peers, follower_throttle, Arc::clone(&clock));
        Self::with_settings(store, limits, keys, clock, settings)
    }

    fn with_settings(
        store: Arc<dyn Store>,
        limits: ShardLimits,
        keys: KeyRing,
        clock: Arc<dyn Clock>,
        settings: GroupSettings,
    ) -> Self {
        let shared = Shared::new(store.clone(), limits, keys, clock, &settings.damage);
        let factory = HandleFactory::new(shared);
        Self {
            archives: ArchivedShards::new(factory.clone()),
            replicas: Replicas::new(factory.parts(store, settings)),
            factory,
            shards: RwLock::default(),
            registrations: RwLock::default(),
            async_durability: RwLock::default(),
            destroyed: RwLock::default(),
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

        let registered = self.registrations.read().get(&uid).cloned();
        let Registration {
            initial_state,
            bootstrap,
        } = registered.unwrap_or(Registration {
            initial_state,
            bootstrap: Bootstrap::default(),
        });
        let make = || {
            let group = self.replicas.group(uid, initial_state, bootstrap);
            let is_async = self.async_durability.read().contains(&uid);
            group.journal().set_async_durability(is_async);
            self.factory.handle(group)
        };

        let mut shards = self.shards.write();
        if self.destroyed.read().contains(&uid) {
            let deleted = make();
            deleted.group().mark_destroyed();
            return deleted;
        }
        shards.entry(uid).or_insert_with(make).clone()
    }

    /// Returns the shard if it was used before.
    pub fn get(&self, uid: ShardUid) -> Option<Arc<ShardHandle>> {
        self.shards.read().get(&uid).cloned()
    }

    /// Returns the shard if it is in the disk's manifest or was used before.
    pub(crate) fn known(&self, uid: ShardUid) -> Option<Arc<ShardHandle>> {
        if let Some(shard) = self.get(uid) {
            return Some(shard);
        }
        let initial_state = self.registrations.read().get(&uid)?.initial_state;
        Some(self.shard(uid, initial_state))
    }

    /// Returns the shard if it is in the disk's manifest, and may have other replicas.
    pub(crate) fn replicated_shard(&self, uid: ShardUid) -> Option<Arc<ShardHandle>> {
        let is_replicated =
            self.registrations.read().get(&uid)?.bootstrap != Bootstrap::SingleVoter;
        is_replicated.then(|| self.known(uid))?
    }

    /// All shards that were used before.
    pub(crate) fn handles(&self) -> Vec<Arc<ShardHandle>> {
        self.shards.read().values().cloned().collect()
    }

    /// Sets how a shard's group starts on this disk. Called before the shard is used.
    pub fn register(&self, uid: ShardUid, initial_state: InitialState, bootstrap: Bootstrap) {
        let mut registrations = self.registrations.write();
        registrations.insert(
            uid,
            Registration {
                initial_state,
                bootstrap,
            },
        );
        self.destroyed.write().remove(&uid);
        self.replicas.unsettle(uid);
    }

    /// Like [`Self::register`], for a shard that an earlier process has created.
    pub fn register_stored(
        &self,
        uid: ShardUid,
        initial_state: InitialState,
        bootstrap: Bootstrap,
    ) {
        let has_peers = matches!(&bootstrap, Bootstrap::InitialMembers(all) if all.len() > 1);
        self.register(uid, initial_state, bootstrap);
        if has_peers {
            let shard = self.shard(uid, initial_state);
            shard.group().note_earlier_process();
        }
    }

    /// The shards in the disk's manifest.
    pub fn registered(&self) -> Vec<StoredShard> {
        self.registrations
            .read()
            .iter()
            .map(|(uid, registration)| StoredShard {
                uid: *uid,
                initial_state: registration.initial_state,
            })
            .collect()
    }

    /// Sets the shards with asynchronous durability: their appends are acknowledged once a majority has them in memory.
    /// For all other shards, a majority must have them on stable storage.
    pub fn set_async_durability(&self, uids: HashSet<ShardUid>) {
        // The write lock keeps a new handle from starting with the old setting.
        let shards = self.shards.write();
        for (uid, shard) in &*shards {
            shard.journal().set_async_durability(uids.contains(uid));
        }
        *self.async_durability.write() = uids;
    }

    /// Replaces the keys that decrypt records. The faults of keys that are still missing remain.
    pub fn reload_keys(&self, keys: KeyRing) {
        self.shared().reload_keys(keys);
    }

    /// Reads one entry from disk, and replaces it with another replica's copy if it is damaged. Returns `None` if this
    /// disk has no such shard.
    pub async fn repair(&self, entry: LogKey) -> Result<Option<RepairOutcome>, LogError> {
        let Some(shard) = self.known(entry.shard) else {
            return Ok(None);
        };
        let outcome = shard.group().repair().repair_entry(entry.index).await?;
        Ok(Some(outcome))
    }

    /// Deletes a shard and all its data. Waiting callers get
    /// [`AppendError::Gone`](anabranch_shard_api::AppendError::Gone).
    pub async fn destroy(&self, uid: ShardUid) -> Result<(), LogError> {
        // Creates the handle if needed: the shard may have data on disk without being used by this process.
        let shard = self.shard(uid, InitialState::open(Timestamp::EPOCH));
        shard.destroy().await?;

        self.faults().forget(uid);
        self.destroyed.write().insert(uid);
        self.registrations.write().remove(&uid);
        self.shards.write().remove(&uid);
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

        shard.group().mark_destroyed();
        shard.group().end().await;

        let group = self.replicas.group(uid, initial_state, bootstrap);
        let forced = group.force_leader(own, close).await;
        self.shards.write().remove(&uid);
        self.replicas.unsettle(uid);
        forced
    }

    /// Stops all groups permanently. Called after the last request was accepted. Callers of appends in flight get an
    /// unknown outcome.
    pub async fn stop(&self) {
        for shard in self.handles() {
            shard.group().end().await;
        }
        self.faults().save().await;
        if let Some(tier) = self.tier() {
            tier.save_findings(&**self.store()).await;
        }
    }
}

/// Access to the parts that all shards share.
impl ShardRegistry {
    pub fn store(&self) -> &Arc<dyn Store> {
        &self.shared().store
    }

    /// The clock of arrival times and retention.
    pub fn clock(&self) -> &dyn Clock {
        &*self.shared().clock
    }

    pub fn budget(&self) -> &PodBudget {
        &self.shared().budget
    }

    pub fn faults(&self) -> &Arc<Faults> {
        &self.shared().faults
    }

    pub fn retention(&self) -> &RetentionRules {
        &self.shared().retention
    }

    pub fn archives(&self) -> &ArchivedShards {
        &self.archives
    }

    /// `None` in a process without a bucket.
    pub fn tier(&self) -> Option<&Arc<Tier>> {
        self.shared().tier.get()
    }

    /// Counts the damaged entries that were found on this disk.
    pub fn damage(&self) -> &Arc<Damage> {
        &self.replicas.settings().damage
    }

    /// The shards whose entries fit on this volume.
    pub fn room(&self) -> &anabranch_raft::VolumeRoom {
        &self.replicas.settings().room
    }

    /// The rate limit for data that is sent to lagging followers.
    pub fn follower_throttle(&self) -> &Arc<FollowerThrottle> {
        &self.replicas.settings().follower_throttle
    }

    /// Whether writes neither complete nor fail. Only a shard pod detects this.
    pub(crate) fn is_disk_stalled(&self) -> bool {
        self.peers().is_some_and(Peers::is_disk_stalled) && self.store().unwritable().is_none()
    }

    /// `None` on a single server.
    pub(crate) fn peers(&self) -> Option<&Peers> {
        self.replicas.settings().peers.as_deref()
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.factory.shared
    }
}

impl Directory for ShardRegistry {
    fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    fn group(&self, shard: ShardUid) -> Option<Arc<Group>> {
        Some(self.known(shard)?.group().clone())
    }
}

impl fmt::Debug for ShardRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shards = self.shards.read().len();
        f.debug_struct("ShardRegistry")
            .field("shards", &shards)
            .finish_non_exhaustive()
    }
}
