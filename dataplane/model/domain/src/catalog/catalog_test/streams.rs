//! Tests the creation and deletion of streams, and their quotas.

use crate::catalog::test_fixture::{Catalog, name};
use crate::catalog::*;
use crate::quota::Limits;
use crate::{StreamUid, Timestamp};

#[test]
fn a_new_stream_has_the_defaults_of_aws_and_accepts_records_when_its_shards_are_ready() {
    let mut catalog = Catalog::new();
    let request = catalog.create_request("s", StreamMode::Provisioned, 3);
    let touched = catalog.apply(request).unwrap();
    assert_eq!(touched.len(), 4, "the stream and its three shards");
    let stream = catalog.stream("s");
    assert_eq!(
        (stream.status, stream.retention_hours),
        (StreamStatus::Creating, 24)
    );
    assert_eq!(
        (stream.max_record_size_kib, stream.open_shard_count()),
        (1_024, 0)
    );
    assert!(!stream.is_serving());
    catalog.activate("s");
    let stream = catalog.stream("s");
    assert_eq!(
        (stream.status, stream.open_shard_count()),
        (StreamStatus::Active, 3)
    );
    assert!(
        stream
            .shards
            .values()
            .all(|shard| shard.opened_at == Some(catalog.now))
    );
}

#[test]
fn the_starting_number_of_a_shard_is_less_than_that_of_any_record() {
    let catalog = Catalog::with_stream(1);
    let first = catalog.stream("s").shards.get_min().unwrap().1.clone();
    assert_eq!(first.created.as_secs() + 2, catalog.now.as_secs());
}

#[test]
fn a_name_is_reserved_until_its_stream_is_deleted() {
    let mut catalog = Catalog::with_stream(1);
    let again = catalog.create_request("s", StreamMode::Provisioned, 1);
    let exists = ChangeError::StreamExists { stream: name("s") };
    assert_eq!(catalog.apply(again.clone()), Err(exists.clone()));
    let uid = catalog.stream("s").uid;
    catalog
        .apply(DeleteStream {
            name: name("s"),
            enforce_consumer_deletion: false,
        })
        .unwrap();
    assert_eq!(catalog.apply(again.clone()), Err(exists));
    let touched = catalog
        .apply(StreamDeleted {
            name: name("s"),
            uid,
        })
        .unwrap();
    assert_eq!(touched.len(), 2);
    assert!(
        touched
            .iter()
            .all(|key| catalog.snapshot.object_bytes(key).is_none())
    );
    catalog.apply(again).unwrap();
}

#[test]
fn a_step_for_an_earlier_stream_of_the_same_name_is_refused() {
    let mut catalog = Catalog::with_stream(1);
    catalog
        .apply(DeleteStream {
            name: name("s"),
            enforce_consumer_deletion: false,
        })
        .unwrap();
    let earlier = StreamDeleted {
        name: name("s"),
        uid: StreamUid::from_bits(u128::MAX),
    };
    assert_eq!(
        catalog.apply(earlier),
        Err(ChangeError::StreamReplaced { stream: name("s") })
    );
}

#[test]
fn only_a_deleting_stream_is_removed() {
    let mut catalog = Catalog::with_stream(1);
    let uid = catalog.stream("s").uid;
    let refused = catalog.apply(StreamDeleted {
        name: name("s"),
        uid,
    });
    let status = StreamStatus::Active;
    assert_eq!(
        refused,
        Err(ChangeError::StreamNotDeleting {
            stream: name("s"),
            status
        })
    );
}

#[test]
fn a_stream_can_be_deleted_while_it_is_being_created() {
    let mut catalog = Catalog::new();
    let request = catalog.create_request("s", StreamMode::Provisioned, 1);
    catalog.apply(request).unwrap();
    let uid = catalog.stream("s").uid;
    catalog
        .apply(DeleteStream {
            name: name("s"),
            enforce_consumer_deletion: false,
        })
        .unwrap();
    catalog.activate("s");
    assert_eq!(catalog.stream("s").status, StreamStatus::Deleting);
    catalog
        .apply(StreamDeleted {
            name: name("s"),
            uid,
        })
        .unwrap();
    assert_eq!(catalog.snapshot.totals(), Totals::default());
}

