use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::{ShardUid, Timestamp};

const SHARD: ShardUid = ShardUid::from_bits(7);

/// Entry `i` has the ordinals `2i` and `2i + 1`, and arrived in second `i + 1`.
fn chunk(first_index: u64, end_index: u64) -> ChunkName {
    ChunkName {
        shard: SHARD,
        end_index,
        first_index,
        first_ordinal: first_index.saturating_mul(2),
        next_ordinal: end_index.saturating_mul(2),
        previous_time: Timestamp::from_secs(first_index),
        last_time: Timestamp::from_secs(end_index),
        last_checksum: 0xabc,
        bytes: 4_096,
        checksum: 1,
    }
}

#[test]
fn a_name_has_its_golden_text() {
    let golden = "shards/00000000000000000000000000000007/000000001/234/5678-10-20-2468acf0-3e80-471c71c4c0-00000abc-1000-00000001";
    assert_eq!(chunk(16, 0x1234_5678).to_string(), golden);
    assert_eq!(golden.parse(), Ok(chunk(16, 0x1234_5678)));
    for other in [format!("{golden}-1"), golden.replace("-10-", "-010-")] {
        assert_eq!(other.parse::<ChunkName>(), Err(InvalidChunkName));
    }
}

#[test]
fn overlaps_cover_and_gaps_do_not() {
    let chunks = [chunk(0, 5), chunk(7, 8), chunk(3, 9), chunk(10, 12)];
    let ends = [0, 4, 9, 10, 12].map(|from| covered_end(&chunks, from));
    assert_eq!(ends, [9, 9, 9, 12, 12]);
}

fn first_unexpired(chunks: &[ChunkName], before: u64) -> u64 {
    let range = ColdRange {
        start_index: 0,
        expired_before: Timestamp::from_secs(before),
        newest: Timestamp::from_secs(100),
    };
    let mut scan = ExpiryScan::new(range, range.newest);
    let _ = chunks.iter().all(|it| scan.pass_chunk(it));
    scan.start_index
}

#[test]
fn a_missing_chunk_is_passed_only_when_it_has_expired() {
    let chunks = [chunk(0, 10), chunk(20, 30)];
    let starts = [10, 11, 20, 21, 31].map(|before| first_unexpired(&chunks, before));
    assert_eq!(starts, [0, 10, 10, 20, 30]);
}

#[test]
fn a_wrong_time_expires_nothing_before_it_and_keeps_nothing_after_it() {
    let with_time = |secs| {
        let mut chunks = [chunk(0, 10), chunk(10, 20), chunk(20, 30)];
        chunks[1].last_time = Timestamp::from_secs(secs);
        chunks[2].previous_time = Timestamp::from_secs(secs);
        chunks
    };
    assert_eq!(first_unexpired(&with_time(1), 5), 0);
    assert_eq!(first_unexpired(&with_time(9_999), 25), 10);
    assert_eq!(first_unexpired(&with_time(9_999), 31), 30);
}

/// The result, and the number of listings.
fn search(chunks: &[ChunkName], end: u64, target: Target, page: usize) -> (u64, u32) {
    let end_value = match target {
        Target::Ordinal(_) => end * 2,
        Target::Time(_) => end * 1_000,
    };
    let mut search = Search::new(target, 0..end, end_value);
    let mut listings = 0;
    while let Some(from) = search.next_listing() {
        let rest = &chunks[chunks.partition_point(|it| it.end_index <= from)..];
        search.take(from, &rest[..rest.len().min(page)]);
        listings += 1;
    }
    (search.found(), listings)
}

#[test]
fn a_search_in_a_million_chunks_takes_two_listings() {
    let chunks: Vec<_> = (0..1_000_000).map(|n| chunk(n * 10, n * 10 + 10)).collect();
    for index in [7_777, 4_321_005, 9_999_999] {
        let time = Target::Time(Timestamp::from_secs(index + 1));
        for target in [Target::Ordinal(index * 2), time] {
            let found = search(&chunks, 10_000_000, target, 256);
            assert_eq!(found, (index / 10 * 10, 2), "{target:?}");
        }
    }
}

#[test]
fn uploads_and_trims_wait_for_size_age_or_low_space() {
    let policy = |hours, space| TierPolicy {
        local_retention: Duration::from_hours(hours),
        space,
        now: Timestamp::from_secs(1_000_000),
        chunk_bytes: CHUNK_BYTES,
    };
    let day = policy(24, Space::Enough);
    let hour = policy(1, Space::Enough);
    let low = policy(24, Space::Low);
    let ago = |secs: u64| Timestamp::from_secs(1_000_000 - secs);
    let waiting = |records, bytes, secs, is_closed| Waiting {
        records,
        bytes,
        since: ago(secs),
        is_closed,
    };
    for (waiting, expected) in [
        (waiting(1, 100, 59, false), [false, false, false]),
        (waiting(1, 100, 60, false), [false, false, true]),
        (waiting(1, 100, 3_600, false), [false, true, true]),
        (waiting(1, 100, 21_600, false), [true; 3]),
        (waiting(1, CHUNK_BYTES, 0, false), [true; 3]),
        (waiting(1, 100, 0, true), [true; 3]),
        (waiting(0, 100, 99_999, true), [false; 3]),
    ] {
        let due = [day, hour, low].map(|it| it.is_upload_due(&waiting));
        assert_eq!(due, expected, "{waiting:?}");
    }
    let trims = |secs| [day, hour, low].map(|it| it.is_trim_due(ago(secs), ago(0)));
    assert_eq!(trims(59), [false; 3]);
    assert_eq!(trims(60), [false, false, true]);
    assert_eq!(trims(3_600), [false, true, true]);
    assert!(!policy(0, Space::Low).is_trim_due(ago(59), ago(0)));
    assert_eq!(Space::of(69, 41, 10), Space::Enough);
    assert_eq!(Space::of(70, 40, 10), Space::Low);
}

proptest! {
    #[test]
    fn names_sort_by_their_end(one in 1..u64::MAX, shift in 0..64_u32, index: u64) {
        let (end, index) = ((one >> shift).max(1), index >> shift);
        let name = chunk(0, end).to_string();
        prop_assert_eq!(name.parse(), Ok(chunk(0, end)));
        prop_assert_eq!(name > ChunkName::after(SHARD, index), end > index);
        prop_assert!(name < ChunkName::after(SHARD, end) && name > ChunkName::after(SHARD, end - 1));
    }

    #[test]
    fn a_search_never_passes_its_target_and_finds_a_chunk_that_exists(
        lengths in prop::collection::vec((1..50_u64, prop::bool::weighted(0.9)), 1..200),
        at in any::<prop::sample::Index>(),
        page in 1..9_usize,
    ) {
        let (mut chunks, mut end) = (Vec::new(), 0);
        for (length, exists) in lengths {
            chunks.extend(exists.then(|| chunk(end, end + length)));
            end += length;
        }
        let index = at.index(usize::try_from(end).expect("small")) as u64;
        for target in [Target::Ordinal(index * 2 + 1), Target::Time(Timestamp::from_secs(index + 1))] {
            let (found, listings) = search(&chunks, end, target, page);
            prop_assert!(found <= index && listings < 50);
            if let Some(chunk) = chunks.iter().find(|it| it.contains(index)) {
                prop_assert_eq!(found, chunk.first_index);
            }
        }
    }
}
