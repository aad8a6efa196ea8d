//! Answers probes while a start migrates the data directory or builds its index again, so that Kubernetes does not restart the pod.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anabranch_net::ClientTimeouts;
use anabranch_process::Admin;
use prometheus::Registry;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::listeners::{admin_connections, bind};

const TIMEOUTS: ClientTimeouts = ClientTimeouts {
    request_head_max: Duration::from_secs(10),
    idle_max: Duration::from_secs(10),
};

/// Most starts are quicker, and open the port only when they can serve it.
const QUICK_START_MAX: Duration = Duration::from_secs(5);

/// If `work` takes long, `admin_listen` says meanwhile that the process is healthy and not ready. The port is free again
/// afterwards.
pub(crate) async fn answering_probes<T>(
    admin_listen: Option<SocketAddr>,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let mut work = pin!(work);
    if let Ok(done) = timeout(QUICK_START_MAX, &mut work).await {
        return done;
    }
    let Some(address) = admin_listen else {
        return work.await;
    };
    let admin = Admin {
        registry: Registry::new(),
        readiness: Arc::new(|| {
            Err("opening the data directory: the log shows the progress".to_owned())
        }),
        before_scrape: Arc::new(|| {}),
    };

    let stop = CancellationToken::new();
    let connections = admin_connections(TIMEOUTS, stop.clone());
    let serving = connections.serve(bind(address).await?, admin.router().into(), None);
    let opening = async {
        let _stop_serving = stop.drop_guard();
        work.await
    };
    let (opened, ()) = tokio::join!(opening, serving);
    opened
}
