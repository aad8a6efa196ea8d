//! Tests real rounds and restores around logs that lose entries: a stream's shard, and the internal one with its checkpoints.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anabranch_backup::owners::{self, Owner};
use anabranch_backup::{
    Backup, BackupError, BackupOptions, Claim, Installation, Inventory, Resources, restore,
};
use anabranch_bucket::{Faults, MemoryBackend, build_chunk};
use anabranch_domain::backup::{BackupStatus, FinishedSpans, RoundSpans, TailReport, TailRequest};
use anabranch_domain::catalog::{
    Account, Change, CreateStream, Shard, Snapshot, Stream, StreamBecameActive,
};
use anabranch_domain::names::TABLES_STREAM;
use anabranch_domain::quota::Limits;
use anabranch_domain::tiering::{Archive, ShardEnd};
use anabranch_domain::{ShardId, ShardUid, StreamName, StreamUid, Timestamp};
use anabranch_process::Clock as _;
use bytes::Bytes;

use super::TierTarget;
use super::tier_test::{DOWN, INITIAL_STATE, Server, TARGET};
use crate::Tiering;
use crate::tests::handle_test::{SHARD, World, all_texts, records};
use crate::{ShardHandle, upload_tail};

const STATE: ShardUid = ShardUid::from_bits(77);
/// The records that the old volumes have.
const COMMON: usize = 3;

/// Each record has a checkpoint with the same text.
type Texts = Vec<String>;

/// With whether a loss is accepted.
struct Site(Server, AtomicBool);

#[tonic::async_trait]
impl Installation for Site {
    fn snapshot(&self) -> Arc<Snapshot> {
        let id = "000000000000".parse();
        let region = "us-east-1".parse();
        let account = Account::new(id.expect("an account"), region.expect("a region"));
        let mut catalog = Snapshot::new(account, Limits::unlimited());
        for (name, shard) in [("orders", SHARD), (TABLES_STREAM, STATE)] {
            let name: StreamName = name.parse().expect("a name");
            let uid = StreamUid::from_bits(shard.to_bits());
            let create = CreateStream::new(name.clone(), uid, vec![shard]);
            for change in [
                Change::from(create),
                StreamBecameActive { name, uid }.into(),
            ] {
                let applied = catalog.apply(&change, Timestamp::from_secs(1));
                catalog = applied.expect("accepted").0;
            }
        }
        catalog.into()
    }

    async fn resources(&self) -> Result<Resources, String> {
        Ok(Resources::default())
    }

    async fn upload_tails(&self, _: &Snapshot, request: TailRequest) -> TailReport {
        let _ = [SHARD, STATE].map(|it| self.shard(it));
        upload_tail(&self.0.registry, "pod", &request).await
    }

    fn is_deleted(&self, _: StreamUid) -> bool {
        false
    }

    async fn is_loss_accepted(&self) -> bool {
        self.1.load(Ordering::Relaxed)
    }

    async fn end_acceptance(&self) {
        self.1.store(false, Ordering::Relaxed);
    }
}

impl Site {
    fn on(server: Server) -> Arc<Self> {
        Arc::new(Self(server, AtomicBool::new(false)))
    }

    fn accept_loss(&self) {
        self.1.store(true, Ordering::Relaxed);
    }

    fn shard(&self, uid: ShardUid) -> Arc<ShardHandle> {
        self.0.registry.shard(uid, INITIAL_STATE)
    }

    async fn put(&self, prefix: &str, count: usize) -> Texts {
        let texts: Texts = (0..count).map(|it| format!("{prefix} {it}")).collect();
        for text in &texts {
            self.0.world.pass_ms(1_000);
            for uid in [SHARD, STATE] {
                let appended = self.shard(uid).append(records(&[text])).await;
                appended.expect("it appends");
            }
        }
        texts
    }

    /// Lets all chunks become due, and runs the rounds of the pod.
    async fn tier(&self) {
        self.0.world.pass_ms(300_000);
        let state = TierTarget {
            shard: STATE,
            may_leave_volume: false,
            ..TARGET
        };
        for _ in 0..6 {
            let server = &self.0;
            let now = self.0.world.clock.now();
            let targets = [TARGET, state];
            server.tier().round(&server.registry, &targets, now).await;
            tokio::time::sleep(Duration::from_mins(1)).await;
        }
    }

