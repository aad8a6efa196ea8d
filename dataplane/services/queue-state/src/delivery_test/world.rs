//! One gateway with the real state machine. The catalog, the shards and the clock are in memory, so that a test can damage them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anabranch_catalog::{Catalog, CatalogError};
use anabranch_domain::catalog::{
    Account, Change, CreateQueue, CreateStream, Queue, QueueAttributes, QueueStart, Shard,
    ShardStatus, Snapshot, Stream, StreamBecameActive, Tags,
};
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::names::QUEUES_STREAM;
use anabranch_domain::quota::Limits;
use anabranch_domain::shard_state::StoredRun;
use anabranch_domain::{
    HighWatermark, PastTraffic, QueueId, QueueUid, Record, Resolution, SequenceNumber, ShardId,
    ShardPhase, ShardUid, StreamUid, Timestamp,
};
use anabranch_process::{Clock, Entropy};
use anabranch_queues::protocol::{Command, Request};
use anabranch_queues::{
    Backlog, Delivery, Path, QueueError, QueueMetrics, QueueMonitor, Queues, Receive, SettleEntry,
    Settlement,
};
use anabranch_shard_api::{
    AppendError, AppendResult, CallAttempt, Put, PutPart, ReadBatch, ReadError, ReadFrom,
    ReadLimits, ReadMode, Reader, ReplicaSelector, Resume, ServerProblem, ShardClient, StateClient,
    StateError, StateRequest, StateResponse, Unread,
};
use anabranch_state::{Restore as _, StateMachine, Values};
use anabranch_store::entry::{
    BatchBuilder, Entry, EntryError, EntryFault, EntryPosition, KeyRing, Position,
};
use futures_util::future::BoxFuture;
use prost::Message as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::RestoreQueues;

pub(super) const QUEUE: QueueId = QueueId::from_bits(1);
pub(super) const SHARDS: u32 = 3;
pub(super) const DAMAGED_HEADER: EntryFault = EntryFault::Misplaced(0);
/// As in a real log, entry 0 has no records. Its checksum is a constant.
const FIRST_INDEX: u64 = 1;
const STREAM: &str = "jobs";
const START: Timestamp = Timestamp::from_secs(1_800_000_000);

/// Everything that a gateway reaches.
pub(super) struct Cluster {
    started: Instant,
    versions: watch::Sender<u64>,
    parts: Mutex<Parts>,
}

pub(super) struct Parts {
    snapshot: Arc<Snapshot>,
    logs: BTreeMap<ShardUid, Log>,
    machine: Box<dyn StateMachine>,
    values: Values,
    random: fastrand::Rng,
    /// How far the clock has jumped ahead.
    pub(super) skipped: Duration,
    /// The number of requests to the state of [`QUEUE`].
    pub(super) requests: usize,
    /// Whether the state advances its cursors without marks.
    pub(super) drops_marks: bool,
    /// Whether a shard tells where a damaged entry begins. It cannot for a missing chunk.
    pub(super) locates_damage: bool,
    /// Whether requests for headers fail, while reads work.
    pub(super) are_headers_unavailable: bool,
}

#[derive(Default)]
struct Log {
    entries: Vec<Entry>,
    /// The entries that cannot be read, by their index.
    faults: BTreeMap<u64, EntryFault>,
    is_closed: bool,
    /// The records before this ordinal have expired.
    first: u64,
    /// The end of a lagging replica that resolves positions.
    lagging_end: Option<u64>,
}

impl Log {
    fn end(&self) -> HighWatermark {
        let last = self.entries.last().map(Entry::envelope);
        HighWatermark {
            next_ordinal: last.map_or(0, |it| it.first_ordinal + u64::from(it.record_count)),
            last_arrival: last.map_or(Timestamp::EPOCH, |it| it.time),
            phase: if self.is_closed {
                ShardPhase::Closed
            } else {
                ShardPhase::Open
            },
            end_index: FIRST_INDEX + self.entries.len() as u64,
        }
    }

    fn entries_from(&self, ordinal: u64) -> &[Entry] {
        let is_before = |entry: &Entry| entry.envelope().next_ordinal() <= ordinal;
        &self.entries[self.entries.partition_point(is_before)..]
    }

