//! `ListPipeState` and `WritePipeState`: how workers keep the leases and positions of pipes. `UpdatePipe`: how users control
//! them. Operations of Anabranch.
//!
//! The state is a map. A write replaces several entries at once, if some others still have the values that the worker has
//! seen.
//!
//! ```text
//! worker/GROUP/WORKER   when the worker last showed that it runs, in milliseconds since 1970
//! lease/PIPE            which worker runs the pipe, and where the pipe started
//! health/PIPE           what the pipe does
//! share/PIPE/WORKER     what another worker than the owner does in its shards of the pipe
//! paused/PIPE           whether the pipe was paused by command
//! skip/PIPE             the sequence number of a record that the pipe dead-letters or discards by command
//! position/PIPE/LEASE   the last processed record of a shard
//! file/PIPE             the files that are being written
//! window/PIPE/SHARD     the state of a function's window
//! ```
//!
//! Objects among the values are decoded with [`anabranch_wire::versioned_json`]. A request with an unknown member is rejected, because
//! the member may be a condition.
//!
//! An entry that can have record content must be known to `pipe_content` of the gateway, which encrypts and withholds it.

mod origin;
mod sentence;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::origin::{ORIGINS, PipeOrigin};
pub use self::sentence::{StateSentence, error_without_content, single_line};
pub use crate::dead_letters::HANDLED;
use crate::dead_letters::LetterCounts;

pub const LIST_PIPE_STATE: &str = "ListPipeState";
pub const WRITE_PIPE_STATE: &str = "WritePipeState";
pub const UPDATE_PIPE: &str = "UpdatePipe";

pub const WORKERS: &str = "worker/";
pub const LEASES: &str = "lease/";
pub const HEALTH: &str = "health/";
pub const SHARES: &str = "share/";
pub const PAUSED: &str = "paused/";
pub const SKIPPED: &str = "skip/";
/// `position/PIPE/LEASE`: the position of the pipe in one shard, as a [`Lease`](anabranch_wire::lease::Lease).
pub const PIPE_POSITIONS: &str = "position/";
pub const FILES: &str = "file/";
pub const WINDOWS: &str = "window/";
/// `totals/PIPE/SHARE`: the counts of one share. Its member `records` has [`PipeCounts`]. It is written together with the positions.
pub const TOTALS: &str = "totals/";
/// `columns/PIPE`: the columns that the pipe has inferred.
pub const COLUMNS: &str = "columns/";
/// `replay/PIPE`: the order to replay dead letters, and then its result.
pub const REPLAYS: &str = "replay/";
/// `replayed/PIPE/ID/…`: the order, the positions, the plan and the counts of a replay.
pub const REPLAYED: &str = "replayed/";
/// `discarded/PIPE/…`: a range of records that the pipe has discarded, with their error.
pub const DISCARDED: &str = "discarded/";
/// `identity/PIPE`: the UID of the object that the other entries of the pipe belong to.
pub const IDENTITIES: &str = "identity/";
/// `letter-query/PIPE`: a gateway's [query](crate::dead_letters::PageQuery) for dead letters that only a worker can read.
pub const LETTER_QUERIES: &str = "letter-query/";
/// `letter-page/PIPE`: the worker's [answer](crate::dead_letters::PageAnswer), until the gateway has read it.
pub const LETTER_PAGES: &str = "letter-page/";

/// Entries by key.
pub type PipeEntries = BTreeMap<String, Value>;

/// Asks for all entries whose keys begin with one of `prefixes`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct ListPipeStateInput {
    pub prefixes: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListPipeStateOutput {
    pub entries: PipeEntries,
}

/// Replaces entries, unless one of the conditions fails. `null` stands for no entry.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct WritePipeStateInput {
    /// The values that these entries must have.
    #[serde(default)]
    pub conditions: PipeEntries,
    /// The new values.
    pub entries: PipeEntries,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct WritePipeStateOutput {
    /// Whether all conditions were met, and the entries replaced.
    pub is_written: bool,
}

/// Which worker runs a pipe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PipeLease {
    /// `None` if no worker runs the pipe.
    pub owner: Option<String>,
    /// Increases each time a worker takes the pipe.
    pub epoch: u64,
    /// `from` of the manifest when the pipe last moved because of it.
    pub from: String,
    /// Where the pipe started: `from`, or where it was moved by command.
    pub start: String,
    /// Increases each time the pipe moves.
    #[serde(default)]
    pub generation: u64,
    /// Whether no folder of the pipe's files may hide a field of their records. A pipe whose first lease lacks this member keeps the
    /// folders that its readers expect, for as long as it exists.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub guards_fields: bool,
    /// The members that other releases have added. Each change of the lease keeps them.
    #[serde(flatten)]
    pub unknown: Map<String, Value>,
}

