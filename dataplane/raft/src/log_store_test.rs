//! A vote is granted only once it is on disk, and no async thread waits for the disk.

use std::pin::pin;
use std::sync::{Arc, mpsc};

use anabranch_store::entry::Position;
use anabranch_store::{DiskMode, FaultyStore};
use anabranch_store_rocksdb::{RocksOptions, RocksStore};
use futures_util::FutureExt as _;
use openraft::RaftLogReader as _;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};

use crate::conformance_test::build;
use crate::types::{LogEntry, Payload, Vote, log_id};

#[tokio::test]
async fn a_vote_is_saved_only_once_it_is_on_disk() {
    let disk = FaultyStore::new();
    let (mut log, _) = build(disk.clone()).await;
    let vote = Vote::new(3, 7);
    disk.set(DiskMode::Blocks);
    let mut saving = pin!(log.save_vote(&vote));
    assert!(
        saving.as_mut().now_or_never().is_none(),
        "after a crash now, the replica would vote twice in this term"
    );
    disk.release_blocked();
    saving.await.expect("the disk works");
    let (mut after_a_crash, _) = build(disk).await;
    let found = after_a_crash.read_vote().await.expect("the vote is intact");
    assert_eq!(found, Some(vote));
}

#[tokio::test]
async fn a_failed_write_does_not_change_the_vote() {
    let disk = FaultyStore::new();
    let (mut log, _) = build(disk.clone()).await;
    disk.set(DiskMode::FailsBeforeWrite);
    assert!(log.save_vote(&Vote::new(3, 7)).await.is_err());
    assert_eq!(log.read_vote().await.expect("nothing is damaged"), None);
}

#[test]
fn entries_for_a_lagging_follower_are_read_on_a_blocking_thread() {
    let dir = tempfile::tempdir().expect("a directory");
    let store =
        Arc::new(RocksStore::open(dir.path(), &RocksOptions::default()).expect("a new store"));
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().max_blocking_threads(1).build();
    runtime.expect("a runtime").block_on(async {
        let entries = (0..3).map(|index| LogEntry {
            log_id: log_id(Position {
                term: 1,
                leader: 1,
                index,
            }),
            payload: Payload::Blank,
        });
        let (mut log, _) = build(store.clone()).await;
        log.blocking_append(entries).await.expect("written");
        let (mut restarted, _) = build(store).await;
        let (release, released) = mpsc::channel::<()>();
        let busy = tokio::task::spawn_blocking(move || released.recv().is_err());
        let mut reading = pin!(restarted.limited_get_log_entries(0, 3));
        assert!(
            reading.as_mut().now_or_never().is_none(),
            "the only blocking thread is busy"
        );
        drop(release);
        assert!(busy.await.expect("no panic"));
        assert_eq!(reading.await.expect("readable").len(), 3);
    });
}
