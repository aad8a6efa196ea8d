//! Everything outside the workers: a stream, the replicated state, and a network that fails.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anabranch_client::{CallError, Position, ShardEvent, StreamStart};
use anabranch_crds::pipe::PipeSource;
use anabranch_domain::{SequenceNumber, ShardId};
use anabranch_pipe_api::pipe_state::PipeEntries;
use anabranch_pipes_records::{DeliveryError, Source};
use anabranch_pipes_targets::{AcknowledgedCopy, ShardStates};
use anabranch_wire::shapes::{
    ChildShard, HashKeyRange, Record, SequenceNumberRange, Shard, StreamDescriptionSummary,
};
use anabranch_wire::{ApiError, Blob, ErrorKind, Text, Timestamp};
use async_trait::async_trait;
use futures_util::StreamExt as _;
use futures_util::stream::unfold;
use serde_json::Value;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::Scenario;
use super::targets::{self, Received};
use crate::configured::ConfiguredPipe;
use crate::mirror::source_reader::read_until;
use crate::model::witnesses::Witness;
use crate::run::services::{Outputs, Reading, Services, ShardEvents};
use crate::state::pipe_state::StateStore;

/// Partition keys are the numbers below this one, and are their own hash keys.
pub(super) const KEYS: u32 = 12;
const START_MILLIS: i64 = 1_767_312_000_000;
/// The first shards are old enough for expired records.
const CREATED_MILLIS: i64 = START_MILLIS - 7_200_000;
/// The distance between the ordinals of two records in the source of a mirror.
const GAP: usize = 2_121;
/// That of the real client.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct World {
    pub(super) scenario: Scenario,
    started: Instant,
    /// A shard has a new record, or has ended.
    changed: Notify,
    facts: Mutex<Facts>,
}

#[derive(Debug, Default)]
pub(super) struct Facts {
    pub(super) has_faults: bool,
    pub(super) added_retention_hours: i32,
    pub(super) shards: Vec<StreamShard>,
    pub(super) state: PipeEntries,
    pub(super) received: Received,
    /// Until when a worker does not reach the server. It still reaches the target.
    pub(super) cut_off: BTreeMap<String, Instant>,
    pub(super) target_down: Option<Instant>,
    /// The one shard of a mirror's target, with a record for each batch.
    pub(super) target_log: Vec<SequenceNumber>,
    pub(super) target_leadership: i64,
    pub(super) is_target_hidden: bool,
    /// The workers that have stored a position for a share.
    pub(super) members: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(super) struct StreamShard {
    pub(super) keys: Range<u32>,
    parents: Vec<usize>,
    created: i64,
    pub(super) records: Vec<Record>,
    /// How many of them have expired.
    pub(super) expired: usize,
    pub(super) is_closed: bool,
    pub(super) has_expired: bool,
    /// Whether a forced recovery has closed it without its records.
    pub(super) is_lost: bool,
}

pub(super) fn shard_id(index: usize) -> String {
    format!("shardId-{index:012}")
}

fn shard_index(id: &str) -> usize {
    id["shardId-".len()..].parse().expect("a shard ID")
}

fn number_of(index: usize) -> ShardId {
    ShardId::new(index.try_into().expect("few")).expect("few")
}

fn time(millis: i64) -> anabranch_domain::Timestamp {
    anabranch_domain::Timestamp::from_millis(millis.unsigned_abs())
}

/// True with a probability of `per_mille`.
pub(super) fn chance(per_mille: u32) -> bool {
    fastrand::u32(..1000) < per_mille
}

pub(super) fn up_to(millis: u64) -> Duration {
    Duration::from_millis(fastrand::u64(1..=millis))
}

impl World {
    pub(super) fn new(scenario: Scenario) -> Arc<Self> {
        let mut facts = Facts::default();
        for first in (0..KEYS).step_by(3) {
            facts.add_shard(first..first + 3, Vec::new(), CREATED_MILLIS);
        }
        Arc::new(Self {
            scenario,
            started: Instant::now(),
            changed: Notify::new(),
            facts: Mutex::new(facts),
        })
    }

