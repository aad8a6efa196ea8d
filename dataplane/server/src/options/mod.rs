//! `anabranch standalone`: turns flags, environment variables and the config file into [`StandaloneOptions`].

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anabranch_bucket::BucketArgs;
use anabranch_client::command::{Failure, Outcome, parse_duration};
use anabranch_domain::tiering::LOCAL_RETENTION_MIN;
use anabranch_process::{LogFormat, LogOptions};
use clap::builder::BoolishValueParser;
use clap::{ArgMatches, Args};
use tokio::runtime::{Builder, Runtime};

use crate::cli::backup::ServerBackupArgs;
use crate::cli::limit_args::LimitArgs;
use crate::cli::memory_args::MemoryArgs;
use crate::cli::server_units::{
    OptionalListen, parse_account_id, parse_listen, parse_optional_listen, parse_size,
};
use crate::memory_budget::MemoryBudget;
use crate::standalone::StandaloneOptions;
use crate::standalone::options::{
    Authentication, BoundOptions, ConsoleMode, ConsoleOptions, ScrubOptions, StorageOptions,
    TableOptions, TlsOptions,
};
use crate::standalone::web_identity::WebIdentityOptions;

/// Run a server on this machine
///
/// Serves the Amazon Kinesis Data Streams API from one process and one data directory. Every record is on disk before
/// the server acknowledges it. To connect, set the endpoint URL in any AWS SDK or in the aws CLI.
///
/// Every flag is also an environment variable and a key in the config file (the flag name without the leading dashes).
/// Flags take precedence over environment variables, and environment variables over the config file. Sizes are in
/// bytes, or have a unit: KiB, MiB, GiB. Durations are in seconds, or have a unit: ms, s, m, h, d.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub(super) struct StandaloneArgs {
    /// YAML file with settings; unknown keys are an error
    #[arg(long, value_name = "FILE", env = "ANABRANCH_CONFIG")]
    config: Option<PathBuf>,

    #[command(flatten)]
    listeners: ListenerArgs,
    #[command(flatten)]
    storage: StorageArgs,
    #[command(flatten)]
    backup: ServerBackupArgs,
    #[command(flatten)]
    access: AccessArgs,
    #[command(flatten)]
    tables: TableArgs,
    #[command(flatten)]
    table_size: TableSizeArgs,
    #[command(flatten)]
    limits: LimitArgs,
    #[command(flatten)]
    autoscaling: AutoscalingArgs,
    #[command(flatten)]
    bounds: BoundArgs,
    #[command(flatten)]
    memory: MemoryArgs,
    #[command(flatten)]
    process: ProcessArgs,
}

const EXAMPLES: &str = "\
Examples:
  As a local emulator:
    anabranch standalone --data-dir ./data --allow-anonymous --no-limits

  A server with access keys and TLS:
    anabranch standalone --data-dir /var/lib/anabranch --credentials /etc/anabranch/credentials.yaml \\
      --listen 127.0.0.1:4567 --tls-listen 0.0.0.0:4568 --tls-cert server.pem --tls-key server.key

  The same with a config file (anabranch standalone --config anabranch.yaml):
    data-dir: /var/lib/anabranch
    credentials: /etc/anabranch/credentials.yaml
    tls-listen: 0.0.0.0:4568
    tls-cert: server.pem
    tls-key: server.key

  Connect to the server:
    aws --endpoint-url http://127.0.0.1:4567 kinesis create-stream --stream-name orders --shard-count 4
    aws --endpoint-url http://127.0.0.1:4567 kinesis list-streams
    curl http://127.0.0.1:9567/metrics";

#[derive(Debug, Args)]
#[command(next_help_heading = "Listeners")]
pub(super) struct ListenerArgs {
    /// Address of the Kinesis API over plain text: HTTP/1.1, and HTTP/2 with prior knowledge
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_LISTEN", default_value = "127.0.0.1:4567", value_parser = parse_listen)]
    pub(super) listen: SocketAddr,

