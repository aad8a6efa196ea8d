//! The state cache of a gateway: the last known streams, access keys and pod addresses.
//!
//! The cache survives a restart of the container but not of the pod. A gateway that restarts while the Kubernetes API
//! is unavailable continues with it. A new pod does not need it, because Kubernetes cannot create pods without its API.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::KubernetesCatalog;
use anabranch_process::StateCache;
use tokio::time::sleep;

/// Minimum time between two writes of the catalog.
const SAVE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Writes the catalog to the cache whenever it changes.
pub(super) async fn save_catalog(state_cache: StateCache, catalog: Arc<KubernetesCatalog>) {
    if state_cache.is_disabled() {
        return;
    }
    let mut versions = catalog.subscribe();
    while versions.changed().await.is_ok() {
        if catalog.is_listed() {
            state_cache.save(CATALOG, &catalog.objects());
        }
        sleep(SAVE_INTERVAL_MIN).await;
    }
}

/// Cache entry with the custom resources of the streams.
pub(super) const CATALOG: &str = "catalog.json";
/// Cache entry with the access keys from labelled Secrets.
pub(super) const KEYS: &str = "keys.json";
/// Cache entry with the keys that sign the tokens of service accounts.
pub(super) const ISSUER_KEYS: &str = "issuer-keys.json";
/// Cache entry with a generated token key that is not mounted yet.
pub(super) const TOKEN_KEY: &str = "token-key.json";
/// Cache entry with the addresses of the shard pods.
pub(super) const PODS: &str = "pods.json";