    fn locate(&self, from: ReadFrom) -> Resume {
        let end = self.end().next_ordinal;
        let ordinal = match from {
            ReadFrom::TrimHorizon => 0,
            ReadFrom::Latest => end,
            ReadFrom::AfterDamage(ordinal) => {
                let damaged = self.entries_from(ordinal.max(self.first)).first();
                damaged.map_or(end, |entry| entry.envelope().next_ordinal())
            }
            ReadFrom::Ordinal(ordinal) | ReadFrom::Resume(Resume { ordinal, .. }) => ordinal,
            ReadFrom::Timestamp(time) => {
                let mut envelopes = self.entries.iter().map(Entry::envelope);
                let first = envelopes.find(|it| it.time >= time);
                first.map_or(end, |it| it.first_ordinal)
            }
        }
        .max(self.first);
        let log_index =
            FIRST_INDEX + (self.entries.len() - self.entries_from(ordinal).len()) as u64;
        Resume { log_index, ordinal }
    }
}

pub(super) struct World {
    pub(super) cluster: Arc<Cluster>,
    queues: Arc<Queues>,
}

fn shard_id(index: u32) -> ShardId {
    ShardId::new(index).expect("a small index")
}

fn shard_uid(index: u32) -> ShardUid {
    ShardUid::from_bits(index.into())
}

impl World {
    /// A stream with an open queue.
    pub(super) async fn new(seed: u64, attributes: QueueAttributes) -> Self {
        let account = Account::new(
            "000000000000".parse().expect("an account"),
            "us-east-1".parse().expect("a region"),
        );
        let parts = Parts {
            snapshot: Arc::new(Snapshot::new(account, Limits::unlimited())),
            logs: BTreeMap::new(),
            machine: RestoreQueues.restore(&Values::new()).expect("empty"),
            values: Values::new(),
            random: fastrand::Rng::with_seed(seed),
            skipped: Duration::ZERO,
            requests: 0,
            drops_marks: false,
            locates_damage: true,
            are_headers_unavailable: false,
        };
        let cluster = Arc::new(Cluster {
            started: Instant::now(),
            versions: watch::Sender::new(0),
            parts: Mutex::new(parts),
        });
        let world = Self::gateway_of(&cluster);
        world.create_stream(STREAM, 0..SHARDS);
        world.create_stream(QUEUES_STREAM, 100..104);
        world.create_queue(QUEUE, attributes);
        world.open(QUEUE).await;
        world
    }

    /// A gateway that knows nothing of the queue yet.
    pub(super) fn gateway_of(cluster: &Arc<Cluster>) -> Self {
        let queues = Queues::new(
            cluster.clone(),
            cluster.clone(),
            cluster.clone(),
            cluster.clone(),
            cluster.clone(),
        );
        let cluster = Arc::clone(cluster);
        Self { cluster, queues }
    }

    fn create_stream(&self, name: &str, shards: Range<u32>) {
        let uid = StreamUid::from_bits(shards.start.into());
        self.cluster.apply(CreateStream::new(
            name.parse().expect("a name"),
            uid,
            shards.map(shard_uid).collect(),
        ));
        let name = name.parse().expect("a name");
        self.cluster.apply(StreamBecameActive { name, uid });
    }

    pub(super) fn create_queue(&self, id: QueueId, attributes: QueueAttributes) {
        self.cluster.apply(CreateQueue {
            stream: STREAM.parse().expect("a name"),
            name: format!("queue-{}", id.to_bits()).parse().expect("a name"),
            id,
            uid: QueueUid::from_bits(id.to_bits()),
            start: QueueStart::TrimHorizon,
            attributes,
            tags: Tags::default(),
        });
    }

    fn find(&self, id: QueueId) -> (Arc<Stream>, Queue) {
        let snapshot = self.cluster.snapshot();
        let (stream, queue) = snapshot.queue(id).expect("the queue exists");
        (Arc::clone(stream), queue.clone())
    }

    pub(super) async fn open(&self, id: QueueId) {
        let (stream, queue) = self.find(id);
        self.queues.open(&stream, &queue).await.expect("opened");
    }

    /// Removes the state, as `DeleteQueue` does.
    pub(super) async fn remove_state(&self) {
        let (stream, queue) = self.find(QUEUE);
        self.queues.remove(&stream, &queue).await.expect("removed");
    }

