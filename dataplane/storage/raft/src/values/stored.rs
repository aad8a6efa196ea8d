//! Encodes the values that are stored for a group besides its log. Format 1: big-endian numbers, then a CRC-32C of
//! all bytes before it.
//!
//! ```text
//! vote      = 1 ‖ term u64 ‖ node u64 ‖ committed u8 ‖ crc
//! initial state = 1 ‖ phase u8 ‖ arrival floor u64 ‖ node u64 ‖ crc
//! purged, committed = 1 ‖ position ‖ crc                        position = term u64 ‖ leader u64 ‖ index u64
//! positions = 1 ‖ position … ‖ crc
//! snapshot  = 1 ‖ maybe ‖ next ordinal u64 ‖ last arrival u64 ‖ phase u8 ‖ epoch u64      maybe = 0 | 1 ‖ position
//!               ‖ maybe of the membership ‖ membership length u16 ‖ membership ‖ child index u32 … ‖ crc
//! ```
//!
//! A snapshot with a cold range has format 2: `2 ‖ start index u64 ‖ expired before u64 ‖ newest u64`, and then as format 1.
//!
//! The shard id is part of the checksum but not of the bytes, as in log entries.

use anabranch_domain::tiering::ColdRange;
use anabranch_domain::{InitialState, ShardId, ShardPhase, ShardUid, Timestamp};
use anabranch_store::LogError;
use anabranch_store::entry::Position;
use bytes::{Buf, BufMut};

use crate::values::members::StoredMembership;
use crate::values::membership_encoding::{decode_membership, encode_membership};
use crate::values::types::Vote;

const FORMAT: u8 = 1;
const COLD_SNAPSHOT_FORMAT: u8 = 2;

/// A stored value cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidValue {
    #[error("the {item} of shard {shard} is damaged")]
    Damaged { item: &'static str, shard: ShardUid },
    /// The checksum matches, so this is not damage: another release wrote the value.
    #[error(
        "the {item} of shard {shard} has format {found}, which this release does not read: start the release that wrote it"
    )]
    UnknownFormat {
        item: &'static str,
        shard: ShardUid,
        found: u8,
    },
}

fn with_checksum(shard: ShardUid, mut body: Vec<u8>) -> Vec<u8> {
    let crc = checksum(shard, &body);
    body.put_u32(crc);
    body
}

fn checksum(shard: ShardUid, body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&shard.to_bytes()), body)
}

/// Checks the format and the checksum of `bytes`, and returns the rest.
fn verified_body<'a>(
    item: &'static str,
    shard: ShardUid,
    bytes: &'a [u8],
) -> Result<&'a [u8], InvalidValue> {
    let body = bytes
        .split_last_chunk::<4>()
        .filter(|(body, crc)| checksum(shard, body) == u32::from_be_bytes(**crc));
    match body.and_then(|(body, _)| body.split_first()) {
        Some((&FORMAT, rest)) => Ok(rest),
        Some((&found, _)) => Err(InvalidValue::UnknownFormat { item, shard, found }),
        None => Err(InvalidValue::Damaged { item, shard }),
    }
}

fn put_position(bytes: &mut Vec<u8>, position: Position) {
    bytes.put_u64(position.term);
    bytes.put_u64(position.leader);
    bytes.put_u64(position.index);
}

fn get_position(bytes: &mut &[u8]) -> Option<Position> {
    let term = bytes.try_get_u64().ok()?;
    let leader = bytes.try_get_u64().ok()?;
    let index = bytes.try_get_u64().ok()?;
    Some(Position {
        term,
        leader,
        index,
    })
}

fn put_optional_position(bytes: &mut Vec<u8>, position: Option<Position>) {
    bytes.put_u8(u8::from(position.is_some()));
    if let Some(position) = position {
        put_position(bytes, position);
    }
}

/// The inverse of [`put_optional_position`]. `Err` if the bytes are invalid.
fn get_optional_position(bytes: &mut &[u8]) -> Result<Option<Position>, ()> {
    match bytes.try_get_u8() {
        Ok(0) => Ok(None),
        Ok(1) => get_position(bytes).map(Some).ok_or(()),
        _ => Err(()),
    }
}

