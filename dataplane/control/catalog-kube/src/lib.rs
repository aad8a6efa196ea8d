//! The catalog as custom resources of one namespace (ADR 2). A watch feeds the snapshot, and changes are written as
//! objects.
//!
//! ```text
//!  watch ─► Objects ─► projection ─► Snapshot ─► readers
//!              ▲                        │
//!              └── API server ◄── writes ◄── Change
//! ```
//!
//! No other crate of the data plane uses `kube`. **Invariant:** a snapshot contains only objects that the API server
//! has stored. While the shards of a stream do not cover all hash keys, the snapshot keeps the previous version of the
//! stream.

mod account;
mod adopt_orphans;
mod archives;
mod bucket_state;
mod cached;
mod channel_pipes;
mod client;
mod create_stream;
mod deadline;
mod error_text;
mod execute;
mod import;
mod issuer_keys;
mod known_names;
mod merge_patch;
mod object_name;
mod objects;
mod operator_lease;
mod pipes;
mod pod_addresses;
mod projection;
mod queue_objects;
mod queues;
mod recover;
mod release_tls;
mod rendering;
mod replicas;
mod restore;
mod scaling;
mod secrets;
mod shard_health;
mod shard_limits;
mod shard_phases;
mod token_review;
mod watch_objects;
mod writes;

#[cfg(test)]
mod catalog_test;
#[cfg(test)]
mod projection_test;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use adopt_orphans::{PoolShard, RetainedShard};
use anabranch_catalog::autoscaler::ScalingReport;
use anabranch_catalog::{BackupReport, Catalog, CatalogError, RecoveryNeeded, effective_limits};
use anabranch_crds::DataStream;
use anabranch_crds::condition::{ConditionStatus, ConditionType, Reason, find};
use anabranch_crds::data_stream::DeletionPolicy;
use anabranch_domain::catalog::{Account, Change, ObjectKey, Snapshot, Stream};
use anabranch_domain::quota::{Limits, ShardLimits};
use anabranch_domain::{PodName, ShardId, StreamName};
use anabranch_process::Clock;
use arc_swap::{ArcSwap, ArcSwapOption};
pub use archives::Archiving;
pub use bucket_state::{
    BucketState, BucketStateError, BucketStates, RestoreRequest, RunningRestore,
};
pub use cached::CatalogObjects;
pub use channel_pipes::ChannelPipes;
pub use error_text::with_causes;
use futures_util::future::BoxFuture;
pub use issuer_keys::issuer_keys;
pub use kube::Client;
use kube::ResourceExt;
pub use operator_lease::{LEASE_DURATION, LEASE_NAME};
pub use pipes::Pipes;
pub use pod_addresses::follow_pod_addresses;
pub use queues::{QueueObject, QueueStanding};
pub use recover::{ShardObjects, ShardOrigin};
pub use release_tls::follow_tls_removal;
pub use replicas::{Assignment, Placements, VoterReport};
pub use restore::Restored;
pub use secrets::{LabelledSecret, fill_secret, follow_secret, follow_secrets};
pub use shard_health::{HEALTH_WRITES_MAX, ShardHealthUpdate};
pub use token_review::TokenReviews;
use tokio::sync::watch;
use tracing::{debug, warn};
pub use watch_objects::follow_all;
pub use writes::Role;

use crate::client::{Api, Planned, WriteError};
use crate::known_names::KnownNames;
use crate::objects::{Event, Objects};

/// The annotation with the number of a `Reshard` that a gateway or the operator created. A `Reshard` of a user gets its
/// number in the status, when the operator accepts it.
const NUMBER_ANNOTATION: &str = "anabranch.dev/reshard-number";

/// Attempts of a change whose objects other writers change at the same time.
const CONFLICTS_MAX: u32 = 8;

/// Creates a client with the service account of the pod, or with the `KUBECONFIG`. Its requests have a deadline.
pub async fn connect() -> Result<kube::Client, Box<dyn std::error::Error + Send + Sync>> {
    // Dependencies enable two TLS providers, so rustls cannot choose a default one.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let client = kube::Client::try_default().await?;
    Ok(deadline::with_deadline(client, deadline::REQUEST_TIMEOUT))
}