    /// Starts the monitor. The receiver has the number of open queues in its last report.
    pub(super) fn monitor(&self) -> watch::Receiver<usize> {
        let monitor = QueueMonitor {
            queues: Arc::clone(&self.queues),
            metrics: QueueMetrics::register(&prometheus::Registry::new()).expect("registered"),
        };
        let (sender, receiver) = watch::channel(0);
        tokio::spawn(monitor.run(
            move |all| {
                let open = all.iter().filter(|it| matches!(it.backlog, Ok(Some(_))));
                sender.send_replace(open.count());
            },
            CancellationToken::new(),
        ));
        receiver
    }

    /// Appends one entry, which cannot be read if it has a `fault`.
    pub(super) fn put(&self, shard: u32, texts: &[String], fault: Option<EntryFault>) {
        self.put_at(self.cluster.now(), shard, texts, fault);
    }

    pub(super) fn put_at(
        &self,
        time: Timestamp,
        shard: u32,
        texts: &[String],
        fault: Option<EntryFault>,
    ) {
        let mut parts = self.cluster.parts();
        let log = parts.logs.entry(shard_uid(shard)).or_default();
        let mut batch = BatchBuilder::plain(0);
        for text in texts {
            let record = Record {
                partition_key: None,
                explicit_hash_key: None,
                data: text.clone().into(),
            };
            batch.push(&record).expect("a small record");
        }
        let end = log.end();
        let entry_position = EntryPosition {
            first_ordinal: end.next_ordinal,
            time,
            phase: ShardPhase::Open,
            epoch: 0,
        };
        let position = Position {
            index: end.end_index,
            ..Position::default()
        };
        let builder = batch.finish(shard_uid(shard), entry_position);
        let (entry, _) = builder.place_as_entry(shard_uid(shard), position);
        log.entries.push(entry);
        log.faults.extend(fault.map(|it| (end.end_index, it)));
    }

    fn change_log(&self, shard: u32, change: impl FnOnce(&mut Log)) {
        let mut parts = self.cluster.parts();
        change(parts.logs.entry(shard_uid(shard)).or_default());
    }

    /// Hides the records before the ordinal `first`, and shows the others.
    pub(super) fn expire_before(&self, shard: u32, first: u64) {
        self.change_log(shard, |log| log.first = first);
    }

    /// Removes the entries from the ordinal `end` on, as a loss of power does.
    pub(super) fn lose_from(&self, shard: u32, end: u64) {
        let is_kept = |entry: &Entry| entry.envelope().first_ordinal < end;
        self.change_log(shard, |log| log.entries.retain(is_kept));
    }

    /// Lets a replica that ends at the ordinal `end` resolve positions, as it does during an election.
    pub(super) fn lag_at(&self, shard: u32, end: u64) {
        self.change_log(shard, |log| log.lagging_end = Some(end));
    }

    /// Makes an entry unreadable. `index` counts the entries with records from 0.
    pub(super) fn damage(&self, shard: u32, index: u64, fault: EntryFault) {
        self.change_log(shard, |log| {
            log.faults.extend([(FIRST_INDEX + index, fault)]);
        });
    }

    /// Makes all entries readable.
    pub(super) fn repair(&self) {
        for log in self.cluster.parts().logs.values_mut() {
            log.faults.clear();
        }
    }

    pub(super) fn change_stream<T>(&self, change: impl FnOnce(&mut Stream) -> T) -> T {
        let mut stream = Stream::clone(&self.find(QUEUE).0);
        let result = change(&mut stream);
        let snapshot = self.cluster.snapshot().with_stream(stream);
        self.cluster.publish(snapshot.expect("valid ranges"));
        result
    }

    /// Closes a shard, and gives it one child.
    pub(super) fn replace_shard(&self, parent: u32, child: u32) {
        let now = self.cluster.now();
        let mut parts = self.cluster.parts();
        parts.logs.entry(shard_uid(parent)).or_default().is_closed = true;
        drop(parts);
        self.change_stream(|stream| {
            let mut closed = Shard::clone(&stream.shards[&shard_id(parent)]);
            let opened = Shard {
                id: shard_id(child),
                uid: shard_uid(child),
                created: now,
                opened_at: Some(now),
                parent: Some(closed.id),
                ..closed.clone()
            };
            closed.status = ShardStatus::Closed {
                ending: SequenceNumber::ending(closed.created, closed.id, now),
                closed_at: now,
            };
            stream.shards.insert(closed.id, Arc::new(closed));
            stream.shards.insert(opened.id, Arc::new(opened));
        });
    }