pub(crate) fn encode_vote(shard: ShardUid, vote: &Vote) -> Vec<u8> {
    let mut body = vec![FORMAT];
    body.put_u64(vote.leader.term);
    body.put_u64(vote.leader.node);
    body.put_u8(u8::from(vote.is_committed));
    with_checksum(shard, body)
}

pub(crate) fn decode_vote(shard: ShardUid, bytes: &[u8]) -> Result<Vote, InvalidValue> {
    let bad = InvalidValue::Damaged {
        item: "vote",
        shard,
    };
    let body: &[u8; 17] = verified_body("vote", shard, bytes)?
        .try_into()
        .map_err(|_| bad.clone())?;
    let mut body = &body[..];
    let term = body.get_u64();
    let node = body.get_u64();
    let committed = body.get_u8();
    match committed {
        0 => Ok(Vote::new(term, node)),
        1 => Ok(Vote::new_committed(term, node)),
        _ => Err(bad),
    }
}

pub(crate) fn encode_initial_state(
    shard: ShardUid,
    initial_state: InitialState,
    node: u64,
) -> Vec<u8> {
    let mut body = vec![FORMAT, initial_state.phase.code()];
    body.put_u64(initial_state.arrival_floor.as_millis());
    body.put_u64(node);
    with_checksum(shard, body)
}

/// For the last trimmed entry and the commit index.
pub(crate) fn encode_position(shard: ShardUid, position: Position) -> Vec<u8> {
    encode_positions(shard, &[position])
}

pub(crate) fn encode_positions(shard: ShardUid, positions: &[Position]) -> Vec<u8> {
    let mut body = vec![FORMAT];
    for position in positions {
        put_position(&mut body, *position);
    }
    with_checksum(shard, body)
}

/// `None` if the value is damaged or has another format.
pub(crate) fn decode_positions(shard: ShardUid, bytes: &[u8]) -> Option<Vec<Position>> {
    let mut body = verified_body("positions", shard, bytes).ok()?;
    Some(std::iter::from_fn(|| get_position(&mut body)).collect())
}

pub(crate) fn decode_position(
    item: &'static str,
    shard: ShardUid,
    bytes: &[u8],
) -> Result<Position, InvalidValue> {
    let mut body = verified_body(item, shard, bytes)?;
    let found = get_position(&mut body).filter(|_| body.is_empty());
    found.ok_or(InvalidValue::Damaged { item, shard })
}

/// The state machine at one log position: the snapshot for a lagging replica, and the starting point of recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardSnapshot {
    /// The last entry that it includes. `None` before the first entry is applied.
    pub position: Option<Position>,
    /// The ordinal of the next record.
    pub next_ordinal: u64,
    /// The arrival time of the last entry. Later records never have an earlier one.
    pub last_arrival: Timestamp,
    pub phase: ShardPhase,
    /// The epoch of the last close or activation.
    pub epoch: u64,
    /// The child shards, once the shard is closed.
    pub children: Vec<ShardId>,
    pub membership: StoredMembership,
    /// The entries before the log that the bucket serves.
    pub cold: Option<ColdRange>,
}

impl ShardSnapshot {
    /// The same bytes are stored on disk and sent to other replicas.
    pub fn encode(&self, shard: ShardUid) -> Vec<u8> {
        let mut body = vec![self.cold.map_or(FORMAT, |_| COLD_SNAPSHOT_FORMAT)];
        if let Some(cold) = self.cold {
            body.put_u64(cold.start_index);
            body.put_u64(cold.expired_before.as_millis());
            body.put_u64(cold.newest.as_millis());
        }
        put_optional_position(&mut body, self.position);
        body.put_u64(self.next_ordinal);
        body.put_u64(self.last_arrival.as_millis());
        body.put_u8(self.phase.code());
        body.put_u64(self.epoch);
        put_optional_position(&mut body, self.membership.position);
        let membership = encode_membership(&self.membership.members);
        body.put_u16(
            u16::try_from(membership.len()).expect("a handful of voters is a few hundred bytes"),
        );
        body.put_slice(&membership);
        for child in &self.children {
            body.put_u32(child.index());
        }
        with_checksum(shard, body)
    }

