//! The settings of `anabranch gateway`, `shard`, `worker` and `function`. The doc comments are their help texts.

// clap prints these doc comments as `--help`, and a terminal does not render backticks.
#![allow(clippy::doc_markdown)]

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anabranch_catalog_kube::CommonMetadata;
use anabranch_client::command::{ClientArgs, parse_duration};
use anabranch_domain::PodName;
use anabranch_domain::catalog::Account;
use anabranch_net::InternalTlsArgs;
use anabranch_process::StateCache;
use clap::Args;
use clap::builder::TypedValueParser as _;

use crate::options::values::{
    parse_account_id, parse_listen, parse_optional_listen, parse_size_rate,
};
use crate::options::{
    AccessOptions, InvalidOptions, LimitOptions, LimitSetting, ListenerOptions, MemoryOptions,
    OptionalListen, ProcessOptions, ResourceOptions, StorageOptions, TableOptions,
    TableSizeOptions, account,
};

#[derive(Debug, Args)]
#[command(next_help_heading = "Cluster")]
pub struct ClusterOptions {
    /// Namespace of the custom resources that define the streams; it represents one AWS account and region
    #[arg(long, value_name = "NAME", env = "ANABRANCH_NAMESPACE")]
    pub namespace: String,

    /// Port of the gRPC API of the shard pods
    #[arg(
        long,
        value_name = "PORT",
        env = "ANABRANCH_SHARD_PORT",
        default_value_t = 4569
    )]
    pub shard_port: u16,

    /// How long a new encryption key or token key only decrypts. Use more than a changed Secret takes to reach all pods
    #[arg(long, value_name = "TIME", env = "ANABRANCH_KEY_ACTIVATION_DELAY", default_value = "3m", value_parser = parse_duration)]
    pub key_activation_delay: Duration,

    #[command(flatten)]
    pub internal_tls: InternalTlsArgs,
}

/// Run a gateway: serves the Kinesis API of a Kubernetes cluster
///
/// A gateway is stateless. It reads the streams from the custom resources of one namespace, and forwards reads and
/// writes of records to the shard pods. Run several gateways behind one Service, as the Helm chart does.
#[derive(Debug, Args)]
pub struct GatewayOptions {
    #[command(flatten)]
    pub listeners: ListenerOptions,
    #[command(flatten)]
    pub cluster: ClusterOptions,
    #[command(flatten)]
    pub access: AccessOptions,
    #[command(flatten)]
    pub tables: TableOptions,
    #[command(flatten)]
    pub limits: LimitOptions,
    #[command(flatten)]
    pub resources: ResourceOptions,
    #[command(flatten)]
    pub memory: MemoryOptions,
    #[command(flatten)]
    pub process: ProcessOptions,

    /// Serve the console over TLS at this address, and not at the admin address; needs --tls-listen
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_CONSOLE_TLS_LISTEN", requires = "tls_listen", value_parser = parse_listen)]
    pub console_tls_listen: Option<SocketAddr>,

    /// Labels and annotations of every object that the gateway creates, such as {"labels":{"team":"shop"}}
    #[arg(
        long,
        value_name = "JSON",
        env = "ANABRANCH_COMMON_METADATA",
        default_value = "{}"
    )]
    pub common_metadata: CommonMetadata,

    /// ShardPool for streams that are created through the API [default: dedicated shard pods for each stream]
    #[arg(long, value_name = "NAME", env = "ANABRANCH_DEFAULT_POOL")]
    pub default_pool: Option<String>,

    /// Replicas per shard for streams that are created through the API: 1, 3 or 5
    #[arg(
        long,
        value_name = "NUMBER",
        env = "ANABRANCH_DEFAULT_REPLICATION_FACTOR",
        default_value = "3",
        value_parser = clap::builder::PossibleValuesParser::new(["1", "3", "5"])
            .map(|text| text.parse::<u32>().expect("each possible value is a number"))
    )]
    pub default_replication_factor: u32,

    /// Directory for the last known streams, access keys and pod addresses. After a restart while the Kubernetes API is
    /// unavailable, the gateway continues with them. Use a memory-backed volume that only this pod can read [default:
    /// none; the gateway waits for the Kubernetes API]
    #[arg(long, value_name = "DIR", env = "ANABRANCH_STATE_DIR")]
    pub state_dir: Option<PathBuf>,

    /// File with a secret of at least 32 bytes that encrypts shard iterators and page tokens. All gateways of a
    /// namespace need the same secret to accept each other's tokens. During a rotation, FILE.previous has the
    /// earlier secret [default: a new secret at each start]
    #[arg(long, value_name = "FILE", env = "ANABRANCH_TOKEN_KEY_FILE")]
    pub token_key_file: Option<PathBuf>,

    /// Secret that --token-key-file is mounted from. If its entry `key` is missing, the gateway generates it
    #[arg(
        long,
        value_name = "SECRET",
        env = "ANABRANCH_GENERATE_TOKEN_KEY",
        requires = "token_key_file"
    )]
    pub generate_token_key: Option<String>,

    /// Secret of an access key. If its entries `accessKeyId` and `secretAccessKey` are missing, the gateway generates them
    #[arg(long, value_name = "SECRET", env = "ANABRANCH_GENERATE_CREDENTIALS")]
    pub generate_credentials: Option<String>,

    /// Follow the operator's reports on the backup: show them in the status, and refuse puts after a restore elsewhere
    #[arg(long, env = "ANABRANCH_FOLLOW_BACKUP")]
    pub follow_backup: bool,

    /// Offer the operations of channels. The gateway needs the permission to write Pipe objects
    #[arg(long, env = "ANABRANCH_CHANNELS")]
    pub channels: bool,
}