    pub(super) fn facts(&self) -> MutexGuard<'_, Facts> {
        self.facts.lock().expect("no panic")
    }

    pub(super) fn append_to_target(&self) -> AcknowledgedCopy {
        let facts = &mut *self.facts();
        let log = &mut facts.target_log;
        let number = SequenceNumber::record(
            time(CREATED_MILLIS),
            number_of(0),
            log.len() as u64,
            time(self.now()),
        );
        log.push(number);
        AcknowledgedCopy {
            number,
            leadership: facts.target_leadership,
            checksum: 0,
            source_arrival: None,
        }
    }

    pub(super) fn now(&self) -> i64 {
        START_MILLIS + i64::try_from(self.started.elapsed().as_millis()).expect("minutes")
    }

    pub(super) fn put(&self, key: u32, data: Blob) {
        let mut facts = self.facts();
        let mut shards = facts.shards.iter_mut().enumerate();
        let found = shards.find(|(_, it)| !it.is_closed && it.keys.contains(&key));
        let (index, shard) = found.expect("the open shards have all keys");
        let created = time(shard.created);
        let step = if self.scenario.is_mirror { GAP } else { 1 };
        let ordinal = (shard.records.len() * step) as u64;
        let number = SequenceNumber::record(created, number_of(index), ordinal, time(self.now()));
        shard.records.push(Record {
            sequence_number: Text::from(number.to_string()),
            approximate_arrival_timestamp: Some(Timestamp(self.now())),
            data,
            partition_key: Some(Text::from(key.to_string())),
            encryption_type: None,
            is_misrouted: None,
            explicit_hash_key: None,
            omitted_copies: None,
            copy_mark: None,
        });
        self.changed.notify_waiters();
    }

    /// Splits the shard of `key` before it, or merges the two shards that meet there.
    pub(super) fn reshard(&self, key: u32) {
        let mut facts = self.facts();
        let [left, right] = [key - 1, key].map(|key| {
            let mut shards = facts.shards.iter();
            let found = shards.position(|it| !it.is_closed && it.keys.contains(&key));
            found.expect("the open shards have all keys")
        });
        let keys = facts.shards[left].keys.start..facts.shards[right].keys.end;
        facts.shards[left].is_closed = true;
        facts.shards[right].is_closed = true;
        if left == right {
            facts.add_shard(keys.start..key, vec![left], self.now());
            facts.add_shard(key..keys.end, vec![left], self.now());
        } else {
            facts.add_shard(keys, vec![left, right], self.now());
        }
        self.changed.notify_waiters();
    }

    /// A request and its answer. `None`: the connection broke, before or after the effect. The effect can also come long
    /// after that, or the call never ends. Killing the caller does not take the request back.
    pub(super) async fn exchange<T: Send + 'static>(
        self: &Arc<Self>,
        effect: impl FnOnce(&mut Facts) -> T + Send + 'static,
    ) -> Option<T> {
        let has_faults = self.facts().has_faults;
        let fails = |per_mille| has_faults && chance(per_mille);
        if fails(15) {
            sleep(up_to(50)).await;
            return None;
        }
        let is_late = fails(15);
        let world = Arc::clone(self);
        let delay = up_to(if is_late { 8_000 } else { 40 });
        let request = tokio::spawn(async move {
            sleep(delay).await;
            effect(&mut world.facts())
        });
        if is_late {
            sleep(up_to(50)).await;
            return None;
        }
        if fails(3) {
            pending::<()>().await;
        }
        let answer = request.await.expect("no panic");
        sleep(up_to(40)).await;
        (!fails(15)).then_some(answer)
    }
}

impl Facts {
    fn add_shard(&mut self, keys: Range<u32>, parents: Vec<usize>, created: i64) {
        self.shards.push(StreamShard {
            keys,
            parents,
            created,
            ..StreamShard::default()
        });
    }

