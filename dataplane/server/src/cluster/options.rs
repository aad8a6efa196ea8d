//! The settings of a gateway and of a shard pod.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_net::InternalTlsOptions;
use anabranch_process::LogOptions;

use crate::standalone::options::{
    Authentication, BoundOptions, ConsoleOptions, LimitOptions, MemoryBudget, StorageOptions,
    TlsOptions,
};
use crate::standalone::web_identity::WebIdentityOptions;

/// Settings that gateways and shard pods share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterOptions {
    /// The namespace of the custom resources that define the streams.
    pub namespace: String,
    /// The port of the gRPC API of the shard pods.
    pub shard_port: u16,
    /// How long a new key only decrypts, while it reaches the other pods.
    pub key_activation_delay: Duration,
    /// Mutual TLS between the pods. `None` means plain text without authentication.
    pub internal_tls: Option<InternalTlsOptions>,
}

/// The settings of one `anabranch gateway` process.
#[derive(Debug, Clone, PartialEq)]
pub struct GatewayOptions {
    /// Plain-text address of the Kinesis API.
    pub listen: SocketAddr,
    /// TLS listener of the Kinesis API. `None` turns it off.
    pub tls: Option<TlsOptions>,
    /// Address of `/healthz`, `/readyz` and `/metrics`. `None` turns them off.
    pub admin_listen: Option<SocketAddr>,
    /// The console on the admin port.
    pub console: ConsoleOptions,
    /// Moves the console to this address, with the certificate of `tls`.
    pub console_tls_listen: Option<SocketAddr>,
    pub cluster: ClusterOptions,
    /// The `ShardPool` for streams that are created through the API. `None` creates dedicated shard pods.
    pub default_pool: Option<String>,
    /// Replicas per shard for streams that are created through the API.
    pub default_replication_factor: u32,
    /// Directory of the state cache, for a start while the Kubernetes API is unavailable.
    pub state_dir: Option<PathBuf>,
    /// File with the secret that encrypts shard iterators and page tokens.
    pub token_key_file: Option<PathBuf>,
    /// The Secret of `token_key_file`, in which a missing key is generated.
    pub generate_token_key: Option<String>,
    /// A Secret in which a missing access key is generated.
    pub generate_credentials: Option<String>,
    /// Whether the installation has a bucket.
    pub follows_backup: bool,
    /// Whether the gateway offers channels, and may write their pipes.
    pub channels: bool,
    pub web_identity: WebIdentityOptions,
    /// Whether clients can use the DynamoDB API.
    pub tables: bool,
    /// `None` verifies signatures with the access keys in labelled Secrets.
    pub authentication: Option<Authentication>,
    /// The 12-digit AWS account ID in ARNs.
    pub account_id: String,
    /// The AWS region in ARNs and in request signatures.
    pub region: String,
    /// Maximum difference between the date of a signed request and this machine's clock.
    pub clock_skew_max: Duration,
    /// File with the keys for encryption at rest.
    pub encryption_keys: Option<PathBuf>,
    pub limits: LimitOptions,
    pub bounds: BoundOptions,
    pub memory: MemoryBudget,
    pub log: LogOptions,
    /// How long a stop waits for requests in flight.
    pub shutdown_grace: Duration,
}

/// The settings of one `anabranch shard` process.
#[derive(Debug, Clone, PartialEq)]
pub struct ShardOptions {
    /// Address of the gRPC API for gateways, the operator and other shard pods.
    pub listen: SocketAddr,
    /// Address of `/healthz`, `/readyz` and `/metrics`. `None` turns them off.
    pub admin_listen: Option<SocketAddr>,
    pub pod: PodName,
    pub cluster: ClusterOptions,
    /// The 12-digit AWS account ID in ARNs.
    pub account_id: String,
    /// The AWS region in ARNs.
    pub region: String,
    /// File with the keys for encryption at rest.
    pub encryption_keys: Option<PathBuf>,
    /// The directory of the shard logs.
    pub data_dir: PathBuf,
    pub limits: LimitOptions,
    pub storage: StorageOptions,
    /// The size limit of a DynamoDB table.
    pub table_bytes_max: u64,
    /// Maximum bytes per second that all shards of the pod send to replicas that are catching up. `None` means no
    /// limit.
    pub catch_up_rate: Option<u64>,
    pub log: LogOptions,
    /// How long a stop waits for calls in flight.
    pub shutdown_grace: Duration,
}