#[test]
fn at_most_five_streams_are_created_at_the_same_time() {
    let mut catalog = Catalog::new();
    for number in 0..5 {
        let request = catalog.create_request(&format!("s{number}"), StreamMode::Provisioned, 1);
        catalog.apply(request).unwrap();
    }
    let sixth = catalog.create_request("s5", StreamMode::Provisioned, 1);
    assert_eq!(
        catalog.apply(sixth.clone()),
        Err(ChangeError::TooManyCreatingStreams {
            creating: 5,
            limit: 5
        })
    );
    catalog.activate("s0");
    catalog.apply(sixth).unwrap();
}

#[test]
fn the_accounts_shard_limit_counts_all_streams() {
    let mut catalog = Catalog::with_limits(Limits {
        shards_per_account: Some(10),
        ..Limits::aws()
    });
    catalog.create("a", 4);
    catalog.create("b", 4);
    let third = catalog.create_request("c", StreamMode::Provisioned, 3);
    assert_eq!(
        catalog.apply(third),
        Err(ChangeError::ShardLimit {
            open: 8,
            limit: 10,
            additional: 3
        })
    );
    catalog.create("c", 2);
    // No quota applies to an internal stream.
    catalog.create(crate::names::TABLES_STREAM, 1);
}

#[test]
fn on_demand_streams_have_their_own_limit() {
    let mut catalog = Catalog::with_limits(Limits {
        on_demand_streams_per_account: Some(1),
        ..Limits::aws()
    });
    catalog.create_on_demand("a");
    let second = catalog.create_request("b", StreamMode::OnDemand, 4);
    assert_eq!(
        catalog.apply(second),
        Err(ChangeError::TooManyOnDemandStreams { count: 1, limit: 1 })
    );
    catalog.create("b", 1);
}

#[test]
fn unlimited_accounts_have_no_quotas() {
    let mut catalog = Catalog::with_limits(Limits::unlimited());
    for number in 0..60 {
        let request = catalog.create_request(&format!("s{number}"), StreamMode::OnDemand, 4);
        catalog.apply(request).unwrap();
    }
}

#[test]
fn the_mode_determines_the_shard_count() {
    let count = |mode, requested, warm| {
        CreateStream::shard_count(mode, requested, warm).map(std::num::NonZero::get)
    };
    assert_eq!(count(StreamMode::Provisioned, Some(7), None), Ok(7));
    assert_eq!(
        count(StreamMode::Provisioned, None, None),
        Err(ChangeError::ShardCountRequired)
    );
    assert_eq!(count(StreamMode::OnDemand, None, None), Ok(4));
    assert_eq!(count(StreamMode::OnDemand, None, Some(100)), Ok(100));
}

#[test]
fn a_provisioned_stream_has_neither_warm_throughput_nor_automatic_distribution() {
    let mut catalog = Catalog::new();
    let plain = catalog.create_request("s", StreamMode::Provisioned, 1);
    let refused = Err(ChangeError::StreamIsProvisioned { stream: name("s") });
    assert_eq!(
        catalog.apply(CreateStream {
            warm_throughput_mibps: Some(1),
            ..plain.clone()
        }),
        refused
    );
    let automatic = Some(RecordDistribution::Auto);
    assert_eq!(
        catalog.apply(CreateStream {
            record_distribution: automatic,
            ..plain
        }),
        refused
    );
}

#[test]
fn changes_of_missing_resources_are_refused() {
    let mut catalog = Catalog::new();
    let not_found = Err(ChangeError::StreamNotFound { stream: name("s") });
    assert_eq!(
        catalog.apply(DeleteStream {
            name: name("s"),
            enforce_consumer_deletion: true
        }),
        not_found
    );
    assert_eq!(
        catalog.apply(IncreaseRetention {
            stream: name("s"),
            hours: 1
        }),
        not_found
    );
    let split = SplitShard {
        stream: name("s"),
        shard: crate::catalog::test_fixture::shard(0),
        new_starting_hash_key: crate::HashKey::MAX,
        reason: String::new(),
    };
    assert_eq!(catalog.apply(split), not_found);
}

#[test]
fn a_refused_change_does_not_modify_the_snapshot() {
    let catalog = Catalog::with_stream(1);
    let before = catalog.snapshot.version;
    let change = Change::from(IncreaseRetention {
        stream: name("s"),
        hours: 1,
    });
    assert!(catalog.snapshot.apply(&change, Timestamp::EPOCH).is_err());
    assert_eq!(catalog.snapshot.version, before);
}
