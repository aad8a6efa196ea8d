//! Real rounds, collections and restores, on a bucket that fails and loses responses. The installation is a model that puts,
//! reshards, expires and stores checkpoints between any two calls of a round.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_bucket::{Bucket, Faults, MemoryBackend, build_chunk};
use anabranch_domain::backup::{
    BackedUp, Continuity, PointName, RestorePlan, TailReport, TailRequest, plan_restore,
};
use anabranch_domain::catalog::{
    Account, BeginOperations, Change, CreateStream, FinishOperations, FinishedOperation,
    NewOperation, ScaleStream, Snapshot, Stream, StreamBecameActive,
};
use anabranch_domain::names::TABLES_STREAM;
use anabranch_domain::quota::Limits;
use anabranch_domain::reshard::next_operations;
use anabranch_domain::tiering::ShardEnd;
use anabranch_domain::{ShardId, ShardPhase, ShardUid, StreamUid, Timestamp};
use anabranch_process::Clock;
use anabranch_store::entry::{Entry, EntryBuilder, EntryPosition, Position};
use fastrand::Rng;
use futures_util::TryStreamExt as _;

use crate::collector::Scope;
use crate::owners::{self, Owner};
use crate::restore::{self, chunk_entries};
use crate::{
    Backup, BackupError, BackupOptions, Claim, Installation, Inventory, Resources, TailWriter,
    list_points, read_point,
};

#[path = "loss_test.rs"]
mod losses;

const STREAM: &str = "orders";
const WINDOW: Duration = Duration::from_secs(30);
const FAULTS: Faults = Faults {
    delay: Duration::ZERO,
    fail_every: 40,
    lose_every: 40,
    is_down: false,
};

struct TestClock(AtomicU64);

impl Clock for TestClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_secs(self.0.load(Ordering::Relaxed))
    }
}

/// Each entry stands for one record.
#[derive(Clone, Default)]
struct Log {
    entries: Vec<Entry>,
    start: u64,
    chunked: u64,
}

impl Log {
    fn end(&self) -> u64 {
        self.entries.len() as u64
    }

    fn part(&self, from: u64, to: u64) -> &[Entry] {
        &self.entries[usize::try_from(from).unwrap()..usize::try_from(to).unwrap()]
    }

    fn checksum_before(&self, index: u64) -> Option<u32> {
        let last = usize::try_from(index.checked_sub(1)?).unwrap();
        let last = self.entries.get(last)?;
        Some(last.envelope().checksum(last.key().shard))
    }

    /// Adds the unexpired entries from `from` on to a tail.
    async fn upload(&self, from: u64, writer: &mut TailWriter<'_>) -> ShardEnd {
        for entry in self.part(from.max(self.start), self.end()) {
            let previous = self.checksum_before(entry.key().index);
            writer.push(entry.clone(), previous).await;
        }
        ShardEnd {
            start_index: self.start,
            end_index: self.end(),
            last_checksum: self.checksum_before(self.end()),
            ..ShardEnd::default()
        }
    }
}

struct World {
    random: Rng,
    clock: Arc<TestClock>,
    catalog: Snapshot,
    logs: BTreeMap<ShardUid, Log>,
    /// The parents of running operations whose logs are closed.
    closed: BTreeSet<ShardUid>,
    /// The ends of the shards that its restore has brought back.
    restored: BTreeMap<ShardUid, ShardEnd>,
}

impl World {
    fn new(seed: u64, clock: &Arc<TestClock>) -> Self {
        let account = Account::new(
            "123456789012".parse().unwrap(),
            "us-east-1".parse().unwrap(),
        );
        let mut world = Self {
            random: Rng::with_seed(seed),
            clock: Arc::clone(clock),
            catalog: Snapshot::new(account, Limits::default()),
            logs: BTreeMap::new(),
            closed: BTreeSet::new(),
            restored: BTreeMap::new(),
        };
        for name in [STREAM, TABLES_STREAM] {
            let name = name.parse().unwrap();
            let uid = StreamUid::from_bits(world.random.u128(..));
            let create = CreateStream::new(name, uid, world.uids(1));
            let name = create.name.clone();
            world.apply(create);
            world.apply(StreamBecameActive { name, uid });
        }
        world
    }

    fn uids(&mut self, count: usize) -> Vec<ShardUid> {
        (0..count)
            .map(|_| ShardUid::from_bits(self.random.u128(..)))
            .collect()
    }

    fn apply(&mut self, change: impl Into<Change>) {
        self.catalog = self
            .catalog
            .apply(&change.into(), self.clock.now())
            .unwrap()
            .0;
    }

    fn stream(&self) -> Arc<Stream> {
        Arc::clone(&self.catalog.streams[STREAM])
    }

