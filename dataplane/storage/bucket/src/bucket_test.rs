use std::time::Duration;

use anabranch_domain::tiering::ChunkName;
use anabranch_domain::{Record, ShardPhase, ShardUid, Timestamp};
use anabranch_store::entry::{BatchBuilder, Entry, EntryPosition, Position};
use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::golden_file::{golden, unchanged};

fn entry(shard: u128, index: u64, data: Vec<u8>) -> Entry {
    let shard = ShardUid::from_bits(shard);
    let mut batch = BatchBuilder::plain(0);
    let record = Record {
        partition_key: Some("key".into()),
        explicit_hash_key: None,
        data: data.into(),
    };
    batch.push(&record).expect("it fits");
    let place = EntryPosition {
        first_ordinal: index,
        time: Timestamp::from_secs(1_000 + index),
        phase: ShardPhase::Open,
        epoch: 0,
    };
    let position = Position {
        term: 1,
        leader: 2,
        index,
    };
    batch.finish(shard, place).place_as_entry(shard, position).0
}

fn noise(len: usize) -> Vec<u8> {
    let mut random = fastrand::Rng::with_seed(len as u64);
    (0..len).map(|_| random.u8(..)).collect()
}

#[test]
fn a_chunk_has_its_golden_bytes() {
    let entries = [entry(
        7,
        3,
        (0..=255)
            .chain((0..=255).rev())
            .chain((0..=127).map(|it| it * 2))
            .chain((0..=85).map(|it| it * 3))
            .collect(),
    )];
    let (name, bytes) = build_chunk(&entries, Some(Timestamp::from_secs(1_002)));
    let stored = unchanged("chunk", &bytes);
    unchanged("chunk-name", name.to_string().as_bytes());
    assert_eq!(decode_object("chunk", &stored).expect("read"), entries);
}

/// Another version of zstd may write other bytes.
#[test]
fn a_golden_tail_with_compressed_blocks_stays_readable() {
    let entries = [(7, 3), (7, 4), (8, 0), (7, 9)].map(|it| entry(it.0, it.1, vec![b'a'; 900]));
    let mut builder = ObjectBuilder::default();
    for entry in &entries {
        builder.push(entry, Some(5));
    }
    let stored = golden("tail", &builder.finish());
    assert!(stored.len() < 900);
    assert_eq!(decode_object("tail", &stored).expect("read"), entries);
    let blocks = Footer::of_object("tail", &stored).expect("read").blocks;
    let indexes: Vec<_> = blocks
        .iter()
        .map(|it| it.first_index..it.end_index)
        .collect();
    assert_eq!(indexes, [3..5, 0..1, 9..10]);
    let last = entries[1].envelope().checksum(blocks[0].shard);
    assert_eq!(blocks[0].previous_checksum, Some(5));
    assert_eq!(
        [blocks[0].last_checksum, blocks[1].last_checksum],
        [last, 0]
    );
}

#[test]
fn every_changed_byte_and_every_cut_is_found_and_another_version_is_named() {
    let (_, bytes) = build_chunk(&[entry(7, 0, noise(50)), entry(7, 1, vec![0; 50])], None);
    for at in 0..bytes.len() {
        let mut changed = bytes.to_vec();
        changed[at] ^= 3;
        let error = decode_object("x", &changed.into()).expect_err("damaged");
        let is_version = matches!(error, BucketError::UnknownVersion { version: 2, .. });
        assert_eq!(is_version, at == bytes.len() - 4, "{error}");
        assert!(decode_object("x", &bytes.slice(..at)).is_err());
        assert!(decode_object("x", &bytes.slice(at + 1..)).is_err());
    }
}