    pub fn decode(shard: ShardUid, bytes: &[u8]) -> Result<Self, InvalidValue> {
        let parsed = match verified_body("snapshot", shard, bytes) {
            // `verified_body` knows only format 1, but it has already verified the checksum.
            Err(InvalidValue::UnknownFormat {
                found: COLD_SNAPSHOT_FORMAT,
                ..
            }) => Self::parse_with_cold_range(&bytes[1..bytes.len() - 4]),
            body => Self::parse(body?),
        };
        parsed.ok_or(InvalidValue::Damaged {
            item: "snapshot",
            shard,
        })
    }

    fn parse_with_cold_range(mut body: &[u8]) -> Option<Self> {
        let cold = Some(ColdRange {
            start_index: body.try_get_u64().ok()?,
            expired_before: Timestamp::from_millis(body.try_get_u64().ok()?),
            newest: Timestamp::from_millis(body.try_get_u64().ok()?),
        });
        Self::parse(body).map(|rest| Self { cold, ..rest })
    }

    fn parse(mut body: &[u8]) -> Option<Self> {
        let position = get_optional_position(&mut body).ok()?;
        let next_ordinal = body.try_get_u64().ok()?;
        let last_arrival = Timestamp::from_millis(body.try_get_u64().ok()?);
        let phase = ShardPhase::from_code(body.try_get_u8().ok()?)?;
        let epoch = body.try_get_u64().ok()?;
        let membership_position = get_optional_position(&mut body).ok()?;
        let membership_len = usize::from(body.try_get_u16().ok()?);
        let (membership, children) = body.split_at_checked(membership_len)?;
        let members = decode_membership(membership)?;
        let (children, rest) = children.as_chunks::<4>();
        let child = |bytes: &[u8; 4]| ShardId::new(u32::from_be_bytes(*bytes)).ok();
        let children = children
            .iter()
            .map(child)
            .collect::<Option<Vec<_>>>()
            .filter(|_| rest.is_empty())?;
        let membership = StoredMembership {
            position: membership_position,
            members,
        };
        Some(Self {
            position,
            next_ordinal,
            last_arrival,
            phase,
            epoch,
            children,
            membership,
            cold: None,
        })
    }
}

