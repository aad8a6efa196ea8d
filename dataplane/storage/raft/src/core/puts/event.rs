//! All events that a shard's actor handles, and all actions that it requests.

use std::time::Instant;

use anabranch_domain::shard_state::CallId;
use anabranch_domain::{ShardId, Timestamp};
use anabranch_shard_api::{Attempt, CallAttempt, PackedAppend};
use anabranch_store::LogError;
use anabranch_store::entry::{EntryBuilder, EntryPosition};

use super::call_lookups::LookupReply;
use super::calls::Place;
use super::error::Failure;
use super::reply::ControlReply;
use crate::values::types::LeaderId;

#[derive(Debug)]
pub(crate) enum Event {
    /// A retry wants to know what earlier attempts of its call have stored.
    Lookup {
        attempt: CallAttempt,
        reply: LookupReply,
    },
    /// Close or activate the shard.
    Control {
        command: Control,
        reply: ControlReply,
    },
    /// Another replica leads or may lead.
    LeadershipLost,
    /// The group has stopped or refused an entry. Results of the entries in flight will not arrive.
    Failed(Failure),
    /// The disk is stalled, so a start or a stop of the group will not end soon.
    DiskStalled,
    /// The shard has no leader, and this replica should campaign.
    Lead,
    /// The group runs. Contains the leader's state, or why this replica does not lead.
    Started(Result<LeaderState, LogError>),
    Stopped,
    /// The group has had nothing to do for a while.
    Idle,
    /// The shard is about to be deleted.
    Destroyed,
}

/// The state of the shard from which a new leader continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderState {
    /// Where the next entry is placed.
    pub(crate) entry_position: EntryPosition,
    /// The child shards, if the shard is closed.
    pub(crate) children: Vec<ShardId>,
    /// It holds only for this run of the group, and under this leadership.
    pub(crate) run: u64,
    pub(crate) leader: LeaderId,
    /// See [`Appended::leadership`](anabranch_shard_api::Appended::leadership). No decision depends on it.
    pub(crate) random: u64,
}

/// An append that is not in an entry yet.
#[derive(Debug)]
pub(crate) struct QueuedAppend {
    pub append: PackedAppend,
    /// The ordinal that the first record must get. `None`: any.
    pub first_ordinal: Option<u64>,
    pub ticket: Ticket,
}

impl QueuedAppend {
    pub(crate) fn call(&self) -> Option<CallId> {
        self.append.call.as_ref().map(|part| part.attempt.call)
    }

    /// What its records take in the log.
    pub(crate) fn bytes(&self) -> usize {
        self.append.records.bytes().len()
    }
}

/// Stands for one attempt of an append until it is answered.
#[derive(Debug)]
pub(crate) struct Ticket {
    pub place: Place,
    pub queued_at: Instant,
    /// `None` for replicated state.
    pub traffic: Option<Traffic>,
}

/// What an append means for the limits and the counters of its shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Traffic {
    pub records: u32,
    pub counted_bytes: u64,
    pub attempt: Attempt,
    /// Whether the load meter has counted it.
    pub is_measured: bool,
    /// By the clock of the limits.
    pub put_at: Timestamp,
}

/// Opens or closes a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Control {
    /// Refuse all further records.
    Close { epoch: u64, children: Vec<ShardId> },
    /// Accept records. None gets an arrival time before `floor`.
    Activate { epoch: u64, floor: Timestamp },
}

#[derive(Debug)]
pub(crate) enum Action {
    /// Propose an entry, and report its end or [`Event::Failed`].
    Propose(EntryBuilder),
    Lifecycle(Transition),
}

/// A change of the group that has to wait for the disk or for other pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transition {
    /// Start the group, because an event waits to be proposed. Ends with [`Event::Started`].
    Start,
    /// Stop the idle group to free its memory. Ends with [`Event::Stopped`].
    Stop,
    /// Stop the group after a failure, and reload its log before the next start. Ends with [`Event::Stopped`].
    StopFailed,
}
