//! Binary formats on disks, between pods and inside tokens.

use anabranch_domain::iterator::{Position, ShardIterator};
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{
    HashKey, HashKeyRange, SequenceNumber, ShardId, ShardUid, StreamUid, Timestamp,
};
use anabranch_fuzz::{fuzz, golden};
use anabranch_store::entry::{Activate, BatchView, Close, Entry, HEADER_LEN, KeyRing, tokens};
use anabranch_store::keys::{CatalogKey, LogKey, RaftKey};
use bytes::Bytes;

const NOW: Timestamp = Timestamp::from_millis(1_766_000_000_000);

fn of_store(prefix: &str, names: &[&str]) -> Vec<Vec<u8>> {
    let path = |name| format!("../../dataplane/storage/store/tests/golden/{prefix}-{name}.hex");
    names.iter().map(|name| golden(&path(name))).collect()
}

/// The inputs get the right length and checksums, as a writer with a bug would give them.
#[test]
fn fuzz_log_entries() {
    let examples = of_store(
        "entry",
        &["activate", "append", "append-sealed", "blank", "seal"],
    );
    let shard = ShardUid::from_bits(7);
    fuzz(examples, &[], |input| {
        let mut bytes = input.to_vec();
        let mut index = 0;
        if let Some((header, payload)) = bytes.split_first_chunk_mut::<HEADER_LEN>() {
            let length = u32::try_from(payload.len()).expect("short");
            header[4..8].fill(0);
            header[8..12].copy_from_slice(&crc32c::crc32c(payload).to_be_bytes());
            header[12..16].copy_from_slice(&length.to_be_bytes());
            let checksum = crc32c::crc32c_append(crc32c::crc32c(&shard.to_bytes()), header);
            header[4..8].copy_from_slice(&checksum.to_be_bytes());
            index = u64::from_be_bytes(header[32..40].try_into().expect("eight bytes"));
        }
        let bytes = Bytes::from(bytes);
        Entry::decode(LogKey { shard, index }, &bytes).map(|entry| {
            assert_eq!(entry.to_bytes(), bytes);
            let view = BatchView::open(&entry, &KeyRing::new());
            let records = view.and_then(|view| view.records().try_for_each(|it| it.map(drop)));
            let control = (
                Close::decode(&entry).is_ok(),
                Activate::decode(&entry).is_ok(),
            );
            (control, records, tokens(&entry).map(Iterator::count))
        })
    });
}

#[test]
fn fuzz_store_keys() {
    let names = [
        "catalog-consumer",
        "catalog-reshard",
        "catalog-shard",
        "catalog-stream",
        "log",
        "raft-vote",
    ];
    fuzz(of_store("key", &names), &[], |input| {
        (
            CatalogKey::decode(input),
            LogKey::decode(input),
            RaftKey::decode(input),
        )
    });
}

#[test]
fn fuzz_shard_iterators() {
    let number = SequenceNumber::starting(NOW, ShardId::FIRST);
    let positions = [
        Position::AfterSequence(number),
        Position::AtTimestamp(NOW),
        Position::Ordinal(7),
    ];
    let examples = positions.map(|position| {
        let iterator = ShardIterator {
            stream: "orders".parse().expect("a name"),
            stream_uid: StreamUid::from_bits(7),
            shard: ShardId::FIRST,
            position,
            issued_at: NOW,
            issuer: None,
        };
        iterator.encode()
    });
    fuzz(examples, &[], |input| {
        ShardIterator::decode(input).map(|iterator| {
            assert_eq!(
                ShardIterator::decode(&iterator.encode()).as_ref(),
                Ok(&iterator)
            );
            (iterator.check_age(NOW).is_ok(), iterator.position)
        })
    });
}

#[test]
fn fuzz_sequence_number_bytes() {
    let examples = [
        SequenceNumber::starting(NOW, ShardId::FIRST).to_bytes(),
        [0; 24],
    ];
    fuzz(examples, &[], |input| {
        let number = SequenceNumber::from_bytes(*input.first_chunk()?).ok()?;
        assert_eq!(
            SequenceNumber::from_bytes(number.to_bytes()).ok(),
            Some(number)
        );
        Some(())
    });
}

#[test]
fn fuzz_load_sketches() {
    let range = HashKeyRange::new(HashKey::new(0), HashKey::new(u128::MAX));
    let mut sketch = LoadSketch::new(range.expect("a range"), NOW);
    for key in [1, 1 << 100, u128::MAX] {
        sketch.add(HashKey::new(key), 2.0, NOW);
    }
    fuzz([sketch.encode()], &[], |input| {
        LoadSketch::decode(input).map(|sketch| {
            assert!(
                sketch
                    .cuts(4)
                    .iter()
                    .all(|&key| sketch.range().contains(key))
            );
            (
                sketch.is_informed(NOW),
                sketch.heavy_keys().len(),
                sketch.encode().len(),
            )
        })
    });
}
