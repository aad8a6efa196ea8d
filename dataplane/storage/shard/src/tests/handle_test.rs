//! Tests shards end to end on an in-memory store: appends, reads, closing, tokens and time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anabranch_domain::shard_state::{AppendToken, Refusal};
use anabranch_domain::{Bootstrap, InitialState, Record, ShardId, ShardPhase, ShardUid, Timestamp};
use anabranch_process::Clock;
use anabranch_shard_api::{
    Append, AppendError, ReadBatch, ReadError, ReadFrom, ReadLimits, Resume, StoredRecord, messages,
};
use anabranch_store::entry::{KeyRing, RecordKey};
use anabranch_store::{MemoryStore, Store};
use bytes::Bytes;

use crate::*;

pub(crate) const SHARD: ShardUid = ShardUid::from_bits(42);
const CREATED_AT: Timestamp = Timestamp::from_millis(1_000);

/// A clock that the test sets.
#[derive(Debug)]
pub(crate) struct SetClock(AtomicU64);

impl Clock for SetClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.0.load(Ordering::Relaxed))
    }
}

/// The store and clock of a process.
pub(crate) struct World {
    pub store: Arc<dyn Store>,
    pub clock: Arc<SetClock>,
    pub keys: KeyRing,
    pub limits: ShardLimits,
}

impl World {
    pub(crate) fn new() -> Self {
        Self {
            store: Arc::new(MemoryStore::new()),
            clock: Arc::new(SetClock(AtomicU64::new(10_000))),
            keys: KeyRing::new(),
            limits: ShardLimits::default(),
        }
    }

    pub(crate) fn registry(&self) -> ShardRegistry {
        ShardRegistry::new(
            self.store.clone(),
            self.limits,
            self.keys.clone(),
            self.clock.clone(),
        )
    }

    pub(crate) fn pass_ms(&self, ms: u64) {
        self.clock.0.fetch_add(ms, Ordering::Relaxed);
    }

    pub(crate) fn set_ms(&self, ms: u64) {
        self.clock.0.store(ms, Ordering::Relaxed);
    }
}

pub(crate) fn open(registry: &ShardRegistry) -> Arc<ShardHandle> {
    registry.shard(SHARD, InitialState::open(CREATED_AT))
}

pub(crate) fn records(texts: &[&str]) -> Append {
    let record = |text: &&str| Record {
        partition_key: Some(format!("key of {text}").into()),
        explicit_hash_key: None,
        data: Bytes::copy_from_slice(text.as_bytes()),
    };
    Append {
        records: texts.iter().map(record).collect(),
        ..Append::default()
    }
}

pub(crate) fn everything() -> ReadLimits {
    ReadLimits::new(10_000, 10 << 20)
}

pub(crate) fn texts(batch: &ReadBatch) -> Vec<(u64, String)> {
    let text = |record: StoredRecord<'_>| {
        let text = String::from_utf8(record.data.to_vec()).expect("the tests write UTF-8");
        assert_eq!(
            record.partition_key,
            Some(format!("key of {text}").as_str())
        );
        (record.ordinal, text)
    };
    batch
        .records()
        .map(|record| text(record.expect("intact records")))
        .collect()
}

pub(crate) async fn all_texts(shard: &Arc<ShardHandle>) -> Vec<String> {
    let batch = shard
        .read(ReadFrom::TrimHorizon, everything())
        .await
        .expect("it reads");
    texts(&batch).into_iter().map(|(_, text)| text).collect()
}

#[tokio::test]
async fn reads_return_appended_records_with_ordinals_and_times() {
    let world = World::new();
    let shard = open(&world.registry());
    let first = shard
        .append(records(&["a", "b"]))
        .await
        .expect("it appends");
    world.set_ms(11_000);
    let second = shard.append(records(&["c"])).await.expect("it appends");
    assert_eq!(
        (first.first_ordinal, first.arrival.as_millis()),
        (0, 10_000)
    );
    assert_eq!(
        (second.first_ordinal, second.arrival.as_millis()),
        (2, 11_000)
    );
    let batch = shard
        .read(ReadFrom::TrimHorizon, everything())
        .await
        .expect("it reads");
    let expected = [(0, "a"), (1, "b"), (2, "c")].map(|(ordinal, text)| (ordinal, text.to_owned()));
    assert_eq!(texts(&batch), expected);
    assert!(batch.is_at_end() && !batch.is_at_end_of_closed());
}

