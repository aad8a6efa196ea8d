//! Restores copies of the bucket that were taken during a run, more often in reshards, and compares them with the audit.
//!
//! Each restore gives a single server with real shards. Its bucket fails and loses responses too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_backup::{BackupError, Inventory, restore};
use anabranch_bucket::{Bucket, Faults};
use anabranch_domain::backup::{Point, RestorePlan, plan_restore};
use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::tiering::{CHUNK_BYTES, LOCAL_RETENTION_MIN};
use anabranch_domain::{InitialState, Record, SequenceNumber, ShardId, Timestamp};
use anabranch_process::Entropy as _;
use anabranch_shard::{LocalLogs, ShardLimits, ShardRegistry, TierSettings, Tiering};
use anabranch_shard_api::{
    Append, KeyFile, ReadError, ReadFrom, ReadLimits, ShardLogs as _, ShardTarget,
};
use anabranch_store::MemoryStore;
use anyhow::{Context as _, bail, ensure};

use crate::bucket::SimulatedBucket;
use crate::catalog::STREAM;
use crate::clock::MachineClock;
use crate::history::{Audit, History};
use crate::seeded_random::SeededRandom;
use crate::shared_state::SharedState;
use crate::trace;

const ATTEMPTS_MAX: usize = 200;
const NEW_RECORD: &str = "after the restore";
/// Between two copies, outside of a reshard and in one.
const PAUSE: Duration = Duration::from_secs(10);
const PAUSE_IN_RESHARD: Duration = Duration::from_secs(2);

/// The bucket at the moment at which everything else is lost.
struct Disaster {
    bucket: Arc<SimulatedBucket>,
    time: Timestamp,
    is_resharding: bool,
}

#[derive(Default)]
pub(crate) struct Disasters {
    all: Vec<Disaster>,
    last_at: Duration,
    /// Times of the right clock, each with the moment of the trace.
    moments: BTreeMap<Timestamp, u64>,
}

impl Disasters {
    /// Copies the bucket, if that is due.
    pub(crate) fn step(&mut self, state: &SharedState, bucket: &SimulatedBucket, now: Duration) {
        let time = crate::clock::right_time(now);
        if now.as_millis().is_multiple_of(50) {
            self.moments.insert(time, trace::moment());
        }
        let is_resharding =
            (state.catalog.stream()).is_some_and(|it| it.running_reshard().is_some());
        if now
            >= self.last_at
                + if is_resharding {
                    PAUSE_IN_RESHARD
                } else {
                    PAUSE
                }
        {
            self.last_at = now;
            self.all.push(Disaster {
                bucket: bucket.copy(),
                time,
                is_resharding,
            });
        }
    }

    /// Returns the number of restores, and of those in a reshard.
    pub(crate) fn restore_all(
        &self,
        seed: u64,
        history: &History,
        audit: &Audit,
    ) -> (usize, usize) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime");
        let random = SeededRandom::new(seed, "restores");
        let mut counts = (0, 0);
        for disaster in &self.all {
            let checked = runtime.block_on(async {
                let Some(restored) = Restored::after(disaster, &random).await? else {
                    return Ok(false);
                };
                let point = &restored.point;
                let began = self.moments.range(..point.name.time).next_back();
                let complete_before = began
                    .filter(|_| point.behind.is_empty())
                    .map_or(0, |it| *it.1);
                restored.check(history, audit, complete_before).await?;
                anyhow::Ok(true)
            });
            match checked {
                Ok(true) => counts = (counts.0 + 1, counts.1 + usize::from(disaster.is_resharding)),
                Ok(false) => {}
                Err(error) => trace::violated(
                    "restores are whole",
                    &format!("at {}: {error:#}", disaster.time),
                ),
            }
        }
        counts
    }
}

struct Restored {
    point: Point,
    plan: RestorePlan,
    shards: Arc<ShardRegistry>,
}

/// The steps of a restore that use the bucket. `None` before the first point.
async fn prepare(bucket: &Bucket) -> Result<Option<restore::LoadedPoint>, BackupError> {
    let found = match restore::find(bucket, None, None).await {
        Err(BackupError::NoPoint { .. }) => return Ok(None),
        found => found?,
    };
    let inventory = Inventory::of(bucket, &found.point).await?;
    inventory.check(&found.snapshot)?;
    let damage = restore::tails_to_chunks(bucket, &found.point, &inventory, &|_| ()).await?;
    damage
        .into_iter()
        .next()
        .map_or(Ok(Some(found)), |it| Err(BackupError::Incomplete(it)))
}

impl Restored {
    async fn after(disaster: &Disaster, random: &SeededRandom) -> anyhow::Result<Option<Self>> {
        disaster.bucket.set_faults(Faults {
            fail_every: 100,
            lose_every: 100,
            ..Faults::default()
        });
        let bucket = disaster.bucket.client();
        let mut attempts = 1..ATTEMPTS_MAX;
        let found = loop {
            match prepare(&bucket).await {
                Err(BackupError::Bucket(error))
                    if !error.is_damage() && attempts.next().is_some() => {}
                prepared => break prepared?,
            }
        };
        let Some(found) = found.filter(|it| it.snapshot.stream(STREAM).is_some()) else {
            return Ok(None);
        };
        let point = found.point;
        let clock = Arc::<MachineClock>::default();
        let plan = plan_restore(&found.snapshot, &point.shards, disaster.time, &mut || {
            random.random_u128()
        })?;
        let keys = KeyFile::none().ring();
        let shards = Arc::new(ShardRegistry::new(
            Arc::new(MemoryStore::new()),
            ShardLimits::default(),
            keys,
            clock,
        ));
        let settings = TierSettings {
            local_retention: LOCAL_RETENTION_MIN,
            memory_bytes: 16 << 20,
            chunk_bytes: CHUNK_BYTES,
        };
        Tiering::of(&shards).set_bucket(bucket, settings);
        let stream = &plan.catalog.streams[STREAM];
        for shard in stream.shards.values() {
            if let Some(end) = plan.archived.get(&shard.uid) {
                Tiering::of(&shards)
                    .adopt_archived(shard.uid, InitialState::of(shard), end)
                    .await?;
            } else {
                let floor = shard.opened_at.unwrap_or_default();
                LocalLogs::new(Arc::clone(&shards))
                    .activate(ShardTarget::of(stream, shard), shard.epoch, floor)
                    .await?;
            }
        }
        Ok(Some(Self {
            point,
            plan,
            shards,
        }))
    }