    /// Address of the Kinesis API over TLS, which the KPL requires; needs --tls-cert and --tls-key
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_TLS_LISTEN", value_parser = parse_listen)]
    tls_listen: Option<SocketAddr>,

    /// PEM file with the TLS certificate chain, leaf first; reloaded when it changes
    #[arg(long, value_name = "FILE", env = "ANABRANCH_TLS_CERT")]
    tls_cert: Option<PathBuf>,

    /// PEM file with the private key of the certificate
    #[arg(long, value_name = "FILE", env = "ANABRANCH_TLS_KEY")]
    tls_key: Option<PathBuf>,

    /// Address of /healthz, /readyz and /metrics, or `off`
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_ADMIN_LISTEN", default_value = "127.0.0.1:9567", value_parser = parse_optional_listen)]
    pub(super) admin_listen: OptionalListen,

    /// The console at the admin address, under /console/: users sign in with an access key, and can do what it allows
    #[arg(
        long,
        value_name = "on|read-only|off",
        env = "ANABRANCH_CONSOLE",
        default_value = "on",
        hide_possible_values = true
    )]
    console: ConsoleMode,

    /// Public DNS names of the console, such as that of an Ingress, separated by commas; *.example.com and * match several
    #[arg(long, value_name = "NAMES", env = "ANABRANCH_CONSOLE_HOSTS")]
    console_hosts: Option<anabranch_console::Hosts>,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Storage")]
pub(super) struct StorageArgs {
    /// Directory for all persistent data; created if missing
    #[arg(
        long,
        value_name = "DIR",
        env = "ANABRANCH_DATA_DIR",
        default_value = "anabranch-data"
    )]
    pub(super) data_dir: PathBuf,

    /// The data directory was moved, or is part of an image: continue its shards. Otherwise streams that are on demand or were resharded get new ones. On an outdated copy, consumers can then skip records
    #[arg(
        long, value_name = "true|false", env = "ANABRANCH_KEEP_SHARDS", default_value = "false",
        default_missing_value = "true", num_args = 0..=1, require_equals = true, hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    keep_shards: bool,

    /// Directory of DataStream, Queue and Pipe manifests (YAML) to apply at startup, like kubectl apply
    #[arg(long, value_name = "DIR", env = "ANABRANCH_MANIFESTS")]
    manifests: Option<PathBuf>,

    /// Address for the function of the first pipe in the manifests: start it with AWS_LAMBDA_RUNTIME_API set to this. Each
    /// further function uses the next port. Those of applied pipes begin 100 ports higher
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_RUNTIME_API", default_value = "127.0.0.1:9001", value_parser = parse_listen)]
    runtime_api: SocketAddr,

    /// Memory for the newest records of all shards, so that consumers read them without disk access
    #[arg(long, value_name = "SIZE", env = "ANABRANCH_TAIL_CACHE_BYTES", default_value = "64MiB", value_parser = parse_size)]
    tail_cache_bytes: u64,

    /// Memory for cached blocks of older records
    #[arg(long, value_name = "SIZE", env = "ANABRANCH_BLOCK_CACHE_BYTES", default_value = "16MiB", value_parser = parse_size)]
    block_cache_bytes: u64,

    /// Reserved disk space: below this much free space the server rejects puts, but still reads, trims, deletes and stores checkpoints.
    /// At least 128MiB [default: 5 % of the disk, between 256MiB and 1GiB]
    #[arg(long, value_name = "SIZE", env = "ANABRANCH_RESERVE_BYTES", value_parser = parse_size)]
    reserve_bytes: Option<u64>,

    /// Write records through the page cache, for a file system on which direct I/O is slow or unreliable
    #[arg(
        long, value_name = "true|false", env = "ANABRANCH_NO_DIRECT_IO", default_value = "false",
        default_missing_value = "true", num_args = 0..=1, require_equals = true, hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    no_direct_io: bool,

    /// How often to delete expired records
    #[arg(long, value_name = "TIME", env = "ANABRANCH_RETENTION_INTERVAL", default_value = "60s", value_parser = parse_duration)]
    retention_interval: Duration,

    /// Longest stop that counts towards the age of records, ten retention intervals after the start. A clock that is ahead
    /// at the start then deletes records early by up to this much [default: 0s; 4d for a single server with a
    /// --retention-interval of 1s or less]
    #[arg(long, value_name = "TIME", env = "ANABRANCH_DOWNTIME_MAX", value_parser = parse_duration)]
    downtime_max: Option<Duration>,

    /// Take the system clock as right at this start, and delete at once what has expired by it. For one start after a long
    /// stop or a corrected clock
    #[arg(long, env = "ANABRANCH_TRUST_CLOCK")]
    trust_clock: bool,

    /// Bytes per second to read when checking stored records for disk corruption; 0 turns the check off. In a cluster,
    /// corrupt records are restored from another replica
    #[arg(long, value_name = "SIZE", env = "ANABRANCH_SCRUB_RATE", default_value = "4MiB", value_parser = parse_size)]
    scrub_rate: u64,

    /// Pause between two complete checks for disk corruption
    #[arg(long, value_name = "TIME", env = "ANABRANCH_SCRUB_INTERVAL", default_value = "24h", value_parser = parse_duration)]
    scrub_interval: Duration,

    #[command(flatten)]
    bucket: BucketArgs,

    /// How long records stay on the disk if the bucket has them too. At least 1m.
    /// The last two minutes always stay, and only those on a disk that is 70 % full
    #[arg(
        long, value_name = "TIME", env = "ANABRANCH_LOCAL_RETENTION", default_value = "24h", value_parser = parse_duration,
        help_heading = "Object store"
    )]
    local_retention: Duration,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Autoscaling")]