/// Whether a stored [`PipeLease`] counts its generations from 0, and not from the time of the pipe's creation. Such a pipe has its own
/// rules for TLS to PostgreSQL and for document IDs in OpenSearch, for as long as it exists.
pub fn is_zero_based_lease(lease: &Value) -> bool {
    lease["generation"].as_u64().unwrap_or(0) < 1 << 32
}

/// Whether a pipe works, and why not. The phases are ordered by how urgently they need a person.
///
/// Workers and clients of other releases decode this type, so it gets no new variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PipePhase {
    Running,
    Paused,
    /// Not all shards are read yet, and nothing has failed.
    Starting,
    TargetUnavailable,
    /// A setting is wrong, or something that the pipe needs does not exist.
    NotRunning,
    /// The target rejects a record.
    Blocked,
}

/// What a pipe does, as its worker last stored it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct StoredPipeHealth {
    pub stream: String,
    /// Such as `postgresql`.
    pub target: String,
    pub is_ready: bool,
    /// Not all shards are read yet, and nothing has failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_starting: bool,
    /// One sentence.
    pub state: String,
    /// A stored report may lack this member and the next three.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<PipePhase>,
    /// See [`StateSentence`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// Since when the error in `state` holds up the pipe, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<i64>,
    /// The number in `rate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records_per_second: Option<u64>,
    /// Such as `1200/s`.
    pub rate: Option<String>,
    /// When the last error began, and its text.
    pub last_error: Option<String>,
    /// The record that the target rejects.
    pub blocked: Option<RecordId>,
    /// The record at which the pipe waits for its target. A user can skip it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_at: Option<RecordId>,
    /// A sentence about the fields that had no column.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unmapped: Option<String>,
    /// Only for the pipe of a channel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starts: Option<PipeStarts>,
    /// The records that all workers of the pipe have lately dead-lettered or discarded.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rejected_records: u64,
    /// How long a record may wait for its batch.
    #[serde(default, skip_serializing_if = "is_default")]
    pub batch_window_seconds: u64,
    /// Such as `db:5432, table orders`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_detail: Option<String>,
    /// `None` in a report that was stored without counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counts: Option<PipeCounts>,
    /// `None` if the pipe keeps no dead letters with their records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<StoredDeadLetters>,
    /// `None` if the pipe has `onFailure` and has discarded nothing. A stored report may also lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discards: Option<StoredDiscards>,
    /// The field `standby` of the manifest.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_standby: bool,
    /// Whether a record can replace or delete a row or a document.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub upserts: bool,
    /// Only for a mirror. Its `stream` is its target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<MirrorProgress>,
    /// Only for a mirror that runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub target_differences: Vec<TargetDifference>,
    /// Whether the source of a mirror rejects its position, so that only a move lets it continue.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_move: bool,
}

impl StoredPipeHealth {
    /// The phase. For an entry without that member, it follows from the others, which do not tell an outage from a wrong setting.
    pub fn known_phase(&self) -> Option<PipePhase> {
        match self.phase {
            None if self.blocked.is_some() => Some(PipePhase::Blocked),
            None if self.is_starting => Some(PipePhase::Starting),
            None if self.state == PAUSED_STATE => Some(PipePhase::Paused),
            None if self.is_ready => Some(PipePhase::Running),
            stored => stored,
        }
    }

    pub fn filtered_records(&self) -> u64 {
        self.counts.unwrap_or_default().filtered
    }

    /// The rejected records that no replay brings back.
    pub fn lost_records(&self) -> u64 {
        let counts = self.counts.unwrap_or_default();
        let remembered = self.discards.as_ref().map_or(0, |it| it.remembered);
        let without_payload = match self.dead_letters {
            Some(_) => 0,
            None => counts.dead_lettered,
        };
        counts.discarded.saturating_sub(remembered) + without_payload
    }
}

/// A setting in which the target of a mirror does not fit its source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TargetDifference {
    /// The field of a `DataStream`, such as `maxRecordSize`. It is `streamName` if the target does not exist.
    pub field: String,
    pub source: String,
    pub target: String,
    /// Whether the difference can block a record, or break the order of a partition key.
    pub is_severe: bool,
    /// The difference and what follows from it, in one sentence.
    pub message: String,
}

