//! The messages between gateways and the state of a queue, in Protocol Buffers. [`Identity`] and [`Cursor`] are also stored.
//!
//! A tag is never reused. Times are milliseconds.

use anabranch_domain::catalog::{Queue, Stream};
use prost::{Enumeration, Message, Oneof};

use crate::marks;
pub use crate::marks::Mark;
use crate::path::Path;

/// The `operation` of each `StateRequest`.
pub const OPERATION: &str = "Queue";

/// An identifier of 128 bits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub struct Id {
    #[prost(fixed64, tag = 1)]
    high: u64,
    #[prost(fixed64, tag = 2)]
    low: u64,
}

impl From<u128> for Id {
    #[expect(clippy::cast_possible_truncation, reason = "takes the lower half")]
    fn from(bits: u128) -> Self {
        Self {
            high: (bits >> 64) as u64,
            low: bits as u64,
        }
    }
}

impl From<Id> for u128 {
    fn from(id: Id) -> Self {
        Self::from(id.high) << 64 | Self::from(id.low)
    }
}

/// One incarnation of a queue. The fields are those of [`Queue`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub struct Identity {
    #[prost(message, required, tag = 1)]
    pub id: Id,
    #[prost(message, required, tag = 2)]
    pub uid: Id,
    #[prost(message, required, tag = 3)]
    pub scope: Id,
    #[prost(message, required, tag = 4)]
    pub stream: Id,
}

impl Identity {
    pub fn of(stream: &Stream, queue: &Queue) -> Self {
        Self {
            id: queue.id.to_bits().into(),
            uid: queue.uid.to_bits().into(),
            scope: queue.scope.to_bits().into(),
            stream: stream.uid.to_bits().into(),
        }
    }
}

/// The delivery position of a queue in one shard. A shard without a stored cursor uses the default value.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Cursor {
    /// No record from this ordinal on has been delivered.
    #[prost(uint64, tag = 1)]
    pub next: u64,
    /// The shard is known to have the records before this ordinal. At least `next`.
    #[prost(uint64, tag = 2)]
    pub end: u64,
    /// The record before `end` arrived at this time or earlier. It stands in for a missing [`Self::end_mark`].
    #[prost(uint64, tag = 3)]
    pub arrival: u64,
    /// The number of rewinds. After one, an ordinal may belong to another record.
    #[prost(uint32, tag = 4)]
    pub epoch: u32,
    /// Whether `end` is final.
    #[prost(bool, tag = 5)]
    pub is_closed: bool,
    /// When the shard was found to have expired.
    #[prost(uint64, optional, tag = 6)]
    pub expired_at: Option<u64>,
    /// In ascending order, and none after `end`.
    #[prost(message, repeated, tag = 7)]
    pub marks: Vec<Mark>,
    /// The marks that the cursor has passed while they and all records before them were unreadable. Usually empty.
    #[prost(message, repeated, tag = 8)]
    pub unverified: Vec<Mark>,
}

impl Cursor {
    /// The mark at `end`. `None` for an *unmarked* cursor, which was stored without one.
    pub fn end_mark(&self) -> Option<Mark> {
        let newest = self.marks.last().copied().unwrap_or_default();
        (newest.end == self.end).then_some(newest)
    }

    /// The end of the newest mark.
    pub(crate) fn marked_end(&self) -> u64 {
        marks::end(&self.marks)
    }

    /// Moves `end` forward to `last`. `earlier` are other marks from the same log, in any order.
    pub fn extend_to(&mut self, last: Mark, earlier: impl IntoIterator<Item = Mark>) {
        let mut new: Vec<_> = earlier.into_iter().chain([last]).collect();
        new.sort_by_key(|mark| mark.end);
        for mark in new {
            marks::push(&mut self.marks, mark);
        }
        self.end = last.end;
    }

    /// Moves `end` in either direction, without knowing the record before it. Unless a mark is there, or that record has
    /// expired, the next check goes back to an earlier mark.
    pub fn move_end(&mut self, end: u64) {
        if self.end_mark().is_some() {
            marks::move_end(&mut self.marks, end);
        } else {
            self.marks.retain(|mark| mark.end <= end);
        }
        self.end = end;
    }

