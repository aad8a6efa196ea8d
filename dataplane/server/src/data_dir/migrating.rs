//! Answers probes while the data directory is migrated, so that Kubernetes does not restart the pod.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anabranch_net::ClientTimeouts;
use anabranch_process::Admin;
use anabranch_store::Store;
use prometheus::Registry;
use tokio_util::sync::CancellationToken;

use super::closed_store::ClosedStore;
use crate::listeners::{admin_connections, bind};

const TIMEOUTS: ClientTimeouts = ClientTimeouts {
    request_head_max: Duration::from_secs(10),
    idle_max: Duration::from_secs(10),
};

/// Opens the store. During a migration, `admin_listen` says that the process is healthy and not ready. The port is free again
/// afterwards.
pub(crate) async fn open_and_answer_probes(
    store: ClosedStore,
    admin_listen: Option<SocketAddr>,
) -> anyhow::Result<Arc<dyn Store>> {
    let Some(address) = admin_listen.filter(|_| store.needs_migration()) else {
        return store.open().await;
    };
    let admin = Admin {
        registry: Registry::new(),
        readiness: Arc::new(|| {
            Err("migrating the data directory: the log shows the progress".to_owned())
        }),
        before_scrape: Arc::new(|| {}),
    };

    let stop = CancellationToken::new();
    let connections = admin_connections(TIMEOUTS, stop.clone());
    let serving = connections.serve(bind(address).await?, admin.router().into(), None);
    let opening = async {
        let _stop_serving = stop.drop_guard();
        store.open().await
    };
    let (opened, ()) = tokio::join!(opening, serving);
    opened
}