#[tokio::test]
async fn arrival_times_never_decrease() {
    let world = World::new();
    let shard = open(&world.registry());
    shard.append(records(&["a"])).await.expect("it appends");
    world.set_ms(500);
    let second = shard.append(records(&["b"])).await.expect("it appends");
    assert_eq!(second.arrival.as_millis(), 10_000);
    let reopened = open(&world.registry());
    let third = reopened.append(records(&["c"])).await.expect("it appends");
    assert_eq!(third.arrival.as_millis(), 10_000);
}

#[tokio::test]
async fn acknowledged_records_survive_a_restart() {
    let world = World::new();
    for (round, texts) in [["a", "b"], ["c", "d"]].into_iter().enumerate() {
        let shard = open(&world.registry());
        for text in texts {
            shard.append(records(&[text])).await.expect("it appends");
        }
        assert_eq!(
            shard
                .high_watermark()
                .await
                .expect("it is there")
                .next_ordinal,
            2 * (round as u64 + 1)
        );
        // Dropped without a shutdown, as in a crash.
    }
    assert_eq!(
        all_texts(&open(&world.registry())).await,
        ["a", "b", "c", "d"]
    );
}

#[tokio::test]
async fn concurrent_appends_share_entries_without_gaps() {
    let world = World::new();
    let shard = open(&world.registry());
    let appends = (0..200).map(|number| {
        let shard = shard.clone();
        tokio::spawn(async move { shard.append(records(&[&number.to_string()])).await })
    });
    let mut ordinals = Vec::new();
    for append in appends.collect::<Vec<_>>() {
        ordinals.push(
            append
                .await
                .expect("no panic")
                .expect("it appends")
                .first_ordinal,
        );
    }
    ordinals.sort_unstable();
    assert_eq!(ordinals, (0..200).collect::<Vec<_>>());
    let entries = shard.high_watermark().await.expect("it is there").end_index - 1;
    assert!(entries < 200, "{entries} entries");
}

#[tokio::test]
async fn a_retry_returns_the_first_result_even_after_a_restart() {
    let world = World::new();
    let shard = open(&world.registry());
    let attempt = || Append {
        token: Some(AppendToken::from_bits(7)),
        ..records(&["once"])
    };
    let first = shard.append(attempt()).await.expect("it appends");
    shard
        .append(records(&["between"]))
        .await
        .expect("it appends");
    world.set_ms(12_000);
    assert_eq!(shard.append(attempt()).await.expect("it is known"), first);
    let reopened = open(&world.registry());
    let retried = reopened.append(attempt()).await.expect("it is known");
    assert_eq!(retried.first_ordinal, first.first_ordinal);
    assert_eq!(retried.arrival, first.arrival);
    assert_ne!(retried.leadership, first.leadership);
    assert_eq!(all_texts(&reopened).await, ["once", "between"]);
}

#[tokio::test]
async fn a_retry_after_a_restart_is_known_in_a_shard_above_the_limits_of_aws() {
    let large = Record {
        partition_key: None,
        explicit_hash_key: None,
        data: Bytes::from(vec![0; 1 << 20]),
    };
    let small = records(&["small"]).records.remove(0);
    for (record, count) in [(large, 20), (small, 17_000)] {
        let world = World::new();
        let shard = open(&world.registry());
        let attempt = || Append {
            token: Some(AppendToken::from_bits(7)),
            ..records(&["once"])
        };
        let first = shard.append(attempt()).await.expect("it appends");
        for _ in 0..count {
            let between = Append {
                records: vec![record.clone()],
                ..Append::default()
            };
            shard.append(between).await.expect("it appends");
        }
        let reopened = open(&world.registry());
        let retried = reopened.append(attempt()).await;
        let retried = retried.expect("it is known");
        assert_eq!(retried.first_ordinal, first.first_ordinal, "after {count}");
        assert_eq!(retried.arrival, first.arrival);
    }
}

