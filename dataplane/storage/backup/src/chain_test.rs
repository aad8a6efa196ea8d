use anabranch_bucket::{Footer, ObjectBuilder};
use anabranch_domain::tiering::Rewind;
use anabranch_domain::{ShardPhase, ShardUid, Timestamp};
use anabranch_store::entry::{Entry, EntryBuilder, EntryPosition, Position};

use super::*;

const SHARD: ShardUid = ShardUid::from_bits(1);
/// From this index on, the logs of two terms differ.
const FORK: u64 = 4;

fn entry(term: u64, index: u64) -> Entry {
    let place = EntryPosition {
        first_ordinal: 0,
        time: Timestamp::EPOCH,
        phase: ShardPhase::Open,
        epoch: 0,
    };
    let position = Position {
        index,
        term: if index < FORK { 0 } else { term },
        leader: 0,
    };
    let builder = EntryBuilder::membership(place, b"");
    builder.place_as_entry(SHARD, position).0
}

fn checksum_before(term: u64, index: u64) -> Option<u32> {
    Some(
        entry(term, index.checked_sub(1)?)
            .envelope()
            .checksum(SHARD),
    )
}

/// Adds `tails`, the newest first, for the entries before 10 of term 1. Returns the tails that a restore uses, and the gap.
fn follow(
    chunked: Range<u64>,
    rewind_round: u64,
    tails: &[(u64, Range<u64>)],
) -> (Vec<usize>, Option<Range<u64>>) {
    let span = ShardEnd {
        end_index: 10,
        last_checksum: checksum_before(1, 10),
        rewind: Some(Rewind {
            round: rewind_round,
            start_index: 0,
        }),
        ..ShardEnd::default()
    };
    let mut chain = Chain::new(&span, [chunked].into_iter().collect(), Vec::new());
    let mut used = Vec::new();
    for (tail, (term, indexes)) in tails.iter().cloned().enumerate() {
        let mut builder = ObjectBuilder::default();
        for index in indexes {
            builder.push(&entry(term, index), checksum_before(term, index));
        }
        let block = Footer::of_object("", &builder.finish()).unwrap().blocks[0];
        let round = (tails.len() - tail) as u64;
        used.extend(chain.add(TailBlock { tail, round, block }));
    }
    let salvaged = chain.unlinked().iter().filter(|it| chain.is_salvaged(it));
    used.extend(salvaged.map(|it| it.tail));
    (used, chain.gap())
}

#[test]
fn tails_join_in_any_order_and_those_of_another_history_never() {
    let tails = [(2, 6..10), (1, 0..3), (1, 7..10), (2, 3..7), (1, 3..7)];
    assert_eq!(follow(0..0, 0, &tails), (vec![2, 4, 1], None));
    assert_eq!(follow(0..0, 0, &tails[..4]), (vec![2, 1], Some(3..7)));
    assert_eq!(follow(0..5, 0, &tails), (vec![2, 4], None));
}

#[test]
fn a_tail_fills_a_gap_before_a_chunk_unless_a_rewind_has_followed_it() {
    assert_eq!(follow(6..10, 1, &[(1, 0..8)]), (vec![0], None));
    assert_eq!(follow(6..10, 2, &[(2, 0..8)]), (vec![], Some(0..6)));
}