    /// Whether each record of the shard has been delivered.
    pub const fn is_drained(&self) -> bool {
        self.is_closed && self.next >= self.end
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Request {
    #[prost(message, required, tag = 1)]
    pub queue: Identity,
    #[prost(oneof = "Command", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11")]
    pub command: Option<Command>,
}

/// All commands except `Take` may be repeated.
#[derive(Clone, PartialEq, Oneof)]
pub enum Command {
    #[prost(message, tag = 2)]
    Open(Open),
    /// Changes nothing. See [`Command::describe`].
    #[prost(enumeration = "Detail", tag = 3)]
    Describe(i32),
    /// Deletes the state of the queue.
    #[prost(message, tag = 4)]
    Remove(()),
    #[prost(message, tag = 5)]
    Take(Take),
    #[prost(message, tag = 6)]
    Settle(Settle),
    /// Releases the records of the `Take` with this token, whose response was lost.
    #[prost(fixed64, tag = 7)]
    Abandon(u64),
    #[prost(message, tag = 8)]
    Trim(Trim),
    #[prost(message, tag = 9)]
    Rewind(Rewind),
    #[prost(message, tag = 10)]
    Retain(Retain),
    #[prost(message, tag = 11)]
    Move(Move),
}

impl Command {
    /// Asks for the state of the queue.
    pub fn describe(detail: Detail) -> Self {
        Self::Describe(detail.into())
    }

    /// What a `Describe` asks for. `None` for other commands.
    pub fn detail(&self) -> Option<Detail> {
        match self {
            Self::Describe(detail) => Some(Detail::try_from(*detail).unwrap_or(Detail::Cursors)),
            _ => None,
        }
    }
}

/// How much the response to a `Describe` contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Detail {
    /// Only what every response has.
    Counts = 0,
    /// Also the cursors of all shards.
    Cursors = 1,
}

/// Creates the state of a queue, with its first cursors.
#[derive(Clone, PartialEq, Message)]
pub struct Open {
    /// The queue's starting position in the stream, as a time.
    #[prost(uint64, tag = 1)]
    pub began: u64,
    /// When the queue or its stream was created, whichever is later. It orders incarnations.
    #[prost(uint64, tag = 2)]
    pub created: u64,
    #[prost(message, repeated, tag = 3)]
    pub cursors: Vec<ShardCursor>,
}

/// Puts visible records in flight.
#[derive(Clone, PartialEq, Message)]
pub struct Take {
    /// Whether to take dead letters.
    #[prost(bool, tag = 1)]
    pub is_dead: bool,
    #[prost(uint32, tag = 2)]
    pub limit: u32,
    /// The visibility timeout.
    #[prost(uint64, tag = 3)]
    pub visibility: u64,
    #[prost(uint32, optional, tag = 4)]
    pub max_receive_count: Option<u32>,
    /// Identifies this receive. It is random, and not zero.
    #[prost(fixed64, tag = 5)]
    pub token: u64,
    /// The shards from which to take new records. The state does not read the shards itself.
    #[prost(message, repeated, tag = 6)]
    pub watermarks: Vec<Watermark>,
}

impl Take {
    pub const fn path(&self) -> Path {
        if self.is_dead {
            Path::DeadLetter
        } else {
            Path::Normal
        }
    }
}

/// The high watermark of a shard, as a gateway has read it.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Watermark {
    #[prost(uint32, tag = 1)]
    pub shard: u32,
    /// The shard has the records before this ordinal.
    #[prost(uint64, tag = 2)]
    pub end: u64,
    /// When the last record arrived.
    #[prost(uint64, tag = 3)]
    pub arrival: u64,
    #[prost(bool, tag = 4)]
    pub is_closed: bool,
    /// The gateway has checked that the shard still has the records before this [`Cursor::end`]. It counts only without an
    /// `extension`.
    #[prost(uint64, tag = 5)]
    pub checked_end: u64,
    /// `None` if the cursor is unmarked, and the gateway has found no readable mark for it.
    #[prost(message, optional, tag = 6)]
    pub extension: Option<Extension>,
}

