//! Objects that vanish, logs that lose entries, and a restore beside the collector.

use anabranch_domain::backup::BackupStatus;
use anabranch_domain::tiering::Rewind;

use super::*;
use crate::checker::Checker;
use crate::objects::{self, CatalogObject};

#[path = "check_test.rs"]
mod checks;
#[path = "lost_shards_test.rs"]
mod lost_shards;

/// A quiet installation, whose pod treats its logs as a real one does.
struct Quiet(Bucket, Mutex<World>);

impl Quiet {
    fn log<T>(&self, shard: ShardUid, change: impl FnOnce(&mut Log) -> T) -> T {
        change(self.1.lock().unwrap().logs.entry(shard).or_default())
    }
}

#[async_trait::async_trait]
impl Installation for Quiet {
    fn snapshot(&self) -> Arc<Snapshot> {
        Arc::new(self.1.lock().unwrap().catalog.clone())
    }

    async fn resources(&self) -> Result<Resources, String> {
        Ok(Resources::default())
    }

    async fn upload_tails(&self, _: &Snapshot, request: TailRequest) -> TailReport {
        let mut writer = TailWriter::new(&self.0, &request, "pod");
        let mut report = Vec::new();
        for known in &request.shards {
            let log = self.log(known.uid, |it| it.clone());
            let mut from = known.resend_from.unwrap_or(known.span.end_index);
            let mut rewind = None;
            let end = ShardEnd {
                end_index: log.end(),
                ..ShardEnd::default()
            };
            let has_entry = log.checksum_before(known.span.end_index) == known.span.last_checksum;
            match known.continuity(&end, has_entry) {
                Continuity::Continues => {}
                Continuity::Rewound => {
                    let (name, bytes) = build_chunk(&log.entries, None);
                    self.0.put(&name.to_string(), bytes).await.unwrap();
                    let round = request.round;
                    let start_index = log.start;
                    from = log.end();
                    rewind = Some(Rewind { round, start_index });
                }
                Continuity::Broken | Continuity::Waits => continue,
            }
            let end = log.upload(from.max(log.chunked), &mut writer).await;
            let end = ShardEnd { rewind, ..end };
            report.push((known.uid, Ok(end)));
        }
        assert!(writer.finish().await.is_empty());
        report
    }

    fn is_deleted(&self, _: StreamUid) -> bool {
        true
    }

    /// A shard with a log is retained.
    async fn unused_shards(
        &self,
        shards: BTreeSet<ShardUid>,
    ) -> Result<BTreeSet<ShardUid>, String> {
        let world = self.1.lock().unwrap();
        Ok(shards
            .into_iter()
            .filter(|it| !world.logs.contains_key(it))
            .collect())
    }
}

struct Site {
    backend: Arc<MemoryBackend>,
    bucket: Bucket,
    clock: Arc<TestClock>,
    quiet: Arc<Quiet>,
    backup: Backup,
    checker: Checker,
    /// The internal shard.
    shard: ShardUid,
}

impl Site {
    fn new() -> Self {
        let backend = MemoryBackend::new();
        let clock = Arc::new(TestClock(AtomicU64::new(1_700_000_000)));
        let bucket = Bucket::over("memory", Arc::clone(&backend) as _);
        let world = World::new(1, &clock);
        let shard = world.catalog.streams[TABLES_STREAM].shards[&ShardId::FIRST].uid;
        let quiet = Arc::new(Quiet(bucket.clone(), Mutex::new(world)));
        let backup = Self::start(&quiet, &clock);
        Self {
            backend,
            bucket,
            clock,
            quiet,
            backup,
            checker: Checker::default(),
            shard,
        }
    }

    fn start(quiet: &Arc<Quiet>, clock: &Arc<TestClock>) -> Backup {
        Self::start_as(Claim::first(1), quiet, clock)
    }

    fn start_as(claim: Claim, quiet: &Arc<Quiet>, clock: &Arc<TestClock>) -> Backup {
        let options = BackupOptions {
            interval: WINDOW,
            window: Some(WINDOW),
            recovery_key: None,
            name: String::new(),
        };
        Backup::new(
            quiet.0.clone(),
            claim,
            Arc::clone(quiet) as _,
            options,
            Arc::clone(clock) as _,
        )
    }

    fn append(&self, count: usize) {
        for _ in 0..count {
            self.quiet.1.lock().unwrap().append(self.shard, b"lease");
        }
    }

    fn log(&self) -> Vec<Entry> {
        self.quiet.log(self.shard, |it| it.entries.clone())
    }

    /// Returns the time of its point.
    async fn round(&mut self) -> Timestamp {
        self.clock.0.fetch_add(10, Ordering::Relaxed);
        drop(self.backup.run_round().await);
        self.backup.check(&mut self.checker).await;
        self.clock.now()
    }

