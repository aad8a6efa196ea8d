//! Tests the limits and the measurements that a shard keeps between requests.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use anabranch_domain::quota::ShardLimits;
use anabranch_domain::{
    Bootstrap, HashKeyRange, InitialState, Resolution, ShardId, ShardUid, Timestamp,
};
use anabranch_process::{Clock, StateCache};
use anabranch_raft::{IfThrottled, ShardAppend};
use anabranch_shard_api::{AppendError, AppendResult, Attempt, ShardRef, ShardTuning as _};
use tokio_util::sync::CancellationToken;

use crate::tests::handle_test::{World, records};
use crate::tests::serving_test::appended;
use crate::{ServedShards, ShardMetrics, Throttles, record_load_history};

const ONE: ShardUid = ShardUid::from_bits(1);
const TWO: ShardUid = ShardUid::from_bits(2);

struct Stopped;

impl Clock for Stopped {
    fn now(&self) -> Timestamp {
        Timestamp::from_secs(1_000)
    }
}

fn served(throttles: Throttles) -> ServedShards {
    let metrics = ShardMetrics::register(&prometheus::Registry::new()).expect("new");
    let registry = Arc::new(World::new().registry());
    ServedShards::new(
        registry,
        throttles,
        metrics,
        String::new(),
        Arc::new(Stopped),
    )
}

fn limited_to(records: u64) -> ShardLimits {
    ShardLimits {
        write_records_per_sec: Some(records),
        ..ShardLimits::unlimited()
    }
}

async fn put_ten(served: &ServedShards, uid: ShardUid) -> AppendResult {
    let slot = served.slots.of(ShardRef {
        uid,
        initial_state: InitialState::open(Timestamp::EPOCH),
        stream: &"clicks".parse().expect("a name"),
        id: ShardId::FIRST,
        range: HashKeyRange::ALL,
    });
    let appends = vec![ShardAppend {
        shard: uid,
        append: records(&["x"; 10]).pack().expect("it is small"),
        attempt: Attempt::First,
    }];
    let results = served.append_all(appends, IfThrottled::AppendOthers, None, |_| {
        Some(slot.clone())
    });
    results.await.remove(0).expect("it has a slot")
}

async fn taken(served: &ServedShards, uid: ShardUid) -> usize {
    10 - put_ten(served, uid).await.throttled.len()
}

#[tokio::test]
async fn a_shard_keeps_its_own_limits_until_they_change() {
    let served = served(Throttles::new(limited_to(1)));
    // With equal limits, the buckets stay empty.
    for (records, expected) in [(3, (3, 1)), (3, (0, 0)), (5, (5, 0))] {
        served.set_limits(HashMap::from([(ONE, limited_to(records))]));
        assert_eq!(
            (taken(&served, ONE).await, taken(&served, TWO).await),
            expected
        );
    }
    served.set_limits(HashMap::new());
    assert_eq!(taken(&served, ONE).await, 1);
}

#[tokio::test]
async fn an_unconfigured_shard_is_not_throttled() {
    let served = served(Throttles::unlimited_until_configured(limited_to(5)));
    assert_eq!(taken(&served, ONE).await, 10);
    served.set_limits(HashMap::from([(ONE, served.default_limits())]));
    assert_eq!(taken(&served, ONE).await, 5);
}

#[tokio::test]
async fn a_shard_that_is_created_again_gets_a_new_handle() {
    let served = served(Throttles::new(ShardLimits::unlimited()));
    appended(put_ten(&served, ONE).await);
    let _still_in_use = served.registry.get(ONE);
    served.registry.destroy(ONE).await.expect("destroyed");
    let outcome = put_ten(&served, ONE).await.outcome;
    assert!(
        matches!(outcome, Some(Err(AppendError::Gone))),
        "{outcome:?}"
    );
    let initial_state = InitialState::open(Timestamp::EPOCH);
    served
        .registry
        .register(ONE, initial_state, Bootstrap::default());
    assert_eq!(appended(put_ten(&served, ONE).await).first_ordinal, 0);
}

#[tokio::test]
async fn nothing_is_kept_of_a_deleted_shard() {
    let served = served(Throttles::new(ShardLimits::aws()));
    for uid in [ONE, TWO] {
        appended(put_ten(&served, uid).await);
    }
    assert!(served.sketch(ONE).is_some() && served.report(ONE).is_some());
    served.remove_deleted(&HashSet::from([ONE]));
    assert!(served.sketch(ONE).is_none() && served.report(ONE).is_none());
    assert_eq!(served.tracked(), HashSet::from([TWO]));
}

#[tokio::test]
async fn the_saved_history_has_the_last_puts_before_a_stop() {
    let directory = tempfile::tempdir().expect("a directory");
    let state_cache = StateCache::new(Some(directory.path().to_owned()));
    let before = Arc::new(served(Throttles::new(ShardLimits::aws())));
    appended(put_ten(&before, ONE).await);
    let stop = CancellationToken::new();
    stop.cancel();
    record_load_history(before, state_cache.clone(), stop).await;

    let after = served(Throttles::new(ShardLimits::aws()));
    after.histories.load(&state_cache);
    let periods = after
        .histories
        .periods(ONE, Resolution::FiveSeconds, Timestamp::EPOCH);
    assert_eq!(periods.len(), 1);
    assert_eq!(periods[0].counts.accepted_records, 10);
}
