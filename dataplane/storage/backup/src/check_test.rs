//! What checks report and cost, with many objects and with a bucket that denies some requests.

use std::ops::Range;

use anabranch_bucket::{Backend, BucketError, Listed, Operation};
use anabranch_domain::Record;
use anabranch_domain::backup::{FullCheck, Point};
use anabranch_domain::tiering::{ChunkName, NewKeys, Rewind};
use anabranch_store::entry::{BatchBuilder, RecordKey};
use bytes::Bytes;

use super::*;
use crate::findings::Findings;
use crate::key_check::{KeyCheck, KeyCheckResult};
use crate::key_removal::{KeyRemoval, describe_unknown};
use crate::key_use::take_new_keys;
use crate::objects::{TAILS, encode, last_tail_round, point_name, round_name};

const START: Timestamp = Timestamp::from_secs(1_700_000_000);

/// Denies the listings of the folders that start with a text.
struct Denying(Arc<MemoryBackend>, Mutex<Option<&'static str>>);

#[async_trait::async_trait]
impl Backend for Denying {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        self.0.put(name, bytes).await
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        self.0.get(name, range).await
    }

    async fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<Vec<Listed>, BucketError> {
        if self
            .1
            .lock()
            .unwrap()
            .is_some_and(|it| folder.starts_with(it))
        {
            return Err(BucketError::Denied(folder.to_owned()));
        }
        self.0.list(folder, after, max).await
    }

    async fn delete(&self, name: &str) -> Result<(), BucketError> {
        self.0.delete(name).await
    }
}

/// A checker, and a point whose shards are all in chunks of one entry each.
struct Chunked {
    backend: Arc<Denying>,
    bucket: Bucket,
    point: Point,
    catalog: Snapshot,
    checker: Checker,
    findings: Findings,
}

fn chunk(shard: usize, index: u64) -> ChunkName {
    ChunkName {
        shard: ShardUid::from_bits(shard as u128 * 977),
        end_index: index + 1,
        first_index: index,
        first_ordinal: index,
        next_ordinal: index + 1,
        previous_time: START,
        last_time: START,
        last_checksum: 0,
        bytes: 1,
        checksum: 0,
    }
}

impl Chunked {
    /// `chunks` has the number of each shard.
    fn new(chunks: &[u64]) -> Self {
        let backend = Arc::new(Denying(MemoryBackend::new(), Mutex::default()));
        backend.0.insert("catalogs/x", encode("catalogs/x", &0));
        let mut shards = BTreeMap::new();
        for (shard, &end_index) in chunks.iter().enumerate() {
            for index in 0..end_index {
                backend
                    .0
                    .insert(&chunk(shard, index).to_string(), "x".into());
            }
            shards.insert(
                chunk(shard, 0).shard,
                ShardEnd {
                    end_index,
                    ..ShardEnd::default()
                },
            );
        }
        Self {
            bucket: Bucket::over("memory", Arc::clone(&backend) as _),
            backend,
            point: Point {
                name: PointName {
                    claim: Claim::first(1),
                    round: 0,
                    time: START,
                },
                catalog: "catalogs/x".to_owned(),
                shards,
                behind: BTreeSet::new(),
                complete_at: None,
                earliest: None,
            },
            catalog: World::new(1, &Arc::new(TestClock(AtomicU64::new(0)))).catalog,
            checker: Checker::default(),
            findings: Findings::default(),
        }
    }

    fn listings(&self) -> u64 {
        self.bucket.requests(Operation::List)
    }

    async fn round(&mut self) {
        let name = &mut self.point.name;
        let interval = Duration::from_secs(10);
        (name.round, name.time) = (name.round + 1, name.time.plus(interval));
        let name = point_name(*name);
        self.backend.0.insert(&name, encode(&name, &0));
        if let Some(checked) = self
            .checker
            .check(&self.bucket, &self.point, &self.catalog, interval, &|| 0)
            .await
        {
            self.checker.report(checked, &mut self.findings);
        }
    }

    async fn within(&mut self, rounds: u32, holds: impl Fn(&Findings) -> bool) {
        for _ in 0..rounds {
            self.round().await;
            if holds(&self.findings) {
                return;
            }
        }
        panic!("{:?}", self.findings);
    }

    fn deny(&self, folder: Option<&'static str>) {
        *self.backend.1.lock().unwrap() = folder;
    }
}