#[derive(Debug, Clone)]
pub struct CatalogConfig {
    /// A namespace corresponds to one AWS account and region.
    pub namespace: String,
    pub role: Role,
    pub new_streams: NewStreamDefaults,
}

/// Settings of streams that clients create. The Kinesis API has no parameters for them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewStreamDefaults {
    /// The `ShardPool`. None: each stream gets a pool of its own.
    pub pool: Option<String>,
    /// Replicas of each shard.
    pub replication_factor: u32,
}

impl Default for NewStreamDefaults {
    fn default() -> Self {
        Self {
            pool: None,
            replication_factor: 1,
        }
    }
}

/// The catalog in a Kubernetes namespace.
pub struct KubernetesCatalog {
    shared: Arc<Shared>,
}

struct Shared {
    api: Api,
    config: CatalogConfig,
    clock: Arc<dyn Clock>,
    view: Mutex<View>,
    newest: ArcSwap<Snapshot>,
    version: watch::Sender<u64>,
    /// Whether the snapshot is usable: all kinds were listed, or the state cache was loaded.
    synced: watch::Sender<bool>,
    /// Held from the validation of a change to its last write.
    write_lock: tokio::sync::Mutex<()>,
    operator_lease: Mutex<Option<operator_lease::SeenLease>>,
    backup: ArcSwapOption<BackupReport>,
}

/// The objects, with an index of `DataStream` objects by stream name.
#[derive(Default)]
struct View {
    objects: Objects,
    /// Kinds without a complete list from the API server.
    unlisted: BTreeSet<&'static str>,
    /// Time of the last watch failure.
    failed_at: Option<std::time::Instant>,
    /// Whether the definition of `Queue`, or the permission to list it, is missing. Streams work without.
    lacks_queues: bool,
    /// All `DataStream` objects with the same stream name. The oldest one gets the name.
    objects_of: BTreeMap<StreamName, BTreeSet<String>>,
    name_of: BTreeMap<String, StreamName>,
    /// Streams whose objects are inconsistent, so that the snapshot has an older version. The operator does not change
    /// them.
    inconsistent: BTreeSet<StreamName>,
}

