//! The outputs of Anabranch's own operations, for the console and the command line.
//!
//! Times are in milliseconds since 1970, and rates are per second.

pub use anabranch_consumers::SiteRole;
use anabranch_pipe_api::failover::PositionKind;
use anabranch_pipe_api::pipe_state::{PipeCounts, PipePhase, RecordId, TargetDifference};
use serde::{Deserialize, Serialize};

/// The severity of a problem.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Level {
    #[default]
    Ok,
    Warning,
    Error,
}

/// The part of the console that explains a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Screen {
    Stream,
    Shard,
    Consumers,
    Pipes,
    Autoscaler,
}

/// Something that needs attention, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Problem {
    pub level: Level,
    /// One sentence.
    pub text: String,
    pub advice: String,
    pub screen: Screen,
    /// The shard, consumer or pipe. With [`Screen::Stream`], a queue: released clients reject a screen that they do not know.
    pub name: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Health {
    pub level: Level,
    /// One sentence.
    pub text: String,
    /// Whether all streams have this problem. A stream with a problem of its own at this level is worse.
    #[serde(default)]
    pub is_shared: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Lag {
    pub records: u64,
    /// The age of the oldest record that is not processed.
    pub seconds: u64,
}

/// Traffic over the last minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Rates {
    pub incoming_bytes: f64,
    pub incoming_records: f64,
    pub outgoing_bytes: f64,
    pub throttled_records: f64,
}

/// Traffic over time. Entry `i` is the average from `start + i * step` on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Curve {
    pub start: u64,
    pub step: u64,
    pub incoming_bytes: Vec<u64>,
    #[serde(default)]
    pub incoming_records: Vec<u64>,
    pub outgoing_bytes: Vec<u64>,
    pub throttled_records: Vec<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StreamStatus {
    pub stream_name: String,
    /// As in the Kinesis API.
    pub status: String,
    pub mode: String,
    pub open_shards: u32,
    /// The fewest replicas that are assigned to an open shard, healthy or not. `None` while the stream has no open shard.
    pub replicas: Option<u32>,
    #[serde(flatten)]
    pub rates: Rates,
    /// `None` without traffic.
    pub curve: Option<Curve>,
    /// Among the consumers with a known lag. `None` if none of them is behind and the lag of another is unknown.
    pub worst_consumer: Option<WorstConsumer>,
    /// Whether the lag of a consumer is unknown.
    #[serde(default)]
    pub has_unknown_lag: bool,
    pub health: Health,
    /// Those that the caller may describe, by name.
    #[serde(default)]
    pub queues: Vec<QueueStatus>,
    /// `None` if the shards were not asked for it.
    pub size: Option<Size>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct QueueStatus {
    pub queue_name: String,
    #[serde(rename = "QueueARN")]
    pub queue_arn: String,
    /// `CREATING` or `ACTIVE`. `None` if it is unknown.
    pub status: Option<String>,
    /// That of its worst problem.
    pub level: Level,
    /// `None` if it is unknown.
    pub backlog: Option<Backlog>,
    /// The operations of the console that the caller may use on this queue.
    pub allowed: Vec<String>,
    /// `None` if its stream has no second site.
    #[serde(default)]
    pub role: Option<SiteRole>,
}

/// The records of a queue that are not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Backlog {
    pub visible: u64,
    pub in_flight: u64,
    /// Also those in flight.
    pub dead_letters: u64,
    pub dead_letters_in_flight: u64,
    /// The age of the oldest record that is visible or in flight. 0 if there is none.
    pub oldest_seconds: u64,
    /// Records that have expired before their acknowledgement, since the queue began.
    pub expired: u64,
    pub state_bytes: u64,
}

impl Backlog {
    /// Without the dead letters.
    pub const fn unacknowledged(self) -> u64 {
        self.visible + self.in_flight
    }
}