    async fn until(&mut self, holds: fn(&BackupStatus) -> bool) -> BackupStatus {
        for _ in 0..20 {
            self.round().await;
            let status = self.backup.status().borrow().clone();
            if holds(&status) {
                return status;
            }
        }
        panic!("{:?}", *self.backup.status().borrow());
    }

    fn names(&self, folder: &str) -> Vec<String> {
        let names = self.backend.objects().into_keys();
        names.filter(|it| it.starts_with(folder)).collect()
    }

    /// The internal log of a point, from a copy of the bucket.
    async fn restored(&self, to: Option<Timestamp>) -> Result<Vec<Entry>, BackupError> {
        let copy = MemoryBackend::new();
        for (name, bytes) in self.backend.objects() {
            copy.insert(&name, bytes);
        }
        let copy = Bucket::over("copy", copy);
        let found = restore::find(&copy, to, None).await?;
        let inventory = Inventory::of(&copy, &found.point).await?;
        inventory.check(&found.snapshot)?;
        restore::tails_to_chunks(&copy, &found.point, &inventory, &|_| ()).await?;
        chunk_entries(&copy, self.shard, &found.point.shards[&self.shard])
            .try_concat()
            .await
    }
}

#[tokio::test]
async fn the_keys_of_records_that_release_0_3_has_backed_up_count_as_unknown() {
    for window_millis in [Some(1), None] {
        let mut site = Site::new();
        site.round().await;
        let name = site.names(objects::CATALOGS).pop().unwrap();
        let mut object: CatalogObject = objects::read(&site.bucket, &name).await.unwrap();
        object.window_millis = window_millis;
        site.backend.insert(&name, objects::encode(&name, &object));

        site.backup = Site::start(&site.quiet, &site.clock);
        site.round().await;
        let name = site.names(objects::CATALOGS).pop().unwrap();
        let next: CatalogObject = objects::read(&site.bucket, &name).await.unwrap();
        assert_eq!(next.removed_keys.is_empty(), window_millis.is_some());
    }
}

#[tokio::test]
async fn a_restore_reads_only_those_blocks_of_tails_that_no_chunk_has() {
    let mut site = Site::new();
    let slow = site.shard;
    let busy = ShardUid::from_bits(5);
    let mut random = Rng::with_seed(1);
    let large: Vec<_> = (0..300_000).map(|_| random.u8(..)).collect();
    site.append(4);
    site.round().await;
    site.quiet.1.lock().unwrap().append(busy, &large);
    let log = site.quiet.log(slow, |it| it.clone());
    let other = site.quiet.log(busy, |it| it.entries[0].clone());
    let mut builder = anabranch_bucket::ObjectBuilder::default();
    for (index, entry) in (0..).zip(&log.entries) {
        if index == 2 {
            builder.push(&other, None);
        }
        builder.push(entry, log.checksum_before(index));
    }
    let mut tail = builder.finish().to_vec();
    tail[150_000] ^= 1;
    let name = site.names("tails/").pop().unwrap();
    site.backend.insert(&name, tail.into());
    assert_eq!(site.restored(None).await.unwrap(), log.entries);

    let found = restore::find(&site.bucket, None, None).await.unwrap();
    let inventory = Inventory::of(&site.bucket, &found.point).await.unwrap();
    assert!(
        matches!(inventory.tail_memory[..], [1..1_000]),
        "{:?}",
        inventory.tail_memory
    );
    let damage = restore::rehearse(&site.bucket, &found, &inventory, &|_| ()).await;
    assert!(damage.unwrap().is_empty());
    let verified = restore::verify(&site.bucket, &found, &|_| ()).await;
    assert!(verified.is_err_and(|it| it.is_loss()));
}

#[tokio::test]
async fn a_running_installation_notices_a_successor_whose_claim_is_lost() {
    let mut site = Site::new();
    site.round().await;
    let name = String::new();
    let claimed_at = Timestamp::EPOCH;
    let claim = owners::take_over(&site.bucket, 2, Owner { name, claimed_at }).await;
    let point = PointName {
        claim: claim.unwrap(),
        round: 1,
        time: site.clock.now(),
    };
    let name = crate::objects::point_name(point);
    site.backend.insert(&name, bytes::Bytes::new());
    site.backend.remove(&site.names("owners/")[1]);
    let error = site.until(|it| it.is_superseded).await.last_error.unwrap();
    assert!(error.contains("was restored elsewhere"), "{error}");
}