#[tokio::test]
async fn a_lost_chunk_of_10_000_slow_shards_is_noticed_within_ten_minutes() {
    let mut site = Chunked::new(&vec![4; 10_000]);
    site.within(1, |it| it.full_check.is_some() && it.loss.is_none())
        .await;
    assert!(site.listings() <= 64, "{}", site.listings());
    let lost = chunk(9_999, 2);
    site.backend.0.remove(&lost.to_string());
    site.within(60, |it| it.resend_from.get(&lost.shard) == Some(&2))
        .await;
    assert!(site.findings.loss.is_some());
}

#[tokio::test]
async fn a_quick_check_names_a_chunk_or_a_tail_with_another_size() {
    for name in [chunk(0, 1).to_string(), round_name(TAILS, 1, 2, "pod")] {
        let mut site = Chunked::new(&[3]);
        site.backend.0.insert(&name, "x".into());
        site.round().await;
        site.checker.postpone_full_check(1_000);
        for _ in 0..6 {
            site.within(1, |it| it.loss.is_none()).await;
        }
        site.backend.0.insert(&name, Bytes::new());
        site.within(6, |it| {
            it.loss.as_ref().is_some_and(|it| it.contains(&name))
        })
        .await;
    }
}

#[tokio::test]
async fn each_change_of_the_point_or_its_catalog_is_named_and_a_later_point_restores() {
    let changes: [fn(&mut Vec<u8>); 4] = [
        Vec::clear,
        |it| it.truncate(it.len() - 1),
        // The version.
        |it| it[4] ^= 2,
        |it| it[20] ^= 1,
    ];
    for (folder, change) in changes
        .into_iter()
        .flat_map(|it| [("points/", it), ("catalogs/", it)])
    {
        let mut site = Site::new();
        site.append(3);
        site.backup.run_round().await.unwrap();
        let name = site.names(folder).remove(0);
        let mut bytes = site.backend.objects()[&name].to_vec();
        change(&mut bytes);
        site.backend.insert(&name, bytes.into());
        site.backup.check(&mut site.checker).await;
        let loss = site.until(|_| true).await.loss.unwrap();
        assert!(loss.contains(&name), "{loss}");
        site.until(|it| it.loss.is_none()).await;
        assert_eq!(site.restored(None).await.unwrap(), site.log());
    }
}

#[tokio::test]
async fn a_truncated_chunk_replaces_no_tail() {
    let mut site = Site::new();
    site.append(3);
    site.round().await;
    let (name, _) = build_chunk(&site.log(), None);
    site.backend.insert(&name.to_string(), Bytes::new());
    let tails = site.names("tails/");
    for _ in 0..12 {
        site.round().await;
        site.backup.collector().collect(Scope::All).await.unwrap();
    }
    assert_eq!(site.names("tails/"), tails);
    assert_eq!(site.restored(None).await.unwrap(), site.log());
}

#[tokio::test]
async fn a_rehearsal_names_a_changed_chunk_of_the_lease_tables() {
    let mut site = Site::new();
    site.append(3);
    site.round().await;
    let (name, bytes) = build_chunk(&site.log(), None);
    let mut changed = bytes.to_vec();
    changed[12] ^= 1;
    site.backend.insert(&name.to_string(), changed.into());
    let found = restore::find(&site.bucket, None, None).await.unwrap();
    let inventory = Inventory::of(&site.bucket, &found.point).await.unwrap();
    let damage = restore::rehearse(&site.bucket, &found, &inventory, &|_| ()).await;
    assert!(damage.unwrap()[0].to_string().contains(&name.to_string()));
}

#[tokio::test]
async fn a_verification_downloads_the_chunks_of_each_listing_before_the_next() {
    let site = Site::new();
    site.append(1_100);
    let log = site.log();
    let mut span = ShardEnd::default();
    for entry in log.chunks(1) {
        let (name, bytes) = build_chunk(entry, None);
        site.backend.insert(&name.to_string(), bytes);
        span.end_index = name.end_index;
    }
    let listings = Mutex::new(BTreeSet::new());
    let progress = |_| {
        let count = site.bucket.requests(Operation::List);
        listings.lock().unwrap().insert(count);
    };
    let shard = log[0].key().shard;
    let verified =
        crate::verify::verify_chunks(&site.bucket, shard, &span, &progress, &|_| Ok(())).await;
    assert_eq!(verified.unwrap(), log.len());
    assert_eq!(listings.into_inner().unwrap(), [1, 2].into());
}