pub(super) struct AutoscalingArgs {
    /// Never split or merge shards automatically, even for on-demand streams and for manifests with `autoscaling`
    #[arg(
        long, value_name = "true|false", env = "ANABRANCH_NO_AUTOSCALING", default_value = "false",
        default_missing_value = "true", num_args = 0..=1, require_equals = true, hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    no_autoscaling: bool,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Authentication and encryption")]
pub(super) struct AccessArgs {
    /// Accept any access key and signature, like an emulator; requests without a signature are still denied
    #[arg(
        long, value_name = "true|false", env = "ANABRANCH_ALLOW_ANONYMOUS", default_value = "false",
        default_missing_value = "true", num_args = 0..=1, require_equals = true, hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    allow_anonymous: bool,

    /// YAML file with access keys and their permissions; the server verifies every request signature (SigV4) [default
    /// for `anabranch gateway`: the access keys in labelled Secrets]
    #[arg(long, value_name = "FILE", env = "ANABRANCH_CREDENTIALS")]
    credentials: Option<PathBuf>,

    /// JSON Web Key Set that verifies the ServiceAccount tokens of AssumeRoleWithWebIdentity [default for `anabranch
    /// gateway`: the keys of its cluster]
    #[arg(long, value_name = "FILE", env = "ANABRANCH_WEB_IDENTITY_KEYS")]
    web_identity_keys: Option<PathBuf>,

    /// Audience that these tokens must have [default: anabranch, and anabranch/NAMESPACE for `anabranch gateway`]
    #[arg(long, value_name = "TEXT", env = "ANABRANCH_WEB_IDENTITY_AUDIENCE")]
    web_identity_audience: Option<String>,

    /// Maximum difference between the date of a signed request and this machine's clock
    #[arg(long, value_name = "TIME", env = "ANABRANCH_CLOCK_SKEW_MAX", default_value = "15m", value_parser = parse_duration)]
    pub(super) clock_skew_max: Duration,

    /// YAML file with the keys for encryption at rest [default for `anabranch standalone`: encryption-keys.yaml in the
    /// data directory, created at the first start]
    #[arg(long, value_name = "FILE", env = "ANABRANCH_ENCRYPTION_KEYS")]
    pub(super) encryption_keys: Option<PathBuf>,

