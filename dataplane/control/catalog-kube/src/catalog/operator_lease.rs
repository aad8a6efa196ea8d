//! Detects whether an operator holds the Lease of the namespace. The Lease counts as expired once this process has seen it
//! unchanged for the lease duration, so clock skew does not matter.

use std::time::{Duration, Instant};

use k8s_openapi::api::coordination::v1::Lease;
use kube::ResourceExt as _;
use kube::runtime::watcher::Config;

use crate::catalog::KubernetesCatalog;
use crate::watch_objects::follow_all;

/// Name of the operator's Lease in each managed namespace.
pub const LEASE_NAME: &str = "anabranch-operator";
/// A holder loses the Lease if it does not renew it for this long.
pub const LEASE_DURATION: Duration = Duration::from_secs(15);

/// The resource version of the Lease, if it exists, and when it was first seen.
pub(crate) struct SeenLease {
    version: Option<String>,
    since: Instant,
}

impl KubernetesCatalog {
    /// Watches the Lease until the future is dropped. A Lease that cannot be listed expires as a missing one does.
    pub async fn follow_operator(&self, client: kube::Client) {
        self.note_lease(None);
        let api = kube::Api::<Lease>::namespaced(client, &self.shared.config.namespace);
        let filter = Config::default().fields(&format!("metadata.name={LEASE_NAME}"));
        let key = Lease::name_any;
        let read = Lease::resource_version;
        follow_all(api, filter, "the operator's Lease", key, read, |all| {
            self.note_lease(all.get(LEASE_NAME).cloned().flatten());
        })
        .await;
    }

    fn note_lease(&self, version: Option<String>) {
        let mut seen = self.operator_lease.lock();
        if seen.as_ref().is_none_or(|it| it.version != version) {
            let since = Instant::now();
            *seen = Some(SeenLease { version, since });
        }
    }

    /// False in a process that does not watch the Lease.
    pub(crate) fn has_operator_lease_expired(&self, now: Instant) -> bool {
        let seen = self.operator_lease.lock();
        seen.as_ref()
            .is_some_and(|lease| now.saturating_duration_since(lease.since) > LEASE_DURATION)
    }
}