impl GatewayOptions {
    pub(super) fn validate(&self) -> Result<(), InvalidOptions> {
        self.listeners.validate()?;
        self.access.authentication()?;
        Ok(())
    }

    pub(super) fn state_cache(&self) -> StateCache {
        StateCache::new(self.state_dir.clone())
    }
}

/// Run a shard pod: stores shards of a Kubernetes cluster on one disk
///
/// The operator starts the shard pods of each ShardPool. A shard pod serves the shards on its disk, even while the
/// operator or the Kubernetes API is unavailable.
#[derive(Debug, Args)]
pub struct ShardOptions {
    /// Address of the gRPC API for gateways, the operator and other shard pods
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_LISTEN", default_value = "0.0.0.0:4569", value_parser = parse_listen)]
    pub listen: SocketAddr,

    /// Address of /healthz, /readyz and /metrics, or `off`
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_ADMIN_LISTEN", default_value = "127.0.0.1:9567", value_parser = parse_optional_listen)]
    pub admin_listen: OptionalListen,

    /// Name of this pod
    #[arg(long, value_name = "NAME", env = "ANABRANCH_POD_NAME")]
    pub pod_name: PodName,

    /// AWS account ID in ARNs
    #[arg(long, value_name = "12 DIGITS", env = "ANABRANCH_ACCOUNT_ID", default_value = "000000000000", value_parser = parse_account_id)]
    pub account_id: String,

    /// AWS region in ARNs
    #[arg(
        long,
        value_name = "NAME",
        env = "ANABRANCH_REGION",
        default_value = "us-east-1"
    )]
    pub region: String,

    /// YAML file with the keys for encryption at rest; must be the same as for the gateways
    #[arg(long, value_name = "FILE", env = "ANABRANCH_ENCRYPTION_KEYS")]
    pub encryption_keys: Option<PathBuf>,

    /// Maximum bytes per second that this pod sends to replicas that are catching up (after a lost disk, a restart or a
    /// move), or `off` for no limit. Replication of new records is not limited
    #[arg(long, value_name = "SIZE", env = "ANABRANCH_CATCH_UP_RATE", default_value = "32MiB", value_parser = parse_size_rate)]
    pub catch_up_rate: LimitSetting<u64>,

    #[command(flatten)]
    pub cluster: ClusterOptions,
    #[command(flatten)]
    pub storage: StorageOptions,
    #[command(flatten)]
    pub table_size: TableSizeOptions,
    #[command(flatten)]
    pub limits: LimitOptions,
    #[command(flatten)]
    pub memory: MemoryOptions,
    #[command(flatten)]
    pub process: ProcessOptions,
}

impl ShardOptions {
    pub(super) fn account(&self) -> anyhow::Result<Account> {
        account(&self.account_id, &self.region)
    }
}

/// Run the pipes of a Kubernetes cluster
///
/// Reads the Pipe objects of one namespace, and sends the records of their streams to their targets. Several workers
/// share the pipes. The Helm chart runs them.
#[derive(Debug, Args)]
pub struct WorkerOptions {
    /// Namespace of the pipes
    #[arg(long, value_name = "NAME", env = "ANABRANCH_NAMESPACE")]
    pub namespace: String,

    /// Name of this pod
    #[arg(long, value_name = "NAME", env = "ANABRANCH_POD_NAME")]
    pub pod_name: String,

    /// Secret with `accessKeyId` and `secretAccessKey`. Changes apply without a restart [default: the access key in the
    /// environment]
    #[arg(long, value_name = "SECRET", env = "ANABRANCH_CREDENTIALS_SECRET")]
    pub credentials_secret: Option<String>,

    /// Address of /healthz, /readyz and /metrics, or `off`
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_ADMIN_LISTEN", default_value = "127.0.0.1:9567", value_parser = parse_optional_listen)]
    pub admin_listen: OptionalListen,

    #[command(flatten)]
    pub client: ClientArgs,
    #[command(flatten)]
    pub process: ProcessOptions,
}

/// Pass events from a pipe to the function in the same pod
///
/// Serves the Runtime API of AWS Lambda to the container of the function, and the Invoke API to the workers. The
/// operator runs it beside each function.
#[derive(Debug, Args)]
pub struct FunctionOptions {
    /// Name of the function
    #[arg(long, value_name = "NAME")]
    pub name: String,

    /// How long one call may take
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
    pub timeout: Duration,

    /// AWS account ID of the function
    #[arg(
        long,
        value_name = "12 DIGITS",
        env = "ANABRANCH_ACCOUNT_ID",
        default_value = "000000000000"
    )]
    pub account_id: String,

    /// AWS region of the function
    #[arg(
        long,
        value_name = "NAME",
        env = "ANABRANCH_REGION",
        default_value = "us-east-1"
    )]
    pub region: String,

    /// Address of the Runtime API and the Extensions API
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9001", value_parser = parse_listen)]
    pub runtime_api: SocketAddr,

    /// Address of the Invoke API, /healthz and /readyz
    #[arg(long, value_name = "HOST:PORT", default_value = "0.0.0.0:9002", value_parser = parse_listen)]
    pub listen: SocketAddr,

    #[command(flatten)]
    pub process: ProcessOptions,
}