    /// AWS account ID in ARNs
    #[arg(long, value_name = "12 DIGITS", env = "ANABRANCH_ACCOUNT_ID", default_value = "000000000000", value_parser = parse_account_id)]
    pub(super) account_id: String,

    /// AWS region in ARNs; clients must sign for this region, unless --allow-anonymous is set
    #[arg(
        long,
        value_name = "NAME",
        env = "ANABRANCH_REGION",
        default_value = "us-east-1"
    )]
    pub(super) region: String,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "DynamoDB tables")]
pub(super) struct TableArgs {
    /// Whether the server also answers the DynamoDB API, for the leases of the Kinesis Client Library
    #[arg(long, value_name = "on|off", env = "ANABRANCH_TABLES", default_value = "on", value_parser = ["on", "off"], hide_possible_values = true)]
    tables: String,
}

impl TableArgs {
    pub(super) fn are_on(&self) -> bool {
        self.tables == "on"
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "DynamoDB tables")]
pub(super) struct TableSizeArgs {
    /// Size limit of a DynamoDB table. Tables are for leases and other small state, and are kept in memory
    #[arg(long, value_name = "SIZE", env = "ANABRANCH_TABLE_SIZE_MAX", default_value = "64MiB", value_parser = parse_size)]
    pub(super) table_size_max: u64,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Resource limits of this process")]
pub(super) struct BoundArgs {
    /// Maximum number of open connections; further ones wait in the system's backlog
    #[arg(
        long,
        value_name = "COUNT",
        env = "ANABRANCH_MAX_CONNECTIONS",
        default_value_t = 16_384
    )]
    max_connections: usize,

    /// Maximum memory for request bodies; further requests wait until others finish, and puts beyond twice as much are throttled
    #[arg(long, value_name = "SIZE", env = "ANABRANCH_MAX_INFLIGHT_BYTES", default_value = "256MiB", value_parser = parse_size)]
    max_inflight_bytes: u64,

    /// Maximum number of open SubscribeToShard streams
    #[arg(
        long,
        value_name = "COUNT",
        env = "ANABRANCH_MAX_SUBSCRIPTIONS",
        default_value_t = 10_000
    )]
    max_subscriptions: usize,

    /// Timeout for receiving the headers of a request
    #[arg(long, value_name = "TIME", env = "ANABRANCH_REQUEST_HEAD_TIMEOUT", default_value = "10s", value_parser = parse_duration)]
    request_head_timeout: Duration,

    /// Timeout for receiving the body of a request
    #[arg(long, value_name = "TIME", env = "ANABRANCH_REQUEST_BODY_TIMEOUT", default_value = "60s", value_parser = parse_duration)]
    request_body_timeout: Duration,

    /// Close a connection after this time without a request
    #[arg(long, value_name = "TIME", env = "ANABRANCH_IDLE_TIMEOUT", default_value = "10m", value_parser = parse_duration)]
    idle_timeout: Duration,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Process")]
pub(super) struct ProcessArgs {
    /// Log format
    #[arg(
        long,
        value_name = "text|json",
        env = "ANABRANCH_LOG_FORMAT",
        default_value = "text",
        hide_possible_values = true
    )]
    pub(super) log_format: LogFormat,

    /// Log filter: a level, or levels by module, such as `info,anabranch_gateway=debug`
    #[arg(
        long,
        value_name = "FILTER",
        env = "ANABRANCH_LOG",
        default_value = "info"
    )]
    pub(super) log: String,

    /// How long to wait for requests in flight after SIGTERM or ^C
    #[arg(long, value_name = "TIME", env = "ANABRANCH_SHUTDOWN_GRACE", default_value = "5s", value_parser = parse_duration)]
    pub(super) shutdown_grace: Duration,

    /// Number of worker threads [default: one per CPU; for `anabranch shard`: one per two CPUs]
    #[arg(long, value_name = "COUNT", env = "ANABRANCH_WORKER_THREADS")]
    pub(super) worker_threads: Option<usize>,
}

