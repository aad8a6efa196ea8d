//! Tests tiered storage with a bucket in memory: on a single server, and with three replicas.

use anabranch_backup::{Backup, BackupOptions, Claim, Installation, Resources};
use anabranch_bucket::{Backend, Faults, Listed, MemoryBackend, Operation, build_chunk};
use anabranch_domain::backup::{TailReport, TailRequest};
use anabranch_domain::catalog::{
    Account, Change, CreateStream, PurgeEnd, Snapshot, StreamBecameActive,
};
use anabranch_domain::quota::Limits;
use anabranch_domain::tiering::{ChunkName, ShardEnd};
use anabranch_domain::{InitialState, ShardId, StreamName, StreamUid, Timestamp};
use anabranch_process::{Clock, SystemClock};
use anabranch_shard_api::{Append, ReadFrom, ReadLimits, Resume};
use anabranch_store::entry::RecordKey;
use anabranch_store::keys::LogKey;
use anabranch_store::{DiskMode, Family, FaultyStore, WriteSet, commit};
use bytes::Bytes;

use super::*;
use crate::health::problems::problems_of;
use crate::tests::handle_test::{SHARD, World, everything, open, records, texts};
use crate::tests::replicated_test::{Cluster, TIME_LIMIT};
use crate::{ShardHandle, ShardLimits, ShardRegistry, StoredShard};

const STORED: StoredShard = StoredShard {
    uid: SHARD,
    initial_state: INITIAL_STATE,
};
pub(super) const INITIAL_STATE: InitialState = InitialState::open(Timestamp::from_millis(1_000));
pub(super) const TARGET: TierTarget = TierTarget {
    shard: SHARD,
    initial_state: INITIAL_STATE,
    may_leave_volume: true,
};
pub(super) const SETTINGS: TierSettings = TierSettings {
    local_retention: Duration::from_mins(1),
    memory_bytes: 4 << 20,
    chunk_bytes: 500,
};
pub(super) const DOWN: Faults = Faults {
    delay: Duration::ZERO,
    fail_every: 0,
    lose_every: 0,
    is_down: true,
};

pub(super) type Records = Vec<(u64, String)>;

pub(super) fn numbered(ordinals: std::ops::Range<u64>) -> Records {
    ordinals.map(|it| (it, it.to_string())).collect()
}

/// The records from `from` on, and the error that ended the reads.
pub(super) async fn read_on(
    shard: &ShardHandle,
    mut from: ReadFrom,
) -> (Records, Option<ReadError>) {
    let mut all = Vec::new();
    loop {
        let batch = match shard.read(from, everything()).await {
            Ok(batch) => batch,
            Err(error) => return (all, Some(error)),
        };
        all.extend(texts(&batch));
        if batch.is_at_end() {
            return (all, None);
        }
        from = ReadFrom::Resume(batch.next);
    }
}

pub(super) fn chunks_in(backend: &MemoryBackend) -> Vec<ChunkName> {
    let names = backend.objects().into_keys();
    names.filter_map(|it| it.parse().ok()).collect()
}

pub(super) fn damage(backend: &MemoryBackend, chunk: ChunkName) {
    let mut bytes = backend.objects()[&chunk.to_string()].to_vec();
    bytes[20] ^= 1;
    backend.insert(&chunk.to_string(), bytes.into());
}

/// A clock that arrival times follow back.
struct Confirmed(Arc<dyn Clock>);

impl Clock for Confirmed {
    fn now(&self) -> Timestamp {
        self.0.now()
    }

    fn is_confirmed(&self) -> bool {
        true
    }
}

/// A single server.
pub(super) struct Server {
    pub world: World,
    pub backend: Arc<MemoryBackend>,
    pub registry: ShardRegistry,
}

impl Server {
    pub(super) fn on(world: World, backend: Arc<MemoryBackend>) -> Self {
        let store = world.store.clone();
        let clock = Arc::new(Confirmed(world.clock.clone()));
        let registry = ShardRegistry::new(store, world.limits, world.keys.clone(), clock);
        Tiering::of(&registry).set_bucket(Bucket::over("memory", backend.clone()), SETTINGS);
        Self {
            world,
            backend,
            registry,
        }
    }

    pub(super) fn new() -> Self {
        Self::on(World::new(), MemoryBackend::new())
    }

    /// The records 0 to 59 are only in the bucket, and 60 to 65 only on the volume.
    pub(super) async fn tiered() -> Self {
        let server = Self::new();
        server.append(0..60).await;
        server.world.pass_ms(120_000);
        server.settle().await;
        server.append(60..66).await;
        assert!(server.local_start() > 30 && chunks_in(&server.backend).len() > 4);
        server
    }

    pub(super) async fn restarted(self) -> Self {
        self.registry.stop().await;
        Self::on(self.world, self.backend)
    }

    pub(super) fn shard(&self) -> Arc<ShardHandle> {
        open(&self.registry)
    }

    pub(super) fn tier(&self) -> &Tier {
        self.registry.tier().expect("it has a bucket")
    }

    /// An entry of two records each second.
    pub(super) async fn append(&self, ordinals: std::ops::Range<u64>) {
        for ordinal in ordinals.step_by(2) {
            self.world.pass_ms(1_000);
            let append = records(&[&ordinal.to_string(), &(ordinal + 1).to_string()]);
            self.shard().append(append).await.expect("it appends");
        }
    }

