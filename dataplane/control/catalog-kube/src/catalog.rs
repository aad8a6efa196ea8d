//! The catalog as gateways and shard pods use it: they read it, and gateways request changes by writing specs.

mod cached;
mod gateway_readiness;
mod lookups;
mod operator_lease;
mod origin;
mod scaling;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::autoscaler::ScalingReport;
use anabranch_catalog::manifests::SizeLimit;
use anabranch_catalog::manifests::api::ObjectName;
use anabranch_catalog::manifests::{Origin, ShardSettings, StreamSettings};
use anabranch_catalog::{
    BackupReport, Catalog, CatalogError, RecoveryNeeded, StatusSource, effective_limits,
};
use anabranch_crds::condition::{ConditionStatus, ConditionType, Reason, find};
use anabranch_domain::StreamName;
use anabranch_domain::catalog::{Account, Change, Snapshot, Stream};
use anabranch_domain::quota::{Limits, ShardLimits};
use anabranch_process::Clock;
use arc_swap::{ArcSwap, ArcSwapOption};
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use self::gateway_readiness::GatewayReadiness;
use self::lookups::Lookups;
use self::operator_lease::OperatorLease;
use crate::config::CatalogConfig;
use crate::ready_pods::ReadyPods;
use crate::shared::Shared;
use crate::writes::Placements;
use crate::{watch_health, watch_objects};

pub use cached::CatalogObjects;
pub use operator_lease::{LEASE_DURATION, LEASE_NAME};

/// The catalog in a Kubernetes namespace, and the statuses that its objects report.
pub struct KubernetesCatalog {
    pub(crate) shared: Arc<Shared>,
    operator_lease: OperatorLease,
    gateways: GatewayReadiness,
    gateways_by_zone: ArcSwap<BTreeMap<String, usize>>,
    lookups: Lookups,
    backup: ArcSwapOption<BackupReport>,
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
        Self {
            shared: Arc::new(Shared::new(client, config, clock, snapshot)),
            operator_lease: OperatorLease::new(),
            gateways: GatewayReadiness::default(),
            gateways_by_zone: ArcSwap::default(),
            lookups: Lookups::default(),
            backup: ArcSwapOption::empty(),
        }
    }

    /// Watches the namespace until the future is dropped. During a connection loss, the last snapshot remains valid.
    pub fn follow(&self) -> BoxFuture<'_, ()> {
        Box::pin(watch_objects::follow(&self.shared))
    }

    /// Watches the operator's Lease for the status, until the future is dropped.
    pub fn follow_operator(&self, client: kube::Client) -> BoxFuture<'_, ()> {
        let namespace = &self.shared.config.namespace;
        Box::pin(self.operator_lease.follow(client, namespace))
    }

    /// Remembers for the status since when each gateway is not ready, and where the others are.
    pub fn report_readiness(&self, pods: &ReadyPods) {
        let now = std::time::Instant::now();
        self.gateways.note(pods.unready_gateways.iter(), now);
        self.gateways_by_zone
            .store(Arc::new(pods.gateways_by_zone()));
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

    /// Like [`Catalog::subscribe`], for tasks that visit all shards. It skips moves of replicas, and reports such as the load of
    /// a stream.
    pub fn subscribe_to_contents(&self) -> watch::Receiver<()> {
        self.shared.contents.subscribe()
    }

    /// Stores the newest report of the backup, which comes from the state of the bucket.
    pub fn report_backup(&self, report: BackupReport) {
        self.backup.store(Some(Arc::new(report)));
    }

    /// The settings of all shards, from the specs of their streams.
    pub fn shard_settings(&self) -> ShardSettings {
        let view = self.shared.view();
        let mut settings = ShardSettings::default();
        for (name, stream) in &view.objects.streams {
            let shards = view.objects.shards_of(name);
            let uids = shards.filter_map(|shard| shard.spec.uid.parse().ok());
            settings.add(&StreamSettings::of_object(stream), uids);
        }
        settings
    }
}

impl Catalog for KubernetesCatalog {
    fn snapshot(&self) -> Arc<Snapshot> {
        self.shared.newest.load_full()
    }

    fn commit(&self, change: Change) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
        self.shared.commit(change, Placements::new())
    }

    fn subscribe(&self) -> watch::Receiver<u64> {
        self.shared.version.subscribe()
    }

    fn catch_up<'a>(&'a self, stream: &'a StreamName) -> BoxFuture<'a, bool> {
        Box::pin(self.lookups.catch_up(&self.shared, stream))
    }

    fn is_current(&self) -> bool {
        watch_objects::is_watching(&self.shared)
    }
}

impl StatusSource for KubernetesCatalog {
    fn is_operator_down(&self) -> bool {
        self.operator_lease.has_expired()
    }

    fn stale_for(&self) -> Option<Duration> {
        watch_health::stale_for()
    }

    fn unready_gateways(&self) -> Vec<String> {
        self.gateways.unready(std::time::Instant::now())
    }

    fn gateways_by_zone(&self) -> BTreeMap<String, usize> {
        BTreeMap::clone(&self.gateways_by_zone.load())
    }

    fn deleted_claims(&self, stream: &Stream) -> Option<String> {
        let view = self.shared.view();
        let status = view.object_of(&stream.name)?.status.as_ref()?;
        let degraded = find(&status.conditions, ConditionType::Degraded)?;
        (degraded.reason == Reason::ClaimDeleted).then(|| degraded.message.clone())
    }

    fn limits_of(&self, stream: &Stream, defaults: ShardLimits) -> ShardLimits {
        let view = self.shared.view();
        let object = view.object_of(&stream.name);
        object.map_or(defaults, |object| {
            effective_limits(object.spec.shard_limits, defaults)
        })
    }

    fn size_limit(&self, stream: &Stream) -> Option<SizeLimit> {
        StreamSettings::size_limit_of(stream)
    }

    fn rejection(&self, stream: &Stream) -> Option<String> {
        let view = self.shared.view();
        let status = view.object_of(&stream.name)?.status.as_ref()?;
        let valid = find(&status.conditions, ConditionType::Valid)?;
        (valid.status == ConditionStatus::False).then(|| valid.message.clone())
    }

    fn origin(&self, object: &ObjectName) -> Origin {
        origin::origin(&self.shared.view(), &self.shared.config.new_streams, object)
    }

    fn stream_of_object(&self, object: &str) -> Option<StreamName> {
        self.shared.view().name_of.get(object).cloned()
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
        self.backup.load_full()
    }

    fn is_superseded(&self) -> bool {
        let report = self.backup.load();
        report.as_ref().is_some_and(|it| it.status.is_superseded)
    }

    fn scaling(&self, stream: &Stream) -> Option<ScalingReport> {
        let view = self.shared.view();
        view.object_of(&stream.name).and_then(scaling::report)
    }
}