/// Marks that a gateway has found in the same log: `from` is that of a cursor, and `to` that of a watermark.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Extension {
    /// The epoch of the cursor.
    #[prost(uint32, tag = 1)]
    pub epoch: u32,
    #[prost(message, required, tag = 2)]
    pub from: Mark,
    #[prost(message, required, tag = 3)]
    pub to: Mark,
    /// The mark of the entry before `to`, if the cursor needs it.
    #[prost(message, optional, tag = 4)]
    pub before: Option<Mark>,
}

impl Watermark {
    /// Whether the watermark is known to continue the records that `cursor` has seen.
    pub fn continues(&self, cursor: &Cursor) -> bool {
        let Some(Extension { epoch, from, .. }) = self.extension else {
            return self.checked_end == cursor.end;
        };
        epoch == cursor.epoch
            && from.end == cursor.end
            && cursor.end_mark().is_none_or(|mark| mark == from)
    }
}

/// One delivery of a record.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Handle {
    #[prost(uint32, tag = 1)]
    pub shard: u32,
    #[prost(uint64, tag = 2)]
    pub ordinal: u64,
    /// The token of the `Take` that has delivered the record.
    #[prost(fixed64, tag = 3)]
    pub token: u64,
    /// Distinguishes the record from another record that has the same ordinal after a rewind.
    #[prost(uint64, tag = 4)]
    pub first_receive: u64,
    #[prost(bool, tag = 5)]
    pub is_dead: bool,
}

/// Ends or extends deliveries.
#[derive(Clone, PartialEq, Message)]
pub struct Settle {
    #[prost(message, repeated, tag = 1)]
    pub entries: Vec<Entry>,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Entry {
    #[prost(message, required, tag = 1)]
    pub handle: Handle,
    #[prost(enumeration = "Action", tag = 2)]
    pub action: i32,
    /// For `SetVisibility` and `Release`: the time until the record is visible.
    #[prost(uint64, tag = 3)]
    pub visible_in: u64,
    /// For `Release`: the record itself is the cause, so the delivery counts as a receive.
    #[prost(bool, tag = 4)]
    pub is_counted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Action {
    /// Undoes a delivery that has not reached its caller.
    Release = 0,
    Acknowledge = 1,
    Restore = 2,
    SetVisibility = 3,
}

/// The result of one [`Entry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Outcome {
    NotInFlight = 0,
    Done = 1,
    NotDeadLetter = 2,
    VisibilityTooLong = 3,
}

/// Forgets records that have expired.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Trim {
    #[prost(uint32, tag = 1)]
    pub shard: u32,
    /// The oldest record that is left. `None` if the whole shard has expired.
    #[prost(uint64, optional, tag = 2)]
    pub first: Option<u64>,
    /// The records before this ordinal were purged, and do not count as expired.
    #[prost(uint64, tag = 3)]
    pub purged_end: u64,
}

/// Forgets the records from `end` on, which the shard may have lost. Does nothing unless the cursor has this epoch.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Rewind {
    #[prost(uint32, tag = 1)]
    pub shard: u32,
    #[prost(uint32, tag = 2)]
    pub epoch: u32,
    #[prost(uint64, tag = 3)]
    pub end: u64,
    /// Replaces [`Cursor::unverified`], also if the cursor has not reached `end`.
    #[prost(message, optional, tag = 4)]
    pub unverified: Option<Marks>,
}