impl From<InvalidValue> for LogError {
    fn from(invalid: InvalidValue) -> Self {
        Self::DamagedValue(invalid.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;
    use crate::golden_file::unchanged;
    use crate::values::members::{Host, Membership};

    const SHARD: ShardUid = ShardUid::from_bits(7);

    fn snapshot() -> ShardSnapshot {
        let voters = Membership::without_pods(&[&[3]], &[]);
        ShardSnapshot {
            position: Some(Position {
                term: 1,
                leader: 3,
                index: 9,
            }),
            next_ordinal: 77,
            last_arrival: Timestamp::from_millis(1_234),
            phase: ShardPhase::Closed,
            epoch: 5,
            children: [4, 5]
                .map(|index| ShardId::new(index).expect("in range"))
                .to_vec(),
            membership: StoredMembership {
                position: Some(Position {
                    term: 1,
                    leader: 3,
                    index: 0,
                }),
                members: voters,
            },
            cold: None,
        }
    }

    #[test]
    fn values_survive_encoding() {
        for vote in [Vote::new(4, 2), Vote::new_committed(1, 9)] {
            assert_eq!(decode_vote(SHARD, &encode_vote(SHARD, &vote)), Ok(vote));
        }
        let purged = Position {
            term: 2,
            leader: 1,
            index: 40,
        };
        assert_eq!(
            decode_position("purged", SHARD, &encode_position(SHARD, purged)),
            Ok(purged)
        );
        assert_eq!(
            ShardSnapshot::decode(SHARD, &snapshot().encode(SHARD)),
            Ok(snapshot())
        );
    }

    #[test]
    fn values_have_their_golden_bytes() {
        let vote = Vote::new_committed(4, 2);
        let golden = unchanged("vote", &encode_vote(SHARD, &vote));
        assert_eq!(decode_vote(SHARD, &golden), Ok(vote));
        let position = Position {
            term: 2,
            leader: 1,
            index: 40,
        };
        let golden = unchanged("position", &encode_position(SHARD, position));
        assert_eq!(decode_position("purged", SHARD, &golden), Ok(position));
        assert_eq!(decode_positions(SHARD, &golden), Some(vec![position]));
        let golden = unchanged("snapshot", &snapshot().encode(SHARD));
        assert_eq!(ShardSnapshot::decode(SHARD, &golden), Ok(snapshot()));
        let initial_state = InitialState {
            phase: ShardPhase::Open,
            arrival_floor: Timestamp::from_millis(1_234),
        };
        unchanged(
            "initial-state",
            &encode_initial_state(SHARD, initial_state, 3),
        );
    }

    #[test]
    fn memberships_have_their_golden_bytes() {
        let host = |node: u64| {
            (
                node,
                Host(Some(format!("pool-{node}").parse().expect("a name"))),
            )
        };
        let voters = vec![BTreeSet::from([1, 2]), BTreeSet::from([2, 3])];
        let joint = Membership::new(voters, BTreeMap::from([1, 2, 3, 9].map(host)));
        let single = Membership::without_pods(&[&[1]], &[]);
        for (name, membership) in [
            ("membership-joint", joint.expect("every voter has a host")),
            ("membership-single", single),
        ] {
            let golden = unchanged(name, &encode_membership(&membership));
            assert_eq!(decode_membership(&golden), Some(membership));
        }
    }

    #[test]
    fn a_newer_format_is_named() {
        let newer = with_checksum(SHARD, vec![2, 0, 0]);
        let unknown = |item| {
            Some(InvalidValue::UnknownFormat {
                item,
                shard: SHARD,
                found: 2,
            })
        };
        assert_eq!(decode_vote(SHARD, &newer).err(), unknown("vote"));
        assert_eq!(
            decode_position("purged", SHARD, &newer).err(),
            unknown("purged")
        );
        assert!(matches!(
            ShardSnapshot::decode(SHARD, &with_checksum(SHARD, vec![3, 0, 0])),
            Err(InvalidValue::UnknownFormat {
                item: "snapshot",
                found: 3,
                ..
            })
        ));
    }

    #[test]
    fn a_snapshot_with_a_cold_range_has_its_golden_bytes_and_is_not_of_format_1() {
        let cold = Some(ColdRange {
            start_index: 2,
            expired_before: Timestamp::from_millis(1_000),
            newest: Timestamp::from_millis(1_200),
        });
        let snapshot = ShardSnapshot { cold, ..snapshot() };
        let golden = unchanged("snapshot-cold", &snapshot.encode(SHARD));
        assert_eq!(ShardSnapshot::decode(SHARD, &golden), Ok(snapshot));
        assert!(verified_body("snapshot", SHARD, &golden).is_err());
    }

    #[test]
    fn a_value_of_another_shard_is_damaged() {
        let other = ShardUid::from_bits(8);
        assert!(ShardSnapshot::decode(other, &snapshot().encode(SHARD)).is_err());
        assert!(decode_vote(other, &encode_vote(SHARD, &Vote::new(1, 1))).is_err());
    }

    proptest! {
        #[test]
        fn changed_bytes_are_errors(at in 0_usize..60, flip in 1_u8..) {
            let mut bytes = snapshot().encode(SHARD);
            bytes[at] ^= flip;
            prop_assert!(ShardSnapshot::decode(SHARD, &bytes).is_err());
        }

        #[test]
        fn random_bytes_are_errors(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            prop_assert!(ShardSnapshot::decode(SHARD, &bytes).is_err());
            prop_assert!(decode_vote(SHARD, &bytes).is_err());
            prop_assert!(decode_position("purged", SHARD, &bytes).is_err());
        }
    }
}