/// The config file from `--config` or `ANABRANCH_CONFIG`. Only `standalone` has one.
pub(super) fn config_path(matches: &ArgMatches) -> Option<PathBuf> {
    let (name, matches) = matches.subcommand()?;
    if name == "standalone" {
        matches.get_one::<PathBuf>("config").cloned()
    } else {
        None
    }
}

/// All keys that a config file accepts: the long flags, except `--config`.
pub(super) fn setting_names() -> Vec<String> {
    StandaloneArgs::augment_args(clap::Command::new("standalone"))
        .get_arguments()
        .filter_map(|argument| argument.get_long())
        .filter(|name| *name != "config")
        .map(str::to_owned)
        .collect()
}

pub(super) fn run(args: StandaloneArgs) -> Result<Outcome, Failure> {
    let options = args.into_options()?;
    block_on(options.worker_threads, crate::standalone::run(options))
}

/// Runs a server until it stops. `worker_threads` defaults to one per CPU.
pub(super) fn block_on(
    worker_threads: Option<usize>,
    process: impl Future<Output = anyhow::Result<()>>,
) -> Result<Outcome, Failure> {
    keep_freed_memory();
    runtime(worker_threads)?.block_on(process)?;
    Ok(Outcome::Done)
}

/// Lets the allocator use the memory of large requests and responses again. The system clears new memory page by page, which
/// takes longer than writing a response into it.
///
/// glibc returns less memory after it has freed a large block. Source: `mallopt(3)`, `M_MMAP_THRESHOLD`.
fn keep_freed_memory() {
    /// glibc ignores blocks of more than 32 MiB.
    const BLOCK_BYTES: usize = 31 << 20;
    drop(std::hint::black_box(Vec::<u8>::with_capacity(BLOCK_BYTES)));
}

/// A runtime with one thread per CPU, or with `worker_threads`.
pub(super) fn runtime(worker_threads: Option<usize>) -> std::io::Result<Runtime> {
    match worker_threads {
        // This scheduler runs all ready tasks before those that they wake, so more appends and messages share a write.
        Some(0 | 1) => Builder::new_current_thread().enable_all().build(),
        Some(threads) => Builder::new_multi_thread()
            .worker_threads(threads)
            .enable_all()
            .build(),
        None => Builder::new_multi_thread().enable_all().build(),
    }
}

impl StandaloneArgs {
    /// Checks combinations of settings, wherever each setting comes from, and converts them.
    pub(super) fn into_options(self) -> Result<StandaloneOptions, Failure> {
        Ok(StandaloneOptions {
            listen: self.listeners.listen,
            tls: self.listeners.tls()?,
            admin_listen: self.listeners.admin_listen.0,
            console: self.listeners.console(),
            data_dir: self.storage.data_dir.clone(),
            keeps_shards: self.storage.keep_shards,
            manifests: self.storage.manifests.clone(),
            runtime_api: self.storage.runtime_api,
            autoscaling: !self.autoscaling.no_autoscaling,
            authentication: self.access.authentication()?,
            web_identity: self.access.web_identity(),
            tables: TableOptions {
                are_on: self.tables.are_on(),
                table_bytes_max: self.table_size.table_size_max,
            },
            account_id: self.access.account_id,
            region: self.access.region,
            clock_skew_max: self.access.clock_skew_max,
            encryption_keys: self.access.encryption_keys,
            limits: self.limits.into_options(),
            bounds: self.bounds.into_options(),
            storage: self
                .storage
                .for_single_server()
                .into_options(self.memory.budget())?,
            backup: self.backup.into_settings(),
            log: self.process.log(),
            shutdown_grace: self.process.shutdown_grace,
            worker_threads: self.process.worker_threads,
        })
    }
}

impl ListenerArgs {
    pub(super) fn console(&self) -> ConsoleOptions {
        ConsoleOptions {
            mode: self.console,
            hosts: self.console_hosts.clone().unwrap_or_default(),
        }
    }

