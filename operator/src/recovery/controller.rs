//! The state of the recovery controller, and the writes that all its steps use.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt::Debug;
use std::sync::Arc;

use anabranch_domain::{ShardId, StreamUid};
use anabranch_shard_api::{RemoteArchives, RemoteLogs, RemoteVolumes};
use kube::api::{Patch, PatchParams};
use kube::core::NamespaceResourceScope;
use kube::{Resource, ResourceExt as _};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::sync::OnceCell;

use super::needs::Findings;
use super::unread::Inventory;
use super::volumes::Volumes;
use crate::context::Context;
use crate::disks::DiskReport;
use crate::events::EventMessage;

pub struct RecoveryController {
    pub(super) context: Arc<Context>,
    pub(super) volumes: RemoteVolumes,
    pub(super) archives: RemoteArchives,
    pub(super) logs: RemoteLogs,
    /// Cached for one reconcile.
    pub(super) listing: tokio::sync::Mutex<Option<Listing>>,
    /// Cached for the new `DataStream` objects of one reconcile.
    pub(super) scan: tokio::sync::Mutex<Option<Arc<VolumeScan>>>,
    pub(super) findings: Mutex<Findings>,
    /// The missing parents of each stream, once it is known that no volume has them as archived shards.
    pub(super) expired_parents: Mutex<HashMap<StreamUid, BTreeSet<ShardId>>>,
}

/// A cached list of the namespace's volume claims and pools, and the streams for which the list is recent enough.
#[derive(Debug)]
pub(super) struct Listing {
    pub(super) inventory: Arc<Inventory>,
    /// The UIDs of the `DataStream` objects that existed before the list was read.
    pub(super) streams: HashSet<String>,
}

/// The volumes of the namespace, read once for all new streams.
#[derive(Debug)]
pub(super) struct VolumeScan {
    pub(super) inventory: Arc<Inventory>,
    /// `None` if no claim has a volume.
    pub(super) report: Option<Arc<DiskReport>>,
    /// The logs. They are read only when a disk has the name of a new stream.
    pub(super) volumes: OnceCell<Volumes>,
}

impl RecoveryController {
    pub fn new(context: Arc<Context>) -> Self {
        Self {
            volumes: RemoteVolumes::new(Arc::clone(&context.pods)),
            archives: RemoteArchives::new(Arc::clone(&context.pods)),
            logs: RemoteLogs::new(Arc::clone(&context.pods)),
            listing: tokio::sync::Mutex::default(),
            scan: tokio::sync::Mutex::default(),
            findings: Mutex::default(),
            expired_parents: Mutex::default(),
            context,
        }
    }

    /// Emits a warning event on `object`.
    pub(super) fn report(
        &self,
        object: &impl Resource<DynamicType = ()>,
        reason: &str,
        text: String,
    ) {
        let message = EventMessage::warning(reason, "Recover", text);
        self.context.emit(object, message);
    }

    /// Removes the annotation `name`, unless the object has changed. The annotation may have another value by now.
    pub(super) async fn remove_annotation<T>(&self, object: &T, name: &str) -> kube::Result<()>
    where
        T: Resource<DynamicType = (), Scope = NamespaceResourceScope>
            + Clone
            + Debug
            + DeserializeOwned,
    {
        let version = object.resource_version();
        let metadata = json!({ "resourceVersion": version, "annotations": { name: null } });
        let patch = Patch::Merge(json!({ "metadata": metadata }));
        let api = self.context.api::<T>();
        match api
            .patch(&object.name_any(), &PatchParams::default(), &patch)
            .await
        {
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
            patched => patched.map(drop),
        }
    }
}