    pub(super) async fn rounds(&self, target: TierTarget) {
        let now = self.world.clock.now();
        let targets = [target];
        while self
            .tier()
            .round(&self.registry, &targets, now)
            .await
            .has_more
        {}
    }

    /// Runs rounds, and waits out their retries.
    pub(super) async fn settle(&self) {
        for _ in 0..5 {
            self.rounds(TARGET).await;
            tokio::time::sleep(Duration::from_mins(1)).await;
        }
    }

    pub(super) fn local_start(&self) -> u64 {
        self.shard().journal().visible().expect("loaded").start
    }

    pub(super) async fn read(&self, from: ReadFrom) -> Records {
        let (read, error) = read_on(&self.shard(), from).await;
        assert!(error.is_none(), "{error:?}");
        read
    }

    pub(super) fn problems(&self) -> String {
        problems_of(&self.registry)
            .into_iter()
            .map(|it| it.text)
            .collect()
    }
}

/// When the record with this ordinal arrived, below 60.
fn arrival(ordinal: u64) -> Timestamp {
    Timestamp::from_secs(11 + ordinal / 2)
}

#[tokio::test(start_paused = true)]
async fn every_position_reads_across_the_boundary_also_after_a_restart() {
    let mut server = Server::tiered().await;
    for _ in 0..2 {
        assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(0..66));
        for first in 0..66 {
            assert_eq!(
                server.read(ReadFrom::Ordinal(first)).await,
                numbered(first..66)
            );
            let unread = server.shard().unread(first).await.expect("counted");
            assert_eq!(unread.records, 66 - first);
            let one = ReadLimits::new(1, 1);
            let batch = server
                .shard()
                .read(ReadFrom::Ordinal(first), one)
                .await
                .expect("read");
            let entry = batch.slices().next().expect("an entry").entry;
            let checksum = entry.envelope().checksum(server.shard().uid());
            assert_eq!(unread.next_checksum, Some(checksum));
            if first < 60 {
                assert_eq!(unread.oldest_arrival, Some(arrival(first)));
                let read = server.read(ReadFrom::Timestamp(arrival(first))).await;
                assert_eq!(read, numbered(first / 2 * 2..66));
            }
        }
        let between = arrival(59).plus(Duration::from_millis(1));
        assert_eq!(
            server.read(ReadFrom::Timestamp(between)).await,
            numbered(60..66)
        );
        server = server.restarted().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_cold_record_takes_three_requests_and_an_idle_shard_none() {
    let server = Server::tiered().await.restarted().await;
    let bucket = server.tier().bucket();
    let requests = || [Operation::List, Operation::Get].map(|it| bucket.requests(it));
    let one = ReadLimits {
        records_max: 1,
        ..everything()
    };
    let batch = server.shard().read(ReadFrom::Ordinal(33), one).await;
    assert_eq!(texts(&batch.expect("it reads")), numbered(33..34));
    assert_eq!(requests(), [1, 2]);
    server.settle().await;
    let before = requests();
    server.settle().await;
    assert_eq!(requests(), before);
}

#[tokio::test(start_paused = true)]
async fn a_missing_or_damaged_chunk_is_an_error_and_never_a_gap() {
    for (at, is_missing) in [(0, true), (2, true), (0, false), (2, false)] {
        let server = Server::tiered().await;
        // A trim horizon, before all records.
        server.shard().trim(arrival(0), 99).await.expect("trimmed");
        let chunk = chunks_in(&server.backend)[at];
        let intact = server.backend.objects();
        if is_missing {
            server.backend.remove(&chunk.to_string());
        } else {
            damage(&server.backend, chunk);
        }
        let (read, error) = read_on(&server.shard(), ReadFrom::TrimHorizon).await;
        assert_eq!(read, numbered(0..chunk.first_ordinal));
        assert!(error.is_some_and(|it| it.is_damage()));
        for from in [
            ReadFrom::Ordinal(chunk.first_ordinal),
            ReadFrom::Timestamp(chunk.last_time),
        ] {
            let (read, error) = read_on(&server.shard(), from).await;
            assert!(read.is_empty() && error.is_some(), "{from:?}: {read:?}");
        }
        let cause = if is_missing {
            "is missing"
        } else {
            "is damaged"
        };
        assert!(server.problems().contains(cause), "{}", server.problems());
        for from in [
            ReadFrom::Ordinal(chunk.next_ordinal),
            ReadFrom::AfterDamage(chunk.first_ordinal),
        ] {
            assert_eq!(server.read(from).await, numbered(chunk.next_ordinal..66));
        }
        server
            .backend
            .insert(&chunk.to_string(), intact[&chunk.to_string()].clone());
        assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(0..66));
        assert_eq!(server.problems(), "");
    }
}

#[tokio::test(start_paused = true)]
async fn one_search_passes_any_number_of_missing_chunks() {
    let server = Server::tiered().await;
    for chunk in chunks_in(&server.backend) {
        server.backend.remove(&chunk.to_string());
        let (_, error) = read_on(&server.shard(), ReadFrom::TrimHorizon).await;
        assert!(error.is_some_and(|it| it.is_damage()));
        let rest = server.read(ReadFrom::AfterDamage(0)).await;
        assert_eq!(rest, numbered(chunk.next_ordinal..66));
    }
}

