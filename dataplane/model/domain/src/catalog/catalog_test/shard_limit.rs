//! The limit on shards that no setting removes.

use super::resharding::update;
use crate::catalog::test_fixture::{Catalog, name};
use crate::catalog::*;
use crate::quota::{Limits, OPEN_SHARDS_MAX};
use crate::reshard::next_operations;

const MILLION: u32 = 1_000_000;

fn unlimited() -> Catalog {
    let mut catalog = Catalog::with_limits(Limits::unlimited());
    catalog.create("s", 2);
    catalog
}

#[test]
fn no_setting_allows_a_stream_a_million_shards() {
    let mut raised = Catalog::with_limits(Limits {
        shards_per_account: Some(u32::MAX),
        shards_per_stream: Some(u32::MAX),
        ..Limits::unlimited()
    });
    raised.create("s", 2);
    for mut catalog in [unlimited(), raised] {
        let rejected = ChangeError::TargetAboveStreamLimit {
            target: MILLION,
            limit: OPEN_SHARDS_MAX,
        };
        assert_eq!(catalog.apply(update(MILLION)), Err(rejected));
    }
}

#[test]
fn warm_throughput_has_the_same_limit() {
    let mut catalog = unlimited();
    catalog.create_on_demand("d");
    let commitment = UpdateAccountSettings::EnableBillingCommitment;
    catalog.apply(commitment).unwrap();
    let warm = UpdateStreamWarmThroughput {
        stream: name("d"),
        mibps: MILLION,
    };
    let rejected = ChangeError::WarmThroughputTooHigh {
        requested: MILLION,
        limit: OPEN_SHARDS_MAX,
    };
    assert_eq!(catalog.apply(warm), Err(rejected));
}

#[test]
fn the_target_of_a_running_reshard_counts() {
    let mut catalog = unlimited();
    catalog.create("other", 1);
    catalog.begin_scaling("other", OPEN_SHARDS_MAX - 2);
    let rejected = ChangeError::ShardLimit {
        open: OPEN_SHARDS_MAX.into(),
        limit: OPEN_SHARDS_MAX,
        additional: 1,
    };
    assert_eq!(catalog.apply(update(3)), Err(rejected));
    catalog.apply(update(1)).unwrap();
}

#[test]
fn a_stored_reshard_beyond_the_limit_ends() {
    let mut catalog = unlimited();
    catalog.begin_scaling("s", 4);
    let stream = catalog.stream("s");
    let mut stored = Reshard::clone(stream.running_reshard().unwrap());
    stored.kind = ReshardKind::Uniform { target: MILLION };
    assert_eq!(next_operations(stream, &stored), []);
}
