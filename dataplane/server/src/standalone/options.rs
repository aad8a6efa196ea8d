//! The settings of a standalone server.
//!
//! `cli/standalone.rs` creates them from flags, environment variables and the config file, and the composition root
//! reads them. All values are valid, but the files may not exist. Opening a missing file reports the error.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anabranch_bucket::BucketArgs;
use anabranch_process::LogOptions;
use anabranch_store_rocksdb::RocksOptions;

use super::backup::BackupSettings;
use super::web_identity::WebIdentityOptions;
pub(crate) use crate::memory_budget::MemoryBudget;

/// The settings of one `anabranch standalone` process.
#[derive(Debug, Clone, PartialEq)]
pub struct StandaloneOptions {
    /// Plain-text address of the Kinesis API: HTTP/1.1, and HTTP/2 with prior knowledge.
    pub listen: SocketAddr,
    /// TLS listener of the Kinesis API. `None` turns it off.
    pub tls: Option<TlsOptions>,
    /// Address of `/healthz`, `/readyz` and `/metrics`. `None` turns them off.
    pub admin_listen: Option<SocketAddr>,
    /// The console on the admin port.
    pub console: ConsoleOptions,
    /// The directory for all persistent data. Created if missing.
    pub data_dir: PathBuf,
    /// Whether a copy of the directory counts as moved, so that it continues its shards.
    pub keeps_shards: bool,
    /// A directory of `DataStream`, `Queue` and `Pipe` manifests (multi-document YAML) to apply at startup, like `kubectl apply`.
    pub manifests: Option<PathBuf>,
    /// Address of the Runtime API for the first function in the manifests. Each further one uses the next port.
    pub runtime_api: SocketAddr,
    /// Whether to split and merge shards according to load. Applies to on-demand streams and manifests with
    /// `autoscaling`.
    pub autoscaling: bool,
    /// The 12-digit AWS account ID in ARNs.
    pub account_id: String,
    /// The AWS region in ARNs and in request signatures.
    pub region: String,
    pub authentication: Authentication,
    pub web_identity: WebIdentityOptions,
    pub tables: TableOptions,
    /// Maximum difference between the date of a signed request and this machine's clock.
    pub clock_skew_max: Duration,
    /// The file with the keys for encryption at rest. `None` uses `encryption-keys.yaml` in the data directory.
    pub encryption_keys: Option<PathBuf>,
    pub limits: LimitOptions,
    pub bounds: BoundOptions,
    pub storage: StorageOptions,
    pub backup: BackupSettings,
    pub log: LogOptions,
    /// How long a stop waits for requests in flight.
    pub shutdown_grace: Duration,
    /// Number of worker threads. `None` means one per CPU.
    pub worker_threads: Option<usize>,
}

/// The DynamoDB API for leases and other small state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableOptions {
    /// Whether clients can use it.
    pub are_on: bool,
    /// The size limit of a table.
    pub table_bytes_max: u64,
}

/// A TLS listener. Both files are PEM and are reloaded when they change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsOptions {
    /// The address. ALPN offers `h2` and `http/1.1`.
    pub listen: SocketAddr,
    /// The certificate chain, leaf first.
    pub certificate: PathBuf,
    /// The private key of the leaf certificate.
    pub key: PathBuf,
}

/// The console on the admin port.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsoleOptions {
    pub mode: ConsoleMode,
    pub hosts: anabranch_console::Hosts,
}

/// What users can do in the console.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum ConsoleMode {
    /// Everything that their permissions allow.
    #[default]
    On,
    /// Look, but change nothing.
    ReadOnly,
    /// There is no console.
    Off,
}

/// How clients authenticate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Authentication {
    /// Any access key and signature are accepted, as in an emulator. For local use only.
    Anonymous,
    /// Signatures are verified with the access keys in this file.
    Credentials(PathBuf),
}

/// The configured value of one limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LimitSetting<T> {
    At(T),
    /// No limit.
    Off,
}