#[tokio::test(start_paused = true)]
async fn wide_damage_at_the_start_of_the_local_log_hides_no_later_record() {
    let server = Server::tiered().await;
    server.append(66..150).await;
    let start = server.local_start();
    let mut set = WriteSet::new();
    set.delete_range(Family::Log, LogKey::between(SHARD, start, start + 20));
    commit(&*server.world.store, set).await.expect("written");
    let server = server.restarted().await;
    for from in [ReadFrom::Ordinal(100), ReadFrom::AfterDamage(60)] {
        let ordinal = server.shard().locate(from).await.expect("found").ordinal;
        assert_eq!(
            server.read(ReadFrom::Ordinal(ordinal)).await,
            numbered(100..150)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_daily_audit_finds_a_missing_chunk_without_a_reader() {
    let server = Server::tiered().await;
    server
        .backend
        .remove(&chunks_in(&server.backend)[2].to_string());
    server.world.pass_ms(25 * 3_600_000);
    server.settle().await;
    assert!(
        server.problems().contains("is missing"),
        "{}",
        server.problems()
    );
}

#[tokio::test(start_paused = true)]
async fn a_chunk_that_is_lost_or_damaged_before_the_trim_is_uploaded_again() {
    let server = Server::new();
    server.append(0..60).await;
    server.settle().await;
    let chunks = chunks_in(&server.backend);
    assert_eq!(server.local_start(), 0, "the last minutes stay");
    damage(&server.backend, chunks[0]);
    server.backend.remove(&chunks[2].to_string());
    server.backend.remove(&chunks[chunks.len() - 1].to_string());
    server.world.pass_ms(120_000);
    server.settle().await;
    server.settle().await;
    assert!(server.local_start() > 30);
    assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(0..60));
}

#[tokio::test(start_paused = true)]
async fn an_outage_keeps_records_on_the_volume_and_is_reported() {
    let server = Server::tiered().await;
    let start = server.local_start();
    server.backend.set_faults(DOWN);
    server.append(66..100).await;
    server.world.pass_ms(3_600_000);
    server.settle().await;
    assert_eq!(server.local_start(), start);
    assert!(server.problems().contains("unreachable"));
    assert!(server.tier().metrics.waiting_bytes.get() > 1_000);
    assert_eq!(server.read(ReadFrom::Ordinal(60)).await, numbered(60..100));
    let (read, error) = read_on(&server.shard(), ReadFrom::TrimHorizon).await;
    assert!(read.is_empty() && error.is_some_and(|it| !it.is_damage()));
    server.backend.set_faults(Faults::default());
    server.settle().await;
    assert!(server.local_start() > start);
    assert_eq!(server.tier().metrics.waiting_bytes.get(), 0);
    assert_eq!(server.problems(), "");
    assert_eq!(server.tier().bucket.requests(Operation::Delete), 0);
}

#[tokio::test(start_paused = true)]
async fn nothing_moves_during_a_pause_and_state_never_leaves_the_volume() {
    let server = Server::new();
    server.append(0..20).await;
    server.world.pass_ms(120_000);
    server.tier().pause(Some("not claimed".to_owned()));
    server.settle().await;
    assert_eq!(chunks_in(&server.backend), []);
    server.tier().pause(None);
    let state = TierTarget {
        may_leave_volume: false,
        ..TARGET
    };
    server.rounds(state).await;
    assert_eq!(
        chunks_in(&server.backend).last().map(|it| it.next_ordinal),
        Some(20)
    );
    assert_eq!(server.local_start(), 0);
}

#[tokio::test(start_paused = true)]
async fn records_in_the_bucket_expire_one_by_one_and_do_not_return() {
    let mut server = Server::tiered().await;
    for first in (0..60).step_by(2) {
        server
            .shard()
            .trim(arrival(first), 99)
            .await
            .expect("trimmed");
        // The collector deletes what has expired, and a longer retention period follows.
        for chunk in chunks_in(&server.backend) {
            if chunk.last_time < arrival(first) {
                server.backend.remove(&chunk.to_string());
            }
        }
        if first % 4 == 0 {
            server = server.restarted().await;
        }
        server
            .shard()
            .trim(Timestamp::EPOCH, 99)
            .await
            .expect("trimmed");
        let ordinal = ReadFrom::Ordinal(first.saturating_sub(1));
        for from in [
            ordinal,
            ReadFrom::TrimHorizon,
            ReadFrom::Timestamp(arrival(0)),
        ] {
            assert_eq!(server.read(from).await, numbered(first..66), "{from:?}");
        }
        let unread = server.shard().unread(0).await.expect("counted");
        assert_eq!(unread.records, 66 - first);
        assert_eq!(unread.next_checksum.is_some(), first == 0);
    }
    server.shard().trim(arrival(60), 99).await.expect("trimmed");
    assert_eq!(server.shard().journal().cold_range(), None);
    assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(60..66));
}

#[tokio::test(start_paused = true)]
async fn a_purge_ends_in_the_bucket_or_on_the_volume_and_outlasts_a_restart() {
    let mut server = Server::tiered().await;
    for first in [14, 20, 60, 62, 66] {
        // In the bucket, only a search by time finds the exact entry.
        let from = if first < 60 {
            ReadFrom::Timestamp(arrival(first))
        } else {
            ReadFrom::Ordinal(first)
        };
        let mut end = PurgeEnd::WHOLE_SHARD;
        if first == 14 {
            end.last_arrival = arrival(13);
        } else {
            end.log_index = server.shard().locate(from).await.expect("found").log_index;
        }
        assert!(server.shard().purge(end).await.expect("trimmed"));
        server = server.restarted().await;
        assert!(!server.shard().purge(end).await.expect("loaded"));
        for from in [
            ReadFrom::Ordinal(1),
            ReadFrom::TrimHorizon,
            ReadFrom::Timestamp(arrival(0)),
        ] {
            assert_eq!(server.read(from).await, numbered(first..66), "{from:?}");
        }
        let unread = server.shard().unread(0).await.expect("counted");
        assert_eq!(unread.records, 66 - first);
    }
    server.append(66..68).await;
    assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(66..68));
}