    fn listed(&self) -> Vec<Shard> {
        let shards = self.shards.iter().enumerate();
        let shards = shards.filter(|(_, it)| !it.has_expired);
        let listed = shards.map(|(index, shard)| Shard {
            shard_id: shard_id(index),
            parent_shard_id: shard.parents.first().copied().map(shard_id),
            adjacent_parent_shard_id: shard.parents.get(1).copied().map(shard_id),
            hash_key_range: shard.hash_keys(),
            sequence_number_range: SequenceNumberRange {
                starting_sequence_number: SequenceNumber::starting(
                    time(shard.created),
                    number_of(index),
                )
                .to_string(),
                ending_sequence_number: None,
            },
        });
        listed.collect()
    }

    /// The next event of a subscription that has sent the records before `next`.
    fn event(&self, index: usize, next: &mut usize) -> Option<ShardEvent> {
        let shard = &self.shards[index];
        *next = shard.expired.max(*next);
        let records = shard.records.iter().skip(*next);
        let records: Vec<_> = records.take(fastrand::usize(1..12)).cloned().collect();
        *next += records.len();
        if !records.is_empty() {
            return Some(ShardEvent::Records(records));
        }
        let children = self.shards.iter().enumerate();
        let children = children.filter(|(_, it)| it.parents.contains(&index));
        let children = children.map(|(index, child)| ChildShard {
            shard_id: shard_id(index),
            parent_shards: child.parents.iter().copied().map(shard_id).collect(),
            hash_key_range: child.hash_keys(),
        });
        let children = children.collect();
        shard.is_closed.then_some(ShardEvent::Ended { children })
    }
}

impl StreamShard {
    fn hash_keys(&self) -> HashKeyRange {
        HashKeyRange {
            starting_hash_key: self.keys.start.to_string(),
            ending_hash_key: (self.keys.end - 1).to_string(),
        }
    }
}

/// The index of the record at `position`.
fn ordinal(position: &Position) -> usize {
    let of = |number: &str| index_of(number.parse().expect("a sequence number"));
    match position {
        Position::At(number) => of(number),
        Position::After(number) => of(number) + 1,
        _ => 0,
    }
}

fn index_of(number: SequenceNumber) -> usize {
    number.ordinal().try_into().expect("few")
}

/// The world as one worker reaches it.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) world: Arc<World>,
    pub(super) worker: String,
}

impl Link {
    fn cut_off_until(&self) -> Option<Instant> {
        let until = self.world.facts().cut_off.get(&self.worker).copied();
        until.filter(|until| *until > Instant::now())
    }

    async fn call<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut Facts) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        if self.cut_off_until().is_some() {
            sleep(up_to(5_000)).await;
            return Err(no_answer());
        }
        let answer = timeout(CALL_TIMEOUT, self.world.exchange(effect)).await;
        answer.ok().flatten().ok_or_else(no_answer)
    }

    /// One call of a mirror to its source. A response with records claims to have no lag, as on some servers.
    async fn poll(&self, shard: usize, mut next: usize) -> Result<Vec<ShardEvent>, CallError> {
        sleep(up_to(1_000)).await;
        let asked = self.world.now();
        let answer = self.call(move |facts| {
            let unread = facts.shards[shard].records.get(next);
            let arrival = unread.and_then(|record| record.approximate_arrival_timestamp);
            if let Some(arrival) = arrival.filter(|_| chance(300)) {
                let behind = (asked - arrival.as_millis()).max(1);
                return vec![
                    ShardEvent::Records(Vec::new()),
                    ShardEvent::ReadUntil(read_until(asked, &[], behind, 0)),
                ];
            }
            let records = match facts.event(shard, &mut next) {
                Some(ShardEvent::Records(records)) => records,
                // A closed shard can return empty responses before its end.
                Some(_) if chance(200) => {
                    return vec![ShardEvent::Ended {
                        children: Vec::new(),
                    }];
                }
                _ => Vec::new(),
            };
            let time = read_until(asked, &records, 0, 0);
            vec![ShardEvent::Records(records), ShardEvent::ReadUntil(time)]
        });
        answer.await
    }

    fn read_source(&self, shard: usize, from: &Position) -> ShardEvents {
        let start = (self.clone(), ordinal(from).div_ceil(GAP));
        let calls = unfold(start, move |(link, mut next)| async move {
            let events = match link.poll(shard, next).await {
                Ok(events) => {
                    if let Some(ShardEvent::Records(records)) = events.first() {
                        next += records.len();
                    }
                    let announced = ShardEvent::Announced { bytes: 2_000 };
                    [announced].into_iter().chain(events).map(Ok).collect()
                }
                Err(error) => vec![Err(error)],
            };
            Some((futures_util::stream::iter(events), (link, next)))
        });
        calls.flatten().boxed()
    }

    async fn next_event(&self, shard: usize, next: &mut usize) -> Result<ShardEvent, CallError> {
        let has_faults = self.world.facts().has_faults;
        if has_faults && chance(3) {
            return Err(no_answer());
        }
        // A silent connection, until the client has subscribed again.
        let is_silent = has_faults && chance(30);
        sleep(up_to(if is_silent { 45_000 } else { 30 })).await;
        loop {
            let changed = self.world.changed.notified();
            let event = self.world.facts().event(shard, next);
            match event {
                Some(event) => return Ok(event),
                None => changed.await,
            }
        }
    }
}