    pub(super) fn tls(&self) -> Result<Option<TlsOptions>, Failure> {
        match (self.tls_listen, &self.tls_cert, &self.tls_key) {
            (Some(listen), Some(certificate), Some(key)) => Ok(Some(TlsOptions {
                listen,
                certificate: certificate.clone(),
                key: key.clone(),
            })),
            (None, None, None) => Ok(None),
            _ => Err(Failure::usage(
                "TLS needs all three of --tls-listen, --tls-cert and --tls-key",
            )),
        }
    }
}

impl AccessArgs {
    pub(super) fn web_identity(&self) -> WebIdentityOptions {
        WebIdentityOptions {
            keys: self.web_identity_keys.clone(),
            audience: self.web_identity_audience.clone(),
        }
    }

    /// The authentication method, or `None` if neither `--credentials` nor `--allow-anonymous` is set.
    pub(super) fn optional_authentication(&self) -> Result<Option<Authentication>, Failure> {
        if self.credentials.is_none() && !self.allow_anonymous {
            return Ok(None);
        }
        self.authentication().map(Some)
    }

    pub(super) fn authentication(&self) -> Result<Authentication, Failure> {
        match (&self.credentials, self.allow_anonymous) {
            (Some(path), false) => Ok(Authentication::Credentials(path.clone())),
            (None, true) => Ok(Authentication::Anonymous),
            (None, false) => Err(Failure::usage(
                "no authentication method: set --credentials FILE to a file with access keys, or --allow-anonymous to accept any \
                 access key (for local use only)",
            )),
            (Some(_), true) => Err(Failure::usage(
                "--credentials and --allow-anonymous exclude each other",
            )),
        }
    }
}

impl ProcessArgs {
    pub(super) fn log(&self) -> LogOptions {
        LogOptions {
            format: self.log_format,
            filter: self.log.clone(),
        }
    }
}

impl BoundArgs {
    pub(super) fn into_options(self) -> BoundOptions {
        BoundOptions {
            connections: self.max_connections,
            inflight_request_bytes: self.max_inflight_bytes,
            request_head_timeout: self.request_head_timeout,
            request_body_timeout: self.request_body_timeout,
            idle_timeout: self.idle_timeout,
            subscriptions: self.max_subscriptions,
        }
    }
}

impl StorageArgs {
    /// Tests of applications expire records by a short retention interval and a restart with a later clock.
    fn for_single_server(mut self) -> Self {
        if self.retention_interval <= Duration::from_secs(1) {
            self.downtime_max
                .get_or_insert(anabranch_process::ClockRules::PLAUSIBLE_STOP);
        }
        self
    }

    pub(super) fn into_options(self, memory: MemoryBudget) -> Result<StorageOptions, Failure> {
        let minimum = StorageOptions::reserve_bytes_min();
        if let Some(bytes) = self.reserve_bytes.filter(|bytes| *bytes < minimum) {
            return Err(Failure::usage(format!(
                "--reserve-bytes {bytes} is too small: deleting data from a full disk needs at least {}MiB ({minimum} bytes)",
                minimum >> 20
            )));
        }
        if self.local_retention < LOCAL_RETENTION_MIN {
            return Err(Failure::usage(
                "--local-retention must be at least 1m".to_owned(),
            ));
        }
        Ok(StorageOptions {
            bucket: self.bucket,
            local_retention: self.local_retention,
            memory,
            tail_cache_bytes: self.tail_cache_bytes,
            block_cache_bytes: self.block_cache_bytes,
            reserve_bytes: self.reserve_bytes,
            direct_io: !self.no_direct_io,
            retention_interval: self.retention_interval,
            downtime_max: self.downtime_max.unwrap_or_default(),
            trusts_clock: self.trust_clock,
            scrub: ScrubOptions {
                bytes_per_second: self.scrub_rate,
                interval: self.scrub_interval,
            },
        })
    }
}

#[cfg(test)]
#[path = "standalone_test.rs"]
mod tests;
