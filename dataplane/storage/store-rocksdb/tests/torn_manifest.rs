//! Starts with a torn or damaged manifest of RocksDB. The log has everything that an incomplete flush loses.

use std::fs;
use std::path::{Path, PathBuf};

use anabranch_domain::ShardUid;
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, Store, StoreError, WriteSet};

use crate::support::{append, checksums, content, copy_dir, is_nightly, open, write};

/// The unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

fn manifest(dir: &Path) -> PathBuf {
    let current = fs::read_to_string(dir.join("rocks/CURRENT")).expect("the name of the manifest");
    dir.join("rocks").join(current.trim())
}

/// Opens a copy of `dir` with another manifest. Returns what is in it.
fn content_with(
    dir: &Path,
    manifest_bytes: &[u8],
) -> Result<Vec<(Family, Vec<u8>, bytes::Bytes)>, StoreError> {
    let copy = tempfile::tempdir().expect("a temporary directory");
    copy_dir(dir, copy.path());
    fs::write(manifest(copy.path()), manifest_bytes).expect("written");
    let before = checksums(copy.path());
    let opened = open(copy.path());
    assert!(
        opened.is_ok() || checksums(copy.path()) == before,
        "a refusal changes nothing"
    );
    content(&opened?)
}

#[test]
fn a_power_loss_during_a_flush_loses_nothing() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path()).expect("a new store");
    for index in 0..5 {
        append(&store, 1, index, b"value").expect("written");
        let mut set = WriteSet::new();
        set.put(Family::Raft, b"vote", index.to_string());
        set.put(Family::Catalog, b"stream", index.to_string());
        write(&store, set);
    }
    let expected = content(&store).expect("readable");
    let synced = fs::read(manifest(dir.path())).expect("a manifest").len();
    drop(store);
    let whole = fs::read(manifest(dir.path())).expect("a manifest");
    let sectors: Vec<_> = (synced / SECTOR_BYTES..whole.len().div_ceil(SECTOR_BYTES)).collect();
    assert!((2..8).contains(&sectors.len()), "{sectors:?}");
    for lost in 0..1_u32 << sectors.len() {
        let mut torn = whole.clone();
        for (number, sector) in sectors.iter().enumerate() {
            let start = (sector * SECTOR_BYTES).max(synced);
            let end = ((sector + 1) * SECTOR_BYTES).min(whole.len());
            if lost >> number & 1 == 1 {
                torn[start..end].fill(0);
            }
        }
        let found = content_with(dir.path(), &torn).expect("a torn manifest is not damage");
        assert!(found == expected, "without the sectors {lost:b}");
    }
    for len in (synced..whole.len()).step_by(if is_nightly() { 97 } else { 389 }) {
        let found =
            content_with(dir.path(), &whole[..len]).expect("a short manifest is not damage");
        assert!(found == expected, "with {len} bytes");
    }
}

#[test]
fn damage_to_a_manifest_is_refused_if_the_log_does_not_have_the_rest() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path()).expect("a new store");
    // Each shard has its own segments, so that segments between others are released.
    for round in 0..12 {
        for shard in 1..=2 {
            for index in round * 8..(round + 1) * 8 {
                append(&store, shard, index, &[7; 9_000]).expect("written");
            }
        }
        let mut set = WriteSet::new();
        let second = ShardUid::from_bits(2);
        set.delete_range(Family::Log, LogKey::between(second, 0, round * 8));
        set.put(Family::Raft, b"trimmed", round.to_string());
        write(&store, set);
        store.release().expect("released");
    }
    let expected = content(&store).expect("readable");
    drop(store);
    let whole = fs::read(manifest(dir.path())).expect("a manifest");
    let mut refused = 0;
    for at in (0..whole.len()).step_by(if is_nightly() { 331 } else { 1_327 }) {
        let mut damaged = whole.clone();
        damaged[at] ^= 1 << (at % 8);
        match content_with(dir.path(), &damaged) {
            Ok(found) => assert!(found == expected, "byte {at}"),
            Err(StoreError::NeedsRepair { .. }) => refused += 1,
            Err(error) => panic!("byte {at}: {error}"),
        }
    }
    assert!(refused > 0);
}