/// The consumer that is furthest behind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct WorstConsumer {
    pub consumer_name: String,
    pub lag: Lag,
    /// See [`Consumer::batch_window_seconds`].
    #[serde(default)]
    pub batch_window_seconds: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StreamList {
    /// The release of the server or gateway.
    pub version: String,
    pub now: u64,
    pub streams: Vec<StreamStatus>,
    /// The pipes with a warning or an error, also those whose stream does not exist.
    #[serde(default)]
    pub unhealthy_pipes: Vec<Pipe>,
    /// The applications whose leases fit no stream. They belong to no stream, so only a caller without limits gets them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub applications_without_stream: Vec<String>,
    /// `None` without a bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Backup {
    /// Of the newest complete restore point, if that is known.
    pub age_seconds: Option<u64>,
    /// The time since all shards were last checked for lost objects, if that is known.
    #[serde(default)]
    pub check_age_seconds: Option<u64>,
    /// Why the backup is behind, damaged or not known to be usable, and which keys it lacks.
    pub error: Option<String>,
}

/// Everything about one stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StreamDetails {
    pub now: u64,
    #[serde(flatten)]
    pub stream: StreamStatus,
    pub retention_hours: u32,
    pub is_encrypted: bool,
    pub created_at: u64,
    /// The worst first.
    pub problems: Vec<Problem>,
    pub limits: Limits,
    /// The open shards, by hash key.
    pub shards: Vec<ShardStatus>,
    /// The IDs of the closed shards that have not expired.
    #[serde(default)]
    pub closed_shards: Vec<String>,
    /// The time before which the last purge has removed the records.
    #[serde(default)]
    pub purged_at: Option<u64>,
    pub consumers: Vec<Consumer>,
    pub pipes: Vec<Pipe>,
    pub autoscaling: Option<Autoscaling>,
    /// The last ones, the oldest first.
    pub reshards: Vec<Reshard>,
    /// `None` if no key has a notable load.
    pub hottest_keys: Option<HottestKeys>,
    /// The operations that the caller may use on this stream.
    pub allowed: Vec<String>,
}

/// What the open and closed shards of a stream hold. `None`: unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Size {
    pub records: Option<u64>,
    /// The sum over all replicas.
    pub volume_bytes: Option<u64>,
    pub bucket_bytes: Option<u64>,
    /// `None` also if the stream is empty.
    pub oldest_record_at: Option<u64>,
    /// The shards that are not fully counted. With any, the figures are lower bounds.
    pub unknown_shards: u32,
}

/// The limits of one shard. `None`: no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Limits {
    pub write_bytes: Option<u64>,
    pub write_records: Option<u64>,
    pub read_bytes: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ShardStatus {
    pub shard_id: String,
    pub starting_hash_key: String,
    pub ending_hash_key: String,
    #[serde(flatten)]
    pub rates: Rates,
    /// The share of the write limit that producers use, also with throttled records. 1 is full.
    pub load: f64,
    pub opened_at: Option<u64>,
}

/// What kind of program a consumer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConsumerKind {
    /// It keeps its leases on this server, as the Kinesis Client Library does.
    Application,
    FanOut,
    Pipe,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Consumer {
    pub consumer_name: String,
    pub kind: ConsumerKind,
    pub stream_name: Option<String>,
    /// `None` if it is unknown in one of the shards.
    pub lag: Option<Lag>,
    pub shards: Vec<ConsumerShard>,
    /// The part of the lag that is normal, because a pipe waits so long to fill a batch.
    #[serde(default)]
    pub batch_window_seconds: u64,
    /// `None` if its stream has no second site.
    #[serde(default)]
    pub role: Option<SiteRole>,
}

