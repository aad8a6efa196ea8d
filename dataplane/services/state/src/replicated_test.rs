//! The conformance suite of replicated state: a plain map is the judge, while appends fail before or after they are
//! written, leaders take over without notice, and processes restart.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU8, Ordering};

use anabranch_domain::{Bootstrap, InitialState, ShardUid};
use anabranch_process::SystemClock;
use anabranch_shard::{ShardLimits, ShardRegistry, StateHost};
use anabranch_shard_api::{AppendError, KeyFile, ReadBatch, ReadError};
use anabranch_store::MemoryStore;
use anabranch_store::entry::KeyRing;
use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::log::ShardLog;
use crate::machine::Executed;
use crate::{LocalStates, needed_since};

/// Counters by name. `Add` increments one, `Get` reads it, `Clear` deletes it, and `ClearAll` all. They respond with the new value.
struct Counters(HashMap<Bytes, u64>);

struct RestoreCounters;

/// Expiry panics while this counter exists.
const BREAKS_EXPIRY: &str = "breaks expiry";

impl Restore for RestoreCounters {
    fn restore(&self, values: &Values) -> Result<Box<dyn StateMachine>, StateError> {
        let number = |value: &Bytes| std::str::from_utf8(value).expect("text").parse();
        let counters = values
            .iter()
            .map(|(key, value)| (key.clone(), number(value).expect("a number")));
        Ok(Box::new(Counters(counters.collect())))
    }
}

impl StateMachine for Counters {
    fn execute(
        &mut self,
        request: &StateRequest,
        values: &Values,
        _: Timestamp,
    ) -> Result<Executed, StateError> {
        let key = request.body.clone();
        let before = self.0.get(&key).copied();
        let stored = values.get(&key).map(|value| value.to_vec());
        assert_eq!(stored, before.map(|number| number.to_string().into_bytes()));
        let (number, changes) = match request.operation.as_str() {
            "Get" => (before.unwrap_or(0), Vec::new()),
            "Panic" => {
                self.0.clear();
                panic!("injected into a request");
            }
            "Clear" => {
                self.0.remove(&key);
                (0, vec![Change { key, value: None }])
            }
            "ClearAll" => {
                let keys = self.0.drain().map(|(key, _)| Change { key, value: None });
                (0, keys.collect())
            }
            _ => {
                let number = before.unwrap_or(0) + 1;
                self.0.insert(key.clone(), number);
                let value = Some(number.to_string().into());
                (number, vec![Change { key, value }])
            }
        };
        Ok(Executed {
            response: StateResponse {
                is_ok: true,
                body: number.to_string().into(),
            },
            changes,
        })
    }

    fn expire(&mut self, _: &Values, _: Timestamp) -> Vec<Change> {
        assert!(!self.0.contains_key(BREAKS_EXPIRY.as_bytes()), "injected");
        Vec::new()
    }
}

const WORKS: u8 = 0;
const FAILS_BEFORE_WRITING: u8 = 1;
const FAILS_AFTER_WRITING: u8 = 2;
const TRIMS_AFTER_EACH_READ: u8 = 3;
const PANICS: u8 = 4;

/// A real shard whose next append can fail.
struct FaultyLog {
    shard: ShardLog,
    handle: Arc<anabranch_shard::ShardHandle>,
    next_append: Arc<AtomicU8>,
}

#[tonic::async_trait]
impl StateLog for FaultyLog {
    fn check_leading(&self) -> Result<(), StateError> {
        self.shard.check_leading()
    }

    async fn append(
        &self,
        first_ordinal: u64,
        records: Vec<Record>,
    ) -> Result<Timestamp, AppendError> {
        let bytes: usize = records.iter().map(|record| record.data.len()).sum();
        assert!(
            bytes < 24 << 20,
            "no message between replicas has {bytes} bytes"
        );
        let fault = self.next_append.swap(WORKS, Ordering::Relaxed);
        assert_ne!(fault, PANICS, "injected");
        let lost = || AppendError::OutcomeUnknown("lost".to_owned());
        if fault == FAILS_BEFORE_WRITING {
            return Err(lost());
        }
        let appended = self.shard.append(first_ordinal, records).await;
        if fault == FAILS_AFTER_WRITING {
            appended?;
            return Err(lost());
        }
        appended
    }