    /// Removes a shard from the catalog. Its log stays.
    pub(super) fn unlist(&self, index: u32) -> Arc<Shard> {
        let removed = self.change_stream(|stream| stream.shards.remove(&shard_id(index)));
        removed.expect("a listed shard")
    }

    /// Receives with the visibility timeout of the queue.
    pub(super) async fn try_receive(
        &self,
        path: Path,
        limit: u32,
    ) -> Result<Vec<Delivery>, QueueError> {
        let (stream, queue) = self.find(QUEUE);
        let receive = Receive {
            path,
            limit,
            wait: Duration::from_secs(2),
            visibility: None,
            bytes_max: usize::MAX,
        };
        let received = self.queues.receive(&stream, &queue, receive).await;
        sleep(Duration::from_millis(50)).await;
        received
    }

    pub(super) async fn receive(&self, path: Path, limit: u32) -> Vec<Delivery> {
        self.try_receive(path, limit).await.expect("received")
    }

    /// A late settlement may be rejected, as that of a real worker.
    pub(super) async fn settle(&self, path: Path, delivery: &Delivery, settlement: Settlement) {
        let (stream, queue) = self.find(QUEUE);
        let entries = [SettleEntry {
            receipt: delivery.receipt,
            settlement,
        }];
        let settled = self.queues.settle(&stream, &queue, path, &entries).await;
        settled.expect("the state is available");
    }

    pub(super) async fn backlog(&self) -> Backlog {
        let (stream, queue) = self.find(QUEUE);
        let backlog = self.queues.backlog(&stream, &queue).await;
        backlog.expect("measured").expect("open")
    }
}

impl Cluster {
    pub(super) fn parts(&self) -> MutexGuard<'_, Parts> {
        self.parts.lock().expect("no test has failed")
    }

    pub(super) fn apply(&self, change: impl Into<Change>) {
        let applied = self.snapshot().apply(&change.into(), self.now());
        self.publish(applied.expect("a valid change").0);
    }

    fn publish(&self, snapshot: Snapshot) {
        let version = snapshot.version;
        self.parts().snapshot = Arc::new(snapshot);
        self.versions.send_replace(version);
    }

    fn with_log<T>(&self, shard: &Shard, read: impl FnOnce(&mut Log) -> T) -> T {
        read(self.parts().logs.entry(shard.uid).or_default())
    }
}

impl Clock for Cluster {
    fn now(&self) -> Timestamp {
        START.plus(self.started.elapsed() + self.parts().skipped)
    }
}

impl Entropy for Cluster {
    fn fill(&self, bytes: &mut [u8]) {
        self.parts().random.fill(bytes);
    }
}

impl Catalog for Cluster {
    fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.parts().snapshot)
    }

    fn commit(&self, _: Change) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
        unreachable!("the internal stream exists")
    }

    fn subscribe(&self) -> watch::Receiver<u64> {
        self.versions.subscribe()
    }
}

#[async_trait::async_trait]
impl StateClient for Cluster {
    async fn execute(
        &self,
        _: &Stream,
        _: &Shard,
        mut request: StateRequest,
    ) -> Result<StateResponse, StateError> {
        // As a commit, so that time passes while a caller repeats a request.
        sleep(Duration::from_millis(1)).await;
        let now = self.now();
        let parts = &mut *self.parts();
        let mut decoded = Request::decode(request.body.clone()).expect("valid");
        parts.requests += usize::from(u128::from(decoded.queue.id) == QUEUE.to_bits());
        if parts.drops_marks
            && let Some(Command::Take(take)) = &mut decoded.command
        {
            for watermark in &mut take.watermarks {
                watermark.extension = None;
            }
            request.body = decoded.encode_to_vec().into();
        }
        let executed = parts.machine.execute(&request, &parts.values, now)?;
        for change in executed.changes {
            match change.value {
                Some(value) => parts.values.insert(change.key, value),
                None => parts.values.remove(&change.key),
            };
        }
        Ok(executed.response)
    }
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Cluster").finish_non_exhaustive()
    }
}