#[tokio::test]
async fn shared_listings_find_exactly_the_gaps_of_short_and_long_shards() {
    let mut random = Rng::with_seed(1);
    let counts = [0, 1, 2, 7, 30, 499, 500, 998, 999, 1_000, 1_001, 3_000];
    for _ in 0..4 {
        let chunks: Vec<_> = (0..40)
            .map(|_| counts[random.usize(..counts.len())])
            .collect();
        let mut site = Chunked::new(&chunks);
        let mut expected = Vec::new();
        for (shard, &count) in chunks.iter().enumerate().filter(|it| *it.1 > 0) {
            let lost = chunk(shard, [0, count / 2, count - 1][random.usize(..3)]);
            match random.u8(..7) {
                5 => site.backend.0.insert(&lost.to_string(), Bytes::new()),
                6 => site.backend.0.insert(&lost.to_string(), "long".into()),
                0 => drop(site.backend.0.remove(&lost.to_string())),
                1 => site.backend.0.insert(&lost.lost_marker(), Bytes::new()),
                2 => {
                    site.backend.0.remove(&lost.to_string());
                    site.point.shards.get_mut(&lost.shard).unwrap().start_index = lost.end_index;
                    continue;
                }
                3 => {
                    site.point.shards.remove(&lost.shard);
                    continue;
                }
                _ => continue,
            }
            expected.push((lost.shard, lost.first_index..lost.end_index));
        }
        let gaps = Inventory::of(&site.bucket, &site.point).await.unwrap().gaps;
        let gaps: Vec<_> = gaps.into_iter().map(|it| (it.shard, it.indexes)).collect();
        assert_eq!(gaps, expected);
    }
}

#[tokio::test]
async fn one_failed_check_is_not_reported_and_delays_the_first_result_by_a_minute() {
    let mut site = Chunked::new(&vec![1; 10_000]);
    site.deny(Some("shards/"));
    site.round().await;
    assert_eq!(
        (&site.findings.check_error, site.findings.full_check),
        (&None, None)
    );
    site.deny(None);
    site.within(6, |it| it.full_check.is_some()).await;
}

#[tokio::test]
async fn failing_checks_are_reported_until_one_succeeds_and_end_no_loss() {
    let mut site = Chunked::new(&[1; 400]);
    site.findings.loss = Some("of the last operator".to_owned());
    site.deny(Some("shards/"));
    site.within(7, |it| it.check_error.is_some()).await;
    for _ in 0..100 {
        site.within(1, |it| it.check_error.is_some() && it.loss.is_some())
            .await;
    }
    site.deny(None);
    site.within(60, |it| it.check_error.is_none() && it.loss.is_none())
        .await;
    site.deny(Some("tails/"));
    site.within(12, |it| it.check_error.is_some()).await;
}

#[tokio::test]
async fn a_jump_of_the_clock_starts_a_full_check() {
    let mut site = Chunked::new(&[1]);
    let hours = Duration::from_hours(5);
    for time in [START, START.plus(hours), START.minus(hours)] {
        site.point.name.time = time;
        site.round().await;
        assert_eq!(site.findings.full_check.unwrap().time, site.point.name.time);
    }
}

#[tokio::test]
async fn a_check_takes_few_listings_of_many_tails_and_misses_none() {
    let mut site = Chunked::new(&[1]);
    site.round().await;
    // The next full check is far ahead, as in a large installation.
    site.checker.postpone_full_check(1_000);
    let tails: Vec<_> = (0..20_000)
        .map(|at| round_name(TAILS, 1, 2 + at / 10, "pod"))
        .collect();
    for name in &tails {
        site.backend.0.insert(name, Bytes::new());
    }
    for _ in 0..60 {
        let before = site.listings();
        site.round().await;
        assert!(site.listings() - before <= 6);
    }
    assert_eq!(site.findings.loss, None);
    site.backend.0.remove(&tails[12_345]);
    site.within(48, |it| {
        it.loss
            .as_ref()
            .is_some_and(|it| it.contains(&tails[12_345]))
    })
    .await;
}