fn lost_shard() -> CallError {
    CallError::Refused {
        action: "GetShardIterator",
        status: 400,
        name: ErrorKind::ResourceNotFoundException.name().to_owned(),
        message: ApiError::LOST_SHARD.to_owned(),
    }
}

fn no_answer() -> CallError {
    CallError::TimedOut {
        action: "Call",
        after: CALL_TIMEOUT,
    }
}

#[async_trait]
impl StateStore for Link {
    fn now(&self) -> i64 {
        self.world.now()
    }

    async fn list(&self, prefixes: Vec<String>) -> Result<PipeEntries, CallError> {
        let list = move |facts: &mut Facts| {
            let entries = facts.state.iter();
            let entries = entries.filter(|(key, _)| prefixes.iter().any(|it| key.starts_with(it)));
            entries.map(|(key, it)| (key.clone(), it.clone())).collect()
        };
        self.call(list).await
    }

    async fn write(
        &self,
        conditions: PipeEntries,
        entries: PipeEntries,
    ) -> Result<bool, CallError> {
        let has = |prefix| entries.keys().any(|key| key.starts_with(prefix));
        let is_member =
            has("position/") && conditions.keys().any(|it| it.starts_with("revision/p/"));
        let member = is_member.then(|| self.worker.clone());
        let write = move |Facts { state, members, .. }: &mut Facts| {
            let mut conditions = conditions.iter();
            let holds = conditions.all(|(key, it)| state.get(key).unwrap_or(&Value::Null) == it);
            if holds {
                members.extend(member);
                state.extend(entries);
                state.retain(|_, value| !value.is_null());
            }
            holds
        };
        self.call(write).await
    }
}

#[async_trait]
impl Services for Link {
    fn now(&self) -> i64 {
        self.world.now()
    }

    fn has_ordinals(&self) -> bool {
        !self.world.scenario.is_mirror
    }

    async fn target_summary(&self, stream: &str) -> Result<StreamDescriptionSummary, CallError> {
        self.summary(stream).await
    }

    async fn target_has(&self, _: &str, witness: Witness) -> Result<bool, CallError> {
        if self.world.facts().is_target_hidden {
            return Err(no_answer());
        }
        self.call(move |facts| facts.target_log.contains(&witness.number))
            .await
    }

    async fn of_source(
        &self,
        _: &ConfiguredPipe,
        _: &PipeSource,
    ) -> Result<Arc<dyn Services>, DeliveryError> {
        Ok(Arc::new(self.clone()))
    }