#[tokio::test]
async fn a_chunk_is_read_by_blocks_and_not_under_another_name() {
    let bucket = Bucket::over("memory", MemoryBackend::new());
    let entries: Vec<_> = (0..5)
        .map(|index| entry(7, index, noise(400_000)))
        .collect();
    let (chunk, bytes) = build_chunk(&entries, None);
    let name = chunk.to_string();
    bucket.put(&name, bytes.clone()).await.expect("put");
    let stranger = format!("{}notes.txt", ChunkName::folder(chunk.shard));
    bucket.put(&stranger, Bytes::new()).await.expect("put");
    assert_eq!(bucket.chunks(chunk.shard, 4, 2).await, Ok(vec![chunk]));
    assert_eq!(bucket.chunks(chunk.shard, 5, 2).await, Ok(vec![]));
    let blocks = bucket.chunk_footer(&chunk).await.expect("read").blocks;
    assert_eq!(blocks.len(), 3);
    let block = bucket.get_block(&name, &blocks[1]).await.expect("read");
    let copies: Result<Vec<_>, _> = block.copies_from(3).collect();
    assert_eq!(copies.expect("read"), entries[3..4]);
    let (other, _) = build_chunk(&entries[1..], None);
    bucket.put(&other.to_string(), bytes).await.expect("put");
    let error = bucket.get_chunk(&other).await.expect_err("another");
    assert!(matches!(error, BucketError::Damaged { .. }), "{error}");
}

#[tokio::test]
async fn a_chunk_that_is_set_aside_is_on_no_page_of_a_listing() {
    let root = tempfile::tempdir().expect("created");
    for bucket in [
        directory(root.path()),
        Bucket::over("", MemoryBackend::new()),
    ] {
        let mut all = Vec::new();
        for index in 0..8 {
            let (chunk, bytes) = build_chunk(&[entry(7, index, noise(9))], None);
            let is_lost = [0, 2, 3, 7].contains(&index);
            // The deletion of that one was interrupted.
            if index != 3 {
                bucket.put(&chunk.to_string(), bytes).await.expect("put");
            }
            if is_lost {
                let marker = format!("{chunk}.lost");
                assert_eq!(marker, chunk.lost_marker());
                bucket.put(&marker, Bytes::new()).await.expect("put");
            }
            all.push((chunk, is_lost));
        }
        for (from, max) in (0..8).flat_map(|from| (1..10).map(move |max| (from, max))) {
            let rest = all.iter().copied().filter(|it| it.0.end_index > from);
            let shard = all[0].0.shard;
            let objects = bucket.chunk_objects(shard, from, max).await;
            let object = |(name, is_set_aside)| ChunkObject { name, is_set_aside };
            assert_eq!(objects, Ok(rest.clone().take(max).map(object).collect()));
            let kept = rest.filter(|it| !it.1).map(|it| it.0).take(max);
            assert_eq!(bucket.chunks(shard, from, max).await, Ok(kept.collect()));
        }
    }
}

fn directory(path: &std::path::Path) -> Bucket {
    Bucket::open(&BucketConfig::new(&format!("file://{}", path.display()))).expect("opened")
}

#[tokio::test]
async fn a_directory_and_memory_behave_alike() {
    let root = tempfile::tempdir().expect("created");
    let names = ["a/b-c", "a/b/c", "a/b/d/e", "a/b0", "ab/c"];
    for bucket in [
        directory(root.path()),
        Bucket::over("", MemoryBackend::new()),
    ] {
        for name in names.iter().rev() {
            bucket.put(name, Bytes::from(*name)).await.expect("put");
        }
        let list = async |folder, after, max| -> Vec<String> {
            let listed = bucket.list(folder, after, max).await.expect("listed");
            listed.into_iter().map(|it| it.name).collect()
        };
        assert_eq!(list("", None, 9).await, names);
        assert_eq!(list("a/", Some("a/b/c"), 9).await, names[2..4]);
        assert_eq!(list("a/", None, 2).await, names[..2]);
        assert_eq!(list("x/", None, 2).await, [""; 0]);
        assert_eq!(bucket.get_range("a/b0", 1..3).await, Ok("/b".into()));
        let short = bucket.get_range("a/b0", 1..9).await;
        assert!(matches!(short, Err(BucketError::Damaged { .. })));
        for _ in 0..2 {
            bucket.delete("a/b/d/e").await.expect("deleted");
        }
        let gone = bucket.get("a/b/d/e").await;
        assert!(matches!(gone, Err(BucketError::Missing { .. })));
        assert_eq!(bucket.requests(Operation::Put), 5);
    }
}