    fn append(&mut self, shard: ShardUid, payload: &[u8]) {
        let log = self.logs.entry(shard).or_default();
        let place = EntryPosition {
            // Entries of this kind take no ordinal.
            first_ordinal: 0,
            time: self.clock.now(),
            phase: ShardPhase::Open,
            epoch: 0,
        };
        let position = Position {
            index: log.end(),
            ..Position::default()
        };
        let builder = EntryBuilder::membership(place, payload);
        log.entries.push(builder.place_as_entry(shard, position).0);
    }

    fn act(&mut self) {
        for _ in 0..self.random.usize(..5) {
            let stream = self.stream();
            let open = stream.open_shards.ids();
            let shard = stream.shards[&open[self.random.usize(..open.len())]].uid;
            let end = self.logs.entry(shard).or_default().end();
            match self.random.u8(..10) {
                0..=2 => self.reshard(&stream),
                3 => {
                    let state = self.catalog.streams[TABLES_STREAM].shards[&ShardId::FIRST].uid;
                    self.append(state, format!("{shard} {end}").as_bytes());
                }
                4 if self.random.u8(..4) == 0 => {
                    let log = self.logs.get_mut(&shard).unwrap();
                    log.start = self.random.u64(log.start..=end);
                }
                _ if self.closed.contains(&shard) => {}
                _ => {
                    let data = self.random.u64(..).to_be_bytes();
                    self.append(shard, &data);
                }
            }
        }
    }

    /// Takes one step.
    fn reshard(&mut self, current: &Stream) {
        let stream = current.name.clone();
        let uid = current.uid;
        let Some(running) = current.running_reshard() else {
            let target = self.random.u32(1..4);
            let reason = String::new();
            let change = ScaleStream {
                stream,
                target,
                reason,
            };
            if let Ok((next, _)) = self.catalog.apply(&change.into(), self.clock.now()) {
                self.catalog = next;
            }
            return;
        };
        let reshard = running.id;
        let Some(operation) = running.running.first() else {
            let next = next_operations(current, running).into_iter();
            let new = next.map(|operation| NewOperation {
                child_uids: self.uids(operation.child_count()),
                operation,
            });
            let operations = new.collect();
            return self.apply(BeginOperations {
                stream,
                uid,
                reshard,
                operations,
            });
        };
        let mut parents = operation.parents.iter().map(|id| current.shards[id].uid);
        if !parents.any(|parent| self.closed.insert(parent)) {
            let epoch = operation.epoch;
            let last_arrival = self.clock.now();
            let finished = vec![FinishedOperation {
                epoch,
                last_arrival,
            }];
            self.apply(FinishOperations {
                stream,
                uid,
                reshard,
                finished,
            });
        }
    }
}

struct Model {
    bucket: Bucket,
    world: Mutex<World>,
}

impl Model {
    fn after_acting<T>(&self, look: impl FnOnce(&mut World) -> T) -> T {
        let mut world = self.world.lock().unwrap();
        world.act();
        look(&mut world)
    }

    async fn upload_chunk(&self) {
        let due = self.after_acting(|world| {
            let (shard, log) = world.random.choice(world.logs.iter())?;
            let waiting = log.part(log.chunked.max(log.start), log.end());
            (!waiting.is_empty()).then(|| (*shard, build_chunk(waiting, None)))
        });
        if let Some((shard, (name, bytes))) = due
            && self.bucket.put(&name.to_string(), bytes).await.is_ok()
        {
            self.after_acting(|world| world.logs.get_mut(&shard).unwrap().chunked = name.end_index);
        }
    }
}

#[async_trait::async_trait]
impl Installation for Model {
    fn snapshot(&self) -> Arc<Snapshot> {
        self.after_acting(|world| Arc::new(world.catalog.clone()))
    }

    async fn resources(&self) -> Result<Resources, String> {
        Ok(Resources::default())
    }

    async fn upload_tails(&self, _: &Snapshot, request: TailRequest) -> TailReport {
        let mut writer = TailWriter::new(&self.bucket, &request, "pod");
        let mut report = Vec::new();
        for known in &request.shards {
            let uid = known.uid;
            let mut backed_up = known.span.end_index;
            let reachable = self.after_acting(|world| {
                let log = world.logs.entry(uid).or_default().clone();
                (world.random.u8(..40) > 0).then_some(log)
            });
            let Some(log) = reachable else { continue };
            let mut chunked = log.chunked;
            if let Some(from) = known.resend_from {
                backed_up = from;
                chunked = 0;
            }
            let end = log.upload(backed_up.max(chunked), &mut writer).await;
            report.push((uid, Ok(end)));
        }
        let failed = writer.finish().await;
        report.retain(|(uid, _)| !failed.contains_key(uid));
        report
    }

    fn is_deleted(&self, _: StreamUid) -> bool {
        true
    }