/// Changes to the AWS service limits. `None` keeps the AWS value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LimitOptions {
    /// Removes all limits of accounts and shards, and ignores the fields for them.
    pub unlimited: bool,
    /// Whether to enforce the AWS rate limits of control-plane calls. Off by default.
    pub control_plane: bool,
    /// Bytes written to one shard per second (AWS: 1 MiB).
    pub shard_write_bytes_per_second: Option<LimitSetting<u64>>,
    /// Records written to one shard per second (AWS: 1,000).
    pub shard_write_records_per_second: Option<LimitSetting<u64>>,
    /// Bytes read from one shard per second by `GetRecords` (AWS: 2 MiB).
    pub shard_read_bytes_per_second: Option<LimitSetting<u64>>,
    /// `GetRecords` calls per second and shard (AWS: 5).
    pub shard_read_calls_per_second: Option<LimitSetting<u64>>,
    /// `GetShardIterator` calls per second and shard (AWS: 5).
    pub shard_iterator_calls_per_second: Option<LimitSetting<u64>>,
    /// Bytes pushed from one shard to each consumer per second (AWS: 2 MiB).
    pub shard_fan_out_bytes_per_second: Option<LimitSetting<u64>>,
    /// Open shards in the account (AWS: 20,000 in the largest regions).
    pub shards_per_account: Option<LimitSetting<u32>>,
    /// Maximum shards per stream when scaling with `UpdateShardCount` (AWS: 10,000).
    pub shards_per_stream: Option<LimitSetting<u32>>,
    /// On-demand streams in the account (AWS: 50).
    pub on_demand_streams_per_account: Option<LimitSetting<u32>>,
    /// Streams in the CREATING state at the same time (AWS: 5).
    pub creating_streams: Option<LimitSetting<u32>>,
    /// `UpdateShardCount` calls per stream in 24 hours (AWS: 10).
    pub shard_count_updates_per_day: Option<LimitSetting<u32>>,
    /// Maximum factor by which one `UpdateShardCount` call scales up or down (AWS: 2).
    pub shard_count_update_factor: Option<LimitSetting<u32>>,
    /// Switches between provisioned and on-demand mode per stream in 24 hours (AWS: 2).
    pub mode_switches_per_day: Option<LimitSetting<u32>>,
    /// `StartStreamEncryption` calls per stream in 24 hours, and as many `StopStreamEncryption` calls (AWS: 25).
    pub encryption_changes_per_day: Option<LimitSetting<u32>>,
    /// Maximum warm throughput per stream in MiB/s (AWS: 10,240).
    pub warm_throughput_mibps: Option<LimitSetting<u32>>,
    /// Enhanced fan-out consumers per stream (AWS: 20).
    pub consumers_per_stream: Option<LimitSetting<u32>>,
    /// Enhanced fan-out consumers per on-demand stream, in an account with a billing commitment (AWS: 50).
    pub consumers_per_advantage_stream: Option<LimitSetting<u32>>,
    /// The least `DataFreshnessInSeconds` of a channel (AWS: 300).
    pub channel_freshness_min: Option<i32>,
    /// Records in one `PutRecords` call (AWS: 500).
    pub put_records_count: Option<LimitSetting<u32>>,
    /// Bytes of data in one `PutRecords` call (AWS: 10 MiB).
    pub put_records_bytes: Option<LimitSetting<u64>>,
    /// Records in one `GetRecords` response (AWS: 10,000).
    pub get_records_count: Option<LimitSetting<u32>>,
    /// Bytes of data in one `GetRecords` response (AWS: 10 MiB).
    pub get_records_bytes: Option<LimitSetting<u64>>,
    /// Maximum record size in KiB for streams created without `MaxRecordSizeInKiB` (AWS: 1,024).
    pub new_stream_record_kib: Option<LimitSetting<u32>>,
    /// Consumers per stream in the CREATING state at the same time (AWS: 5).
    pub creating_consumers: Option<LimitSetting<u32>>,
}

/// Resource limits of one process. A request beyond a limit waits or gets an AWS error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoundOptions {
    /// Open connections, over both listeners.
    pub connections: usize,
    /// Bytes of request bodies in memory, over all connections.
    pub inflight_request_bytes: u64,
    /// Timeout for receiving the headers of a request, from the start of the connection or the previous response.
    pub request_head_timeout: Duration,
    /// Timeout for receiving the body of a request, after its headers.
    pub request_body_timeout: Duration,
    /// A connection is closed after this time without a request.
    pub idle_timeout: Duration,
    /// Open `SubscribeToShard` streams.
    pub subscriptions: usize,
}

/// Memory and disk usage of the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StorageOptions {
    /// Lowers the caches below, if they have their default sizes.
    pub memory: MemoryBudget,
    /// Bytes of memory for the newest entries of all shards. Consumers near the tip then read without disk access.
    pub tail_cache_bytes: u64,
    /// Bytes of memory for blocks of older entries.
    pub block_cache_bytes: u64,
    /// Bytes of free disk space below which writes are refused, so that trimming and deleting still work. `None`
    /// reserves 5 % of the disk, between 256 MiB and 1 GiB.
    pub reserve_bytes: Option<u64>,
    /// Whether to write records with direct I/O.
    pub direct_io: bool,
    /// How often to delete expired records.
    pub retention_interval: Duration,
    /// The longest stop that counts towards the age of records.
    pub downtime_max: Duration,
    /// Whether the system clock is known to be right at this start.
    pub trusts_clock: bool,
    pub scrub: ScrubOptions,
    pub bucket: BucketArgs,
    /// How long records that the bucket has stay on the volume.
    pub local_retention: Duration,
}

/// The periodic check of all logs for disk corruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScrubOptions {
    /// Average bytes read per second. 0 turns the check off.
    pub bytes_per_second: u64,
    /// Pause between two complete checks.
    pub interval: Duration,
}

impl StorageOptions {
    /// The smallest reserve that still allows deletes on a full disk.
    pub fn reserve_bytes_min() -> u64 {
        RocksOptions::default().reserve_bytes_min()
    }
}