#[tokio::test]
async fn a_deleted_tail_or_catalog_is_named_and_uploaded_again() {
    for folder in ["tails/", "catalogs/"] {
        let mut site = Site::new();
        site.append(3);
        site.until(|it| it.full_check.is_some()).await;
        let name = site.names(folder).remove(0);
        site.backend.remove(&name);
        let loss = site.until(|it| it.loss.is_some()).await.loss.unwrap();
        assert!(loss.contains(&name), "{loss}");
        site.until(|it| it.loss.is_none()).await;
        assert_eq!(site.restored(None).await.unwrap(), site.log());
    }
}

#[tokio::test]
async fn a_chunk_that_no_volume_has_is_reported_until_it_is_back_and_so_is_the_whole_prefix() {
    let mut site = Site::new();
    site.append(3);
    let (name, bytes) = build_chunk(&site.log(), None);
    site.backend.insert(&name.to_string(), bytes.clone());
    site.quiet.log(site.shard, |it| it.chunked = 3);
    site.until(|it| it.full_check.is_some()).await;
    site.backend.remove(&name.to_string());
    site.until(|it| it.loss.is_some()).await;
    for _ in 0..30 {
        let loss = site.until(|_| true).await.loss.unwrap();
        assert!(loss.contains(&format!("shards/{}", site.shard)), "{loss}");
    }
    site.backend.insert(&name.to_string(), bytes);
    site.until(|it| it.loss.is_none()).await;
    for name in site.names("") {
        site.backend.remove(&name);
    }
    assert!(site.until(|_| true).await.loss.unwrap().contains("owners/"));
}

#[tokio::test]
async fn checks_cost_at_most_three_listings_a_round() {
    let mut site = Site::new();
    for _ in 0..300 {
        site.append(1);
        site.round().await;
    }
    let requests = |operation| site.bucket.requests(operation);
    let listings = requests(anabranch_bucket::Operation::List)
        + requests(anabranch_bucket::Operation::Get) / 12;
    // Each round lists the owners too.
    assert!(listings <= 300 * (3 + 1), "{listings}");
}

#[tokio::test]
async fn a_held_point_stays_for_an_hour_and_a_deleted_one_cannot_be_held() {
    let mut site = Site::new();
    site.append(1);
    let first = site.round().await;
    let point = restore::find(&site.bucket, Some(first), None)
        .await
        .unwrap()
        .point;
    restore::hold(&site.bucket, &point, first).await.unwrap();
    for _ in 0..10 {
        site.round().await;
    }
    let before = site.names("");
    let collected = site.backup.collector().collect(Scope::All).await;
    assert!(matches!(collected, Err(BackupError::Held { .. })));
    assert_eq!(site.names(""), before);

    // A batch that was running when the hold arrived.
    site.backend.remove(&site.names("points/")[0]);
    assert_eq!(
        restore::held_point(&site.bucket, point.name).await.unwrap(),
        point
    );

    site.clock.0.fetch_add(4_300, Ordering::Relaxed);
    site.backup.collector().collect(Scope::All).await.unwrap();
    assert_eq!(site.names("holds/"), [""; 0]);
    let held = restore::hold(&site.bucket, &point, site.clock.now()).await;
    assert!(matches!(held, Err(BackupError::PointExpired)));
}

/// Kafka 15817: overlapping segments leaked. Kafka 22737: a new leader deleted unexpired data. Redpanda 18097: reads raced with
/// the deletion.
#[tokio::test]
async fn expired_chunks_go_a_window_later_with_their_overlaps_and_no_other() {
    let mut site = Site::new();
    site.append(6);
    let mut names = Vec::new();
    for indexes in [0..2, 0..3, 1..4, 3..6] {
        let (name, bytes) = build_chunk(&site.log()[indexes], None);
        site.backend.insert(&name.to_string(), bytes);
        names.push(name);
    }
    site.backend
        .insert(&names[1].lost_marker(), bytes::Bytes::new());
    site.round().await;
    site.quiet.log(site.shard, |it| it.start = 4);
    let all = site.names("shards/");
    for rounds in 1..=6 {
        site.round().await;
        site.backup = Site::start(&site.quiet, &site.clock);
        site.backup.collector().collect(Scope::All).await.unwrap();
        // The last point before the window stays too.
        let expected = if rounds <= 4 {
            all.clone()
        } else {
            vec![names[3].to_string()]
        };
        assert_eq!(site.names("shards/"), expected, "{rounds}");
    }
}

#[tokio::test]
async fn a_rewind_takes_the_start_back_also_for_the_collector() {
    let mut site = Site::new();
    site.append(9);
    site.quiet.log(site.shard, |it| it.start = 8);
    site.round().await;
    site.quiet.log(site.shard, |it| {
        it.entries.truncate(3);
        it.start = 0;
    });
    // The internal shard waits for one point.
    site.round().await;
    for _ in 0..7 {
        site.round().await;
        site.backup.collector().collect(Scope::All).await.unwrap();
        assert_eq!(site.restored(None).await.unwrap(), site.log());
    }
}