#[tokio::test]
async fn a_survey_lists_only_the_tails_that_it_needs() {
    let mut site = Site::new();
    for round in 0..20_000 {
        site.backend
            .insert(&round_name(TAILS, 1, round, "pod"), Bytes::new());
    }
    site.append(1);
    site.round().await;
    let point = restore::find(&site.bucket, None, None).await.unwrap().point;
    assert_eq!(point.name.round, 20_000);
    let before = site.bucket.requests(Operation::List);
    let inventory = Inventory::of(&site.bucket, &point).await.unwrap();
    assert_eq!((inventory.tails.len(), inventory.gaps.len()), (1, 0));
    assert_eq!(site.bucket.requests(Operation::List) - before, 2);
}

#[tokio::test]
async fn the_newest_point_takes_few_listings() {
    let cases: [&[u64]; 7] = [
        &[],
        &[1],
        &[1_000],
        &[2_001],
        &[100_000],
        &[30_000, 1],
        &[9_000, 17_000],
    ];
    for (case, step) in cases.into_iter().flat_map(|it| [(it, 1), (it, 7)]) {
        let backend = MemoryBackend::new();
        let mut newest = None;
        let bucket = Bucket::over("memory", Arc::clone(&backend) as _);
        for (generation, &rounds) in (1..).zip(case) {
            for round in (500..500 + rounds).step_by(step) {
                let name = PointName {
                    claim: Claim { generation, id: 1 },
                    round,
                    time: START,
                };
                backend.insert(&point_name(name), Bytes::new());
                newest = Some(name);
            }
        }
        backend.insert("points/readme", Bytes::new());
        assert_eq!(crate::newest_point(&bucket).await.unwrap(), newest);
        assert!(bucket.requests(Operation::List) <= 18, "{case:?}");
        assert_eq!(last_tail_round(&bucket, 1).await.unwrap(), None);
    }
}

#[tokio::test]
async fn a_new_process_keeps_the_findings_of_the_last_until_it_has_its_own() {
    let mut site = Site::new();
    let text = || Some("of the last operator".to_owned());
    let before = BackupStatus {
        generation: Some(1),
        loss: text(),
        full_check: Some(FullCheck::new(START, 6, WINDOW)),
        check_error: text(),
        collection_error: text(),
        ..BackupStatus::default()
    };
    site.backup = Site::start(&site.quiet, &site.clock).after(&before);
    let first = site.until(|_| true).await;
    assert_eq!(
        (first.loss, first.check_error, first.collection_error),
        (text(), text(), text())
    );
    assert_eq!(first.full_check, before.full_check);
    let second = site.until(|_| true).await;
    assert_eq!((second.loss, second.check_error), (None, None));
    assert_eq!(second.full_check.map(|it| it.time), first.newest_point);
    assert_eq!(Findings::inherited(&before, 2).full_check, None);
}

#[tokio::test]
async fn a_start_continues_from_the_last_intact_point() {
    let mut site = Site::new();
    site.append(3);
    let intact = site.round().await;
    site.round().await;
    site.backend
        .insert(&site.names("points/").pop().unwrap(), "damaged".into());
    let tails = site.names("tails/");
    site.backup = Site::start(&site.quiet, &site.clock);
    assert!(site.until(|_| true).await.newest_complete_point > Some(intact));
    assert_eq!(site.names("tails/"), tails);
    assert_eq!(site.restored(None).await.unwrap(), site.log());
}

/// A single server whose shards are all closed. It notes the shards that it is asked for.
struct Closed(Arc<Snapshot>, Mutex<Vec<ShardUid>>);

#[async_trait::async_trait]
impl Installation for Closed {
    fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.0)
    }

    async fn resources(&self) -> Result<Resources, String> {
        Ok(Resources::default())
    }

    async fn upload_tails(&self, _: &Snapshot, request: TailRequest) -> TailReport {
        let uids = || request.shards.iter().map(|it| it.uid);
        self.1.lock().unwrap().extend(uids());
        let end = ShardEnd {
            end_index: 1,
            is_closed: true,
            ..ShardEnd::default()
        };
        uids().map(|uid| (uid, Ok(end.clone()))).collect()
    }

    fn is_deleted(&self, _: StreamUid) -> bool {
        true
    }

    fn are_closed_logs_final(&self) -> bool {
        true
    }
}

