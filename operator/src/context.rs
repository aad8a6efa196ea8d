//! What all controllers of one namespace share.

use std::sync::Arc;

use anabranch_catalog_kube::OperatorCatalog;
use anabranch_crds::condition::Condition;
use anabranch_shard_api::{KnownAddresses, ShardPods};
use kube::Resource;
use kube::core::NamespaceResourceScope;

use crate::disks::DiskMonitor;
use crate::events::{EventMessage, EventRecorder, condition_events};
use crate::failures::Failures;
use crate::health::HealthMonitor;

/// The clients, observations and outputs of one namespace. Each controller holds it in an `Arc`.
pub struct Context {
    pub client: kube::Client,
    pub namespace: String,
    /// The streams of the namespace, backed by their custom resources.
    pub catalog: Arc<OperatorCatalog>,
    /// The connections to the shard pods. Each controller builds the clients that it needs on them.
    pub pods: Arc<ShardPods>,
    /// The latest health of all shards.
    pub health: Arc<HealthMonitor>,
    /// The latest content of all disks.
    pub disks: Arc<DiskMonitor>,
    pub events: EventRecorder,
    /// Failed background work, which the condition `Reconciled` shows.
    pub failures: Arc<Failures>,
}

impl Context {
    /// Starts no task. The caller runs the two monitors.
    pub fn new(
        client: kube::Client,
        namespace: String,
        catalog: Arc<OperatorCatalog>,
        pods: Arc<ShardPods>,
        addresses: Arc<KnownAddresses>,
        events: EventRecorder,
        failures: Arc<Failures>,
    ) -> Self {
        let health = HealthMonitor::new(
            Arc::clone(&catalog),
            Arc::clone(&pods),
            Arc::clone(&addresses),
        );
        let disks = DiskMonitor::new(Arc::clone(&catalog), Arc::clone(&pods), addresses);
        Self {
            client,
            namespace,
            catalog,
            pods,
            health: Arc::new(health),
            disks: Arc::new(disks),
            events,
            failures,
        }
    }

    /// Emits an event on `object`.
    pub fn emit(&self, object: &impl Resource<DynamicType = ()>, message: EventMessage) {
        self.events.emit(&object.object_ref(&()), message);
    }

    /// Emits an event on `object` for each of its conditions that has changed.
    pub fn emit_changes(
        &self,
        object: &impl Resource<DynamicType = ()>,
        before: &[Condition],
        after: &[Condition],
    ) {
        for message in condition_events(before, after) {
            self.emit(object, message);
        }
    }

    /// A client for the objects of the kind `T` in the namespace.
    pub fn api<T>(&self) -> kube::Api<T>
    where
        T: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        kube::Api::namespaced(self.client.clone(), &self.namespace)
    }
}
