//! Opens the ports of a process, and limits the connections to its admin port.

use std::net::SocketAddr;
use std::time::Duration;

use anabranch_net::{ClientTimeouts, Connections};
use anyhow::Context as _;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// The admin port serves only probes and metrics scrapes.
const ADMIN_CONNECTIONS_MAX: usize = 64;

/// The timeouts of the admin port in processes that have no flags for them.
pub(crate) const ADMIN_TIMEOUTS: ClientTimeouts = ClientTimeouts {
    request_head_max: Duration::from_secs(10),
    idle_max: Duration::from_mins(10),
};

pub(crate) async fn bind(address: SocketAddr) -> anyhow::Result<TcpListener> {
    anabranch_net::bind(address)
        .await
        .with_context(|| format!("listen on {address} (another process may use the port)"))
}

/// Fails unless the process can listen on all `addresses` at once. They are free again afterwards.
pub(crate) async fn check_ports(addresses: Vec<SocketAddr>) -> anyhow::Result<()> {
    let mut listeners = Vec::new();
    for address in addresses {
        listeners.push(bind(address).await?);
    }
    Ok(())
}

/// Accepts the connections of an admin port until `stop` is cancelled.
pub(crate) fn admin_connections(timeouts: ClientTimeouts, stop: CancellationToken) -> Connections {
    Connections::new(ADMIN_CONNECTIONS_MAX, timeouts, stop)
}