#[tokio::test]
async fn a_closed_shard_is_asked_only_at_the_start_hourly_after_a_loss_and_while_it_expires() {
    let Site {
        bucket,
        clock,
        quiet,
        ..
    } = Site::new();
    let closed = Arc::new(Closed(quiet.snapshot(), Mutex::default()));
    let options = BackupOptions {
        interval: WINDOW,
        window: Some(WINDOW),
        recovery_key: None,
        name: String::new(),
    };
    let backup = Backup::new(
        bucket,
        Claim::first(1),
        Arc::clone(&closed) as _,
        options,
        Arc::clone(&clock) as _,
    );
    let asked_in = async |rounds| {
        for _ in 0..rounds {
            backup.run_round().await.unwrap();
        }
        std::mem::take(&mut *closed.1.lock().unwrap()).len()
    };
    assert_eq!(asked_in(1).await, 2);
    assert_eq!(asked_in(360).await, 2);
    // No object has their entries.
    backup.check(&mut Checker::default()).await;
    assert_eq!(asked_in(1).await, 2);
    assert_eq!(asked_in(1).await, 0);
    clock.0.fetch_add(86_400, Ordering::Relaxed);
    // The internal stream has a longer retention.
    assert_eq!(asked_in(3).await, 3);
}

/// A point with an encrypted stream of four shards, and the folder of the third. The key check lists each shard once.
fn encrypted_site() -> (Chunked, &'static str) {
    let mut site = Chunked::new(&[]);
    let mut stream = Stream::clone(&site.catalog.streams[STREAM]);
    stream.encryption = Some("alias/aws/kinesis".parse().unwrap());
    let first = Arc::clone(&stream.shards[&ShardId::FIRST]);
    for number in 0..4 {
        let mut shard = (*first).clone();
        shard.id = format!("shardId-{number:012}").parse().unwrap();
        shard.uid = chunk(number, 0).shard;
        let span = ShardEnd {
            end_index: 1,
            ..ShardEnd::default()
        };
        site.point.shards.insert(shard.uid, span);
        stream.shards.insert(shard.id, Arc::new(shard));
    }
    let name = stream.name.clone();
    site.catalog.streams.insert(name, Arc::new(stream));
    (site, ChunkName::folder(chunk(2, 0).shard).leak())
}

/// Whether the check has passed, and how many shards it has listed.
async fn check_keys(site: &Chunked, check: &mut KeyCheck, key: &str) -> (bool, u64) {
    let before = site.listings();
    let known = vec![key.to_owned()];
    let found = check
        .run(&site.bucket, &site.point, &site.catalog, known, None)
        .await;
    (
        matches!(found, Ok(KeyCheckResult::Passed)),
        site.listings() - before,
    )
}

