//! How a mirror carries the positions of its source's consumers, and how a failover uses them.
//!
//! ```text
//! source: DescribePositions ─► mirror ─► own server: StorePositions ─► source-consumers/PIPE ─► FailOver
//! ```
//!
//! Consumers of one kind and name at two sites count as the same consumer. The sites never agree on anything: each stores a
//! [`Role`] for the consumer, and learns that of the other site with the positions.
//!
//! An *original* is a record in the target of a mirror that has not come from its source.

mod carried;
mod late_copies;
mod report;
mod role;
pub mod rules;
mod time;
mod timeline;
#[cfg(test)]
mod two_sites_test;

use serde::{Deserialize, Serialize};

pub use self::carried::{CarriedConsumer, CarriedPositions};
pub use self::report::{ConsumerDetail, ConsumerPosition, PositionReport, WayBack, Work};
pub use self::role::{Command, PositionKind, Role};
pub use self::time::{LocalTime, SourceTime};

/// `source-consumers/PIPE`: the [`CarriedPositions`] of a mirror.
pub const SOURCE_CONSUMERS: &str = "source-consumers/";
/// `pipe-role/PIPE`: the [`Role`] of a pipe.
pub const PIPE_ROLES: &str = "pipe-role/";
/// `role/STREAM/KIND/NAME`: the [`Role`] of an application or a queue.
pub const ROLES: &str = "role/";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct DescribePositionsInput {
    pub stream_name: String,
    /// The origin ID of the stream into which the caller copies.
    pub target_origin_id: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct StorePositionsInput {
    pub mirror_name: String,
    pub target_name: String,
    /// The mirror has asked for the report after this time.
    pub asked_at: LocalTime,
    pub report: PositionReport<SourceTime>,
}

/// Searches the target of a mirror for its oldest original. One call reads a bounded amount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct FindOriginalInput {
    pub mirror_name: String,
    /// The target of the mirror.
    pub stream_name: String,
    /// The result of the previous call. The search begins no earlier than where the mirror's own search is.
    pub from: LocalTime,
    /// `None` searches the records that no opposite mirror has copied.
    pub until: Option<LocalTime>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FindOriginalOutput {
    /// No original has arrived before this time.
    pub only_copies_until: LocalTime,
    /// False if another call would get further.
    pub is_complete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct FailOverInput {
    /// A mirror.
    pub pipe_name: String,
    #[serde(default)]
    pub dry_run: bool,
    /// The applications whose workers the caller has seen running here.
    #[serde(default)]
    pub running: Vec<String>,
}

/// What a failover does, or has done, for one mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FailoverPlan {
    pub pipe_name: String,
    pub stream_name: String,
    pub time: LocalTime,
    /// When the source last told its positions. `None` if it never has.
    pub positions_at: Option<LocalTime>,
    /// The mirror has passed the records that arrived at the source before this time.
    #[serde(default)]
    pub copied_until: Option<LocalTime>,
    /// A sentence about each kind of records that the source had, and that consumers may not get.
    #[serde(default)]
    pub gaps: Vec<String>,
    /// Each site has the records that the other one had at this time.
    pub caught_up_until: Option<LocalTime>,
    /// Whether a consumer at the source is about to pass records that were copied late, after which it would repeat far fewer.
    pub is_settling: bool,
    pub has_way_back: bool,
    pub steps: Vec<FailoverStep>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FailoverStep {
    pub kind: PositionKind,
    pub name: String,
    pub action: FailoverAction,
    /// When the source told the position.
    pub seen_at: LocalTime,
    /// At the source, the consumer has processed all records that arrived here before this time.
    pub start: LocalTime,
    /// The span of the records that the consumer had got at the source by `seen_at`, and gets again. `None` if it is unknown.
    #[serde(default)]
    pub repeated_seconds: Option<u64>,
    /// What the user should know, although the consumer skips nothing.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Why the consumer is not prepared, or may skip records.
    pub problem: Option<String>,
    /// Whether the application may read another stream in place of this one.
    pub is_ambiguous: bool,
}

impl FailoverStep {
    /// A step of which nothing else is known.
    pub fn new(consumer: &ConsumerPosition, action: FailoverAction, seen_at: LocalTime) -> Self {
        Self {
            kind: consumer.kind,
            name: consumer.name.clone(),
            action,
            seen_at,
            start: LocalTime::OLDEST,
            repeated_seconds: None,
            warnings: Vec::new(),
            problem: None,
            is_ambiguous: false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailoverAction {
    /// Creates the lease table or the queue at `start`.
    Create,
    /// Moves the consumer to `start`. A pipe then runs.
    Move,
    /// Takes the consumer at its own position.
    Activate,
    /// An earlier run has taken the consumer already, and it keeps its position.
    Keep,
    /// The pipe runs at each site by itself, or exists only at the source.
    Leave,
    /// See `problem`.
    Fail,
}