impl KubernetesCatalog {
    /// Creates an empty catalog. [`Self::follow`] fills it.
    pub fn new(
        client: kube::Client,
        config: CatalogConfig,
        clock: Arc<dyn Clock>,
        account: Account,
        limits: Limits,
    ) -> Self {
        let snapshot = Snapshot::new(account, limits);
        let view = View {
            unlisted: watch_objects::kinds(config.role).iter().copied().collect(),
            ..View::default()
        };
        let shared = Shared {
            api: Api::new(client, &config.namespace),
            config,
            clock,
            view: Mutex::new(view),
            version: watch::Sender::new(snapshot.version),
            newest: ArcSwap::from_pointee(snapshot),
            synced: watch::Sender::new(false),
            write_lock: tokio::sync::Mutex::new(()),
            operator_lease: Mutex::default(),
            backup: ArcSwapOption::empty(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Watches the namespace until the future is dropped. During a connection loss, the last snapshot remains valid.
    pub async fn follow(&self) {
        watch_objects::follow(&self.shared).await;
    }

    /// Waits until the catalog is synced. Returns whether it is, at the latest after `time_limit`.
    pub async fn wait_until_synced(&self, time_limit: Duration) -> bool {
        let mut synced = self.shared.synced.subscribe();
        let waited = tokio::time::timeout(time_limit, synced.wait_for(|synced| *synced));
        matches!(waited.await, Ok(Ok(_)))
    }

    /// Whether the API server has listed all kinds, so that nothing comes from the state cache any more.
    pub fn is_listed(&self) -> bool {
        self.shared.view().unlisted.is_empty()
    }

    /// Whether the snapshot is usable: all kinds were listed, or the state cache was loaded.
    pub fn is_synced(&self) -> bool {
        *self.shared.synced.borrow()
    }

    /// Commits a change, and creates its new shards with their `placements`. Runs it in a task, so that all of its writes
    /// are made even if the caller drops the future.
    pub fn commit_placed(
        &self,
        change: Change,
        placements: Placements,
    ) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
        let shared = Arc::clone(&self.shared);
        let task = tokio::spawn(async move { shared.change(change, placements).await });
        Box::pin(async move {
            match task.await {
                Ok(outcome) => outcome,
                Err(failure) if failure.is_panic() => {
                    std::panic::resume_unwind(failure.into_panic())
                }
                Err(_) => Err(CatalogError::Unavailable(
                    "the process is stopping".to_owned(),
                )),
            }
        })
    }

    /// Whether the `DataStream` object owns its stream name. Of several objects with the same name, the oldest one
    /// does.
    pub fn owns_stream_name(&self, object: &str) -> bool {
        let view = self.shared.view();
        let name = view.name_of.get(object);
        name.and_then(|name| view.object_of_stream(name)).as_deref() == Some(object)
    }

    /// The stream of a `DataStream` object. None if another object owns the stream name, or if the object is invalid.
    pub fn stream_of(&self, object: &str) -> Option<Arc<Stream>> {
        let name = {
            let view = self.shared.view();
            let name = view.name_of.get(object)?.clone();
            (view.object_of_stream(&name).as_deref() == Some(object)).then_some(name)?
        };
        self.shared.newest.load().streams.get(&name).cloned()
    }
}

impl View {
    /// The `DataStream` object that owns a stream name: the oldest one with that name.
    fn object_of_stream(&self, name: &StreamName) -> Option<String> {
        let objects = self.objects_of.get(name)?;
        let age = |object: &&String| {
            let created = self.objects.streams.get(*object)?.creation_timestamp()?;
            Some(created.0)
        };
        objects
            .iter()
            .min_by_key(|object| (age(object), (*object).clone()))
            .cloned()
    }

    fn object_of(&self, stream: &StreamName) -> Option<&DataStream> {
        self.objects.streams.get(&self.object_of_stream(stream)?)
    }

    /// The name of the `DataStream` object, and the object of one of its shards.
    fn shard(
        &self,
        stream: &StreamName,
        shard: ShardId,
    ) -> Option<(String, &anabranch_crds::Shard)> {
        let object = self.object_of_stream(stream)?;
        let known = self
            .objects
            .shards
            .get(&writes::shard_object(&object, shard))?;
        Some((object, known))
    }

    /// Whether the stream has its UID and its shards.
    fn is_initialized(&self, object: &str) -> bool {
        let status = self
            .objects
            .streams
            .get(object)
            .and_then(|it| it.status.as_ref());
        status.is_some_and(|status| status.stream_uid.is_some())
    }

    /// Updates the index for one `DataStream` object. Returns the stream names whose owner may have changed.
    fn index(&mut self, object: &str) -> BTreeSet<StreamName> {
        let mut names = BTreeSet::new();
        if let Some(before) = self.name_of.remove(object) {
            if let Some(objects) = self.objects_of.get_mut(&before) {
                objects.remove(object);
            }
            names.insert(before);
        }
        // A deleted object that retains its records is no stream any more. Only its finalizer has to be removed.
        let active = self.objects.streams.get(object).filter(|object| {
            object.metadata.deletion_timestamp.is_none()
                || object.spec.deletion_policy == DeletionPolicy::Delete
        });
        if let Some(name) = active.and_then(projection::stream_name) {
            let objects = self.objects_of.entry(name.clone()).or_default();
            objects.insert(object.to_owned());
            self.name_of.insert(object.to_owned(), name.clone());
            names.insert(name);
        }
        names
    }
}

impl Shared {
    fn view(&self) -> MutexGuard<'_, View> {
        self.view.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies events in order, and publishes one snapshot with their effects.
    fn apply(&self, events: impl IntoIterator<Item = Event>) {
        let mut view = self.view();
        let mut touched = BTreeSet::new();
        let mut has_new_voters = false;
        for event in events {
            let is_account = matches!(event, Event::Account(_));
            has_new_voters |= view.objects.changes_voters(&event);
            touched.append(&mut view.objects.apply(event));
            if is_account {
                self.publish_account(&view);
            }
        }
        let mut names = BTreeSet::new();
        for object in &touched {
            names.extend(view.index(object));
        }
        self.publish(&mut view, &names);
        // The snapshot does not have the voters, but the next step of a move waits for them.
        if has_new_voters {
            self.version.send_modify(|_| {});
        }
    }

    /// Marks a kind as listed. After the last kind, publishes the first complete snapshot.
    fn mark_listed(&self, kind: &'static str) {
        let mut view = self.view();
        if view.unlisted.remove(kind) && view.unlisted.is_empty() {
            let names = view.objects_of.keys().cloned().collect();
            self.publish(&mut view, &names);
            self.synced.send_replace(true);
        }
    }

    fn publish_account(&self, view: &View) {
        let snapshot = self.newest.load();
        let account = account::of(&view.objects, &snapshot.account);
        if account != *snapshot.account {
            let next = snapshot.with_account(account);
            let version = next.version;
            self.newest.store(Arc::new(next));
            self.version.send_replace(version);
        }
    }

    /// Publishes a snapshot with the current versions of these streams. The caller holds the lock of the view, so an
    /// older snapshot never replaces a newer one.
    fn publish(&self, view: &mut View, names: &BTreeSet<StreamName>) {
        if names.is_empty() || !view.unlisted.is_empty() {
            return;
        }
        let mut snapshot = Snapshot::clone(&self.newest.load());
        for name in names {
            let next = match view.object_of_stream(name) {
                None => Some(snapshot.without_stream(name)),
                // Clients see a stream before it has a UID and shards. The operator has no task for it yet.
                Some(object)
                    if self.config.role == Role::Operator && !view.is_initialized(&object) =>
                {
                    Some(snapshot.without_stream(name))
                }
                Some(object) => with_current_stream(view, &object, &snapshot),
            };
            if let Some(next) = next {
                snapshot = next;
                view.inconsistent.remove(name);
            } else {
                view.inconsistent.insert(name.clone());
            }
        }
        let version = snapshot.version;
        self.newest.store(Arc::new(snapshot));
        self.version.send_replace(version);
    }

    async fn change(
        &self,
        change: Change,
        placements: Placements,
    ) -> Result<Arc<Snapshot>, CatalogError> {
        let _guard = self.write_lock.lock().await;
        for _ in 0..CONFLICTS_MAX {
            let mut planned = self.plan(&change)?;
            replicas::place_new_shards(&mut planned.writes, &placements);
            match self.execute_in_stages(planned).await {
                Ok(()) => return Ok(self.newest.load_full()),
                Err(WriteError::Conflict) => {
                    debug!("conflicting update of custom resources, retrying");
                }
                Err(WriteError::Failed(failure)) => return Err(CatalogError::Unavailable(failure)),
            }
        }
        let text = format!("{CONFLICTS_MAX} conflicting updates of the custom resources in a row");
        Err(CatalogError::Unavailable(text))
    }

    /// Validates the change and returns its writes. Each write carries the object version of the same view, so the API
    /// server refuses it if the object has changed since.
    fn plan(&self, change: &Change) -> Result<Planned, CatalogError> {
        let view = self.view();
        let before = self.newest.load();
        let (after, touched) = before.apply(change, self.clock.now())?;
        view.check_queue_change(change)?;
        let role = self.config.role;
        let new = &self.config.new_streams;
        let mut streams = touched.iter().filter_map(ObjectKey::stream);
        // The operator validates the changes of a gateway again. Nothing validates the changes of the operator.
        if let Some(inconsistent) = streams.find(|name| view.inconsistent.contains(*name))
            && role == Role::Operator
            // An interrupted attempt has deleted some of the shards.
            && !matches!(change, Change::StreamDeleted(_))
        {
            let text =
                format!("custom resources of stream {inconsistent} are inconsistent; retrying");
            return Err(CatalogError::Unavailable(text));
        }
        let names = KnownNames::of(&view, &self.config);
        let writes = writes::writes(&before, &after, &touched, role, &names, new);
        Ok(Planned::on(&view.objects, writes))
    }
}

fn with_current_stream(view: &View, object: &str, snapshot: &Snapshot) -> Option<Snapshot> {
    let mut stream = match projection::stream(&view.objects, object) {
        Ok(stream) => stream,
        Err(invalid) => {
            warn!(%invalid, "invalid custom resource, using its previous version");
            return None;
        }
    };
    if let Some(before) = snapshot.streams.get(&stream.name) {
        projection::share_shards(before, &mut stream);
    }
    match snapshot.with_stream(stream) {
        Ok(next) => Some(next),
        // Expected between two writes of a stream's creation. The next event resolves it.
        Err(broken) => {
            debug!(object, %broken, "inconsistent custom resources, using their previous version");
            None
        }
    }
}

/// The number of a `Reshard`. None until the operator accepts it.
fn accepted_number(object: &anabranch_crds::Reshard) -> Option<u64> {
    let number = object.status.as_ref().and_then(|status| status.number);
    number.or_else(|| object.annotations().get(NUMBER_ANNOTATION)?.parse().ok())
}

impl Catalog for KubernetesCatalog {
    fn snapshot(&self) -> Arc<Snapshot> {
        self.shared.newest.load_full()
    }

    fn commit(&self, change: Change) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
        self.commit_placed(change, Placements::new())
    }

    fn subscribe(&self) -> watch::Receiver<u64> {
        self.shared.version.subscribe()
    }

    fn is_current(&self) -> bool {
        self.shared.is_watching()
    }

    fn is_operator_down(&self) -> bool {
        self.has_operator_lease_expired(std::time::Instant::now())
    }

    /// Without a pool for new streams, each gets new pods.
    fn may_place_new_stream_on(&self, pod: &PodName) -> bool {
        let pool = self.shared.config.new_streams.pool.as_deref();
        pool.is_some_and(|pool| pod.stateful_set() == anabranch_crds::shard_pool::set_name(pool))
    }

    fn limits_of(&self, stream: &Stream) -> ShardLimits {
        let defaults = self.snapshot().limits.shard;
        let view = self.shared.view();
        let object = view.object_of(&stream.name);
        object.map_or(defaults, |it| {
            effective_limits(it.spec.shard_limits, defaults)
        })
    }

    fn rejection(&self, stream: &Stream) -> Option<String> {
        let view = self.shared.view();
        let status = view.object_of(&stream.name)?.status.as_ref()?;
        let valid = find(&status.conditions, ConditionType::Valid)?;
        (valid.status == ConditionStatus::False).then(|| valid.message.clone())
    }

    fn recovery_needed(&self, stream: &Stream) -> Option<RecoveryNeeded> {
        let view = self.shared.view();
        let conditions = &view.object_of(&stream.name)?.status.as_ref()?.conditions;
        let needed = find(conditions, ConditionType::RecoveryNeeded)?;
        let ready = find(conditions, ConditionType::Ready);
        (needed.status != ConditionStatus::False).then(|| RecoveryNeeded {
            message: needed.message.clone(),
            is_stopped: ready.is_some_and(|it| it.reason == Reason::Unsafe),
        })
    }

    fn backup(&self) -> Option<Arc<BackupReport>> {
        self.shared.backup.load_full()
    }

    fn report_backup(&self, report: BackupReport) {
        self.shared.backup.store(Some(Arc::new(report)));
    }

    fn is_superseded(&self) -> bool {
        let report = self.shared.backup.load();
        report.as_ref().is_some_and(|it| it.status.is_superseded)
    }

    fn scaling(&self, stream: &Stream) -> Option<ScalingReport> {
        let view = self.shared.view();
        view.object_of(&stream.name).and_then(scaling::report)
    }
}