    async fn unused_shards(
        &self,
        shards: BTreeSet<ShardUid>,
    ) -> Result<BTreeSet<ShardUid>, String> {
        Ok(shards)
    }
}

/// Checks the restore of a point against the installation that wrote it. Returns the plan, and the logs that it gives.
async fn restore_and_check(
    bucket: &Bucket,
    name: PointName,
    world: &World,
    random: &mut Rng,
) -> (RestorePlan, BTreeMap<ShardUid, Log>) {
    let point = read_point(bucket, name).await.unwrap();
    let found = restore::open(bucket, point, None).await.unwrap();
    let point = &found.point;
    let now = world.clock.now();
    let inventory = Inventory::of(bucket, point).await.unwrap();
    inventory.check(&found.snapshot).unwrap();
    let damage = restore::tails_to_chunks(bucket, point, &inventory, &|_| ()).await;
    assert_eq!(damage.unwrap(), [""; 0]);
    let plan = plan_restore(&found.snapshot, &point.shards, now, &mut || random.u128(..)).unwrap();

    for (uid, earlier) in &world.restored {
        let is_whole = plan.archived[uid].end_index >= earlier.end_index;
        assert!(is_whole, "a second restore has the records of the first");
    }
    let mut logs = BTreeMap::new();
    let state = &plan.states[0];
    for (uid, end) in plan.archived.iter().chain([(&state.source, &state.span)]) {
        let read: Vec<_> = chunk_entries(bucket, *uid, end).try_concat().await.unwrap();
        let log = world.logs.get(uid).cloned().unwrap_or_default();
        assert_eq!(
            read,
            log.part(end.start_index, end.end_index),
            "no gap, no other record"
        );
        let restored = Log {
            entries: log.part(0, end.end_index).to_vec(),
            start: end.start_index,
            chunked: end.end_index,
        };
        logs.insert(*uid, restored);
    }
    for checkpoint in logs.remove(&state.source).unwrap().entries {
        let (shard, end) = str::from_utf8(checkpoint.payload())
            .unwrap()
            .split_once(' ')
            .unwrap();
        let is_inside = logs[&shard.parse().unwrap()].end() >= end.parse().unwrap();
        assert!(is_inside, "no checkpoint is ahead of the records");
    }
    let stream = &plan.catalog.streams[STREAM];
    let lost = world.stream();
    assert!(stream.running_reshard().is_none());
    for shard in stream.shards.values() {
        let Some(end) = plan.archived.get(&shard.uid) else {
            let is_used =
                lost.shards.contains_key(&shard.id) || world.logs.contains_key(&shard.uid);
            assert!(!is_used, "new records get new numbers");
            assert_eq!(shard.parents().count(), 2, "the KCL accepts it");
            continue;
        };
        assert!(
            !end.children.is_empty(),
            "each consumer reaches an open shard"
        );
        let earlier = logs.get(&shard.uid).filter(|_| end.end_index > 0);
        for parent in shard.parents().filter(|_| earlier.is_some()) {
            let parent = stream.shards[&parent].uid;
            let complete = world.logs.get(&parent).map_or(0, Log::end);
            assert_eq!(
                logs[&parent].end(),
                complete,
                "a key has no gap between parent and child"
            );
        }
    }
    (plan, logs)
}

/// Returns the number of checked restores.
async fn run(seed: u64) -> usize {
    let backend = MemoryBackend::new();
    let mut random = Rng::with_seed(!seed);
    let bucket = Bucket::over("memory", Arc::clone(&backend) as _);
    let clock = Arc::new(TestClock(AtomicU64::new(1_700_000_000)));
    let mut world = World::new(seed, &clock);
    let mut claim = Claim::first(seed);
    let mut worlds = BTreeMap::new();
    let mut restores = 0;
    for _ in 0..3 {
        let model = Arc::new(Model {
            bucket: bucket.clone(),
            world: Mutex::new(world),
        });
        let start = || {
            let options = BackupOptions {
                interval: WINDOW,
                window: Some(WINDOW),
                recovery_key: None,
                name: String::new(),
            };
            Backup::new(
                bucket.clone(),
                claim,
                Arc::clone(&model) as _,
                options,
                Arc::clone(&clock) as _,
            )
        };
        let mut backup = start();
        // So that the prefix has a point.
        drop(backup.run_round().await);
        backend.set_faults(FAULTS);
        for _ in 0..random.usize(1..25) {
            clock.0.fetch_add(random.u64(..10), Ordering::Relaxed);
            match random.u8(..10) {
                0 => backup = start(),
                1..=2 => drop(backup.collect(Scope::All).await),
                3..=5 => model.upload_chunk().await,
                _ => drop(backup.run_round().await),
            }
        }
        backend.set_faults(Faults::default());
        let lost = std::mem::replace(&mut *model.world.lock().unwrap(), World::new(0, &clock));
        worlds.insert(claim, lost);

        // Each point that is left must be restorable, from a bucket that no other restore has added to.
        let points = list_points(&bucket).await.unwrap();
        for point in &points {
            let copy = MemoryBackend::new();
            for (name, bytes) in backend.objects() {
                copy.insert(&name, bytes);
            }
            let copy = Bucket::over("copy", copy);
            restore_and_check(&copy, *point, &worlds[&point.claim], &mut random).await;
        }
        restores += points.len();
        let point = *random.choice(&points).unwrap();
        let (plan, logs) =
            restore_and_check(&bucket, point, &worlds[&point.claim], &mut random).await;
        let name = String::new();
        let claimed_at = clock.now();
        let taking = owners::take_over(&bucket, random.u64(..), Owner { name, claimed_at });
        let next = taking.await.unwrap();
        let recording = restore::record_lost_shards(&bucket, next, &plan.catalog);
        recording.await.unwrap();
        let objects = backend.objects();
        assert!(matches!(
            backup.run_round().await,
            Err(BackupError::Superseded { .. })
        ));
        clock.0.fetch_add(random.u64(..60), Ordering::Relaxed);
        drop(backup.collect(Scope::All).await);
        assert_eq!(
            backend.objects(),
            objects,
            "a superseded installation changes nothing"
        );
        claim = next;
        world = World {
            catalog: plan.catalog,
            restored: plan.archived,
            logs,
            ..World::new(random.u64(..), &clock)
        };
    }
    restores
}

