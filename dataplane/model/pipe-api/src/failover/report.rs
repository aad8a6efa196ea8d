//! What a site tells the mirror of another site about the consumers of a stream.
//!
//! A site describes its own consumers with [`LocalTime`]. The mirror reads the same JSON with [`SourceTime`](super::SourceTime).

use serde::{Deserialize, Serialize};

use super::{LocalTime, PositionKind, Role};

/// Where the consumers of a stream are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PositionReport<Time> {
    pub origin_id: i64,
    /// A moment during the call. `way_back` was true before it.
    pub time: Time,
    /// `None` unless a mirror copies the caller's target into this stream.
    pub way_back: Option<WayBack<Time>>,
    /// A recent time after which such a mirror would have to be created. `None` if one may exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub without_way_back_at: Option<Time>,
    /// No record of the stream is newer. `None` if that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_arrival: Option<Time>,
    pub consumers: Vec<ConsumerPosition<Time>>,
}

impl<Time> PositionReport<Time> {
    /// The position of a consumer in this report.
    pub fn find(&self, kind: PositionKind, name: &str) -> Option<&ConsumerPosition<Time>> {
        self.consumers.iter().find(|it| it.is(kind, name))
    }

    /// Counts a mirror that has not reached its source as the way back, if a consumer was taken from the stream `target_id`.
    ///
    /// Without a way back, the consumers that stand by in that stream would pass the records that the mirror has yet to copy.
    #[must_use]
    pub fn with_pending_way_back(mut self, target_id: i64) -> Self {
        let mut roles = self.consumers.iter().filter_map(|it| it.role.as_ref());
        let has_taken_consumer = roles.any(|role| role.taken_from == Some(target_id));
        if has_taken_consumer && self.without_way_back_at.is_none() {
            self.way_back.get_or_insert(WayBack {
                copied_since: None,
                copied_until: None,
                has_dead_letters: false,
                has_dropped_records: false,
            });
        }
        self
    }
}

/// The progress of the opposite mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct WayBack<Time> {
    /// The mirror may have left out earlier records, for example because it was moved. A report may lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copied_since: Option<Time>,
    pub copied_until: Option<Time>,
    /// Whether the mirror has dead letters that are neither replayed nor discarded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_dead_letters: bool,
    /// Whether the mirror has filtered records, or rejected some that no replay brings back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_dropped_records: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ConsumerPosition<Time = LocalTime> {
    pub kind: PositionKind,
    pub name: String,
    /// The consumer has processed all records that arrived before this time. `None` if that is unknown.
    pub processed_until: Option<Time>,
    /// The time of the report that had `processed_until`, if the later ones have lacked it. Only the mirror sets this member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub measured_at: Option<Time>,
    /// The consumer may have skipped the records before this time, because it did not exist yet. `None` if that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub began: Option<Time>,
    /// When the mirror had copied the records from before `began`. Only the mirror sets this member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub began_in_copy: Option<Time>,
    #[serde(default = "Work::unknown", skip_serializing_if = "Work::is_unknown")]
    pub work: Work<Time>,
    /// Only for a pipe: the generation of its lease, which names its checkpoints in a database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<u64>,
    pub role: Option<Role<Time>>,
    pub detail: ConsumerDetail,
}

/// What a consumer has done at its site since it was created or last moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work<Time> {
    /// The measurement has failed, or the report has none. The consumer is taken to have worked.
    Unknown,
    None,
    /// The consumer has got records, and none that arrived after this time, to the second.
    Until(Time),
}

impl<Time> Work<Time> {
    const fn unknown() -> Self {
        Self::Unknown
    }

    const fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown)
    }

    pub fn until(self) -> Option<Time> {
        match self {
            Self::Until(time) => Some(time),
            Self::Unknown | Self::None => None,
        }
    }
}

impl<Time> From<Option<Time>> for Work<Time> {
    fn from(until: Option<Time>) -> Self {
        until.map_or(Self::None, Self::Until)
    }
}

impl<Time> ConsumerPosition<Time> {
    /// A consumer of which nothing else is known.
    pub fn new(kind: PositionKind, name: &str) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            processed_until: None,
            measured_at: None,
            began: None,
            began_in_copy: None,
            work: Work::Unknown,
            generation: None,
            role: None,
            detail: ConsumerDetail::Ordinary,
        }
    }

    pub fn is(&self, kind: PositionKind, name: &str) -> bool {
        self.kind == kind && self.name == name
    }

    pub fn is_standby(&self) -> bool {
        let has_standby_role = self.role.as_ref().is_some_and(|role| !role.is_active());
        has_standby_role || self.detail == ConsumerDetail::IsStandby
    }
}

impl<Time: Copy> ConsumerPosition<Time> {
    /// The same consumer by another clock.
    pub fn with_times<Other>(&self, convert: impl Fn(Time) -> Other) -> ConsumerPosition<Other> {
        ConsumerPosition {
            kind: self.kind,
            name: self.name.clone(),
            processed_until: self.processed_until.map(&convert),
            measured_at: self.measured_at.map(&convert),
            began: self.began.map(&convert),
            began_in_copy: self.began_in_copy.map(&convert),
            work: match self.work {
                Work::Unknown => Work::Unknown,
                known => known.until().map(&convert).into(),
            },
            generation: self.generation,
            role: self.role.map(|role| Role {
                failover: role.failover,
                command: role.command,
                taken_from: role.taken_from,
                placed_at: role.placed_at.map(&convert),
                standby_since: role.standby_since.map(&convert),
                lease_generation: role.lease_generation,
            }),
            detail: self.detail,
        }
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
