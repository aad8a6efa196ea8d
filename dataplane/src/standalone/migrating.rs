//! Answers probes while the data directory is migrated, so that Kubernetes does not restart the pod.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anabranch_net::{ClientTimeouts, Connections};
use anabranch_process::Admin;
use anabranch_store::StoreError;
use anabranch_store_rocksdb::{RocksOptions, RocksStore};
use anyhow::Context;
use prometheus::Registry;
use tokio_util::sync::CancellationToken;

use super::serve::{ADMIN_CONNECTIONS_MAX, bind};

const TIMEOUTS: ClientTimeouts = ClientTimeouts {
    request_head_max: Duration::from_secs(10),
    idle_max: Duration::from_secs(10),
};

/// Opens the store. Meanwhile `address` says that the process is healthy and not ready. The port is free again afterwards.
pub(super) async fn open_and_answer_probes(
    directory: &Path,
    options: &RocksOptions,
    address: SocketAddr,
) -> anyhow::Result<Result<RocksStore, StoreError>> {
    let admin = Admin {
        registry: Registry::new(),
        readiness: Arc::new(|| {
            Err("migrating the data directory: the log shows the progress".to_owned())
        }),
        before_scrape: Arc::new(|| {}),
    };
    let stop = CancellationToken::new();
    let connections = Connections::new(ADMIN_CONNECTIONS_MAX, TIMEOUTS, stop.clone());
    let serving = connections.serve(bind(address).await?, admin.service(), None);
    let (directory, options) = (directory.to_owned(), options.clone());
    let opening = tokio::task::spawn_blocking(move || {
        let _stop_serving = stop.drop_guard();
        RocksStore::open(&directory, &options)
    });
    serving.await;
    opening.await.context("migrate the data directory")
}