#[tokio::test(start_paused = true)]
async fn times_of_a_wrong_clock_neither_block_trims_nor_expire_other_records() {
    let server = Server::new();
    for (ordinals, hour) in [
        (0..6, 100),
        (6..12, 9_000),
        (12..18, 101),
        (18..24, 1),
        (24..30, 102),
    ] {
        server.world.set_ms(hour * 3_600_000);
        server.append(ordinals).await;
    }
    server.world.pass_ms(120_000);
    server.settle().await;
    assert!(server.local_start() > 15);
    let hour = |it: u64| Timestamp::from_secs(it * 3_600);
    server.shard().trim(hour(99), 99).await.expect("trimmed");
    assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(0..30));
    server.shard().trim(hour(102), 99).await.expect("trimmed");
    assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(24..30));
}

#[tokio::test(start_paused = true)]
async fn a_slow_bucket_gives_empty_polls_and_no_download_starts_twice() {
    let server = Server::tiered().await;
    let shard = server.shard();
    let bucket = server.tier().bucket();
    server.backend.set_faults(Faults {
        delay: Duration::from_millis(2_500),
        ..Faults::default()
    });
    let before = bucket.requests(Operation::Get);
    let mut empty_polls = 0;
    let from = Resume {
        log_index: 0,
        ordinal: 7,
    };
    let one = ReadLimits {
        records_max: 1,
        ..everything()
    };
    loop {
        let batch = shard
            .read_with(ReadFrom::Resume(from), one, SlowRead::Poll)
            .await;
        let batch = batch.expect("it reads");
        if !batch.is_empty() {
            assert_eq!(texts(&batch), numbered(7..8));
            break;
        }
        assert!(batch.next == from && !batch.is_at_end());
        assert_eq!(batch.high_watermark.last_arrival, arrival(59));
        empty_polls += 1;
    }
    assert_eq!(
        (empty_polls, bucket.requests(Operation::Get) - before),
        (7, 2)
    );
}

#[tokio::test(start_paused = true)]
async fn many_random_readers_stay_within_the_budget() {
    let server = Server::new();
    server.append(0..2_000).await;
    server.world.pass_ms(120_000);
    server.settle().await;
    server.backend.set_faults(Faults {
        delay: Duration::from_millis(30),
        ..Faults::default()
    });
    let gauge = server.tier().downloads.bytes_gauge();
    let readers = (0..200).map(|reader| {
        let shard = server.shard();
        let gauge = &gauge;
        let first = reader * 617 % 1_990;
        async move {
            let two = ReadLimits {
                records_max: 2,
                ..everything()
            };
            let batch = shard.read(ReadFrom::Ordinal(first), two).await;
            assert_eq!(texts(&batch.expect("it reads")), numbered(first..first + 2));
            gauge.get()
        }
    });
    let most = futures_util::future::join_all(readers)
        .await
        .into_iter()
        .max();
    assert_eq!(most, Some(2 << 20));
}