#[tokio::test]
async fn concurrent_attempts_are_appended_once() {
    let world = World::new();
    let shard = open(&world.registry());
    let attempt = || Append {
        token: Some(AppendToken::from_bits(7)),
        ..records(&["once"])
    };
    let (one, other) = tokio::join!(shard.append(attempt()), shard.append(attempt()));
    assert_eq!(one.expect("it appends"), other.expect("it waits"));
    assert_eq!(all_texts(&shard).await, ["once"]);
}

#[tokio::test]
async fn a_closed_shard_names_its_children_and_stays_readable() {
    let world = World::new();
    let shard = open(&world.registry());
    shard.append(records(&["a"])).await.expect("it appends");
    let children = [3, 4]
        .map(|index| ShardId::new(index).expect("in range"))
        .to_vec();
    let closed = shard.close(2, children.clone()).await.expect("it closes");
    assert_eq!((closed.phase, closed.next_ordinal), (ShardPhase::Closed, 1));
    assert_eq!(
        shard
            .close(2, children.clone())
            .await
            .expect("closing is idempotent"),
        closed
    );
    for shard in [shard, open(&world.registry())] {
        let refused = shard.append(records(&["late"])).await;
        assert!(
            matches!(&refused, Err(AppendError::Closed { children: named }) if *named == children),
            "{refused:?}"
        );
        let batch = shard
            .read(ReadFrom::TrimHorizon, everything())
            .await
            .expect("it reads");
        assert!(batch.len() == 1 && batch.is_at_end_of_closed());
        assert!(matches!(
            shard.close(1, children.clone()).await,
            Err(ControlError::Refused(Refusal::StaleEpoch { current: 2 }))
        ));
    }
}

#[tokio::test]
async fn a_child_accepts_records_after_its_activation() {
    let world = World::new();
    let registry = world.registry();
    let child = registry.shard(SHARD, InitialState::awaiting_activation(CREATED_AT));
    assert!(matches!(
        child.append(records(&["early"])).await,
        Err(AppendError::NotActive)
    ));
    let floor = Timestamp::from_millis(20_000);
    let activated = child.activate(5, floor).await.expect("it activates");
    assert_eq!(activated.phase, ShardPhase::Open);
    assert_eq!(
        child
            .activate(5, floor)
            .await
            .expect("activation is idempotent"),
        activated
    );
    assert!(matches!(
        child.activate(4, floor).await,
        Err(ControlError::Refused(Refusal::StaleEpoch { current: 5 }))
    ));
    let appended = child.append(records(&["a"])).await.expect("it appends");
    assert_eq!((appended.first_ordinal, appended.arrival), (0, floor));
}

#[tokio::test]
async fn every_starting_point_resolves_in_memory_and_on_disk() {
    for tail_cache_bytes_max in [0, 32 << 20] {
        let mut world = World::new();
        world.limits.tail_cache_bytes_max = tail_cache_bytes_max;
        let shard = open(&world.registry());
        for number in 0..40_u64 {
            world.set_ms(10_000 + 10 * number);
            let text = [2 * number, 2 * number + 1].map(|number| number.to_string());
            shard
                .append(records(&[&text[0], &text[1]]))
                .await
                .expect("it appends");
        }
        let first_ordinal = async |from| {
            let limits = ReadLimits {
                records_max: 3,
                ..everything()
            };
            let batch = shard.read(from, limits).await.expect("it reads");
            texts(&batch).first().map(|(ordinal, _)| *ordinal)
        };
        assert_eq!(first_ordinal(ReadFrom::TrimHorizon).await, Some(0));
        assert_eq!(first_ordinal(ReadFrom::Latest).await, None);
        for ordinal in [0, 1, 38, 39, 79] {
            assert_eq!(
                first_ordinal(ReadFrom::Ordinal(ordinal)).await,
                Some(ordinal)
            );
        }
        assert_eq!(first_ordinal(ReadFrom::Ordinal(80)).await, None);
        let at = |ms| ReadFrom::Timestamp(Timestamp::from_millis(ms));
        assert_eq!(first_ordinal(at(9_000)).await, Some(0));
        assert_eq!(first_ordinal(at(10_100)).await, Some(20));
        assert_eq!(first_ordinal(at(10_101)).await, Some(22));
        assert_eq!(first_ordinal(at(11_000)).await, None);
    }
}