    async fn summary(&self, stream: &str) -> Result<StreamDescriptionSummary, CallError> {
        let mut summary = StreamDescriptionSummary {
            stream_arn: format!("arn:aws:kinesis:us-east-1:000000000000:stream/{stream}"),
            retention_period_hours: 24 + self.world.facts().added_retention_hours,
            ..StreamDescriptionSummary::default()
        };
        if stream.starts_with("arn:") {
            stream.clone_into(&mut summary.stream_arn);
            // In a source that is older than its retention, records may expire during the first outage.
            summary.stream_creation_timestamp = Timestamp(CREATED_MILLIS);
        }
        self.call(|_| summary).await
    }

    async fn shards(&self, _: &str) -> Result<Vec<Shard>, CallError> {
        self.call(|facts| facts.listed()).await
    }

    async fn start_in(&self, _: &StreamStart, _: &str) -> Result<Position, CallError> {
        Ok(Position::TrimHorizon)
    }

    fn read(&self, _: &Source, shard: &str, from: Position, _: Reading) -> ShardEvents {
        let is_lost = self.world.facts().shards[shard_index(shard)].is_lost;
        if is_lost && !matches!(from, Position::TrimHorizon) {
            return futures_util::stream::iter([Err(lost_shard())]).boxed();
        }
        if self.world.scenario.is_mirror {
            return self.read_source(shard_index(shard), &from);
        }
        let start = (self.clone(), shard_index(shard), ordinal(&from));
        let events = unfold(start, |(link, shard, mut next)| async move {
            let event = link.next_event(shard, &mut next).await;
            Some((event, (link, shard, next)))
        });
        // As with the real server, only large events are announced.
        let events = events.flat_map(|event| {
            let bytes = match &event {
                Ok(ShardEvent::Records(records)) if records.len() > 1 => Some(records.len() * 200),
                _ => None,
            };
            let announced = bytes.map(|bytes| Ok(ShardEvent::Announced { bytes }));
            futures_util::stream::iter(announced.into_iter().chain([event]))
        });
        events.boxed()
    }

    async fn is_caught_up(
        &self,
        _: &str,
        shard: &str,
        position: &Position,
    ) -> Result<bool, CallError> {
        let shard = shard_index(shard);
        let next = ordinal(position);
        let answer = self.call(move |facts| {
            let shard = &facts.shards[shard];
            shard.records.len() <= next.max(shard.expired)
        });
        answer.await
    }

    async fn ordinal_at(
        &self,
        _: &str,
        _: &str,
        shard: &str,
        position: &Position,
    ) -> Result<Option<u64>, CallError> {
        let shard = shard_index(shard);
        let next = ordinal(position);
        let answer = self.call(move |facts| {
            let shard = &facts.shards[shard];
            let next = next.max(shard.expired);
            (!shard.is_closed || next < shard.records.len()).then_some(next as u64)
        });
        answer.await
    }

    async fn oldest(&self, _: &str, shard: &str) -> Result<Option<SequenceNumber>, CallError> {
        let shard = shard_index(shard);
        let answer = self.call(move |facts| {
            let shard = &facts.shards[shard];
            shard
                .records
                .get(shard.expired)?
                .sequence_number
                .parse()
                .ok()
        });
        answer.await
    }

    async fn accepts(&self, _: &str, number: SequenceNumber) -> Result<bool, CallError> {
        let shard = shard_index(&number.shard().to_string());
        if self.world.facts().shards[shard].is_lost {
            return Err(lost_shard());
        }
        let index = index_of(number);
        let answer = self.call(move |facts| {
            let shard = &facts.shards[shard];
            let is_same = |it: &Record| it.sequence_number.as_str() == number.to_string();
            index < shard.expired || shard.records.get(index).is_some_and(is_same)
        });
        answer.await
    }

    async fn open(
        &self,
        _: &ConfiguredPipe,
        states: Arc<dyn ShardStates>,
        _: Option<&anabranch_formats::Format>,
    ) -> Result<Outputs, DeliveryError> {
        targets::open(&self.world, states).await
    }
}
