//! Connections between processes: listeners, TLS with reloaded files, and multiplexed gRPC streams.
//!
//! Handles bytes and messages only. Knows nothing of streams or shards.

mod bind;
mod certificate_metrics;
mod connection_metrics;
mod connector;
pub mod grpc;
mod handler;
mod hangup;
mod head_timeout;
mod held;
mod idle_timeout;
mod internal_tls;
mod listener;
mod log_limit;
mod loss;
pub mod rpc_stream;
mod tls;
mod watched_file;

pub use bind::bind;
pub use certificate_metrics::CertificateMetrics;
pub use connection_metrics::ConnectionMetrics;
pub use connector::{Connector, Tcp};
pub use handler::RequestHandler;
pub use hangup::Hangup;
pub use held::HeldUntilSent;
pub use internal_tls::{
    InternalTls, InternalTlsArgs, InternalTlsMode, InternalTlsOptions, Io, connector_for, incoming,
};
pub use listener::{ClientTimeouts, Connections, Protocols};
pub use log_limit::LogLimit;
pub use loss::is_handshake_lost;
pub use rpc_stream::{
    MESSAGE_BYTES_MAX, NumberedRequest, NumberedResponse, RequestBatches, RpcClient, Transport,
};
pub use tls::TlsFiles;
pub use watched_file::{RELOAD_INTERVAL, Source, WatchedFile};