#[async_trait::async_trait]
impl ShardClient for Cluster {
    /// As in a real shard, a read that reaches a faulty entry fails as a whole.
    async fn read(
        &self,
        _: &Stream,
        shard: &Shard,
        from: ReadFrom,
        limits: ReadLimits,
        _: Reader,
    ) -> Result<ReadBatch, ReadError> {
        self.with_log(shard, |log| {
            let keys = Arc::new(KeyRing::new());
            let mut batch = ReadBatch::new(log.locate(from), log.end());
            for entry in log.entries_from(batch.next.ordinal) {
                let index = entry.key().index;
                if let Some(fault) = log.faults.get(&index).cloned() {
                    return Err(ReadError::from(EntryError {
                        shard: shard.uid,
                        index,
                        fault,
                    }));
                }
                if !batch.add(entry, &limits, &keys)? {
                    break;
                }
            }
            Ok(batch)
        })
    }

    async fn locate(&self, _: &Stream, shard: &Shard, from: ReadFrom) -> Result<Resume, ReadError> {
        self.with_log(shard, |log| {
            let mut found = log.locate(from);
            found.ordinal = found.ordinal.min(log.lagging_end.unwrap_or(u64::MAX));
            if matches!(from, ReadFrom::Timestamp(_)) && log.faults.contains_key(&found.log_index) {
                return Err(ReadError::Damaged("its time is unknown".to_owned()));
            }
            Ok(found)
        })
    }

    async fn high_watermark(&self, _: &Stream, shard: &Shard) -> Result<HighWatermark, ReadError> {
        Ok(self.with_log(shard, |log| log.end()))
    }

    async fn unread(&self, _: &Stream, shard: &Shard, next: u64) -> Result<Unread, ReadError> {
        if self.parts().are_headers_unavailable {
            return Err(ReadError::Unavailable("no leader".to_owned()));
        }
        let locates_damage = self.parts().locates_damage;
        Ok(self.with_log(shard, |log| {
            let header = log.entries_from(next).first().map(Entry::envelope);
            let fault = header.and_then(|header| log.faults.get(&header.position.index));
            let is_known = next >= log.first && fault != Some(&DAMAGED_HEADER);
            Unread {
                records: log.end().next_ordinal.saturating_sub(next),
                oldest_arrival: header.map(|it| it.time),
                next_checksum: header.filter(|_| is_known).map(|it| it.checksum(shard.uid)),
                entry_start: header
                    .filter(|_| is_known || locates_damage)
                    .map(|it| it.first_ordinal),
            }
        }))
    }

    async fn wait_past(&self, _: &ReplicaSelector, _: &Stream, _: &Shard, _: u64, end: Instant) {
        sleep_until(end.min(Instant::now() + Duration::from_millis(500))).await;
    }

    async fn append_many(&self, _: Put<'_>, _: &[PutPart]) -> Vec<AppendResult> {
        unreachable!("not used by queues")
    }

    async fn find_call(
        &self,
        _: &Stream,
        _: &[&Shard],
        _: CallAttempt,
    ) -> Vec<Result<Vec<StoredRun>, AppendError>> {
        unreachable!("not used by queues")
    }

    async fn follow(
        &self,
        _: &mut ReplicaSelector,
        _: &Stream,
        _: &Shard,
        _: ReadFrom,
        _: ReadLimits,
        _: ReadMode,
    ) -> Result<ReadBatch, ReadError> {
        unreachable!("not used by queues")
    }

    async fn admit_iterator(&self, _: &Stream, _: &Shard) -> Result<(), ReadError> {
        unreachable!("not used by queues")
    }

    async fn load_history(&self, _: &[Arc<Shard>], _: Resolution, _: Timestamp) -> PastTraffic {
        unreachable!("not used by queues")
    }

    async fn load_sketch(&self, _: &Shard, _: Timestamp) -> Option<LoadSketch> {
        unreachable!("not used by queues")
    }

    async fn server_problems(&self, _: &Snapshot) -> Vec<ServerProblem> {
        unreachable!("not used by queues")
    }
}