#[tokio::test]
async fn a_failed_key_check_continues_where_it_stopped_unless_the_keys_have_changed() {
    for (key, shards) in [("old", 2), ("new", 4)] {
        let (site, third) = encrypted_site();
        let mut check = KeyCheck::default();
        site.deny(Some(third));
        assert_eq!(check_keys(&site, &mut check, "old").await, (false, 3));
        assert_eq!(check_keys(&site, &mut check, "old").await, (false, 1));
        site.deny(None);
        assert_eq!(check_keys(&site, &mut check, key).await, (true, shards));
        let next = check_keys(&site, &mut check, key).await;
        assert_eq!(next, (true, 4), "it begins again");
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_key_check_continues_where_it_stopped() {
    let (site, _) = encrypted_site();
    let mut check = KeyCheck::default();
    site.backend.0.set_faults(Faults {
        delay: Duration::from_secs(2),
        ..Faults::default()
    });
    let checking = check_keys(&site, &mut check, "old");
    let in_the_third_listing = Duration::from_secs(5);
    let interrupted = tokio::time::timeout(in_the_third_listing, checking).await;
    assert!(interrupted.is_err());
    assert_eq!(check_keys(&site, &mut check, "old").await, (true, 2));
}

fn fingerprint_of(secret: u8) -> String {
    RecordKey::new([secret; 32]).fingerprint().to_string()
}

/// Appends a chunk with one encrypted record to the third shard.
fn add_encrypted_chunk(site: &mut Chunked, secret: u8) -> ChunkName {
    let shard = chunk(2, 0).shard;
    let names = site.backend.0.objects().into_keys();
    let index = names.filter(|it| it.starts_with("shards/")).count() as u64;
    let mut batch = BatchBuilder::encrypted(0, Arc::new(RecordKey::new([secret; 32])));
    let record = Record {
        partition_key: Some("key".into()),
        explicit_hash_key: None,
        data: vec![secret].into(),
    };
    batch.push(&record).expect("it fits");
    let place = EntryPosition {
        first_ordinal: index,
        time: START,
        phase: ShardPhase::Open,
        epoch: 0,
    };
    let position = Position {
        index,
        ..Position::default()
    };
    let (entry, _) = batch.finish(shard, place).place_as_entry(shard, position);
    let (name, bytes) = build_chunk(&[entry], None);
    site.backend.0.insert(&name.to_string(), bytes);
    let span = site.point.shards.get_mut(&shard).unwrap();
    span.end_index = name.end_index;
    span.next_ordinal = name.next_ordinal;
    span.last_arrival = START;
    name
}

#[tokio::test]
async fn a_full_key_check_finds_a_key_in_the_middle_of_a_shard_behind_a_damaged_chunk() {
    let (mut site, _) = encrypted_site();
    let chunks = [1, 1, 2, 3].map(|secret| add_encrypted_chunk(&mut site, secret));
    let zeros = vec![0_u8; usize::try_from(chunks[1].bytes).unwrap()];
    site.backend.0.insert(&chunks[1].to_string(), zeros.into());

    let sampled = verdict(&site, &mut KeyCheck::default(), &[1, 3]).await;
    assert!(matches!(sampled, KeyCheckResult::Passed));
    let found = verdict(&site, &mut KeyCheck::full(), &[1, 3]).await;
    assert!(matches!(found, KeyCheckResult::Missing(it) if it.text.contains(&fingerprint_of(2))));
}

async fn verdict(site: &Chunked, check: &mut KeyCheck, secrets: &[u8]) -> KeyCheckResult {
    let known = secrets.iter().copied().map(fingerprint_of).collect();
    check
        .run(&site.bucket, &site.point, &site.catalog, known, None)
        .await
        .unwrap()
}

#[tokio::test]
async fn an_unreadable_chunk_blocks_a_full_key_check_until_it_is_repaired_or_has_expired() {
    let changes: [fn(&mut Vec<u8>); 5] = [
        |it| it.fill(0),
        // A block.
        |it| it[12] ^= 1,
        // The version.
        |it| *it.iter_mut().nth_back(3).unwrap() ^= 2,
        |it| it.truncate(9),
        // Stands for a deletion.
        Vec::clear,
    ];
    for change in changes {
        for (secret, expires) in [(1, false), (2, false), (2, true)] {
            let (mut site, _) = encrypted_site();
            let chunk = [1, secret, 1].map(|it| add_encrypted_chunk(&mut site, it))[1];
            let name = chunk.to_string();
            let intact = site.backend.0.objects()[&name].clone();
            let mut bytes = intact.to_vec();
            change(&mut bytes);
            site.backend.0.remove(&name);
            if !bytes.is_empty() {
                site.backend.0.insert(&name, bytes.into());
            }
            let mut full = KeyCheck::full();
            for _ in 0..2 {
                let found = verdict(&site, &mut full, &[1]).await;
                let folder = chunk.shard.to_string();
                assert!(matches!(found, KeyCheckResult::Unreadable(it) if it.contains(&folder)));
            }
            if expires {
                site.point.shards.get_mut(&chunk.shard).unwrap().start_index = chunk.end_index;
            } else {
                site.backend.0.insert(&name, intact);
            }
            let found = verdict(&site, &mut full, &[1]).await;
            if secret == 2 && !expires {
                assert!(matches!(found, KeyCheckResult::Missing(_)));
            } else {
                assert!(matches!(found, KeyCheckResult::Passed));
            }
        }
    }
}

#[tokio::test]
async fn a_full_key_check_counts_the_entries_of_a_tail_only_if_it_can_read_them() {
    let (mut site, _) = encrypted_site();
    let chunk = add_encrypted_chunk(&mut site, 1).to_string();
    let intact = site.backend.0.objects()[&chunk].clone();
    site.backend.0.remove(&chunk);
    let tail = round_name(TAILS, 1, 0, "pod");
    let mut damaged = intact.to_vec();
    damaged[12] ^= 1;
    site.backend.0.insert(&tail, damaged.into());
    let mut full = KeyCheck::full();
    let found = verdict(&site, &mut full, &[1]).await;
    assert!(matches!(found, KeyCheckResult::Unreadable(it) if it.contains(&tail)));
    site.backend.0.insert(&tail, intact);
    let found = verdict(&site, &mut full, &[1]).await;
    assert!(matches!(found, KeyCheckResult::Passed));
}

#[tokio::test]
async fn a_chunk_that_a_key_check_cannot_read_is_reported_until_a_check_passes() {
    let (mut site, _) = encrypted_site();
    let name = [1, 1].map(|it| add_encrypted_chunk(&mut site, it))[0].to_string();
    let mut bytes = site.backend.0.objects()[&name].to_vec();
    bytes[12] ^= 1;
    site.backend.0.insert(&name, bytes.into());
    let mut findings = Findings::default();
    findings.note_key_check(verdict(&site, &mut KeyCheck::default(), &[1]).await);
    assert!(findings.check_problem().unwrap().contains(&name));
    assert_eq!(findings.missing_key, None);

    let keys = [1, 2].map(fingerprint_of);
    findings.key_removal.note_change(&keys, &keys[..1], 0);
    findings.note_key_check(verdict(&site, &mut KeyCheck::full(), &[1]).await);
    let text = findings.missing_key.clone().unwrap();
    assert!(text.contains(&name) && text.split(' ').any(|it| it == keys[1]));
    findings.note_key_check(KeyCheckResult::Passed);
    assert_eq!(findings.check_problem(), None);
    assert_eq!(findings.missing_key, None);
}

#[tokio::test]
async fn a_start_that_cannot_read_the_earlier_keys_asks_for_a_full_key_check() {
    for folder in [None, Some("catalogs/"), Some("points/")] {
        let mut site = Site::new();
        site.round().await;
        for name in folder.map(|it| site.names(it)).unwrap_or_default() {
            site.backend.insert(&name, "damaged".into());
        }
        site.backup = Site::start(&site.quiet, &site.clock);
        site.round().await;
        let point = restore::find(&site.bucket, None, None).await.unwrap().point;
        let read = crate::objects::read(&site.bucket, &point.catalog).await;
        let object: crate::objects::CatalogObject = read.unwrap();
        assert_eq!(object.removed_keys.is_empty(), folder.is_none());
    }
}

#[test]
fn a_removed_key_is_checked_with_a_later_complete_point_unless_it_is_back() {
    let mut point = Chunked::new(&[]).point;
    let keys = [1, 2].map(fingerprint_of);
    let mut removal = KeyRemoval::default();
    removal.note_change(&keys, &keys[..1], 5);
    point.name.round = 5;
    assert!(!removal.can_be_checked_with(&point));
    point.name.round = 9;
    assert!(removal.can_be_checked_with(&point));
    point.behind.insert(chunk(0, 0).shard);
    assert!(!removal.can_be_checked_with(&point));
    removal.note_change(&keys[..1], &keys, 6);
    assert!(removal.keys.is_empty());
}

#[test]
fn new_entries_with_a_lacking_or_unknown_key_need_a_full_key_check_of_a_later_point() {
    let (mut site, _) = encrypted_site();
    let previous = site.point.clone();
    let shard = add_encrypted_chunk(&mut site, 1).shard;
    let known = [fingerprint_of(1)];
    for (secret, is_incomplete, lacking) in [(1, false, 0), (2, false, 1), (1, true, 1)] {
        let mut point = site.point.clone();
        point.shards.get_mut(&shard).unwrap().new_keys = NewKeys {
            fingerprints: [fingerprint_of(secret)].into(),
            is_incomplete,
        };
        let new_keys = take_new_keys(&mut point, Some(&previous), &site.catalog);
        assert_eq!(point, site.point);
        let mut removal = KeyRemoval::default();
        removal.note_new_keys(new_keys, &known, 5);
        let stored = removal.lacking_keys();
        assert_eq!(describe_unknown(&stored).is_some(), is_incomplete);
        assert_eq!(stored.len(), lacking);
        point.name.round = 5;
        assert!(!removal.can_be_checked_with(&point));
        point.name.round = 6;
        assert_eq!(removal.can_be_checked_with(&point), lacking > 0);
    }
}

/// Adds a chunk for each of `secrets`, in a round whose leader cannot tell their keys.
fn add_gap(site: &mut Chunked, removal: &mut KeyRemoval, secrets: &[u8]) {
    let previous = site.point.clone();
    for &secret in secrets {
        let shard = add_encrypted_chunk(site, secret).shard;
        let span = site.point.shards.get_mut(&shard).unwrap();
        span.new_keys.is_incomplete = true;
    }
    let added = take_new_keys(&mut site.point, Some(&previous), &site.catalog);
    removal.note_new_keys(added, &[fingerprint_of(1)], 5);
}

#[tokio::test]
async fn the_search_finds_a_key_that_was_in_use_only_within_a_gap() {
    let (mut site, _) = encrypted_site();
    add_encrypted_chunk(&mut site, 1);
    let mut removal = KeyRemoval::default();
    add_gap(&mut site, &mut removal, &[2, 1]);
    add_gap(&mut site, &mut removal, &[1]);

    let mut check = KeyCheck::of_removal(&removal, &site.point);
    let found = verdict(&site, &mut check, &[1]).await;
    assert!(matches!(found, KeyCheckResult::Missing(it) if it.text.contains(&fingerprint_of(2))));
    let with_key = verdict(&site, &mut check, &[1, 2]).await;
    assert!(matches!(with_key, KeyCheckResult::Passed));
    removal.clear();
    assert!(removal.lacking_keys().is_empty());
}

#[tokio::test]
async fn the_search_reads_only_the_gaps_unless_a_key_was_removed_too() {
    let (mut site, _) = encrypted_site();
    // The result shows whether the search has read this chunk.
    add_encrypted_chunk(&mut site, 2);
    let mut removal = KeyRemoval::default();
    add_gap(&mut site, &mut removal, &[1, 1]);

    let mut of_gap = KeyCheck::of_removal(&removal, &site.point);
    site.deny(Some(ChunkName::folder(chunk(3, 0).shard).leak()));
    let in_gap = verdict(&site, &mut of_gap, &[1]).await;
    assert!(matches!(in_gap, KeyCheckResult::Passed));

    site.deny(None);
    removal.note_unknown_keys();
    let mut of_all = KeyCheck::of_removal(&removal, &site.point);
    let anywhere = verdict(&site, &mut of_all, &[1]).await;
    assert!(matches!(anywhere, KeyCheckResult::Missing(_)));
}

#[test]
fn entries_that_the_previous_point_has_are_no_gap_unless_their_log_was_rewound() {
    let (mut site, _) = encrypted_site();
    let shard = add_encrypted_chunk(&mut site, 1).shard;
    for (rewound_in, first) in [(None, None), (Some(4), None), (Some(5), Some(0))] {
        let mut point = site.point.clone();
        point.name.round = 5;
        let span = point.shards.get_mut(&shard).unwrap();
        span.new_keys.is_incomplete = true;
        span.rewind = rewound_in.map(|round| Rewind {
            round,
            start_index: 0,
        });
        let added = take_new_keys(&mut point, Some(&site.point), &site.catalog);
        assert_eq!(added.gaps.get(&shard).copied(), first);
    }
}

#[tokio::test]
async fn an_entry_whose_key_cannot_be_read_passes_no_key_check() {
    let (mut site, _) = encrypted_site();
    let chunk = add_encrypted_chunk(&mut site, 1);
    let intact = site.bucket.get_chunk(&chunk).await.unwrap().remove(0);
    // The length of the records is wrong, although both checksums are right.
    let mut payload = intact.payload().to_vec();
    payload[0] = 0xff;
    let mut header = intact.header();
    header[4..8].fill(0);
    header[8..12].copy_from_slice(&crc32c::crc32c(&payload).to_be_bytes());
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&chunk.shard.to_bytes()), &header);
    header[4..8].copy_from_slice(&checksum.to_be_bytes());
    let malformed = Entry::from_parts(intact.key(), &header, payload.into()).unwrap();
    let (name, bytes) = build_chunk(&[malformed], None);
    site.backend.0.remove(&chunk.to_string());
    site.backend.0.insert(&name.to_string(), bytes);

    for mut check in [KeyCheck::default(), KeyCheck::full()] {
        let found = verdict(&site, &mut check, &[1]).await;
        assert!(matches!(found, KeyCheckResult::Unreadable(it) if it.contains("length is")));
    }
}