#[tokio::test]
async fn consecutive_reads_return_every_record_once() {
    for tail_cache_bytes_max in [0, 32 << 20] {
        let mut world = World::new();
        world.limits.tail_cache_bytes_max = tail_cache_bytes_max;
        let shard = open(&world.registry());
        let texts_of = |round: u32| (0..=round).map(move |number| format!("{round}/{number}"));
        for round in 0..12 {
            let round: Vec<String> = texts_of(round).collect();
            let round: Vec<&str> = round.iter().map(String::as_str).collect();
            shard.append(records(&round)).await.expect("it appends");
        }
        for (records_max, bytes_max) in [(1, 1_000), (4, 1_000), (100, 1), (100, 50), (100, 1_000)]
        {
            let limits = ReadLimits::new(records_max, bytes_max);
            let mut from = ReadFrom::TrimHorizon;
            let mut read = Vec::new();
            loop {
                let batch = shard.read(from, limits).await.expect("it reads");
                assert!(batch.len() <= records_max);
                read.extend(texts(&batch));
                from = ReadFrom::Resume(batch.next);
                if batch.is_at_end() {
                    break;
                }
                assert!(!batch.is_empty(), "a read before the end returns records");
            }
            let expected: Vec<(u64, String)> = (0..).zip((0..12).flat_map(texts_of)).collect();
            assert_eq!(read, expected, "{limits:?}");
        }
    }
}

#[tokio::test]
async fn records_are_readable_until_they_are_trimmed() {
    for tail_cache_bytes_max in [0, 32 << 20] {
        let mut world = World::new();
        world.limits.tail_cache_bytes_max = tail_cache_bytes_max;
        let shard = open(&world.registry());
        for number in 0..10_u64 {
            world.set_ms(10_000 + 100 * number);
            shard
                .append(records(&[&number.to_string()]))
                .await
                .expect("it appends");
        }
        let horizon = Timestamp::from_millis(10_450);
        let limits = everything();
        let young = ["5", "6", "7", "8", "9"];
        let read_texts = async |from| {
            let batch = shard.read(from, limits).await.expect("it reads");
            texts(&batch)
                .into_iter()
                .map(|(_, text)| text)
                .collect::<Vec<_>>()
        };
        let early = Resume {
            log_index: 0,
            ordinal: 0,
        };
        assert_eq!(read_texts(ReadFrom::TrimHorizon).await.len(), 10);
        let trimmed = shard.trim(horizon, 4).await.expect("it trims");
        assert!(trimmed.entries == 4 && trimmed.has_more && trimmed.bytes > 0);
        let trimmed = shard.trim(horizon, 100).await.expect("it trims");
        assert!(trimmed.entries == 2 && !trimmed.has_more);
        for from in [
            ReadFrom::TrimHorizon,
            ReadFrom::Ordinal(1),
            ReadFrom::Resume(early),
        ] {
            assert_eq!(read_texts(from).await, young);
        }
        assert_eq!(all_texts(&shard).await, young);
        assert_eq!(all_texts(&open(&world.registry())).await, young);
        // Trim everything. The shard keeps its ordinals.
        shard.trim(Timestamp::MAX, 100).await.expect("it trims");
        let reopened = open(&world.registry());
        assert_eq!(all_texts(&reopened).await, Vec::<String>::new());
        let next = reopened
            .append(records(&["next"]))
            .await
            .expect("it appends");
        assert_eq!((next.first_ordinal, next.arrival.as_millis()), (10, 10_900));
    }
}

#[tokio::test]
async fn encrypted_records_need_their_key() {
    let mut world = World::new();
    let key = Arc::new(RecordKey::new([7; 32]));
    let encryption_key = Some(key.clone());
    let shard = open(&world.registry());
    let append = Append {
        encryption_key,
        ..records(&["secret"])
    };
    shard.append(append).await.expect("it appends");
    assert!(
        shard
            .read(ReadFrom::TrimHorizon, everything())
            .await
            .is_err()
    );
    world.keys.add(key);
    assert_eq!(all_texts(&open(&world.registry())).await, ["secret"]);
}

#[tokio::test]
async fn a_waiting_reader_wakes_for_a_new_record() {
    let world = World::new();
    let shard = open(&world.registry());
    let tail = shard.tail().await.expect("it is there");
    let before = shard.high_watermark().await.expect("it is there");
    let waiting = tokio::spawn(async move { tail.past(before.end_index).await });
    shard.append(records(&["a"])).await.expect("it appends");
    let high_watermark = waiting.await.expect("no panic").expect("it is there");
    assert!(high_watermark.end_index > before.end_index);
}