#[tokio::test]
async fn a_log_that_has_lost_entries_stays_behind_until_it_is_closed() {
    struct Scripted(Arc<Snapshot>, Mutex<ShardEnd>, AtomicU64);

    #[async_trait::async_trait]
    impl Installation for Scripted {
        fn snapshot(&self) -> Arc<Snapshot> {
            Arc::clone(&self.0)
        }

        async fn resources(&self) -> Result<Resources, String> {
            Ok(Resources::default())
        }

        async fn upload_tails(&self, _: &Snapshot, request: TailRequest) -> TailReport {
            let end = self.1.lock().unwrap().clone();
            let answer = |known: &BackedUp| {
                let has_entry = known
                    .span
                    .last_checksum
                    .is_none_or(|it| Some(it) == end.last_checksum);
                match known.continuity(&end, has_entry) {
                    Continuity::Broken | Continuity::Waits => {
                        (known.uid, Err("lost entries".to_owned().into()))
                    }
                    _ => (known.uid, Ok(end.clone())),
                }
            };
            request.shards.iter().map(answer).collect()
        }

        fn is_deleted(&self, _: StreamUid) -> bool {
            false
        }

        fn last_round(&self) -> Option<u64> {
            Some(self.2.load(Ordering::Relaxed))
        }

        async fn before_point(&self, round: u64) -> Result<(), String> {
            self.2.store(round, Ordering::Relaxed);
            Ok(())
        }
    }

    let clock = Arc::new(TestClock(AtomicU64::new(1_700_000_000)));
    let catalog = Arc::new(World::new(1, &clock).catalog);
    let scripted = Arc::new(Scripted(catalog, Mutex::default(), AtomicU64::new(0)));
    let bucket = Bucket::over("memory", MemoryBackend::new());
    let start = || {
        let options = BackupOptions {
            interval: WINDOW,
            window: Some(WINDOW),
            recovery_key: None,
            name: String::new(),
        };
        let installation = Arc::clone(&scripted);
        let clock = Arc::clone(&clock);
        Backup::new(
            bucket.clone(),
            Claim::first(1),
            installation,
            options,
            clock,
        )
    };
    let twin = start();
    twin.check_claim().await.unwrap();
    for (end_index, is_closed, is_complete) in [
        (100, false, true),
        (90, false, false),
        (110, false, false),
        (92, true, true),
    ] {
        *scripted.1.lock().unwrap() = ShardEnd {
            end_index,
            is_closed,
            last_checksum: Some(u32::from(end_index == 100)),
            ..ShardEnd::default()
        };
        // A new process knows it from the bucket.
        assert_eq!(
            start().run_round().await.is_ok(),
            is_complete,
            "{end_index}"
        );
    }
    // A copy of the disk that has started at the same time stops at the first point of the other.
    let stopped = twin.run_round().await;
    assert!(matches!(stopped, Err(BackupError::Outdated { .. })));
}

/// `ANABRANCH_SEED` repeats one run.
#[tokio::test]
async fn each_kept_point_restores_without_a_gap_or_a_reused_number() {
    if let Ok(seed) = std::env::var("ANABRANCH_SEED") {
        run(seed.parse().unwrap()).await;
        return;
    }
    let mut seed = 0;
    let mut restores = 0;
    while restores < 1_000 {
        seed += 1;
        println!("ANABRANCH_SEED={seed}");
        restores += run(seed).await;
    }
}