    async fn point(self: &Arc<Self>) -> Result<Timestamp, BackupError> {
        self.point_of(Claim::first(1)).await
    }

    /// A round of a new operator. Returns its time, or why it has no complete point.
    async fn point_of(self: &Arc<Self>, claim: Claim) -> Result<Timestamp, BackupError> {
        let backup = self.operator(claim);
        backup.run_round().await.map(|()| self.0.world.clock.now())
    }

    /// The status after a round of an operator that follows one with `status`.
    async fn status_after(self: &Arc<Self>, status: &BackupStatus) -> BackupStatus {
        let backup = self.operator(Claim::first(1)).after(status);
        let _ = backup.run_round().await;
        backup.status().borrow().clone()
    }

    fn operator(self: &Arc<Self>, claim: Claim) -> Backup {
        self.0.world.pass_ms(1_000);
        let options = BackupOptions {
            interval: Duration::from_secs(10),
            window: Some(Duration::from_hours(24)),
            recovery_key: None,
            name: String::new(),
        };
        let bucket = self.0.tier().bucket().clone();
        let clock = self.0.world.clock.clone();
        Backup::new(bucket, claim, self.clone(), options, clock)
    }

    async fn restarted(self: Arc<Self>) -> Arc<Self> {
        let server = Arc::into_inner(self).expect("no round runs").0;
        Self::on(server.restarted().await)
    }

    async fn close(&self) {
        let closed = self.shard(SHARD).close(1, vec![ShardId::FIRST]).await;
        closed.expect("closed");
    }

    fn names(&self, folder: &str) -> Vec<String> {
        let names = self.0.backend.objects().into_keys();
        names.filter(|it| it.starts_with(folder)).collect()
    }

    /// The records and the checkpoints of a restore from a copy of the bucket.
    async fn restored(&self, to: Option<Timestamp>) -> Result<[Texts; 2], BackupError> {
        let copy = MemoryBackend::new();
        for (name, bytes) in self.0.backend.objects() {
            copy.insert(&name, bytes);
        }
        let new = Self::on(Server::on(World::new(), copy));
        let bucket = new.0.tier().bucket();
        let found = restore::find(bucket, to, None).await?;
        let survey = Inventory::of(bucket, &found.point).await?;
        // Also with `--allow-missing`, which skips the check.
        restore::tails_to_chunks(bucket, &found.point, &survey, &|_| ()).await?;
        survey.check(&found.snapshot)?;
        let mut both = [Texts::new(), Texts::new()];
        for (uid, texts) in [SHARD, STATE].into_iter().zip(&mut both) {
            let end = &found.point.shards[&uid];
            let adopted = Tiering::of(&new.0.registry).adopt_archived(uid, INITIAL_STATE, end);
            adopted.await.expect("adopted");
            *texts = all_texts(&new.shard(uid)).await;
        }
        Ok(both)
    }
}

/// An installation that is about to lose entries, and a copy of its volumes from the time of its first point.
struct Fork {
    lost: Arc<Site>,
    old: Arc<Site>,
    common: (Timestamp, Texts),
}

impl Fork {
    async fn new() -> Self {
        let backend = MemoryBackend::new();
        let [lost, old] = [(); 2].map(|()| Site::on(Server::on(World::new(), backend.clone())));
        let texts = lost.put("common", COMMON).await;
        old.put("common", COMMON).await;
        old.0.world.pass_ms(3_600_000);
        let common = (lost.point().await.expect("complete"), texts);
        Self { lost, old, common }
    }

    /// Two more points. Returns the time and the records of the last.
    async fn go_on(&self, has_chunks: bool) -> (Timestamp, Texts) {
        let mut texts = self.common.1.clone();
        texts.extend(self.lost.put("lost", 2).await);
        if has_chunks {
            self.lost.tier().await;
        }
        self.lost.point().await.expect("complete");
        texts.extend(self.lost.put("lost later", 2).await);
        (self.lost.point().await.expect("complete"), texts)
    }
}

