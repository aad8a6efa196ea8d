//! Services, a stream and records for the tests of this crate.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::{LocalCatalog, LocalStatus};
use anabranch_domain::catalog::{Account, Change, CreateStream, Snapshot, Stream};
use anabranch_domain::lineage::OpenShards;
use anabranch_domain::quota::Limits;
use anabranch_domain::{HashKey, Record, ShardUid, StreamUid, Timestamp};
use anabranch_process::{SystemClock, SystemEntropy};
use anabranch_shard_api::{
    KeyFile, KeyedRecord, PodAddresses, RemoteShards, RemoteState, ShardPods,
};
use anabranch_store::MemoryStore;
use anabranch_wire::opaque_token::TokenKey;
use bytes::Bytes;

use crate::{CallRates, Metrics, Services, Subscriptions};

/// The catalog is empty, and a put makes one attempt.
pub(crate) fn services(pods: PodAddresses) -> Services {
    let pods = ShardPods::new(pods);
    let states = Arc::new(RemoteState::new(Arc::clone(&pods)));
    let shards = Arc::new(RemoteShards::new(pods, KeyFile::none().ring()));
    let account = Account::new(
        "000000000000".parse().expect("an account"),
        "us-east-1".parse().expect("a region"),
    );
    let store = Arc::new(MemoryStore::new());
    let clock = Arc::new(SystemClock);
    let catalog = LocalCatalog::open(store, clock.clone(), account, Limits::unlimited());
    let catalog = Arc::new(catalog.expect("opened"));
    let entropy = Arc::new(SystemEntropy::new());
    Services {
        queues: anabranch_queues::Queues::new(
            catalog.clone(),
            shards.clone(),
            states.clone(),
            clock.clone(),
            entropy.clone(),
        ),
        catalog,
        status: Arc::new(LocalStatus::default()),
        pipes: None,
        formats: None,
        channels: None,
        faults: None,
        subscriptions: Subscriptions::new(1),
        token_key: Arc::new(TokenKey::new(&[7; TokenKey::LEN]).into()),
        keys: Arc::new(KeyFile::none()),
        clock,
        entropy,
        metrics: Metrics::register(&prometheus::Registry::new()).expect("registered"),
        states,
        shards,
        lags: anabranch_consumers::LagCache::default(),
        pipe_orders: crate::PipeOrders::default(),
        positions: anabranch_consumers::PositionCache::default(),
        invocation_ids: crate::InvocationIds::default(),
        size_limits: crate::SizeLimits::default(),
        responses: crate::ResponseBudget::new(1 << 20),
        failed_puts: crate::FailedPuts::default(),
        offers_tables: true,
        long_calls: crate::LongCalls::default(),
        routine_changes: crate::RoutineChanges::default(),
        calls: CallRates::unlimited(),
        put_time_limit: Duration::ZERO,
    }
}

/// Two shards. The second has the upper half of the hash keys.
pub(crate) fn two_shards() -> Stream {
    let account = Account::new(
        "000000000000".parse().expect("an account"),
        "us-east-1".parse().expect("a region"),
    );
    let create = CreateStream::new(
        "clicks".parse().expect("a name"),
        StreamUid::from_bits(1),
        vec![ShardUid::from_bits(10), ShardUid::from_bits(11)],
    );
    let (snapshot, _) = Snapshot::new(account, Limits::unlimited())
        .apply(&Change::from(create), Timestamp::from_secs(1_700_000_000))
        .expect("accepted");
    let mut stream = Stream::clone(snapshot.stream("clicks").expect("it was created"));
    let ranges = stream.shards.values().map(|it| (it.range, it.id));
    stream.open_shards = Arc::new(OpenShards::new(ranges).expect("they cover all keys"));
    stream
}

pub(crate) fn records(count: usize) -> Vec<KeyedRecord> {
    vec![
        KeyedRecord {
            hash_key: HashKey::MIN,
            record: Record {
                partition_key: Some("k".into()),
                explicit_hash_key: None,
                data: Bytes::from_static(b"data"),
            },
        };
        count
    ]
}
