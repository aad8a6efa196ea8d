//! The settings of gRPC connections to shard pods, for both ends.

mod codec;
mod compression;
mod zones;

use std::io;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::service::Routes;
use tonic::transport::{Endpoint, Server};

pub use self::codec::SizedCodec;
pub use self::compression::padding;
pub use self::zones::{
    Compressing, Crossing, Forwarded, Route, Traffic, ZoneChannel, register_zone_metrics,
};
use crate::Io;

/// The timeout is short, because pods are in the same cluster: retrying a slow attempt is faster than waiting for it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval and timeout of HTTP/2 keep-alive pings. A client must notice a lost pod soon, because calls wait for it.
const CLIENT_KEEP_ALIVE: Duration = Duration::from_secs(3);
const SERVER_KEEP_ALIVE: Duration = Duration::from_secs(10);
/// The HTTP/2 flow-control window of a stream: room for the largest append or read.
const STREAM_WINDOW_BYTES: u32 = 16 << 20;
const CLIENT_WINDOW_BYTES: u32 = 4 * STREAM_WINDOW_BYTES;
const SERVER_WINDOW_BYTES: u32 = 8 * STREAM_WINDOW_BYTES;
/// The largest HTTP/2 frame. Each frame costs both ends a system call, and the default is 16 KiB.
const FRAME_BYTES_MAX: u32 = 1 << 20;

/// The client's end of a connection. Fails if `url` is not a URL.
pub fn endpoint(url: String) -> Result<Endpoint, Status> {
    let endpoint = Endpoint::from_shared(url);
    Ok(endpoint
        .map_err(|error| Status::internal(error.to_string()))?
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(CLIENT_KEEP_ALIVE)
        .keep_alive_timeout(CLIENT_KEEP_ALIVE)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CLIENT_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX))
}

/// Runs the server of a shard pod, for gateways, the operator and other shard pods. After `stop`, the open calls finish.
pub fn serve(
    services: Routes,
    connections: BoxStream<'static, io::Result<Box<dyn Io>>>,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), tonic::transport::Error>> {
    let router = server().add_routes(services);
    Box::pin(router.serve_with_incoming_shutdown(connections, stop.cancelled_owned()))
}

/// The server's end of a connection.
pub fn server() -> Server {
    Server::builder()
        .tcp_nodelay(true)
        .http2_keepalive_interval(Some(SERVER_KEEP_ALIVE))
        .http2_keepalive_timeout(Some(SERVER_KEEP_ALIVE))
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(SERVER_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
}