    async fn read(&self, ordinal: u64) -> Result<ReadBatch, ReadError> {
        let batch = self.shard.read(ordinal).await;
        if self.next_append.load(Ordering::Relaxed) == TRIMS_AFTER_EACH_READ {
            let since = needed_since(&self.handle).await.expect("readable");
            let trimmed = self.handle.trim(since.expect("set"), u64::MAX).await;
            trimmed.expect("trimmed");
        }
        batch
    }

    async fn confirm(&self) -> Result<u64, ReadError> {
        self.shard.confirm().await
    }

    fn may_block(&self) -> bool {
        false
    }
}

/// One log, and the processes that believe to lead it.
struct World {
    registry: Arc<ShardRegistry>,
    next_append: Arc<AtomicU8>,
    leaders: Vec<ReplicatedState>,
}

impl World {
    fn new(leaders: usize) -> Self {
        let registry = ShardRegistry::new(
            Arc::new(MemoryStore::new()),
            ShardLimits::default(),
            KeyRing::new(),
            Arc::new(SystemClock),
        );
        let mut world = Self {
            registry: Arc::new(registry),
            next_append: Arc::default(),
            leaders: Vec::new(),
        };
        world.leaders = (0..leaders).map(|_| world.leader()).collect();
        world
    }

    fn shard(&self) -> Arc<anabranch_shard::ShardHandle> {
        let initial = InitialState::open(Timestamp::from_millis(1));
        self.registry.shard(ShardUid::from_bits(7), initial)
    }

    fn leader(&self) -> ReplicatedState {
        let log = FaultyLog {
            shard: ShardLog::new(self.shard()),
            handle: self.shard(),
            next_append: Arc::clone(&self.next_append),
        };
        let clock = Arc::new(SystemClock);
        let size = IntGauge::new("size", "size").expect("valid");
        ReplicatedState::new(Arc::new(log), Arc::new(RestoreCounters), clock, size)
    }
}

