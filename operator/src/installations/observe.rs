//! Watches the `ConfigMap`s of all installations in the cluster.

use std::collections::BTreeMap;

use anabranch_catalog_kube::follow_all;
use k8s_openapi::api::core::v1::{ConfigMap, ObjectReference};
use kube::runtime::watcher::Config;
use kube::{Resource as _, ResourceExt as _};
use tokio::sync::watch;

/// Fixed, so that the operator needs permission only for `ConfigMap`s with this name.
pub(crate) const CONFIG_MAP_NAME: &str = "anabranch-installation";

/// The `ConfigMap` of one installation.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Installation {
    pub(super) data: BTreeMap<String, String>,
    /// Reference to the `ConfigMap`, for events.
    pub(super) object: ObjectReference,
}

/// Installations by namespace. `None` until the first list is complete.
pub(super) type Installations = Option<BTreeMap<String, Installation>>;

/// Runs until dropped.
pub(super) async fn watch_installations(
    client: kube::Client,
    sender: watch::Sender<Installations>,
) {
    let api: kube::Api<ConfigMap> = kube::Api::all(client);
    let filter = Config::default().fields(&format!("metadata.name={CONFIG_MAP_NAME}"));
    let emit = |all: &BTreeMap<_, Installation>| {
        sender.send_replace(Some(all.clone()));
    };
    follow_all(api, filter, "installations", namespace, read, emit).await;
}

fn namespace(object: &ConfigMap) -> String {
    object.namespace().unwrap_or_default()
}

fn read(object: &ConfigMap) -> Installation {
    let mut reference = object.object_ref(&());
    // Otherwise each update of the `ConfigMap` would look like a new installation.
    reference.resource_version = None;
    Installation {
        data: object.data.clone().unwrap_or_default(),
        object: reference,
    }
}