#[tokio::test]
async fn a_directory_that_is_absent_is_neither_created_nor_empty() {
    let root = tempfile::tempdir().expect("created");
    let bucket = directory(&root.path().join("unmounted"));
    let put = bucket.put("a/b", Bytes::new()).await;
    assert!(matches!(put, Err(BucketError::NoSuchBucket(_))));
    let listed = bucket.list_all("a/").await;
    assert!(matches!(listed, Err(BucketError::NoSuchBucket(_))));
}

#[tokio::test]
async fn only_a_directory_with_the_claim_or_its_points_serves() {
    for (folders, serves) in [
        (&["owners/own"][..], true),
        (&["points/own/1", "owners/later"], true),
        (&["owners"], true),
        (&[], false),
        (&["."], false),
        (&["lost+found", "shards/1"], false),
        (&["points/own"], false),
        (&["owners/other", "points/other/1"], false),
    ] {
        let scratch = tempfile::tempdir().expect("created");
        let root = scratch.path().join("bucket");
        for folder in folders {
            let path: std::path::PathBuf = root.join(folder).components().collect();
            std::fs::create_dir_all(path).expect("created");
        }
        let bucket = directory(&root);
        bucket.backend().expect_claim("own");
        for result in [
            bucket.put("a/b", Bytes::new()).await,
            bucket.get("a/b").await.map(drop),
            bucket.list_all("a/").await.map(drop),
            bucket.delete("a/b").await,
        ] {
            let is_named = |it: &BucketError| it.to_string().contains("mounted over them");
            assert_eq!(
                result.as_ref().err().map(is_named),
                (!serves).then_some(true),
                "{folders:?}"
            );
        }
        assert_eq!(root.join("a").exists(), serves);
    }
}

#[tokio::test]
async fn a_writer_without_a_claim_notices_another_volume() {
    let scratch = tempfile::tempdir().expect("created");
    let root = scratch.path().join("bucket");
    std::fs::create_dir(&root).expect("created");
    let bucket = directory(&root);
    bucket.put("a/b", Bytes::new()).await.expect("put");
    std::fs::rename(&root, scratch.path().join("hidden")).expect("renamed");
    std::fs::create_dir_all(root.join("lost+found")).expect("created");
    let put = bucket.put("a/c", Bytes::new()).await;
    assert!(matches!(put, Err(BucketError::Unreachable(_))), "{put:?}");
}

#[tokio::test(start_paused = true)]
async fn a_request_without_a_response_ends() {
    let backend = MemoryBackend::new();
    backend.set_faults(Faults {
        delay: Duration::from_hours(1),
        ..Faults::default()
    });
    let listed = Bucket::over("", backend).list_all("").await;
    assert!(matches!(listed, Err(BucketError::Unreachable(_))));
}

#[test]
fn a_wrong_url_is_rejected_without_showing_it() {
    for url in [
        "bucket",
        "s3://",
        "s3://a:secret@b",
        "s3://b/../secret",
        "ftp://b",
        "file://secret/x",
    ] {
        let error = Bucket::open(&BucketConfig::new(url))
            .expect_err(url)
            .to_string();
        assert!(
            error.contains("must be s3://") && !error.contains("secret"),
            "{error}"
        );
    }
    let disabled = |name: &str| (name == "AWS_EC2_METADATA_DISABLED").then(|| "true".to_owned());
    let error = Bucket::open(&BucketConfig::new("s3://b").with_environment(disabled));
    assert!(
        error
            .expect_err("no keys")
            .to_string()
            .starts_with("no credentials")
    );
}

proptest! {
    #[test]
    fn any_bytes_before_a_trailer_are_an_error(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let object = [&bytes[..], b"\x01ANB"].concat();
        prop_assert!(decode_object("x", &object.into()).is_err());
    }
}
