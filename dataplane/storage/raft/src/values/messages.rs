//! Defines the requests and answers between replicas, and converts them to and from protobuf. It does no I/O.

use anabranch_domain::ShardUid;
use anabranch_store::entry::{Entry, EntryKind, Envelope, HEADER_LEN, Position};
use anabranch_store::keys::LogKey;
use bytes::Bytes;
use smallvec::SmallVec;

use crate::ShardSnapshot;
use crate::values::leader_history::LeaderHistory;
use crate::values::members::Membership;
use crate::values::membership_encoding::decode_membership;
use crate::values::proto as pb;
use crate::values::proto::appended::Outcome;
use crate::values::proto::entry::Payload as PbPayload;
use crate::values::proto::request::Call;
use crate::values::types::{LeaderId, Vote, end_of};

/// Names the invalid field of a received message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed message: {0}")]
pub(crate) struct Malformed(pub(super) &'static str);

/// A request to the replica `to` of `shard`. The connection sets its ID.
pub(crate) fn request(shard: ShardUid, to: u64, call: Call) -> pb::Request {
    pb::Request {
        id: 0,
        shard: shard.to_bytes().to_vec().into(),
        to,
        call: Some(call),
    }
}

pub(crate) fn shard_from_proto(shard: &[u8]) -> Result<ShardUid, Malformed> {
    let bytes = shard.try_into().map_err(|_| Malformed("shard"))?;
    Ok(ShardUid::from_bytes(bytes))
}

pub(crate) fn stored_to_proto(entry: &Entry) -> pb::Stored {
    pb::Stored {
        header: entry.header().to_vec().into(),
        payload: entry.payload().clone(),
    }
}

pub(crate) fn vote_to_proto(vote: Vote) -> pb::Vote {
    pb::Vote {
        term: vote.leader.term,
        node: vote.leader.node,
        is_committed: vote.is_committed,
    }
}

pub(crate) fn vote_from_proto(vote: Option<pb::Vote>) -> Result<Vote, Malformed> {
    let vote = vote.ok_or(Malformed("vote"))?;
    Ok(Vote {
        is_committed: vote.is_committed,
        ..Vote::new(vote.term, vote.node)
    })
}

pub(crate) fn position_to_proto(at: Position) -> pb::LogId {
    pb::LogId {
        term: at.term,
        leader: at.leader,
        index: at.index,
    }
}

pub(crate) fn position_from_proto(at: pb::LogId) -> Position {
    Position {
        term: at.term,
        leader: at.leader,
        index: at.index,
    }
}

/// Entries from a leader. They are consecutive, and start right after `previous`.
#[derive(Debug)]
pub(crate) struct AppendEntries {
    pub leader: LeaderId,
    pub previous: Option<Position>,
    pub entries: SmallVec<[SentEntry; 1]>,
    pub committed: Option<Position>,
    /// See [`crate::values::shard_start`].
    pub shard_start: u64,
}

#[derive(Debug)]
pub(crate) struct SentEntry {
    pub position: Position,
    pub payload: Payload,
}

/// The receiver makes the header of a blank entry or a membership itself.
#[derive(Debug)]
pub(crate) enum Payload {
    Blank,
    Membership(Membership),
    /// With its encoded form, which memory and disk share.
    Stored(Entry, Bytes),
}

/// A request without entries yet.
pub(crate) fn append_to_proto(
    leader: LeaderId,
    previous: Option<Position>,
    committed: Option<Position>,
) -> pb::AppendEntries {
    pb::AppendEntries {
        vote: Some(vote_to_proto(Vote::for_leader(leader))),
        previous: previous.map(position_to_proto),
        entries: Vec::new(),
        committed: committed.map(position_to_proto),
        created_ms: None,
        shard_start: 0,
    }
}

pub(crate) fn add_entry(request: &mut pb::AppendEntries, entry: &Entry) {
    let envelope = entry.envelope();
    if envelope.position.index == 0 {
        // Send the creation time, because the first entry's header is not sent and a joining replica's catalog may give another
        // time.
        request.created_ms = Some(envelope.time.as_millis());
    }
    request.entries.push(pb::Entry {
        at: Some(position_to_proto(envelope.position)),
        payload: Some(match envelope.kind {
            EntryKind::Blank => PbPayload::Blank(true),
            EntryKind::Membership => PbPayload::Membership(entry.payload().clone()),
            EntryKind::Append | EntryKind::Close | EntryKind::Activate => {
                PbPayload::Stored(stored_to_proto(entry))
            }
        }),
    });
}

impl AppendEntries {
    /// The header of the last entry before the index `end` that has one.
    pub(crate) fn last_header_before(&self, end: u64) -> Option<Envelope> {
        let entries = self.entries.iter();
        let before = entries.take_while(|entry| entry.position.index < end);
        let headers = before.filter_map(|entry| match &entry.payload {
            Payload::Stored(stored, _) => Some(*stored.envelope()),
            Payload::Blank | Payload::Membership(_) => None,
        });
        headers.last()
    }

    pub(crate) fn from_proto(
        shard: ShardUid,
        request: pb::AppendEntries,
    ) -> Result<Self, Malformed> {
        let previous = request.previous.map(position_from_proto);
        let entries: SmallVec<[SentEntry; 1]> = request
            .entries
            .into_iter()
            .map(|entry| entry_from_proto(shard, entry))
            .collect::<Result<_, _>>()?;
        // The library does not check this, and a gap in the log would never be noticed.
        let mut expected = (end_of(previous)..).zip(&entries);
        if !expected.all(|(index, entry)| entry.position.index == index) {
            return Err(Malformed("a gap between the entries"));
        }
        Ok(Self {
            leader: vote_from_proto(request.vote)?.leader,
            previous,
            entries,
            committed: request.committed.map(position_from_proto),
            shard_start: request.shard_start,
        })
    }
}

/// Verifies the checksums of the entry, as after a read from disk.
fn entry_from_proto(shard: ShardUid, entry: pb::Entry) -> Result<SentEntry, Malformed> {
    let position = position_from_proto(entry.at.ok_or(Malformed("entry.at"))?);
    let payload = match entry.payload.ok_or(Malformed("entry.payload"))? {
        PbPayload::Blank(_) => Payload::Blank,
        PbPayload::Membership(bytes) => {
            let membership = decode_membership(&bytes);
            Payload::Membership(membership.ok_or(Malformed("entry.membership"))?)
        }
        PbPayload::Stored(stored) => {
            if stored.header.len() != HEADER_LEN {
                return Err(Malformed("entry.header"));
            }
            let key = LogKey::new(shard, position.index);
            let stored = Entry::from_parts(key, &stored.header, stored.payload)
                .map_err(|_| Malformed("entry: checksum mismatch"))?;
            if stored.envelope().position != position {
                return Err(Malformed("entry: position mismatch"));
            }
            // With this copy, the message can be freed.
            let bytes = stored.to_bytes();
            Payload::Stored(stored.with_bytes(&bytes), bytes)
        }
    };
    Ok(SentEntry { position, payload })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Appended {
    Done,
    /// The log lacks the previous entry. At most this many of its entries are the leader's.
    Conflict(u64),
    HigherVote(Vote),
}

/// Whether a follower has served a read since its process started. Only then does anybody wait for its commit index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readers {
    Some,
    None,
}

impl Readers {
    pub(crate) fn if_any(has_readers: bool) -> Self {
        if has_readers { Self::Some } else { Self::None }
    }
}

impl Appended {
    pub(crate) fn to_proto(self, readers: Readers, has_room: bool) -> pb::Appended {
        let (outcome, vote, common_entries_max) = match self {
            Self::Done => (Outcome::Done, None, None),
            Self::Conflict(common) => (Outcome::Conflict, None, Some(common)),
            Self::HigherVote(vote) => (Outcome::HigherVote, Some(vote_to_proto(vote)), None),
        };
        pb::Appended {
            outcome: outcome.into(),
            matching: None,
            vote,
            common_entries_max,
            has_no_readers: readers == Readers::None,
            has_no_room: !has_room,
            takes_lists: true,
        }
    }

    pub(crate) fn from_proto(answer: &pb::Appended) -> Result<Self, Malformed> {
        match Outcome::try_from(answer.outcome) {
            Ok(Outcome::Done) => Ok(Self::Done),
            Ok(Outcome::Conflict) => {
                let common = answer.common_entries_max;
                common
                    .map(Self::Conflict)
                    .ok_or(Malformed("common_entries_max"))
            }
            Ok(Outcome::HigherVote) => vote_from_proto(answer.vote).map(Self::HigherVote),
            Ok(Outcome::Partial) | Err(_) => Err(Malformed("outcome")),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestVote {
    pub vote: Vote,
    pub last: Option<Position>,
    /// Whether the leader asked for this election.
    pub is_transfer: bool,
}

impl RequestVote {
    pub(crate) fn to_proto(self) -> pb::RequestVote {
        pb::RequestVote {
            vote: Some(vote_to_proto(self.vote)),
            last: self.last.map(position_to_proto),
            is_transfer: self.is_transfer,
            is_pre_vote: false,
        }
    }

    pub(crate) fn from_proto(request: pb::RequestVote) -> Result<Self, Malformed> {
        Ok(Self {
            vote: vote_from_proto(request.vote)?,
            last: request.last.map(position_from_proto),
            is_transfer: request.is_transfer,
        })
    }
}

pub(crate) fn pre_vote_to_proto(vote: Vote, last: Option<Position>) -> Call {
    Call::RequestVote(pb::RequestVote {
        vote: Some(vote_to_proto(vote)),
        last: last.map(position_to_proto),
        is_transfer: false,
        is_pre_vote: true,
    })
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Voted {
    pub vote: Vote,
    pub is_granted: bool,
    pub last: Option<Position>,
}

impl Voted {
    pub(crate) fn to_proto(self) -> pb::Voted {
        pb::Voted {
            vote: Some(vote_to_proto(self.vote)),
            is_granted: self.is_granted,
            last: self.last.map(position_to_proto),
            leader: String::new(),
            is_joining: false,
        }
    }

    pub(crate) fn from_proto(answer: &pb::Voted) -> Result<Self, Malformed> {
        Ok(Self {
            vote: vote_from_proto(answer.vote)?,
            is_granted: answer.is_granted,
            last: answer.last.map(position_from_proto),
        })
    }
}

pub(crate) fn confirm_to_proto(vote: Vote) -> Call {
    Call::ConfirmLeader(pb::ConfirmLeader {
        vote: Some(vote_to_proto(vote)),
    })
}

pub(crate) fn snapshot_to_proto(
    shard: ShardUid,
    vote: Vote,
    snapshot: &ShardSnapshot,
    history: &LeaderHistory,
) -> Call {
    let firsts = history.firsts().iter().copied();
    Call::InstallSnapshot(pb::InstallSnapshot {
        vote: Some(vote_to_proto(vote)),
        snapshot: snapshot.encode(shard).into(),
        leader_history: firsts.map(position_to_proto).collect(),
    })
}

/// What a leader sends in place of its trimmed entries.
#[derive(Debug)]
pub(crate) struct InstallSnapshot {
    pub leader: LeaderId,
    pub snapshot: ShardSnapshot,
    /// Ends at the position of the snapshot.
    pub history: LeaderHistory,
}

impl InstallSnapshot {
    pub(crate) fn from_proto(
        shard: ShardUid,
        request: pb::InstallSnapshot,
    ) -> Result<Self, Malformed> {
        let malformed = Malformed("snapshot");
        let snapshot = ShardSnapshot::decode(shard, &request.snapshot).map_err(|_| malformed)?;
        let last = snapshot.position.ok_or(malformed)?;
        let firsts = request.leader_history.into_iter().map(position_from_proto);
        Ok(Self {
            leader: vote_from_proto(request.vote)?.leader,
            snapshot,
            history: LeaderHistory::new(firsts.collect(), last),
        })
    }
}

/// The leader `from` asks the replica `to` to campaign, once it has the log through `last`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    pub from: Vote,
    pub to: u64,
    pub last: Option<Position>,
}

impl Transfer {
    pub(crate) fn to_proto(self) -> Call {
        Call::TransferLeader(pb::TransferLeader {
            from: Some(vote_to_proto(self.from)),
            to: self.to,
            last: self.last.map(position_to_proto),
        })
    }

    pub(crate) fn from_proto(request: pb::TransferLeader) -> Result<Self, Malformed> {
        Ok(Self {
            from: vote_from_proto(request.from)?,
            to: request.to,
            last: request.last.map(position_from_proto),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_with_a_gap_is_refused() {
        let leader = LeaderId { term: 1, node: 7 };
        for (previous, indexes, is_accepted) in [
            (None, &[][..], true),
            (None, &[0, 1], true),
            (Some(4), &[], true),
            (Some(4), &[5, 6, 7], true),
            (None, &[2, 3], false),
            (Some(4), &[6], false),
            (Some(4), &[5, 7], false),
            (Some(4), &[4, 5], false),
        ] {
            let entry = |index: &u64| pb::Entry {
                at: Some(position_to_proto(leader.at(*index))),
                payload: Some(PbPayload::Blank(true)),
            };
            let request = pb::AppendEntries {
                entries: indexes.iter().map(entry).collect(),
                ..append_to_proto(leader, previous.map(|index| leader.at(index)), None)
            };
            let decoded = AppendEntries::from_proto(ShardUid::from_bits(42), request);
            assert_eq!(decoded.is_ok(), is_accepted, "{previous:?} {indexes:?}");
        }
    }
}