#[tokio::test]
async fn a_deleted_shard_fails_for_all_callers() {
    let world = World::new();
    let registry = world.registry();
    let shard = open(&registry);
    shard.append(records(&["a"])).await.expect("it appends");
    let tail = shard.tail().await.expect("it is there");
    registry.destroy(SHARD).await.expect("it is destroyed");
    assert!(matches!(
        shard.append(records(&["b"])).await,
        Err(AppendError::Gone)
    ));
    assert!(matches!(tail.past(u64::MAX).await, Err(ReadError::Gone)));
    assert!(matches!(shard.high_watermark().await, Err(ReadError::Gone)));
    let usage = || world.store.usage().expect("memory has a size");
    assert_eq!(usage().disk_bytes, 0, "all its data is deleted");

    // A task over all shards that started before the deletion.
    let late = open(&registry);
    let trimmed = late.trim(Timestamp::EPOCH, 1).await;
    assert!(matches!(trimmed, Err(ReadError::Gone)), "{trimmed:?}");
    let appended = late.append(records(&["c"])).await;
    assert!(matches!(appended, Err(AppendError::Gone)), "{appended:?}");
    assert_eq!(usage().disk_bytes, 0, "the log is not created again");
    registry.register(
        SHARD,
        InitialState::open(CREATED_AT),
        Bootstrap::SingleVoter,
    );
    let again = open(&registry).append(records(&["d"])).await;
    assert!(again.is_ok(), "{again:?}");
}

#[tokio::test]
async fn a_shard_refuses_appends_above_its_memory_limit() {
    let mut world = World::new();
    world.limits.shard_inflight_bytes_max = 10;
    let shard = open(&world.registry());
    let big = "x".repeat(100);
    let (one, other) = tokio::join!(
        shard.append(records(&[&big])),
        shard.append(records(&[&big]))
    );
    let outcomes = [
        one.is_ok(),
        matches!(other, Err(AppendError::Overloaded { .. })),
    ];
    assert_eq!(outcomes, [true, true]);
    assert!(shard.append(records(&[&big])).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn reads_from_a_busy_disk_are_short_and_miss_no_record() {
    let mut world = World::new();
    world.limits.tail_cache_bytes_max = 0;
    let shard = open(&world.registry());
    let expected: Vec<_> = (0..50_u64).map(|it| (it, it.to_string())).collect();
    for (_, text) in &expected {
        shard
            .append(records(&[text.as_str()]))
            .await
            .expect("it appends");
    }
    let others = (0..10).map(|_| shard.shared().disk_turns.take(usize::MAX));
    let _all_turns = futures_util::future::join_all(others).await;
    assert_eq!(
        all_texts(&shard).await.len(),
        50,
        "only consumers take turns"
    );

    let mut from = ReadFrom::TrimHorizon;
    let mut read = Vec::new();
    while read.len() < expected.len() {
        let reading = shard.read_with(from, everything(), crate::tier::SlowRead::Poll);
        let batch = reading.await.expect("it reads");
        assert!((1..expected.len()).contains(&batch.len()));
        read.extend(texts(&batch));
        assert_eq!(batch.is_at_end(), read.len() == expected.len());
        from = ReadFrom::Resume(batch.next);
    }
    assert_eq!(read, expected);
}

#[tokio::test]
async fn a_gateway_detects_records_that_plain_tcp_has_damaged() {
    let shard = open(&World::new().registry());
    for text in ["a", "b"] {
        shard.append(records(&[text])).await.expect("it appends");
    }
    let batch = shard
        .read(ReadFrom::TrimHorizon, everything())
        .await
        .expect("it reads");
    let receive = |sent| messages::batch_from(SHARD, sent, &KeyRing::new(), &anabranch_net::Tcp);
    let mut sent = messages::batch_to(&batch);
    assert_eq!(
        texts(&receive(sent.clone()).expect("intact")),
        texts(&batch)
    );

    sent.slices[1].payload = sent.slices[0].payload.clone();
    assert!(receive(sent).is_err());
}
