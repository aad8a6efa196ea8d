//! Detects whether an operator holds the Lease of the namespace. The Lease counts as expired once this process has seen it
//! unchanged for the lease duration, so clock skew does not matter.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use kube::ResourceExt as _;
use kube::runtime::watcher::Config;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::watch::follow_with_health;
use crate::watch_health::WatchHealth;

/// Name of the operator's Lease in each managed namespace.
pub const LEASE_NAME: &str = "anabranch-operator";
/// A holder loses the Lease if it does not renew it for this long.
pub const LEASE_DURATION: Duration = Duration::from_secs(15);
/// So short that a dead connection is noticed before the Lease seems to have expired.
const WATCH_SECONDS: u32 = 7;

pub(super) struct OperatorLease {
    /// `None` in a process that does not watch the Lease.
    seen: Mutex<Option<SeenLease>>,
    health: Arc<WatchHealth>,
}

/// The resource version of the Lease, if it exists, and when it was first seen.
struct SeenLease {
    version: Option<String>,
    since: Instant,
}

impl OperatorLease {
    pub(super) fn new() -> Self {
        Self {
            seen: Mutex::default(),
            health: WatchHealth::new("the operator's Lease"),
        }
    }

    pub(super) async fn follow(&self, client: kube::Client, namespace: &str) {
        self.note(None);
        let filter = Config::default().fields(&format!("metadata.name={LEASE_NAME}"));
        follow_with_health(
            kube::Api::<Lease>::namespaced(client, namespace),
            filter.timeout(WATCH_SECONDS),
            Arc::clone(&self.health),
            Lease::name_any,
            Lease::resource_version,
            |all| self.note(all.get(LEASE_NAME).cloned().flatten()),
        )
        .await;
    }

    fn note(&self, version: Option<String>) {
        let mut seen = self.seen.lock();
        if seen.as_ref().is_none_or(|it| it.version != version) {
            let since = Instant::now();
            *seen = Some(SeenLease { version, since });
        }
    }

    /// False while the API does not answer. A Lease that this process may not list expires as a missing one does.
    pub(super) fn has_expired(&self) -> bool {
        let seen = self.seen.lock();
        let is_old = seen
            .as_ref()
            .is_some_and(|lease| lease.since.elapsed() > LEASE_DURATION);
        is_old && !self.health.is_interrupted()
    }
}