impl Rewind {
    /// The `end` of a command that only replaces the unverified marks.
    pub(crate) const KEEP_ALL: u64 = u64::MAX;
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Marks {
    #[prost(message, repeated, tag = 1)]
    pub marks: Vec<Mark>,
}

/// Passes the records before the given cursors, without counting them as expired. Dead letters among them stay, and restored
/// ones become dead letters again.
#[derive(Clone, PartialEq, Message)]
pub struct Move {
    /// As in [`Open`]: a closed cursor passes its whole shard.
    #[prost(message, repeated, tag = 1)]
    pub cursors: Vec<ShardCursor>,
    /// Whether all records after the cursors count as never delivered.
    #[prost(bool, tag = 2)]
    pub may_go_back: bool,
}

/// Names the queues of the catalog. The state of any other queue is removed after a day. [`Request::queue`] is ignored.
#[derive(Clone, PartialEq, Message)]
pub struct Retain {
    #[prost(message, repeated, tag = 1)]
    pub ids: Vec<Id>,
}

/// Whether the incarnation that a request names has a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Status {
    NotOpen = 0,
    Open = 1,
    /// A later incarnation has the state.
    Replaced = 2,
}

/// Describes the queue after the command. Only `status` is set unless the queue is open.
#[derive(Clone, PartialEq, Message)]
pub struct Response {
    #[prost(enumeration = "Status", tag = 1)]
    pub status: i32,
    #[prost(uint64, tag = 2)]
    pub began: u64,
    #[prost(message, required, tag = 3)]
    pub normal: Counts,
    #[prost(message, required, tag = 4)]
    pub dead: Counts,
    #[prost(uint64, tag = 5)]
    pub state_bytes: u64,
    /// The number of records that have expired before their acknowledgement.
    #[prost(uint64, tag = 6)]
    pub expired: u64,
    /// The cursors of the shards that the command concerns.
    #[prost(message, repeated, tag = 7)]
    pub cursors: Vec<ShardCursor>,
    #[prost(message, repeated, tag = 8)]
    pub taken: Vec<Taken>,
    /// One for each entry of a `Settle`.
    #[prost(enumeration = "Outcome", repeated, tag = 9)]
    pub outcomes: Vec<i32>,
    /// A `Trim` has done only a part of its work.
    #[prost(bool, tag = 10)]
    pub has_more: bool,
    /// The state is too large for new records.
    #[prost(bool, tag = 11)]
    pub is_full: bool,
    /// When `expired` last grew.
    #[prost(uint64, optional, tag = 12)]
    pub last_expiry: Option<u64>,
    /// The second in which a worker last received a record, since the last `Move`.
    #[prost(uint64, optional, tag = 13)]
    pub last_receive: Option<u64>,
    /// Changes with each `Move`.
    #[prost(uint64, tag = 14)]
    pub moves: u64,
}

impl Response {
    pub const fn counts(&self, path: Path) -> Counts {
        match path {
            Path::Normal => self.normal,
            Path::DeadLetter => self.dead,
        }
    }
}

/// The records before the cursors that are not acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Counts {
    #[prost(uint64, tag = 1)]
    pub visible: u64,
    #[prost(uint64, tag = 2)]
    pub in_flight: u64,
    /// The time until one of them is visible. `None` if there are none.
    #[prost(uint64, optional, tag = 3)]
    pub visible_in: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct ShardCursor {
    #[prost(uint32, tag = 1)]
    pub shard: u32,
    #[prost(message, required, tag = 2)]
    pub cursor: Cursor,
    /// The first record before the cursor that is not acknowledged. Only `Describe` sets it.
    #[prost(uint64, optional, tag = 3)]
    pub first_kept: Option<u64>,
    /// Like `first_kept`, without dead letters.
    #[prost(uint64, optional, tag = 4)]
    pub first_normal: Option<u64>,
}

/// A record that a `Take` has put in flight.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Taken {
    #[prost(message, required, tag = 1)]
    pub handle: Handle,
    #[prost(uint32, tag = 2)]
    pub receive_count: u32,
    /// The epoch of the shard's cursor.
    #[prost(uint32, tag = 3)]
    pub epoch: u32,
    /// When the record became a dead letter, if it is one and the time is known.
    #[prost(uint64, optional, tag = 4)]
    pub dead_since: Option<u64>,
}

pub(crate) fn millis(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
