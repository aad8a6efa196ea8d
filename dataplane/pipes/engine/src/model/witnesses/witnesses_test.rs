//! Witnesses against a log that loses its end, with any clock.

use anabranch_domain::Timestamp;
use serde_json::json;

use super::*;

fn copy(ordinal: usize, second: u64, leadership: i64) -> AcknowledgedCopy {
    let arrival = Timestamp::from_secs(second);
    AcknowledgedCopy {
        number: SequenceNumber::record(Timestamp::EPOCH, ShardId::FIRST, ordinal as u64, arrival),
        leadership,
        checksum: 0,
        source_arrival: None,
    }
}

fn ordinals(witnesses: &Witnesses) -> Vec<u64> {
    let all = witnesses.by_shard().concat();
    all.iter().map(|it| it.number.ordinal()).collect()
}

/// Other producers write to the shard too, and anything can happen between two lookups.
#[test]
fn a_witness_is_missing_exactly_if_a_copy_is() {
    let is_nightly = std::env::var_os("ANABRANCH_NIGHTLY").is_some();
    for seed in 0..if is_nightly { 1_000 } else { 200 } {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut witnesses = Witnesses::default();
        // Each record has a checksum of its own.
        let mut log = Vec::new();
        let mut copies = Vec::new();
        let mut known: Vec<Witness> = Vec::new();
        let mut second = 1;
        let mut leadership = 0;
        for checksum in 0..60 {
            match random.u8(..20) {
                0..5 => {
                    let next = copy(log.len(), second, leadership);
                    witnesses.acknowledged(AcknowledgedCopy { checksum, ..next });
                    log.push(checksum);
                    copies.push(checksum);
                }
                5..9 => log.push(checksum),
                9..11 => second = random.u64(1..4),
                11..13 => known = witnesses.by_shard().concat(),
                13..18 => {
                    if let Some(asked) = random
                        .choice(&known)
                        .filter(|it| log.contains(&it.checksum))
                    {
                        witnesses.found(*asked, &known, 0);
                    }
                }
                _ => {
                    log.truncate(log.len().saturating_sub(random.usize(..4)));
                    leadership += 1;
                }
            }
            let kept = witnesses.by_shard().concat();
            assert_eq!(
                kept.iter().all(|it| log.contains(&it.checksum)),
                copies.iter().all(|it| log.contains(it)),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn a_checked_shard_keeps_one_witness_for_a_day_and_no_import_relies_on_it_afterwards() {
    let mut witnesses = Witnesses::default();
    for copy in [copy(1, 2, 7), copy(0, 1, 7), copy(2, 2, 8)] {
        witnesses.acknowledged(copy);
    }
    assert_eq!(ordinals(&witnesses), [1, 2]);
    let mut expired = witnesses.clone();
    expired.expire(3_000);
    assert_eq!(expired.importable_since(), Some(63_000));

    let known = witnesses.by_shard().concat();
    for (now, left, since) in [
        (3_000, &[2][..], None),
        (3_000 + WATCH_MILLIS, &[], Some(63_000)),
    ] {
        for asked in &known {
            witnesses.found(*asked, &known, now);
        }
        assert_eq!(ordinals(&witnesses), left);
        assert_eq!(witnesses.importable_since(), since);
    }
}

#[test]
fn no_import_relies_on_a_copy_that_is_dated_long_before_its_original() {
    let mut witnesses = Witnesses::default();
    for (second, since) in [(500, None), (40, None), (39, Some(100_001))] {
        let source_arrival = Some(anabranch_wire::Timestamp(100_000));
        witnesses.acknowledged(AcknowledgedCopy {
            source_arrival,
            ..copy(0, second, 0)
        });
        assert_eq!(witnesses.importable_since(), since);
    }
}

#[test]
fn the_next_worker_has_the_witnesses_and_the_loss_unless_the_mirror_was_moved() {
    let entry = json!({
        "generation": 1,
        "stream": { "name": "orders", "created": 0 },
        "copies": [{ "number": copy(7, 9, 1).number, "leadership": 1, "checksum": 2 }],
        "importableSince": 4_000,
        "loss": { "cause": "MissingCopy", "foundAt": 5_000, "latestArrival": 6_000 },
    });
    let stored = || Witnesses::deserialize(&entry).ok();
    let mut witnesses = Witnesses::default();
    witnesses.resume(1, stored());
    let mut rewritten = entry.clone();
    rewritten["isSettled"] = json!(false);
    assert_eq!(json!(witnesses), rewritten);

    witnesses.acknowledged(copy(8, 10, 2));
    witnesses.resume(1, stored());
    assert_eq!(ordinals(&witnesses), [7, 8]);

    witnesses.resume(2, None);
    assert_eq!(witnesses.shard_count(), 0);
    assert_eq!(witnesses.loss(), None);
}
