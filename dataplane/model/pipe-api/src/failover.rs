//! How a mirror carries the positions of its source's consumers, and how a failover uses them.
//!
//! ```text
//! source: DescribePositions ─► mirror ─► own server: StorePositions ─► source-consumers/PIPE ─► FailOver
//! ```
//!
//! Consumers of one kind and name at two sites count as the same consumer. The sites never agree on anything: each stores a
//! [`Role`] for the consumer, and learns that of the other site with the positions. Times are milliseconds since 1970.

mod carried;
mod timeline;

use std::fmt;

use anabranch_wire::versioned_json::decode;
use serde::{Deserialize, Serialize};

pub use self::carried::CarriedPositions;
use crate::pipe_state::PipeEntries;

/// `source-consumers/PIPE`: the [`CarriedPositions`] of a mirror.
pub const SOURCE_CONSUMERS: &str = "source-consumers/";
/// `pipe-role/PIPE`: the [`Role`] of a pipe.
pub const PIPE_ROLES: &str = "pipe-role/";
/// `role/STREAM/KIND/NAME`: the [`Role`] of an application or a queue.
pub const ROLES: &str = "role/";

/// A consumer whose position the server keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PositionKind {
    /// An application of the Kinesis Client Library.
    Application,
    Pipe,
    Queue,
}

impl fmt::Display for PositionKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Application => "application",
            Self::Pipe => "pipe",
            Self::Queue => "queue",
        })
    }
}

/// What the last failover of a consumer means for one site. A consumer has no role before its first failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Role {
    /// Each failover of the consumer has a greater number than all that its site knows of.
    pub failover: u64,
    /// The origin ID of the stream from which this site has taken the consumer. `None` if this site stands by.
    pub taken_from: Option<i64>,
}

impl Role {
    pub const fn is_active(self) -> bool {
        self.taken_from.is_some()
    }

    /// The name of the entry.
    pub fn key(kind: PositionKind, stream: &str, name: &str) -> String {
        match kind {
            PositionKind::Pipe => format!("{PIPE_ROLES}{name}"),
            _ => format!("{ROLES}{stream}/{kind}/{name}"),
        }
    }

    /// An entry that cannot be read counts as no role, so the next failover replaces it.
    pub fn stored(entries: &PipeEntries, key: &str) -> Option<Self> {
        decode(key, entries.get(key)?).ok()
    }

    /// Whether a pipe waits for a failover. `has_standby` is the field of its manifest, which counts until the first failover.
    pub fn is_standby(role: Option<Self>, has_standby: bool) -> bool {
        role.map_or(has_standby, |role| !role.is_active())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct DescribePositionsInput {
    pub stream_name: String,
    /// The origin ID of the stream into which the caller copies.
    pub target_origin_id: i64,
}

/// Where the consumers of a stream are. All times are by the clock of its server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PositionReport {
    pub origin_id: i64,
    /// A moment during the call. `way_back` was true before it.
    pub time: i64,
    /// `None` unless a mirror copies the caller's target into this stream.
    pub way_back: Option<WayBack>,
    /// A recent time after which such a mirror would have to be created. `None` if one may exist, and from release 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub without_way_back_at: Option<i64>,
    pub consumers: Vec<ConsumerPosition>,
}

impl PositionReport {
    /// The position of the same consumer in this report.
    fn find(&self, consumer: &ConsumerPosition) -> Option<&ConsumerPosition> {
        self.consumers.iter().find(|it| it.is(consumer))
    }
}

/// The progress of the opposite mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct WayBack {
    pub copied_until: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ConsumerPosition {
    pub kind: PositionKind,
    pub name: String,
    /// The consumer has processed all records that arrived before this time. `None` if that is unknown.
    pub processed_until: Option<i64>,
    pub role: Option<Role>,
    pub detail: ConsumerDetail,
}

impl ConsumerPosition {
    /// Whether both positions are of the same consumer.
    pub fn is(&self, other: &Self) -> bool {
        self.kind == other.kind && self.name == other.name
    }
}

/// What a failover needs to know about a consumer besides its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
pub enum ConsumerDetail {
    Ordinary,
    /// An application that reads several streams or uses the port to Go. Only the application can create its leases.
    HasOwnLeases,
    /// An application whose leases fit other streams too.
    IsAmbiguous,
    /// A pipe that a user has paused.
    IsPaused,
    /// A pipe that waits for a failover.
    IsStandby,
    /// The settings with which a missing queue is created.
    Queue {
        visibility_timeout_seconds: u32,
        max_receive_count: Option<u32>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct StorePositionsInput {
    pub mirror_name: String,
    pub target_name: String,
    /// The mirror has asked for the report after this time, by the clock of its own server.
    pub asked_at: i64,
    pub report: PositionReport,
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

/// What a failover does, or has done, for one mirror. All times are by the clock of the server that fails over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FailoverPlan {
    pub pipe_name: String,
    pub stream_name: String,
    pub time: i64,
    /// When the source last told its positions. `None` if it never has.
    pub positions_at: Option<i64>,
    /// Each site has the records that the other one had at this time.
    pub caught_up_until: Option<i64>,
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
    pub seen_at: i64,
    /// The consumer has processed all records that arrived here before this time. 0 stands for the oldest record.
    pub start: i64,
    /// Why the consumer is not prepared, or may skip records.
    pub problem: Option<String>,
    /// Whether the application may read another stream in place of this one.
    pub is_ambiguous: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailoverAction {
    /// Creates the lease table or the queue at `start`.
    Create,
    /// Moves the consumer to `start`. A pipe then runs.
    Move,
    /// Runs a pipe from its own position, because it stands by at both sites.
    Activate,
    /// An earlier run has taken the consumer already.
    Keep,
    /// The pipe runs at each site by itself, or exists only at the source.
    Leave,
    /// See `problem`.
    Fail,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_stored_role_has_golden_bytes() {
        let key = Role::key(PositionKind::Queue, "orders", "jobs");
        assert_eq!(key, "role/orders/queue/jobs");
        let stored = json!({ "Failover": 2, "TakenFrom": 7 });
        let entries = PipeEntries::from([(key.clone(), stored.clone())]);
        let role = Role::stored(&entries, &key).expect("a role");
        assert_eq!(json!(role), stored);
    }

    #[test]
    fn the_manifest_decides_only_until_the_first_failover() {
        let role = |taken_from| {
            Some(Role {
                failover: 1,
                taken_from,
            })
        };
        for has_standby in [false, true] {
            assert_eq!(Role::is_standby(None, has_standby), has_standby);
            assert!(Role::is_standby(role(None), has_standby));
            assert!(!Role::is_standby(role(Some(7)), has_standby));
        }
    }
}