async fn call(
    leader: &ReplicatedState,
    operation: &str,
    key: &'static str,
) -> Result<u64, StateError> {
    let request = StateRequest {
        operation: operation.to_owned(),
        body: Bytes::from_static(key.as_bytes()),
    };
    let response = leader.execute(request).await?;
    let number = std::str::from_utf8(&response.body).expect("text").parse();
    Ok(number.expect("a number"))
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Call {
        leader: usize,
        operation: &'static str,
        key: &'static str,
    },
    FailNextAppend {
        is_written: bool,
    },
    Restart {
        leader: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let operation = prop_oneof![4 => Just("Add"), 2 => Just("Get"), 1 => Just("Clear")];
    let call = (0..2_usize, operation, prop_oneof![Just("a"), Just("b")]);
    prop_oneof![
        8 => call.prop_map(|(leader, operation, key)| Step::Call { leader, operation, key }),
        1 => any::<bool>().prop_map(|is_written| Step::FailNextAppend { is_written }),
        1 => (0..2_usize).prop_map(|leader| Step::Restart { leader }),
    ]
}

/// Runs the steps against a plain map. After an unclear failure, the map takes the one of the two possible values that
/// the next read returns.
async fn check(steps: Vec<Step>) {
    let mut world = World::new(2);
    let mut expected = HashMap::<&str, u64>::new();
    for step in steps {
        let (leader, operation, key) = match step {
            Step::FailNextAppend { is_written } => {
                let fault = if is_written {
                    FAILS_AFTER_WRITING
                } else {
                    FAILS_BEFORE_WRITING
                };
                world.next_append.store(fault, Ordering::Relaxed);
                continue;
            }
            Step::Restart { leader } => {
                world.leaders[leader] = world.leader();
                continue;
            }
            Step::Call {
                leader,
                operation,
                key,
            } => (leader, operation, key),
        };
        let before = expected.get(key).copied().unwrap_or(0);
        let after = match operation {
            "Add" => before + 1,
            "Clear" => 0,
            _ => before,
        };
        let result = loop {
            match call(&world.leaders[leader], operation, key).await {
                // Not executed: the other process has written since.
                Err(StateError::Unavailable(_)) => {}
                result => break result,
            }
        };
        let number = match result {
            Ok(number) => {
                assert_eq!(number, after, "{step:?}");
                number
            }
            Err(StateError::OutcomeUnknown(_)) => {
                let number = call(&world.leader(), "Get", key).await.expect("read");
                assert!(number == before || number == after, "{step:?}: {number}");
                number
            }
            Err(error) => panic!("{step:?}: {error}"),
        };
        expected.insert(key, number);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn the_state_behaves_like_a_plain_map(steps in proptest::collection::vec(step(), 1..60)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(check(steps));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_leaders_lose_no_update() {
    let world = Arc::new(World::new(2));
    let tasks = (0..8).map(|task| {
        let world = Arc::clone(&world);
        tokio::spawn(async move {
            let mut added = 0;
            while added < 25 {
                match call(&world.leaders[task % 2], "Add", "n").await {
                    Ok(_) => added += 1,
                    Err(StateError::Unavailable(_)) => {}
                    Err(error) => panic!("{error}"),
                }
            }
        })
    });
    for task in tasks.collect::<Vec<_>>() {
        task.await.expect("no panic");
    }
    assert_eq!(call(&world.leader(), "Get", "n").await.expect("read"), 200);
}

#[tokio::test]
async fn the_log_is_trimmed_up_to_the_oldest_needed_record() {
    let world = World::new(1);
    let leader = &world.leaders[0];
    // Large keys, so that the log soon outweighs the state.
    let large: &'static str = "x".repeat(100 << 10).leak();
    call(leader, "Add", "old").await.expect("added");
    let shard = world.shard();
    let first = needed_since(&shard).await.expect("readable");
    assert_eq!(first, Some(Timestamp::EPOCH), "no earlier append is known");
    tokio::time::sleep(Duration::from_millis(5)).await;
    for _ in 0..60 {
        call(leader, "Add", large).await.expect("added");
    }
    let since = needed_since(&shard).await.expect("readable").expect("set");
    let trimmed = shard.trim(since, u64::MAX).await.expect("trimmed");
    assert!(trimmed.bytes > 2 << 20, "{trimmed:?}");
    // The key that was written first and never again is still there.
    let restarted = world.leader();
    assert_eq!(call(&restarted, "Get", "old").await.expect("read"), 1);
    assert_eq!(call(&restarted, "Get", large).await.expect("read"), 60);
}

#[tokio::test]
async fn a_trim_while_the_log_is_read_brings_no_deleted_key_back() {
    let world = World::new(1);
    let leader = &world.leaders[0];
    let large: &'static str = "x".repeat(100 << 10).leak();
    // The deletion is not in the first read.
    for operation in ["Add", "Clear"] {
        call(leader, operation, "deleted").await.expect("done");
        for _ in 0..60 {
            tokio::time::sleep(Duration::from_millis(1)).await;
            call(leader, "Add", large).await.expect("added");
        }
    }
    world
        .next_append
        .store(TRIMS_AFTER_EACH_READ, Ordering::Relaxed);
    let restarted = world.leader();
    assert_eq!(call(&restarted, "Get", "deleted").await.expect("read"), 0);
    assert_eq!(call(&restarted, "Get", large).await.expect("read"), 120);
}

#[tokio::test]
async fn a_replica_that_left_and_returned_serves_the_state() {
    let world = World::new(0);
    let states = LocalStates::new(
        Arc::clone(&world.registry),
        Arc::new(RestoreCounters),
        Arc::new(KeyFile::none()),
        Arc::new(SystemClock),
        &prometheus::Registry::new(),
    );
    let states = states.expect("registered");
    for _ in 0..2 {
        let request = StateRequest {
            operation: "Add".to_owned(),
            body: Bytes::from_static(b"a"),
        };
        let added = StateHost::execute(&states, world.shard(), None, request).await;
        assert_eq!(added.expect("added").body, "1");
        let uid = world.shard().uid();
        world.registry.destroy(uid).await.expect("destroyed");
        let initial = InitialState::open(Timestamp::from_millis(1));
        world.registry.register(uid, initial, Bootstrap::default());
    }
}

#[tokio::test]
async fn changes_that_exceed_a_message_take_several_appends() {
    let world = World::new(1);
    let keys = (b'a'..=b'z').map(|it| &*char::from(it).to_string().repeat(1 << 20).leak());
    let keys: Vec<&'static str> = keys.collect();
    for key in &keys {
        call(&world.leaders[0], "Add", key).await.expect("added");
    }
    call(&world.leaders[0], "ClearAll", "")
        .await
        .expect("cleared");
    let restarted = world.leader();
    for key in keys {
        assert_eq!(call(&restarted, "Get", key).await.expect("read"), 0);
    }
}

#[tokio::test]
async fn the_state_is_loaded_although_its_request_gives_up() {
    let world = World::new(1);
    let leader = &world.leaders[0];
    tokio::select! {
        biased;
        _ = call(leader, "Get", "a") => panic!("the first request waits for the log"),
        () = std::future::ready(()) => {}
    }
    assert!(leader.loaded.lock().await.is_some());
}

#[tokio::test]
async fn an_unknown_record_stops_the_state_only_while_it_is_needed() {
    let world = World::new(1);
    call(&world.leaders[0], "Add", "old").await.expect("added");
    let log = ShardLog::new(world.shard());
    let append = async |records: Vec<Record>| {
        // Each append gets its own arrival time.
        tokio::time::sleep(Duration::from_millis(5)).await;
        let next = log.confirm().await.expect("confirmed");
        log.append(next, records).await.expect("appended")
    };
    let needed = |since| Stored::NeededSince(since).encode();
    let unknown = Record {
        data: Bytes::from_static(b"\x09"),
        ..needed(Timestamp::EPOCH)
    };
    let of_unknown = append(vec![unknown, needed(Timestamp::EPOCH)]).await;
    let change = Stored::Change(Change {
        key: Bytes::from_static(b"new"),
        value: Some(Bytes::from_static(b"7")),
    });
    let of_change = append(vec![change.encode(), needed(of_unknown)]).await;
    let error = call(&world.leader(), "Get", "new")
        .await
        .expect_err("unknown");
    assert!(
        error.to_string().contains("has the unknown kind 9"),
        "{error}"
    );

    append(vec![needed(of_change)]).await;
    assert_eq!(call(&world.leader(), "Add", "new").await.expect("added"), 8);
    assert_eq!(call(&world.leader(), "Get", "old").await.expect("read"), 0);
}

/// Fails the test if the call gets no response.
async fn add_in_time(leader: &ReplicatedState, key: &'static str) -> Result<u64, StateError> {
    let response = tokio::time::timeout(Duration::from_secs(30), call(leader, "Add", key));
    response.await.expect("a response")
}

#[tokio::test]
async fn the_state_is_read_again_after_a_panic_in_its_expiry() {
    let world = World::new(1);
    let leader = &world.leaders[0];
    add_in_time(leader, BREAKS_EXPIRY).await.expect("added");
    tokio::time::pause();
    tokio::time::sleep(EXPIRE_INTERVAL + Duration::from_secs(1)).await;
    tokio::time::resume();
    assert_eq!(add_in_time(leader, BREAKS_EXPIRY).await.expect("added"), 2);
}

#[tokio::test]
async fn the_state_is_read_again_after_a_panic_in_an_append() {
    let world = World::new(1);
    let leader = &world.leaders[0];
    add_in_time(leader, "a").await.expect("added");
    world.next_append.store(PANICS, Ordering::Relaxed);
    let lost = add_in_time(leader, "a").await;
    assert!(matches!(lost, Err(StateError::OutcomeUnknown(_))));
    assert_eq!(add_in_time(leader, "a").await.expect("added"), 2);
}

#[tokio::test]
async fn the_state_is_read_again_after_a_panic_in_a_request() {
    let world = World::new(1);
    let leader = world.leaders[0].clone();
    add_in_time(&leader, "a").await.expect("added");
    let panicking = tokio::spawn(async move { call(&leader, "Panic", "a").await });
    assert!(panicking.await.is_err());
    assert_eq!(add_in_time(&world.leaders[0], "a").await.expect("added"), 2);
}
