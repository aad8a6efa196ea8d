//! `anabranch gateway`: turns flags and environment variables into [`GatewayOptions`].

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anabranch_client::command::{Failure, Outcome, parse_duration};
use anabranch_net::InternalTlsArgs;
use clap::Args;
use clap::builder::TypedValueParser as _;

use super::standalone;
use crate::cli::limit_args::LimitArgs;
use crate::cli::memory_args::MemoryArgs;
use crate::cli::server_units::parse_listen;
use crate::cli::standalone::{AccessArgs, BoundArgs, ListenerArgs, ProcessArgs, TableArgs};
use crate::cluster::{ClusterOptions, GatewayOptions};

/// Run a gateway: serves the Kinesis API of a Kubernetes cluster
///
/// A gateway is stateless. It reads the streams from the custom resources of one namespace, and forwards reads and
/// writes of records to the shard pods. Run several gateways behind one Service, as the Helm chart does.
#[derive(Debug, Args)]
pub(super) struct GatewayArgs {
    #[command(flatten)]
    listeners: ListenerArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    access: AccessArgs,
    #[command(flatten)]
    tables: TableArgs,
    #[command(flatten)]
    limits: LimitArgs,
    #[command(flatten)]
    bounds: BoundArgs,
    #[command(flatten)]
    memory: MemoryArgs,
    #[command(flatten)]
    process: ProcessArgs,

    /// Serve the console over TLS at this address, and not at the admin address; needs --tls-listen
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_CONSOLE_TLS_LISTEN", requires = "tls_listen", value_parser = parse_listen)]
    console_tls_listen: Option<SocketAddr>,

    /// ShardPool for streams that are created through the API [default: dedicated shard pods for each stream]
    #[arg(long, value_name = "NAME", env = "ANABRANCH_DEFAULT_POOL")]
    default_pool: Option<String>,

    /// Replicas per shard for streams that are created through the API: 1, 3 or 5
    #[arg(
        long,
        value_name = "NUMBER",
        env = "ANABRANCH_DEFAULT_REPLICATION_FACTOR",
        default_value = "1",
        value_parser = clap::builder::PossibleValuesParser::new(["1", "3", "5"])
            .map(|text| text.parse::<u32>().unwrap_or(1))
    )]
    default_replication_factor: u32,

    /// Directory for the last known streams, access keys and pod addresses. After a restart while the Kubernetes API is
    /// unavailable, the gateway continues with them. Use a memory-backed volume that only this pod can read [default:
    /// none; the gateway waits for the Kubernetes API]
    #[arg(long, value_name = "DIR", env = "ANABRANCH_STATE_DIR")]
    state_dir: Option<PathBuf>,

    /// File with a secret of at least 32 bytes that encrypts shard iterators and page tokens. All gateways of a
    /// namespace need the same secret to accept each other's tokens. During a rotation, FILE.previous has the
    /// earlier secret [default: a new secret at each start]
    #[arg(long, value_name = "FILE", env = "ANABRANCH_TOKEN_KEY_FILE")]
    token_key_file: Option<PathBuf>,

    /// Secret that --token-key-file is mounted from. If its entry `key` is missing, the gateway generates it
    #[arg(
        long,
        value_name = "SECRET",
        env = "ANABRANCH_GENERATE_TOKEN_KEY",
        requires = "token_key_file"
    )]
    generate_token_key: Option<String>,

    /// Secret of an access key. If its entries `accessKeyId` and `secretAccessKey` are missing, the gateway generates them
    #[arg(long, value_name = "SECRET", env = "ANABRANCH_GENERATE_CREDENTIALS")]
    generate_credentials: Option<String>,

    /// Follow the operator's reports on the backup: show them in the status, and refuse puts after a restore elsewhere
    #[arg(long, env = "ANABRANCH_FOLLOW_BACKUP")]
    follow_backup: bool,

    /// Offer the operations of channels. The gateway needs the permission to write Pipe objects
    #[arg(long, env = "ANABRANCH_CHANNELS")]
    channels: bool,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Cluster")]
pub(super) struct ClusterArgs {
    /// Namespace of the custom resources that define the streams; it represents one AWS account and region
    #[arg(long, value_name = "NAME", env = "ANABRANCH_NAMESPACE")]
    namespace: String,

    /// Port of the gRPC API of the shard pods
    #[arg(
        long,
        value_name = "PORT",
        env = "ANABRANCH_SHARD_PORT",
        default_value_t = 4569
    )]
    shard_port: u16,

    /// How long a new encryption key or token key only decrypts. Use more than a changed Secret takes to reach all pods
    #[arg(long, value_name = "TIME", env = "ANABRANCH_KEY_ACTIVATION_DELAY", default_value = "3m", value_parser = parse_duration)]
    key_activation_delay: Duration,

    #[command(flatten)]
    internal_tls: InternalTlsArgs,
}

impl ClusterArgs {
    pub(super) fn options(&self) -> ClusterOptions {
        ClusterOptions {
            namespace: self.namespace.clone(),
            shard_port: self.shard_port,
            key_activation_delay: self.key_activation_delay,
            internal_tls: self.internal_tls.options(),
        }
    }
}

pub(super) fn run(args: GatewayArgs) -> Result<Outcome, Failure> {
    let threads = args.process.worker_threads;
    let options = GatewayOptions {
        listen: args.listeners.listen,
        tls: args.listeners.tls()?,
        admin_listen: args.listeners.admin_listen.0,
        console: args.listeners.console(),
        console_tls_listen: args.console_tls_listen,
        cluster: args.cluster.options(),
        default_pool: args.default_pool,
        default_replication_factor: args.default_replication_factor,
        state_dir: args.state_dir,
        token_key_file: args.token_key_file,
        follows_backup: args.follow_backup,
        channels: args.channels,
        generate_token_key: args.generate_token_key,
        generate_credentials: args.generate_credentials,
        web_identity: args.access.web_identity(),
        tables: args.tables.are_on(),
        authentication: args.access.optional_authentication()?,
        account_id: args.access.account_id.clone(),
        region: args.access.region.clone(),
        clock_skew_max: args.access.clock_skew_max,
        encryption_keys: args.access.encryption_keys.clone(),
        limits: args.limits.into_options(),
        bounds: args.bounds.into_options(),
        memory: args.memory.budget(),
        log: args.process.log(),
        shutdown_grace: args.process.shutdown_grace,
    };
    standalone::block_on(threads, crate::cluster::run_gateway(options))
}