impl Consumer {
    /// The lag in the shards in which it is known.
    pub fn lower_bound(&self) -> Lag {
        self.lag.unwrap_or_else(|| {
            let known = self.shards.iter().filter_map(|shard| shard.lag);
            known.fold(Lag::default(), |total, lag| Lag {
                records: total.records + lag.records,
                seconds: total.seconds.max(lag.seconds),
            })
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ConsumerList {
    /// The slowest first.
    pub consumers: Vec<Consumer>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ConsumerShard {
    pub shard_id: String,
    pub owner: Option<String>,
    /// Changes when the worker renews its lease.
    pub renewal: Option<String>,
    pub lag: Option<Lag>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Pipe {
    pub pipe_name: String,
    pub stream_name: String,
    /// Such as `postgresql`.
    pub target: String,
    pub level: Level,
    /// One sentence.
    pub state: String,
    /// `None` if no running worker reports one.
    #[serde(default)]
    pub phase: Option<PipePhase>,
    /// The error that holds up the pipe now.
    #[serde(default)]
    pub error: Option<String>,
    /// When `error` began, if that is known.
    #[serde(default)]
    pub error_since: Option<i64>,
    pub is_paused: bool,
    /// Whether the pipe waits for a failover, because the other site runs it.
    #[serde(default)]
    pub is_standby: bool,
    /// `None` if its stream has no second site, and for a mirror.
    #[serde(default)]
    pub role: Option<SiteRole>,
    /// Whether the pipe has run, and no running worker has its lease now.
    #[serde(default)]
    pub has_lost_worker: bool,
    pub lag: Option<Lag>,
    /// Set while the oldest record waits for the end of `batch.window`: the time until then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch_due_in_seconds: Option<u64>,
    /// Rounded down to two digits. `None` if no running worker has measured it.
    #[serde(default)]
    pub records_per_second: Option<u64>,
    pub last_error: Option<String>,
    /// The record that the target rejects.
    pub blocked: Option<RecordId>,
    /// The record at which the pipe waits for its target. A user can skip it.
    #[serde(default)]
    pub waiting_at: Option<RecordId>,
    /// A sentence about the fields that had no column.
    #[serde(default)]
    pub unmapped: Option<String>,
    /// Such as `db:5432, table orders`.
    #[serde(default)]
    pub target_detail: Option<String>,
    /// `None` until a worker that counts has reported.
    #[serde(default)]
    pub counts: Option<PipeCounts>,
    /// The records that were dead-lettered or discarded after the worker's last report. `lag` may have passed them already, while
    /// `counts` and `dead_letters` lack them for a few seconds.
    #[serde(default)]
    pub uncounted_rejections: u64,
    /// `None` if the pipe keeps no dead letters that can be listed.
    #[serde(default)]
    pub dead_letters: Option<DeadLetterSummary>,
    /// Only for a mirror. Its `stream_name` is that of its target, and it has no `lag`, because its records cannot be counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<Mirror>,
    /// Whether the pipe runs, and its only problem is that it has dead letters, or has lately discarded records.
    #[serde(skip)]
    pub has_only_rejections: bool,
    /// How long a record may wait for its batch.
    #[serde(skip)]
    pub batch_window: std::time::Duration,
}

impl Pipe {
    /// What `stream` is to the pipe. The stream of a mirror is its target.
    pub fn parts_in_stream(&self, stream: &str) -> impl Iterator<Item = &'static str> {
        let is_own = self.stream_name == stream;
        let is_mirror = self.mirror.is_some();
        // The detail of a stream at another endpoint also has that endpoint.
        let is_written = self.target == "stream" && self.target_detail.as_deref() == Some(stream);
        let letters = self.dead_letters.as_ref();
        let has_letters = letters.is_some_and(|letters| letters.stream.as_deref() == Some(stream));
        let parts = [
            (is_own && !is_mirror).then_some("source"),
            (is_written || (is_own && is_mirror)).then_some("target"),
            has_letters.then_some("dead letters"),
        ];
        parts.into_iter().flatten()
    }

    pub(crate) fn has_unknown_lag(&self) -> bool {
        let mirror = self.mirror.as_ref();
        let is_unknown = mirror.map_or(self.lag.is_none(), |mirror| mirror.lag_seconds.is_none());
        is_unknown && !self.is_standby
    }
}

/// How far a mirror has copied its source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Mirror {
    /// The ARN of the source.
    pub source: String,
    /// The URL of the source. `None` for AWS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// When the mirror began to copy, or was last moved.
    pub started_at: Option<i64>,
    /// The mirror has passed every record that arrived at the source between these times. 0 is the start of the source.
    pub copied_since: Option<i64>,
    pub copied_until: Option<i64>,
    /// An import cannot rely on the copies of records that arrived at the source before this time.
    pub importable_since: Option<i64>,
    /// When the mirror last found that records of the source may be lost.
    pub lost_at: Option<i64>,
    /// When the target was last purged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purged_at: Option<i64>,
    /// Whether that is so recent that the target does not count as healthy.
    #[serde(skip)]
    pub has_recent_loss: bool,
    /// The age of `copied_until`, rounded up. `None` if it is unknown.
    pub lag_seconds: Option<u64>,
    /// The settings in which the target does not fit the source. They are known only while the mirror runs.
    #[serde(default)]
    pub target_differences: Vec<TargetDifference>,
    /// Whether the source rejects the position of the mirror, so that only a move lets it continue.
    #[serde(default)]
    pub needs_move: bool,
    /// Whether the source is an Anabranch that can tell the positions of its consumers.
    #[serde(default)]
    pub can_carry_positions: bool,
    /// `None` until the source has told them.
    #[serde(default)]
    pub positions: Option<SourcePositions>,
    /// Whether the source can tell positions, and has not done so for a minute.
    #[serde(skip)]
    pub has_old_positions: bool,
}

/// Where the consumers of a mirror's source were when the source last responded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SourcePositions {
    pub age_seconds: u64,
    pub consumers: Vec<SourceConsumer>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SourceConsumer {
    pub kind: PositionKind,
    pub name: String,
    /// The time in the target from which the consumer would continue. 0 stands for the oldest record.
    pub start: i64,
    /// Whether the source does not know its position, and has not for a minute.
    #[serde(default)]
    pub is_unknown: bool,
}

/// The dead letters of a pipe. They are in a stream or in a bucket, or they are discarded records in the stream of the pipe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeadLetterSummary {
    /// Those that the workers have counted, and that are neither replayed, discarded nor expired. `None` if this release cannot read
    /// which ones are replayed or discarded.
    pub count: Option<u64>,
    /// The time until the oldest of them expires with its stream's records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_seconds: Option<u64>,
    pub stream: Option<String>,
    pub bucket: Option<String>,
    /// Whether a replay can replace newer rows or documents.
    pub needs_overwrite: bool,
    /// How many of `count` are discarded records.
    #[serde(default)]
    pub discarded: u64,
    /// How many discarded records have ever been among them. The others in the pipe's counts were not remembered, and cannot be replayed.
    #[serde(default)]
    pub ever_discarded: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PipeList {
    pub pipes: Vec<Pipe>,
    /// Whether the lags were measured for this call, and the pipes have followed all earlier orders.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_current: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Autoscaling {
    pub is_paused: bool,
    pub is_dry_run: bool,
    pub min_shards: u32,
    pub max_shards: u32,
    pub open_shards: u32,
    pub recommended_shards: u32,
    /// The write load, as the number of shards that it would fill.
    pub load: f64,
    pub throttled_share: f64,
    /// Why the autoscaler makes no change, if the reason is not the load.
    pub waiting: Option<String>,
    /// What keeps the autoscaler from adding shards.
    pub limited: Option<String>,
    pub hot_keys: Vec<String>,
    pub last_decision: Option<String>,
    pub last_decision_at: Option<u64>,
    pub next_merge_at: Option<u64>,
    /// The window of the schedule whose minimum applies, also during its lead time.
    pub active_window: Option<ScheduledWindow>,
    pub next_window: Option<ScheduledWindow>,
    /// The windows that are ignored, and why.
    pub invalid_windows: Option<String>,
}

/// One occurrence of a window of the autoscaler's schedule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ScheduledWindow {
    pub name: String,
    pub min_shards: u32,
    pub start: u64,
    pub end: u64,
}

/// The shards of a stream over time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StreamHistory {
    pub now: u64,
    pub start: u64,
    pub end: u64,
    pub step: u64,
    /// Parents before their children.
    pub shards: Vec<ShardHistory>,
    pub reshards: Vec<Reshard>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ShardHistory {
    pub shard_id: String,
    pub starting_hash_key: String,
    pub ending_hash_key: String,
    /// The place in the hash key space, from 0 to 1.
    pub from: f64,
    pub to: f64,
    pub opened_at: Option<u64>,
    pub closed_at: Option<u64>,
    pub parents: Vec<String>,
    /// The reshard that created the shard.
    pub reshard_id: Option<u64>,
    /// The share of the write limit that producers used. `None` while the shard was not open.
    pub load: Vec<Option<f64>>,
    pub incoming_bytes: Vec<Option<u64>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Reshard {
    pub reshard_id: u64,
    pub started_at: u64,
    pub finished_at: Option<u64>,
    /// One word, such as `WriteLoadHigh`.
    pub trigger: String,
    /// The measured load, or who asked.
    pub reason: String,
    pub shard_count_before: u32,
    pub shard_count_after: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ShardDetails {
    pub now: u64,
    #[serde(flatten)]
    pub shard: ShardStatus,
    pub from: f64,
    pub to: f64,
    pub closed_at: Option<u64>,
    pub parents: Vec<String>,
    pub limits: Limits,
    pub curve: Option<Curve>,
    /// Empty on a single server.
    pub replicas: Vec<Replica>,
    /// The hottest first.
    pub hot_keys: Vec<HotKey>,
    /// Where to split the shard into halves of equal load.
    pub split: Option<Split>,
    /// The neighbours that the shard can be merged with.
    pub merges: Vec<Merge>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Replica {
    pub pod_name: String,
    /// False for all replicas if the leader is unknown.
    pub is_leader: bool,
    /// Such as `is behind`. `None` for a voter that is caught up.
    #[serde(default)]
    pub fault: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PodList {
    pub now: u64,
    /// The worst first. Empty on a single server.
    pub pods: Vec<PodStatus>,
    /// The first of the shards with a problem, the worst first.
    pub faults: Vec<ShardFault>,
    /// The number of all of them.
    pub fault_count: u64,
    /// What is wrong with gateways.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PodStatus {
    pub pod_name: String,
    pub level: Level,
    pub state: String,
    /// `None` if the pod does not answer.
    pub used_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
    /// Its voters, among the shards that the caller may see.
    pub replicas: u32,
    pub caught_up: u32,
    pub leaders: u32,
}

/// A shard with a voter that is not caught up, or without a leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ShardFault {
    pub stream_name: String,
    pub shard_id: String,
    pub level: Level,
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HotKey {
    /// `None` if the caller may not read records, or if no recent record has the key.
    pub partition_key: Option<String>,
    pub hash_key: String,
    /// The share of the shard's load.
    pub share: f64,
}

/// The keys of the shard that has the hottest key of a stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HottestKeys {
    pub shard_id: String,
    /// The load of the shard, as the share of its write limit.
    pub shard_load: f64,
    /// The hottest first.
    pub keys: Vec<HotKey>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Split {
    pub new_starting_hash_key: String,
    /// The expected shares of the load of both halves.
    pub shares: [f64; 2],
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Merge {
    pub shard_to_merge: String,
    pub adjacent_shard_to_merge: String,
    /// The load of both together, as the share of the write limit of one shard.
    pub load: f64,
}

/// The records of a stream that match a filter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SearchOutput {
    /// In the order of their arrival.
    pub records: Vec<FoundRecord>,
    pub searched_records: u64,
    pub searched_bytes: u64,
    /// Records that expand too far to be searched to their ends, and may match.
    #[serde(default)]
    pub incomplete_records: u64,
    /// Records that may match, but do not fit the format of the stream, or are not JSON although the search has a filter.
    #[serde(default)]
    pub unreadable_records: u64,
    /// Why the first record that does not fit the format was not decoded, or else what to set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreadable_reason: Option<String>,
    /// Aggregated records that were left out, because the KPL has sent their members again after a split.
    #[serde(default)]
    pub misrouted_records: u64,
    /// Records behind those that were searched.
    pub remaining_records: u64,
    /// When the last searched record arrived.
    pub reached_at: Option<u64>,
    /// Continues the search.
    pub cursor: String,
    pub is_at_end: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FoundRecord {
    pub shard_id: String,
    pub sequence_number: String,
    /// The place in a record of the Kinesis Producer Library.
    pub sub_sequence_number: Option<u64>,
    pub partition_key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub explicit_hash_key: Option<String>,
    pub arrived_at: u64,
    /// The size of the decoded data in bytes, as far as it was searched.
    pub size: u64,
    /// The beginning of the decoded data, as base64.
    pub data: String,
    pub is_truncated: bool,
    /// `KPL`, and `gzip`, `zlib`, `zstd` or the format of the stream, such as `Avro`. `dead letter` if the data is that of a record inside a dead letter.
    pub encodings: Vec<String>,
    /// Whether `data` has gzip or zstd that cannot be expanded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
}