#[tokio::test(start_paused = true)]
async fn a_log_that_differs_from_the_bucket_is_neither_uploaded_nor_trimmed() {
    for count in [4, 60, 80] {
        let first = Server::tiered().await;
        let objects = first.backend.objects();
        let second = Server::on(World::new(), first.backend);
        second.world.pass_ms(1);
        second.append(0..count).await;
        second.world.pass_ms(120_000);
        second.settle().await;
        assert_eq!(
            (second.local_start(), second.backend.objects()),
            (0, objects)
        );
        assert!(
            second.problems().contains("other entries"),
            "{}",
            second.problems()
        );
        assert!(second.shard().chunked_end().await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_needs_a_bucket_with_the_cold_records() {
    let server = Server::tiered().await;
    let stored = [STORED];
    Tiering::of(&server.registry)
        .check_bucket(&stored)
        .await
        .expect("the first");
    server.registry.stop().await;
    let start = async |bucket: Option<(&str, Arc<MemoryBackend>)>| {
        let registry = server.world.registry();
        if let Some((url, backend)) = bucket {
            Tiering::of(&registry).set_bucket(Bucket::over(url, backend), SETTINGS);
        }
        Tiering::of(&registry).check_bucket(&stored).await
    };
    assert!(matches!(
        start(None).await,
        Err(BucketMismatch::NoBucket(_))
    ));
    let (_, error) = read_on(&open(&server.world.registry()), ReadFrom::TrimHorizon).await;
    assert!(error.is_some_and(|it| it.to_string().contains("--object-store")));
    let copy = MemoryBackend::new();
    for (name, bytes) in server.backend.objects() {
        let started = start(Some(("copy", copy.clone()))).await;
        assert!(matches!(started, Err(BucketMismatch::OtherBucket { .. })));
        copy.insert(&name, bytes);
    }
    start(Some(("copy", copy.clone()))).await.expect("complete");
    copy.set_faults(DOWN);
    start(Some(("copy", copy))).await.expect("it is not asked");
}

#[tokio::test(start_paused = true)]
async fn an_archived_shard_is_served_up_to_its_end_and_not_beyond() {
    let lost = Server::new();
    lost.append(0..26).await;
    let mut end = lost.shard().committed_end().await.expect("it leads");
    end.children = vec![ShardId::FIRST];
    lost.append(26..60).await;
    lost.settle().await;
    assert!(
        chunks_in(&lost.backend)
            .iter()
            .any(|it| it.first_index < end.end_index && end.end_index < it.end_index)
    );
    let mut server = Server::on(World::new(), lost.backend);
    for _ in 0..2 {
        let adopted = Tiering::of(&server.registry).adopt_archived(SHARD, INITIAL_STATE, &end);
        adopted.await.expect("adopted");
        server.settle().await;
        assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(0..26));
        let batch = server
            .shard()
            .read(ReadFrom::Ordinal(25), everything())
            .await;
        assert!(batch.expect("it reads").is_at_end_of_closed());
        assert!(server.shard().append(records(&["new"])).await.is_err());
        assert!(server.shard().has_records().await.expect("known"));
        assert_eq!(server.problems(), "");
        server = server.restarted().await;
    }
    let without_bucket = server.world.registry();
    assert!(
        Tiering::of(&without_bucket)
            .check_bucket(&[STORED])
            .await
            .is_err()
    );
    server.shard().trim(arrival(26), 99).await.expect("trimmed");
    assert!(!server.shard().has_records().await.expect("known"));
}

#[tokio::test(start_paused = true)]
async fn encrypted_records_stay_encrypted() {
    let mut world = World::new();
    let key = Arc::new(RecordKey::new([7; 32]));
    world.keys.add(Arc::clone(&key));
    let server = Server::on(world, MemoryBackend::new());
    let append = Append {
        encryption_key: Some(key),
        ..records(&["secret"])
    };
    server.shard().append(append).await.expect("it appends");
    server.world.pass_ms(120_000);
    server.settle().await;
    let entries = server
        .tier()
        .bucket
        .get_chunk(&chunks_in(&server.backend)[0])
        .await;
    let last = entries.expect("read").pop().expect("an entry");
    assert!(last.envelope().encrypted && !last.payload().windows(6).any(|it| it == b"secret"));
    assert!(server.local_start() > last.key().index);
    assert_eq!(
        server.read(ReadFrom::TrimHorizon).await,
        [(0, "secret".to_owned())]
    );
}

#[tokio::test(start_paused = true)]
async fn a_single_replica_repairs_an_entry_from_the_bucket() {
    let server = Server::new();
    server.append(0..60).await;
    server.settle().await;
    let server = server.restarted().await;
    let key = LogKey::new(SHARD, 2);
    let stored = server.world.store.get(Family::Log, &key.encode());
    let mut bytes = stored.expect("read").expect("stored").to_vec();
    bytes[80] ^= 1;
    let mut set = WriteSet::new();
    set.delete_range(Family::Log, LogKey::between(SHARD, 2, 3));
    set.put_critical(Family::Log, key.encode(), Bytes::from(bytes));
    commit(&*server.world.store, set).await.expect("written");
    assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(0..60));
    let counts = server.registry.damage().counts();
    assert_eq!((counts.found, counts.replaced), (1, 1));
}

/// Runs the rounds of a process as if each record were three minutes older.
fn start_tiering(cluster: &Cluster, slot: usize, backend: &Arc<MemoryBackend>) {
    let registry = Arc::clone(&cluster.processes[slot].as_ref().expect("it runs").registry);
    let tier = Arc::clone(
        Tiering::of(&registry).set_bucket(Bucket::over("memory", backend.clone()), SETTINGS),
    );
    drop(cluster.begin(slot, |_| async move {
        loop {
            let now = SystemClock.now().plus(Duration::from_mins(3));
            tier.round(&registry, &[TARGET], now).await;
            // Seven random failures in a row would otherwise pause the shard for longer than a test waits.
            tier.state
                .lock()
                .progress
                .retain(|_, it| it.lasting_failure().is_none());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }));
}

/// Waits until the replica has `records`, and only in the bucket. It must never return others.
fn wait_until_cold(cluster: &Cluster, slot: usize, records: &Records) {
    let records = records.clone();
    cluster.run(slot, |shard| async move {
        let deadline = tokio::time::Instant::now() + TIME_LIMIT;
        loop {
            let (read, error) = read_on(&shard, ReadFrom::TrimHorizon).await;
            assert!(records.starts_with(&read), "{read:?}");
            assert!(
                !error.as_ref().is_some_and(ReadError::is_damage),
                "{error:?}"
            );
            let is_local = upload::has_local_records(shard.group()).await;
            if read == records && is_local.is_ok_and(|it| !it) {
                return;
            }
            assert!(tokio::time::Instant::now() < deadline, "{error:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
}

#[test]
fn three_replicas_lose_nothing_with_a_bucket_that_delays_fails_and_loses_responses() {
    let mut cluster = Cluster::new();
    let backend = MemoryBackend::new();
    let mut appended = Vec::new();
    backend.set_faults(Faults {
        delay: Duration::from_millis(2),
        fail_every: 25,
        lose_every: 25,
        is_down: false,
    });
    for slot in 0..3 {
        start_tiering(&cluster, slot, &backend);
    }
    for slot in 0..2 {
        appended.extend((0..12).map(|it| cluster.append(&format!("{slot} {it}"))));
        cluster.kill(slot);
        appended.extend((12..24).map(|it| cluster.append(&format!("{slot} {it}"))));
        // The others trim what it lacks, so it gets a snapshot.
        wait_until_cold(&cluster, 2, &appended);
        cluster.start(slot);
        start_tiering(&cluster, slot, &backend);
    }
    for slot in 0..3 {
        wait_until_cold(&cluster, slot, &appended);
    }
}

#[test]
fn a_new_replica_copies_no_record_of_the_bucket_and_serves_them_all() {
    let cluster = Cluster::bootstrapped_with(1, ShardLimits::default());
    let backend = MemoryBackend::new();
    start_tiering(&cluster, 0, &backend);
    let appended: Records = (0..20).map(|it| cluster.append(&it.to_string())).collect();
    wait_until_cold(&cluster, 0, &appended);
    cluster.change_replicas(&[0, 1]);
    let tenth = cluster.stores[1].get(Family::Log, &LogKey::new(SHARD, 10).encode());
    assert_eq!(tenth.expect("it reads"), None);
    start_tiering(&cluster, 1, &backend);
    wait_until_cold(&cluster, 1, &appended);
}

#[test]
fn entries_with_asynchronous_durability_are_uploaded_only_once_a_majority_has_synced() {
    let mut cluster = Cluster::new();
    let backend = MemoryBackend::new();
    for process in cluster.processes.iter().flatten() {
        process.registry.set_async_durability([SHARD].into());
    }
    let appended = vec![cluster.append("a")];
    cluster.kill(1);
    cluster.kill(2);
    let registry = Arc::clone(&cluster.processes[0].as_ref().expect("it runs").registry);
    let tier = Arc::clone(
        Tiering::of(&registry).set_bucket(Bucket::over("memory", backend.clone()), SETTINGS),
    );
    let failures = cluster.run(0, |_| async move {
        let later = SystemClock.now().plus(Duration::from_mins(3));
        tier.round(&registry, &[TARGET], later).await;
        tier.metrics.failures.get()
    });
    assert_eq!((failures, chunks_in(&backend)), (1, vec![]));
    cluster.start(1);
    start_tiering(&cluster, 0, &backend);
    wait_until_cold(&cluster, 0, &appended);
}

#[tokio::test(start_paused = true)]
async fn a_closed_shard_without_local_records_rests_and_is_still_audited() {
    let server = Server::tiered().await;
    let is_resting =
        || server.tier().state.lock().progress[&SHARD].is_resting(server.world.clock.now());
    server
        .shard()
        .close(1, vec![ShardId::FIRST])
        .await
        .expect("closed");
    server.settle().await;
    assert!(!is_resting());
    server.world.pass_ms(180_000);
    server.settle().await;
    assert!(is_resting());
    server
        .backend
        .remove(&chunks_in(&server.backend)[1].to_string());
    server.world.pass_ms(25 * 3_600_000);
    server.settle().await;
    assert!(
        server.problems().contains("is missing"),
        "{}",
        server.problems()
    );
}

#[tokio::test(start_paused = true)]
async fn the_close_of_an_archived_shard_needs_no_chunk() {
    let lost = Server::tiered().await;
    lost.world.pass_ms(120_000);
    lost.settle().await;
    lost.shard()
        .close(1, vec![ShardId::FIRST])
        .await
        .expect("closed");
    lost.settle().await;
    let end = lost.shard().committed_end().await.expect("it leads");
    assert!(lost.shard().chunked_end().await.expect("listed") < end.end_index);
    let server = Server::on(World::new(), lost.backend);
    let adopted = Tiering::of(&server.registry).adopt_archived(SHARD, INITIAL_STATE, &end);
    adopted.await.expect("adopted");
    let without_bucket = server.world.registry();
    assert!(
        Tiering::of(&without_bucket)
            .check_bucket(&[STORED])
            .await
            .is_err()
    );
    assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(0..66));
    assert_eq!(server.read(ReadFrom::Timestamp(end.last_arrival)).await, []);
    server
        .shard()
        .trim(end.last_arrival, 99)
        .await
        .expect("trimmed");
    assert_eq!(server.read(ReadFrom::TrimHorizon).await, []);
}

/// Confirms each put, and stores other bytes.
struct Corrupting(Arc<MemoryBackend>);

#[tonic::async_trait]
impl Backend for Corrupting {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        let mut bytes = bytes.to_vec();
        bytes[20] ^= 1;
        self.0.put(name, bytes.into()).await
    }

    async fn get(
        &self,
        name: &str,
        range: Option<std::ops::Range<u64>>,
    ) -> Result<Bytes, BucketError> {
        self.0.get(name, range).await
    }

    async fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<Vec<Listed>, BucketError> {
        self.0.list(folder, after, max).await
    }

    async fn delete(&self, name: &str) -> Result<(), BucketError> {
        self.0.delete(name).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_bucket_that_damages_its_objects_is_reported_and_gets_no_only_copy() {
    for minutes in [1, 24 * 60] {
        let world = World::new();
        let backend = MemoryBackend::new();
        let registry = world.registry();
        Tiering::of(&registry).set_bucket(
            Bucket::over("memory", Arc::new(Corrupting(backend.clone()))),
            SETTINGS,
        );
        Tiering::of(&registry).set_local_retentions([(SHARD, Duration::from_mins(minutes))].into());
        let server = Server {
            world,
            backend,
            registry,
        };
        server.append(0..20).await;
        server.world.pass_ms(120_000);
        server.settle().await;
        assert!(server.problems().contains("is damaged"), "{minutes}");
        assert_eq!(server.local_start(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn the_horizon_of_a_clock_that_was_ahead_expires_nothing_after_its_correction() {
    let server = Server::new();
    let hour = 3_600_000;
    server.world.set_ms(200 * hour);
    server.append(0..10).await;
    server.world.pass_ms(120_000);
    server.settle().await;
    let horizon = Timestamp::from_millis(176 * hour);
    server.shard().trim(horizon, 99).await.expect("trimmed");
    server.world.set_ms(128 * hour);
    server.append(10..40).await;
    for age_ms in [0, 120_000] {
        server.world.pass_ms(age_ms);
        server.settle().await;
        assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(0..40));
    }
    assert!(server.local_start() > 20);
}

#[tokio::test(start_paused = true)]
async fn entries_stay_on_the_volume_while_their_calls_may_be_retried() {
    let server = Server::new();
    server.append(0..2).await;
    for (age_ms, start) in [(119_999, 0), (1, 2)] {
        server.world.pass_ms(age_ms);
        server.settle().await;
        assert_eq!(server.local_start(), start);
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_was_empty_is_compared_with_the_bucket_before_its_first_upload() {
    let first = Server::tiered().await;
    let objects = first.backend.objects();
    let second = Server::on(World::new(), first.backend);
    second.settle().await;
    second.append(0..4).await;
    second.world.pass_ms(120_000);
    second.settle().await;
    assert_eq!(second.backend.objects(), objects);
    assert!(second.problems().contains("other entries"));
}

#[tokio::test(start_paused = true)]
async fn waiting_bytes_count_after_a_restart_in_an_outage_also_during_a_pause() {
    for is_paused in [false, true] {
        let server = Server::tiered().await;
        server.backend.set_faults(DOWN);
        server.append(66..100).await;
        let server = server.restarted().await;
        server
            .tier()
            .pause(is_paused.then(|| "not verified".to_owned()));
        let waiting = || server.tier().metrics.waiting_bytes.get();
        server.settle().await;
        let before = waiting();
        assert!((2_000..4_000).contains(&before), "{before}");
        server.append(100..120).await;
        server.rounds(TARGET).await;
        assert!(waiting() > before + 200, "{}", waiting());
        server.backend.set_faults(Faults::default());
        server.tier().pause(None);
        server.world.pass_ms(120_000);
        server.settle().await;
        assert_eq!(waiting(), 0);
    }
}

/// Writes a restore point in which the shard of `server` starts at `start_index`.
async fn write_point(server: &Server, start_index: u64) -> Backup {
    struct Reporting(Arc<Snapshot>, ShardEnd);

    #[tonic::async_trait]
    impl Installation for Reporting {
        fn snapshot(&self) -> Arc<Snapshot> {
            Arc::clone(&self.0)
        }

        async fn resources(&self) -> Result<Resources, String> {
            Ok(Resources::default())
        }

        async fn upload_tails(&self, _: &Snapshot, _: TailRequest) -> TailReport {
            vec![(SHARD, Ok(self.1.clone()))]
        }

        fn is_deleted(&self, _: StreamUid) -> bool {
            false
        }
    }

    let name = "orders".parse::<StreamName>().expect("a name");
    let uid = StreamUid::from_bits(1);
    let create = CreateStream::new(name.clone(), uid, vec![SHARD]);
    let id = "000000000000".parse().expect("an account");
    let mut catalog = Snapshot::new(
        Account::new(id, "us-east-1".parse().expect("a region")),
        Limits::unlimited(),
    );
    for change in [
        Change::from(create),
        StreamBecameActive { name, uid }.into(),
    ] {
        catalog = catalog.apply(&change, arrival(0)).expect("accepted").0;
    }
    let end = ShardEnd {
        start_index,
        end_index: server.local_start(),
        ..ShardEnd::default()
    };
    let options = BackupOptions {
        interval: Duration::from_secs(10),
        window: Some(Duration::from_hours(1)),
        recovery_key: None,
        name: String::new(),
    };
    let bucket = server.tier().bucket().clone();
    let leader = Arc::new(Reporting(catalog.into(), end));
    let backup = Backup::new(
        bucket,
        Claim::first(1),
        leader,
        options,
        server.world.clock.clone(),
    );
    backup.run_round().await.expect("a complete point");
    backup
}

#[tokio::test(start_paused = true)]
async fn a_replica_with_an_earlier_horizon_passes_the_deleted_chunks_and_no_others() {
    for from in [
        ReadFrom::TrimHorizon,
        ReadFrom::Ordinal(1),
        ReadFrom::Timestamp(arrival(2)),
    ] {
        for deleted in [2, 3] {
            let server = Server::tiered().await;
            server.shard().trim(arrival(0), 99).await.expect("trimmed");
            // The leader's horizon had passed two chunks before the retention period was raised.
            let chunks = chunks_in(&server.backend);
            write_point(&server, chunks[2].first_index).await;
            for chunk in &chunks[..deleted] {
                server.backend.remove(&chunk.to_string());
            }
            let (read, error) = read_on(&server.shard(), from).await;
            if deleted == 2 {
                assert_eq!(read, numbered(chunks[2].first_ordinal..66), "{error:?}");
                assert_eq!(server.problems(), "");
            } else {
                assert!(read.is_empty() && error.is_some_and(|it| it.is_damage()));
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_replica_trims_what_was_uploaded_before_with_one_listing_for_all_trims() {
    let server = Server::new();
    server.append(0..60).await;
    server.world.pass_ms(60_000);
    server.settle().await;
    let server = server.restarted().await;
    server.settle().await;
    let requests = |operation| server.tier().bucket().requests(operation);
    let listings = requests(Operation::List);
    assert_eq!(server.local_start(), 0);
    for _ in 0..60 {
        server.world.pass_ms(1_000);
        server.rounds(TARGET).await;
    }
    assert!(server.local_start() > 30);
    assert_eq!(
        (
            requests(Operation::List) - listings,
            requests(Operation::Put)
        ),
        (1, 0)
    );
}

#[tokio::test(start_paused = true)]
async fn a_put_without_a_response_is_repeated_and_its_object_stays() {
    let server = Server::new();
    server.append(0..2).await;
    server.settle().await;
    server.backend.set_faults(Faults {
        lose_every: 1,
        ..Faults::default()
    });
    server.world.pass_ms(120_000);
    server.settle().await;
    let unconfirmed = chunks_in(&server.backend);
    assert_eq!((unconfirmed.len(), server.local_start()), (1, 0));
    server.append(2..4).await;
    server.backend.set_faults(Faults::default());
    server.world.pass_ms(120_000);
    server.settle().await;
    let chunks = chunks_in(&server.backend);
    assert!(chunks.len() == 2 && chunks[0] == unconfirmed[0] && chunks[1].first_index == 0);
    assert_eq!(server.local_start(), chunks[1].end_index);
    assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(0..4));
    assert_eq!(server.tier().bucket().requests(Operation::Delete), 0);
}

#[tokio::test(start_paused = true)]
async fn reads_of_the_bucket_need_no_write_to_the_volume() {
    let store = FaultyStore::new();
    let mut world = World::new();
    world.store = store.clone();
    let server = Server::on(world, MemoryBackend::new());
    server.append(0..60).await;
    server.world.pass_ms(120_000);
    server.settle().await;
    assert!(server.local_start() > 30);
    store.set(DiskMode::Blocks);
    assert_eq!(server.read(ReadFrom::TrimHorizon).await, numbered(0..60));
    assert!(store.take_blocked().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_search_by_time_survives_the_expiry_and_deletion_of_its_chunk() {
    let server = Server::tiered().await;
    let chunks = chunks_in(&server.backend);
    server.backend.set_faults(Faults {
        delay: Duration::from_millis(100),
        ..Faults::default()
    });
    let horizon = arrival(chunks[2].first_ordinal);
    let expiring = async {
        // Between the listing and the footer.
        tokio::time::sleep(Duration::from_millis(150)).await;
        server.shard().trim(horizon, 99).await.expect("trimmed");
        server
            .shard()
            .journal()
            .advance_cold_start(chunks[2].first_index);
        for chunk in &chunks[..2] {
            server.backend.remove(&chunk.to_string());
        }
    };
    let (read, ()) = tokio::join!(server.read(ReadFrom::Timestamp(arrival(2))), expiring);
    assert_eq!(read, numbered(chunks[2].first_ordinal..66));
    assert_eq!(server.problems(), "");
}

#[tokio::test(start_paused = true)]
async fn the_overlapping_chunk_of_a_former_leader_is_deleted_with_the_others() {
    let server = Server::tiered().await;
    let chunks = chunks_in(&server.backend);
    let bucket = server.tier().bucket();
    let entries = bucket.get_chunk(&chunks[0]).await.expect("read");
    let (overlapping, bytes) = build_chunk(&entries[1..3], None);
    server.backend.insert(&overlapping.to_string(), bytes);
    let backup = write_point(&server, chunks[2].first_index).await;
    let running = backup.run(tokio_util::sync::CancellationToken::new());
    drop(tokio::time::timeout(Duration::from_secs(5), running).await);
    assert_eq!(chunks_in(&server.backend), chunks[2..]);
}