    /// The ordinal and the data of each record.
    async fn read(&self, shard: &Shard) -> anyhow::Result<Vec<(u64, String)>> {
        let log = self.shards.shard(shard.uid, InitialState::of(shard));
        let limits = ReadLimits::new(10_000, 10 << 20);
        let mut from = ReadFrom::TrimHorizon;
        let mut all = Vec::new();
        for _ in 0..ATTEMPTS_MAX {
            let batch = match log.read(from, limits).await {
                Err(ReadError::Unavailable(_)) => continue,
                read => read?,
            };
            for record in batch.records() {
                let record = record?;
                all.push((
                    record.ordinal,
                    String::from_utf8_lossy(record.data).into_owned(),
                ));
            }
            if batch.is_at_end() {
                return Ok(all);
            }
            from = ReadFrom::Resume(batch.next);
        }
        bail!("the reads of {} do not end", shard.id)
    }

    /// Records that were acknowledged before the moment `complete_before` must be there.
    async fn check(
        &self,
        history: &History,
        audit: &Audit,
        complete_before: u64,
    ) -> anyhow::Result<()> {
        let stream = &self.plan.catalog.streams[STREAM];
        let mut restored = BTreeMap::new();
        let expired = history.expired();
        for shard in stream.shards.values().filter(|it| it.status.is_closed()) {
            let read = self.read(shard).await?;
            let index = shard.id.index();
            let stored = audit.shards.get(&index).map_or(&[][..], |it| &it.records);
            let stored: BTreeMap<_, _> = stored.iter().map(|(at, _, data)| (*at, data)).collect();
            ensure!(
                read.is_sorted_by(|one, next| one.0 + 1 == next.0),
                "shard {index} has a gap"
            );
            for (ordinal, data) in &read {
                let is_same = stored
                    .get(ordinal)
                    .map_or(expired.contains(data.as_str()), |it| *it == data);
                ensure!(is_same, "record {ordinal} of shard {index} is {data}");
            }
            restored.insert(
                index,
                read.into_iter().map(|it| it.0).collect::<BTreeSet<_>>(),
            );
        }
        // A shard is complete if a descendant has a record.
        let mut complete = BTreeSet::new();
        for (index, shard) in audit.shards.iter().rev() {
            if complete.contains(index) || restored.get(index).is_some_and(|it| !it.is_empty()) {
                complete.extend(shard.parents.iter().copied());
            }
        }
        for put in history.puts.iter().filter(|it| !history.has_expired(it)) {
            let Some((shard, ordinal)) = put.position else {
                continue;
            };
            let ordinals = restored.get(&shard);
            let is_needed = put.returned.is_some_and(|it| it < complete_before)
                || complete.contains(&shard)
                || ordinals.and_then(BTreeSet::last) > Some(&ordinal);
            let is_there = ordinals.is_some_and(|it| it.contains(&ordinal));
            ensure!(is_there || !is_needed, "{} is missing", put.data);
        }
        self.check_new_records(stream, audit).await
    }

    /// New records get numbers that no record had, and a consumer reaches them from each shard with the same keys.
    async fn check_new_records(&self, stream: &Stream, audit: &Audit) -> anyhow::Result<()> {
        for shard in stream.shards.values() {
            let record = Record {
                partition_key: Some("key".into()),
                explicit_hash_key: None,
                data: NEW_RECORD.into(),
            };
            let append = Append {
                records: vec![record],
                ..Append::default()
            };
            let appended = self
                .shards
                .shard(shard.uid, InitialState::of(shard))
                .append(append)
                .await;
            if shard.status.is_closed() {
                ensure!(appended.is_err(), "{} takes records again", shard.id);
                continue;
            }
            let appended = appended.context("put after the restore")?;
            let number = SequenceNumber::record(
                shard.created,
                shard.id,
                appended.first_ordinal,
                appended.arrival,
            );
            ensure!(
                !audit.shards.contains_key(&number.shard().index()),
                "{number} may be in use"
            );
            ensure!(
                self.read(shard).await? == [(0, NEW_RECORD.to_owned())],
                "{} lacks its record",
                shard.id
            );
            for old in stream
                .shards
                .values()
                .filter(|it| it.range.contains(shard.range.start()))
            {
                let mut at: ShardId = old.id;
                while at != shard.id {
                    let passed = &stream.shards[&at];
                    let children = self
                        .shards
                        .shard(passed.uid, InitialState::of(passed))
                        .summary()
                        .await?
                        .children;
                    let has_key =
                        |id: &ShardId| stream.shards[id].range.contains(shard.range.start());
                    let child = children.into_iter().find(has_key);
                    at = child.with_context(|| {
                        format!("a consumer of {at} never reaches {}", shard.id)
                    })?;
                }
            }
        }
        Ok(())
    }
}