fn with_archive(catalog: &Snapshot, archive: Option<Archive>) -> Snapshot {
    let mut stream = Stream::clone(&catalog.streams["orders"]);
    let mut shard = Shard::clone(&stream.shards[&ShardId::FIRST]);
    shard.archive = Some(archive.expect("an archive"));
    stream.shards.insert(shard.id, shard.into());
    catalog.with_stream(stream).expect("valid")
}

fn both(texts: &Texts) -> [Texts; 2] {
    [texts.clone(), texts.clone()]
}

#[tokio::test(start_paused = true)]
async fn old_volumes_that_start_by_mistake_destroy_nothing_also_with_an_outage_and_a_restart() {
    for (has_chunks, new) in [(false, 0), (false, 2), (false, 4), (false, 9), (true, 9)] {
        let fork = Fork::new().await;
        let (time, good) = fork.go_on(has_chunks).await;
        let mut old = fork.old;
        let chunks = fork.lost.names("shards/");
        old.0.backend.set_faults(DOWN);
        old.put("new", new).await;
        old.tier().await;
        old.point().await.expect_err("the bucket is down");
        old = old.restarted().await;
        old.0.backend.set_faults(Faults::default());
        // The operator is still down.
        old.tier().await;
        assert_eq!(old.names("shards/"), chunks, "{has_chunks} {new}");
        let refused = old.shard(SHARD).append(records(&["late"])).await;
        refused.expect_err("the pod has read the newest point");
        for _ in 0..3 {
            old.point().await.expect_err("partial");
            old.tier().await;
            old = old.restarted().await;
        }
        assert_eq!(old.names("shards/"), chunks);
        for to in [None, Some(time)] {
            assert_eq!(old.restored(to).await.expect("restored"), both(&good));
        }
    }
}

