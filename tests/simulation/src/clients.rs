//! The clients: producers that put records, consumers that read all shards in lineage order, and an audit that reads
//! everything at the end. Most invariants know only what these clients saw.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::{SequenceNumber, ShardId};
use anabranch_gateway::Invocation;
use tokio::time::{Instant, timeout};

use crate::gateway::Gateway;
use crate::history::{Audit, AuditedShard, HighWatermark, Put, Read, RecordPosition};
use crate::invariants::Call;
use crate::seeded_random::SeededRandom;
use crate::shared_state::{Phase, SharedState, Size};
use crate::{clock, trace};

/// Partition keys of each producer.
const fn key_count(size: Size) -> usize {
    match size {
        Size::Small => 4,
        Size::ManyShards => 100,
    }
}

pub(crate) async fn wait_for(state: &SharedState, phase: Phase) {
    while state.phase() < phase {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Puts one batch after another during the load phase.
pub(crate) async fn produce(
    state: Arc<SharedState>,
    gateway: Arc<Gateway>,
    name: String,
    random: Arc<SeededRandom>,
) {
    wait_for(&state, Phase::Load).await;
    // These runs are long, and a fault that lasts needs no dense load to meet a put.
    let pause_ms_max = if state.scenario.is_lasting() {
        500
    } else {
        random.within(1..=150)
    };
    let keys = key_count(state.size);
    let mut number = 0_u64;
    while state.phase() == Phase::Load {
        let first_key = random.below(keys);
        // Each key at most once in a batch, so that records of one key are put sequentially.
        let batch: Vec<_> = (0..=random.below(keys))
            .map(|offset| {
                number += 1;
                let key = (first_key + offset) % keys;
                (format!("{name}-key-{key}"), format!("{name}/{number}"))
            })
            .collect();
        let putting = put(&state, &gateway, &batch, &random);
        // The history has the failures, and a producer continues with new records.
        let _ = state.calls.observe(Call::Put, &name, putting).await;
        tokio::time::sleep(random.millis(0..=pause_ms_max)).await;
    }
}

/// Calls `PutRecords` like an SDK. Sometimes the response is lost, or the SDK stops waiting for it, and it retries.
async fn call(
    state: &SharedState,
    gateway: &Gateway,
    batch: &[(String, String)],
    random: &SeededRandom,
) -> Vec<Result<RecordPosition, String>> {
    let id = batch[0].1.as_bytes();
    let attempt = |attempt| gateway.put(batch, Invocation { id, attempt });
    // A retry would hide a put that fails or takes too long.
    if state.scenario.promises_progress() || !random.chance_per_mille(150) {
        return attempt(1).await;
    }
    let began = Instant::now();
    let first = timeout(random.millis(0..=200), attempt(1)).await;
    tokio::time::sleep(random.millis(0..=500)).await;
    // Before the retry, because the gateway may crash in it.
    let data = || batch.iter().map(|(_, data)| data);
    state.recorder.lock().may_repeat.extend(data().cloned());
    let second = attempt(2).await;
    // An unanswered attempt can reach the next leader late, and a retry waits only so long for a closed shard.
    let was_stored = first.is_ok_and(|answers| answers.iter().all(Result::is_ok));
    if was_stored && began.elapsed() < Duration::from_secs(5) && !clock::has_jumped() {
        let mut history = state.recorder.lock();
        for data in data() {
            history.may_repeat.remove(data);
        }
    }
    second
}

/// Fails if any record fails.
async fn put(
    state: &SharedState,
    gateway: &Gateway,
    batch: &[(String, String)],
    random: &SeededRandom,
) -> Result<(), String> {
    let invoked = trace::moment();
    let first = {
        let mut history = state.recorder.lock();
        let first = history.puts.len();
        // Recorded before the response: the gateway may crash while waiting for it.
        history.puts.extend(batch.iter().map(|(key, data)| Put {
            key: key.clone(),
            data: data.clone(),
            invoked,
            returned: None,
            position: None,
        }));
        first
    };
    let answers = call(state, gateway, batch, random).await;
    let returned = trace::moment();
    let mut history = state.recorder.lock();
    let mut result = Ok(());
    for (offset, answer) in answers.into_iter().enumerate() {
        let put = &mut history.puts[first + offset];
        put.returned = Some(returned);
        match answer {
            Ok(position) => {
                put.position = Some(position);
                trace::note(|| format!("{} is at {position:?}", put.data));
            }
            Err(why) => {
                trace::note(|| format!("{} failed: {why}", put.data));
                result = Err(why);
            }
        }
    }
    result
}

/// Progress of a consumer in one shard.
#[derive(Debug, Default)]
struct Cursor {
    iterator: Option<String>,
    last: Option<SequenceNumber>,
    /// Ordinal of the next record, if known.
    expected: Option<u64>,
    is_done: bool,
}

/// Reads all shards in lineage order, in small pages. Sometimes gets a new iterator.
pub(crate) async fn consume(
    state: Arc<SharedState>,
    gateway: Arc<Gateway>,
    name: String,
    random: Arc<SeededRandom>,
) {
    wait_for(&state, Phase::Load).await;
    let pause_ms_max = random.within(10..=400);
    let mut cursors: BTreeMap<ShardId, Cursor> = BTreeMap::new();
    while state.phase() == Phase::Load {
        let is_done = |shard| cursors.get(&shard).is_some_and(|cursor| cursor.is_done);
        for shard in readable(&state, is_done) {
            let cursor = cursors.entry(shard).or_insert_with(|| Cursor {
                expected: Some(0),
                ..Cursor::default()
            });
            let reading = step(&state, &gateway, &name, shard, cursor, &random);
            let client = format!("{name} in shard {}", shard.index());
            if let Err(why) = state.calls.observe(Call::Read, &client, reading).await {
                trace::note(|| format!("{name} cannot read {}: {why}", shard.index()));
                // Like a real consumer with an invalid iterator: continues after the last record with a new one.
                cursor.iterator = None;
            }
        }
        tokio::time::sleep(random.millis(1..=pause_ms_max)).await;
    }
}

/// Shards with unread records whose parents were read to the end, or have expired.
pub(crate) fn readable(state: &SharedState, is_done: impl Fn(ShardId) -> bool) -> Vec<ShardId> {
    let Some(stream) = state.catalog.stream() else {
        return Vec::new();
    };
    let shards = stream.shards.values().filter(|shard| {
        shard.opened_at.is_some()
            && !is_done(shard.id)
            && shard
                .parents()
                .all(|parent| is_done(parent) || !stream.shards.contains_key(&parent))
    });
    shards.map(|shard| shard.id).collect()
}

async fn step(
    state: &SharedState,
    gateway: &Gateway,
    name: &str,
    shard: ShardId,
    cursor: &mut Cursor,
    random: &SeededRandom,
) -> Result<(), String> {
    let iterator = match cursor.iterator.take() {
        Some(iterator) if !random.chance_per_mille(50) => iterator,
        _ => renew(gateway, shard, cursor, random).await?,
    };
    let limit = i32::try_from(random.within(1..=20)).unwrap_or(1);
    let invoked = trace::moment();
    let page = gateway.read(&iterator, limit).await?;
    let returned = trace::moment();
    if !page.records.is_empty() {
        let records = page.records.iter();
        let read = Read {
            reader: name.to_owned(),
            shard: shard.index(),
            expected: cursor.expected,
            returned,
            records: records
                .map(|record| (record.number.ordinal(), record.data.clone()))
                .collect(),
        };
        trace::note(|| {
            let last = read.records.last().map_or(0, |(ordinal, _)| *ordinal);
            format!("{name} read {} up to {last}", shard.index())
        });
        state.recorder.lock().reads.push(read);
    }
    if let Some(last) = page.records.last() {
        cursor.last = Some(last.number);
        cursor.expected = Some(last.number.ordinal() + 1);
    }
    if let Some(end) = cursor.expected.filter(|_| page.is_at_end) {
        state.recorder.lock().high_watermarks.push(HighWatermark {
            reader: name.to_owned(),
            shard: shard.index(),
            invoked,
            end,
        });
    }
    cursor.is_done = page.next.is_none();
    cursor.iterator = page.next;
    Ok(())
}

/// Gets a new iterator after the last record, at the last record, or at `TRIM_HORIZON`.
async fn renew(
    gateway: &Gateway,
    shard: ShardId,
    cursor: &mut Cursor,
    random: &SeededRandom,
) -> Result<String, String> {
    let Some(last) = cursor.last else {
        return gateway.iterator(shard, "TRIM_HORIZON", None).await;
    };
    match random.below(8) {
        0 => {
            cursor.expected = Some(0);
            gateway.iterator(shard, "TRIM_HORIZON", None).await
        }
        1 => {
            cursor.expected = Some(last.ordinal());
            gateway
                .iterator(shard, "AT_SEQUENCE_NUMBER", Some(last))
                .await
        }
        _ => {
            cursor.expected = Some(last.ordinal() + 1);
            gateway
                .iterator(shard, "AFTER_SEQUENCE_NUMBER", Some(last))
                .await
        }
    }
}

/// Reads and records all records of all shards.
pub(crate) async fn audit(state: Arc<SharedState>, gateway: Arc<Gateway>) {
    wait_for(&state, Phase::Audit).await;
    wait_for_last_puts(&state).await;
    let mut audit = read_all(&state, &gateway).await;
    // Records with the time of a wrong clock may stay on the disks.
    let is_all_local = || state.bucket.as_ref().is_some_and(|it| it.cold_reads() == 0);
    while is_all_local() && !clock::has_jumped() {
        trace::note(|| "the audit waits for records to leave the disks".to_owned());
        tokio::time::sleep(Duration::from_secs(2)).await;
        audit = read_all(&state, &gateway).await;
    }
    if state.has_queue() {
        crate::queue_workers::wait_until_empty(&gateway.services).await;
    }
    *state.audit() = audit;
    state.enter(Phase::End);
}

/// Waits for the puts that started before the end of the load.
async fn wait_for_last_puts(state: &SharedState) {
    if !state.scenario.promises_progress() {
        // A put takes at most ten seconds, and may be stored after its producer has crashed or stopped waiting.
        return tokio::time::sleep(Duration::from_secs(12)).await;
    }
    let is_running = |put: &Put| put.returned.is_none();
    while state.recorder.lock().puts.iter().any(is_running) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn read_all(state: &SharedState, gateway: &Gateway) -> Audit {
    let mut audit = Audit::default();
    let stream = state.catalog.stream().expect("the stream exists");
    for (index, parents) in state.catalog.lineage() {
        let there = stream
            .shards
            .values()
            .find(|shard| shard.id.index() == index);
        let records = match there {
            Some(shard) => audit_shard(gateway, shard.id).await,
            None => Vec::new(),
        };
        audit
            .shards
            .insert(index, AuditedShard { parents, records });
    }
    audit
}

async fn audit_shard(gateway: &Gateway, shard: ShardId) -> Vec<(u64, String, String)> {
    'again: loop {
        let mut records = Vec::new();
        let mut next = gateway.iterator(shard, "TRIM_HORIZON", None).await;
        loop {
            let page = match &next {
                Ok(iterator) => gateway.read(iterator, 1_000).await,
                Err(why) => Err(why.clone()),
            };
            match page {
                Err(why) => {
                    trace::note(|| format!("the audit cannot read {}: {why}", shard.index()));
                    tokio::time::sleep(Duration::from_millis(200)).await;
                    continue 'again;
                }
                Ok(page) => {
                    let found = page.records.into_iter();
                    records.extend(
                        found.map(|record| (record.number.ordinal(), record.key, record.data)),
                    );
                    match page.next {
                        Some(iterator) if !page.is_at_end => next = Ok(iterator),
                        _ => return records,
                    }
                }
            }
        }
    }
}