/// Which records of its source a mirror has copied. Times are milliseconds since 1970. A record that the mirror has filtered out,
/// dead-lettered or discarded counts as copied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorProgress {
    /// The ARN of the source.
    pub source: String,
    /// `source.endpoint` of the manifest, as scheme, host and port. `None` for AWS, and in a report that was stored without it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// The generation of the lease. After a move, the times start again.
    pub generation: u64,
    /// The creation time of the source. `None` until the source has responded.
    pub source_created: Option<i64>,
    /// The origin ID of the source. `None` unless its description has one, as that of Anabranch does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_origin_id: Option<i64>,
    /// When the mirror first reached the source, by the worker's clock. No copy in the target is older.
    pub started_at: Option<i64>,
    /// The mirror has left out no record that arrived at the source from this time on. 0 stands for the whole stream. The time rises
    /// when records expire unread.
    pub copied_since: Option<i64>,
    /// The records that arrived at the source before this time are copied. The lag is the age of this time. `None` until each shard
    /// has responded.
    pub copied_until: Option<i64>,
    /// When a mirror of another Anabranch last had a backlog. The copies of a long period then arrive within seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind_at: Option<i64>,
    /// When the mirror last found that records of the source may be lost.
    pub lost_at: Option<i64>,
    /// An import must not rely on the copies of records that arrived at the source before this time. They are no longer checked, or
    /// a wrong clock has dated them more than [`Self::IMPORT_MARGIN_MILLIS`] before their originals.
    pub importable_since: Option<i64>,
    /// The mirror returns the copies from its target that have arrived at the source before this time. It leaves out all others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub returns_copies_until: Option<i64>,
    /// All records that arrived in the target before this time have come from the source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only_copies_until: Option<i64>,
}

impl MirrorProgress {
    /// How long before its oldest unprocessed record an imported application starts. The margin covers the clocks, and that arrival
    /// times are approximate.
    pub const IMPORT_MARGIN_MILLIS: i64 = 60_000;
}

/// What has become of the records of a pipe. A filtered or rejected record counts again if a crash repeats it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PipeCounts {
    pub delivered: u64,
    /// Left out by the filter or by the transformation.
    pub filtered: u64,
    pub dead_lettered: u64,
    /// Rejected, while the pipe had no destination for dead letters.
    pub discarded: u64,
    /// Deleted by the retention before the pipe read them. A shard that has expired as a whole counts as one.
    #[serde(skip_serializing_if = "is_default")]
    pub expired: u64,
}

/// Where the dead letters of a pipe are, and how many it has written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StoredDeadLetters {
    pub stream: Option<String>,
    /// Such as `s3://failed/pipes/orders/`.
    pub bucket: Option<String>,
    /// Whether a replay can replace newer rows or documents.
    pub needs_overwrite: bool,
    pub written: LetterCounts,
    /// `written` lacks the dead letters before this time: those that no worker has counted, and those in an earlier destination. 0 after
    /// a recount.
    pub counted_since: i64,
}

/// The discarded records that the stream of a pipe still has. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StoredDiscards {
    /// By the times in their IDs.
    pub counts: LetterCounts,
    /// When the first of them expires, and when the last one does.
    pub first_expiry: Option<i64>,
    pub last_expiry: Option<i64>,
    /// How many of [`PipeCounts::discarded`] the pipe has ever remembered.
    pub remembered: u64,
    /// Whether a replay can replace newer rows or documents.
    pub needs_overwrite: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// How the starts of a pipe have ended, by the revisions of its spec. It outlasts the worker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PipeStarts {
    /// The revision that has last started.
    pub started: Option<String>,
    /// A revision that has failed to start since then, and cannot start until a person acts.
    pub failed: Option<FailedStart>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailedStart {
    pub revision: String,
    /// Why the start has failed. The text never quotes a record.
    pub reason: String,
}

impl PipeStarts {
    /// Whether any revision of the channel has started. A revision is `ID/NUMBER`.
    pub fn has_started_channel_of(&self, revision: &str) -> bool {
        let started = self.started.as_deref();
        started.is_some_and(|started| started.split('/').next() == revision.split('/').next())
    }
}

/// The [`StoredPipeHealth::state`] of a pipe until all its shards are read.
pub const STARTING: &str = "starting";
/// The [`StoredPipeHealth::state`] of a pipe whose workers have stopped for a pause. A report without a phase has no other sign of it.
pub const PAUSED_STATE: &str = "paused";

/// A record and its shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RecordId {
    pub shard_id: String,
    pub sequence_number: String,
}

/// Changes what a pipe does, wherever it runs. Members that are not set change nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct UpdatePipeInput {
    pub pipe_name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_paused: Option<bool>,
    /// The position where the pipe continues, as in `from` of a manifest: `TrimHorizon`, a time or a sequence number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// A record to dead-letter or discard, if the target rejects it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skip_record: Option<RecordId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdatePipeOutput {
    /// Whether the request has only asked for a pause that was set already, or has ended one that was not set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unchanged: bool,
}