/// A forced recovery closes the shard at once, and a split after a rollback does so later.
#[tokio::test(start_paused = true)]
async fn after_an_accepted_loss_the_backup_continues_and_no_point_mixes_two_histories() {
    for (has_chunks, new) in [(false, 0), (false, 2), (false, 9), (true, 0), (true, 4)] {
        let fork = Fork::new().await;
        let (time, good) = fork.go_on(has_chunks).await;
        let old = &fork.old;
        let chunks = fork.lost.names("shards/");
        let kept = [fork.common.1.clone(), old.put("new", new).await].concat();
        old.close().await;
        old.tier().await;
        for _ in 0..3 {
            let error = old.point().await.expect_err("a close accepts nothing");
            assert!(error.to_string().contains("accept the loss"), "{error}");
            old.tier().await;
        }
        assert_eq!(old.names("shards/"), chunks);
        assert_eq!(old.restored(None).await.expect("restored"), both(&good));
        old.accept_loss();
        old.point().await.expect("complete");
        assert!(!old.is_loss_accepted().await, "it covers no later loss");
        old.tier().await;
        assert_eq!(old.0.problems(), "");
        assert_eq!(old.restored(None).await.expect("restored"), both(&kept));

        let newest = old.names("points/").pop().expect("a point");
        old.0
            .backend
            .insert(&newest, Bytes::from_static(b"damaged"));
        let common = old.restored(Some(fork.common.0)).await;
        assert_eq!(common.expect("restored"), both(&fork.common.1));
        match old.restored(Some(time)).await {
            Ok([records, _]) => assert!(new == 0 && records.len() == COMMON + 4, "{records:?}"),
            Err(error) => assert!(matches!(error, BackupError::Incomplete(_)), "{error}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_has_a_loss_through_a_reshard_an_outage_and_restarts_until_it_is_accepted() {
    let fork = Fork::new().await;
    fork.go_on(false).await;
    let streams = [SHARD, STATE].map(|it| StreamUid::from_bits(it.to_bits()));
    let old = fork.old;
    let mut status = BackupStatus::default();
    for step in ["open", "closed", "outage", "back"] {
        match step {
            "closed" => old.close().await,
            "outage" => old.0.backend.set_faults(DOWN),
            _ => old.0.backend.set_faults(Faults::default()),
        }
        status = old.status_after(&status).await;
        assert_eq!(status.rolled_back, streams.into(), "{step}");
    }
    old.accept_loss();
    assert!(old.status_after(&status).await.rolled_back.is_empty());
}

#[tokio::test(start_paused = true)]
async fn lost_checkpoints_stay_in_the_backup_although_no_other_shard_is_behind() {
    let fork = Fork::new().await;
    let appended = fork.lost.shard(STATE).append(records(&["lost"])).await;
    appended.expect("it appends");
    fork.lost.point().await.expect("complete");
    for _ in 0..3 {
        fork.old.point().await.expect_err("partial");
    }
    let [_, checkpoints] = fork.old.restored(None).await.expect("restored");
    assert_eq!(checkpoints.last().expect("some"), "lost");
}

#[tokio::test(start_paused = true)]
async fn lost_checkpoints_stay_in_the_backup_after_a_trim_of_the_log_that_has_replaced_them() {
    let fork = Fork::new().await;
    let appended = fork.lost.shard(STATE).append(records(&["lost"])).await;
    appended.expect("it appends");
    fork.lost.point().await.expect("complete");
    let old = fork.old;
    old.point().await.expect_err("partial");
    let new = old.put("new", 9).await;
    let trimmed = old.shard(STATE).trim(Timestamp::MAX, 8).await;
    assert!(trimmed.expect("trimmed").entries > 6);
    let old = old.restarted().await;
    old.tier().await;
    old.point().await.expect_err("partial");
    let [_, checkpoints] = old.restored(None).await.expect("restored");
    assert_eq!(checkpoints.last().expect("some"), "lost");
    old.accept_loss();
    for _ in 0..2 {
        old.point().await.expect("complete");
    }
    let [_, checkpoints] = old.restored(None).await.expect("restored");
    assert_eq!(checkpoints.last(), new.last());
}

#[tokio::test(start_paused = true)]
async fn an_archive_with_fewer_records_than_the_backup_waits_until_the_loss_is_accepted() {
    let fork = Fork::new().await;
    fork.go_on(false).await;
    let found = restore::find(fork.old.0.tier().bucket(), None, None).await;
    let found = found.expect("found");
    let end = fork.old.shard(SHARD).committed_end().await.expect("loaded");
    let catalog = with_archive(&found.snapshot, Some(Archive::of(&end)));
    let mut spans = RoundSpans::after(Some(&found.point));
    let FinishedSpans {
        spans: kept,
        behind,
        ..
    } = spans.clone().finish(&catalog);
    assert_eq!(kept[&SHARD].end_index, found.point.shards[&SHARD].end_index);
    assert_eq!(behind, [SHARD].into());
    assert_eq!(spans.rolled_back(&catalog, &[].into()).len(), 1);
    spans.accept_loss();
    let FinishedSpans {
        spans: adopted,
        behind,
        ..
    } = spans.finish(&catalog);
    assert_eq!(adopted[&SHARD].next_ordinal, COMMON as u64);
    assert!(behind.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_rewound_shard_that_is_trimmed_before_its_point_keeps_no_checksum_of_the_lost_log() {
    for new in 3..6 {
        let fork = Fork::new().await;
        fork.go_on(false).await;
        let old = &fork.old;
        let points = fork.lost.names("points/");
        let kept = [fork.common.1.clone(), old.put("new", new).await].concat();
        old.close().await;
        old.accept_loss();
        old.point().await.expect("complete");
        old.tier().await;
        for name in &old.names("points/")[points.len()..] {
            old.0.backend.remove(name);
        }
        old.accept_loss();
        old.point().await.expect("complete");
        assert_eq!(old.restored(None).await.expect("restored"), both(&kept));
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_has_lost_only_its_close_does_not_continue() {
    let fork = Fork::new().await;
    fork.lost.close().await;
    fork.lost.point().await.expect("complete");
    fork.old.point().await.expect_err("partial");
    let refused = fork.old.shard(SHARD).append(records(&["late"])).await;
    refused.expect_err("the records of its children are missing");
}

#[tokio::test(start_paused = true)]
async fn a_closed_log_that_has_lost_only_entries_without_records_is_rewound() {
    let fork = Fork::new().await;
    // The entries of an election or a forced recovery do not advance the time either.
    for site in [&fork.lost, &fork.old] {
        site.0.world.set_ms(4_000_000);
    }
    fork.lost.close().await;
    fork.lost.tier().await;
    fork.lost.point().await.expect("complete");
    let old = &fork.old;
    let closed = old.shard(SHARD).close(2, vec![ShardId::FIRST]).await;
    closed.expect("closed");
    old.tier().await;
    old.point().await.expect("complete");
    old.tier().await;
    assert_eq!(old.0.problems(), "");
    let restored = old.restored(None).await;
    assert_eq!(restored.expect("restored"), both(&fork.common.1));
}

#[tokio::test(start_paused = true)]
async fn after_a_take_over_with_old_volumes_and_a_split_the_backup_continues() {
    for (has_chunks, new) in [(false, 2), (true, 0), (true, 9)] {
        let fork = Fork::new().await;
        fork.go_on(has_chunks).await;
        let old = &fork.old;
        let kept = [fork.common.1.clone(), old.put("new", new).await].concat();
        let name = String::new();
        let claimed_at = Timestamp::EPOCH;
        let claim = owners::take_over(old.0.tier().bucket(), 2, Owner { name, claimed_at }).await;
        let claim = claim.expect("claimed");
        old.tier().await;
        assert_eq!(old.point_of(claim).await.is_err(), has_chunks);
        old.close().await;
        old.tier().await;
        old.point_of(claim).await.expect("complete");
        old.tier().await;
        assert_eq!(old.0.problems(), "");
        assert_eq!(old.restored(None).await.expect("restored"), both(&kept));
    }
}

#[tokio::test(start_paused = true)]
async fn a_loss_after_the_newest_point_needs_no_rewind() {
    let fork = Fork::new().await;
    fork.go_on(true).await;
    for name in &fork.lost.names("points/")[1..] {
        fork.lost.0.backend.remove(name);
    }
    let kept = [fork.common.1.clone(), fork.old.put("new", 3).await].concat();
    fork.old.close().await;
    fork.old.tier().await;
    fork.old.point().await.expect("complete");
    let restored = fork.old.restored(None).await;
    assert_eq!(restored.expect("restored"), both(&kept));
}

#[tokio::test(start_paused = true)]
async fn a_chunk_of_another_history_fails_a_restore_wherever_it_ends_until_it_is_set_aside() {
    for uid in [SHARD, STATE] {
        for new in 1..7 {
            let fork = Fork::new().await;
            let (_, good) = fork.go_on(false).await;
            // With a clock that is behind, nothing but the checksums tells the histories apart.
            fork.old.0.world.set_ms(10_000);
            fork.old.put("new", new).await;
            let entries = fork.old.shard(uid).entries(0..u64::MAX, 1 << 20).await;
            let (chunk, bytes) = build_chunk(&entries.expect("read"), None);
            fork.old.0.backend.insert(&chunk.to_string(), bytes);
            let error = fork.old.restored(None).await.expect_err("two histories");
            assert!(error.to_string().contains(&chunk.to_string()), "{error}");
            let common = fork.old.restored(Some(fork.common.0)).await;
            assert_eq!(common.expect("restored"), both(&fork.common.1));
            let bucket = fork.old.0.tier().bucket();
            let mut found = restore::find(bucket, None, None).await.expect("found");
            let survey = Inventory::of(bucket, &found.point).await.expect("listed");
            assert_eq!(found.leave_out_foreign_state(&survey), uid == STATE);
            let survey = Inventory::of(bucket, &found.point).await.expect("listed");
            assert_eq!(survey.check(&found.snapshot).is_ok(), uid == STATE);
            let marker = chunk.lost_marker();
            fork.old.0.backend.insert(&marker, Bytes::new());
            let restored = fork.old.restored(None).await;
            assert_eq!(restored.expect("restored"), both(&good));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_keeps_its_checksum_when_it_is_archived() {
    let site = Fork::new().await.lost;
    site.close().await;
    site.tier().await;
    site.point().await.expect("complete");
    let found = restore::find(site.0.tier().bucket(), None, None).await;
    let found = found.expect("found");
    let archive = site.shard(SHARD).archivable().await.expect("loaded");
    let catalog = with_archive(&found.snapshot, archive);
    let FinishedSpans { spans, .. } = RoundSpans::after(Some(&found.point)).finish(&catalog);
    let end = |it: &ShardEnd| (it.end_index, it.last_checksum.expect("known"));
    assert_eq!(end(&spans[&SHARD]), end(&found.point.shards[&SHARD]));
}
