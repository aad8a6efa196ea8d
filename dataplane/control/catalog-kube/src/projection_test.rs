//! Tests that a snapshot survives the round trip through custom resources, and that after each single write the shards
//! cover all hash keys.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_crds::{DataStream, Reshard, Shard, StreamConsumer};
use anabranch_domain::catalog::{
    Account, AddTags, BeginOperations, Change, ConsumerBecameActive, CreateStream,
    FinishOperations, FinishedOperation, IncreaseRetention, NewOperation, PurgeEnd, PurgeStream,
    RegisterConsumer, Resource, ScaleStream, SetShardBoundaries, ShardStatus, Snapshot, Stream,
    StreamBecameActive,
};
use anabranch_domain::quota::Limits;
use anabranch_domain::reshard::next_operations;
use anabranch_domain::{HashKey, ShardUid, StreamName, StreamUid, Timestamp};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{NewStreamDefaults, Role, projection};
use crate::fields::accepted_number;
use crate::kind::Kind;
use crate::merge_patch::apply_merge_patch;
use crate::objects::{Change as ObjectChange, Event, Objects};
use crate::writes::{Names, Verb, Write, writes};

/// An API server in memory, with merge patches and without validation.
#[derive(Default)]
struct Server {
    objects: BTreeMap<(u8, String), Value>,
    version: u64,
}

struct PlainNames;

impl Names for PlainNames {
    fn stream(&self, name: &StreamName) -> String {
        name.as_str().to_owned()
    }

    fn shards(&self, _: &str) -> Vec<String> {
        Vec::new()
    }

    fn reshard(&self, stream: &str, number: u64) -> String {
        format!("{stream}-{number}")
    }

    fn consumer(&self, stream: &str, consumer: &str) -> String {
        crate::object_name::consumer_object(stream, consumer)
    }

    fn queue(&self, queue: &anabranch_domain::catalog::Queue) -> String {
        queue.name.to_string()
    }

    fn is_shown_as_open(&self, _: &str) -> bool {
        false
    }

    fn has_manifest(&self, _: &str) -> bool {
        false
    }

    fn is_of_user(&self, _: &str) -> bool {
        false
    }

    fn has_account(&self) -> bool {
        false
    }

    fn pool(&self, _: &str) -> String {
        "shared".to_owned()
    }
}

impl Server {
    fn write(&mut self, write: &Write) {
        self.version += 1;
        let key = (write.kind as u8, write.name.clone());
        let mut object = match &write.verb {
            Verb::Create(body) => {
                let mut object = body.clone();
                object["apiVersion"] = json!("anabranch.dev/v1alpha1");
                object["kind"] = json!(match write.kind {
                    Kind::Stream => "DataStream",
                    Kind::Shard => "Shard",
                    Kind::Reshard => "Reshard",
                    Kind::Consumer => "StreamConsumer",
                    Kind::Queue => "Queue",
                    Kind::Account => "ConfigMap",
                });
                object["metadata"]["name"] = json!(write.name);
                object["metadata"]["uid"] = json!(write.name);
                object["metadata"]["creationTimestamp"] = json!("2023-11-14T22:13:20Z");
                object
            }
            Verb::Patch(body) | Verb::PatchStatus(body) => {
                let mut object = self.objects[&key].clone();
                apply_merge_patch(&mut object, body);
                object
            }
            Verb::Delete | Verb::RemoveFinalizer => {
                self.objects.remove(&key);
                return;
            }
        };
        object["metadata"]["resourceVersion"] = json!(self.version.to_string());
        self.objects.insert(key, object);
    }

    /// Lists all objects.
    fn listed(&self) -> Objects {
        fn all<T: serde::de::DeserializeOwned>(server: &Server, kind: Kind) -> Vec<T> {
            let of_kind = server
                .objects
                .iter()
                .filter(|((of, _), _)| *of == kind as u8);
            of_kind
                .map(|(_, object)| serde_json::from_value(object.clone()).expect("a valid object"))
                .collect()
        }
        let mut objects = Objects::default();
        let streams: Vec<DataStream> = all(self, Kind::Stream);
        let shards: Vec<Shard> = all(self, Kind::Shard);
        let reshards: Vec<Reshard> = all(self, Kind::Reshard);
        let consumers: Vec<StreamConsumer> = all(self, Kind::Consumer);
        objects.apply(Event::Stream(all_of(streams)));
        objects.apply(Event::Shard(all_of(shards)));
        objects.apply(Event::Reshard(all_of(reshards)));
        objects.apply(Event::Consumer(all_of(consumers)));
        objects
    }
}

fn all_of<T>(objects: Vec<T>) -> ObjectChange<T> {
    let unreadable = BTreeSet::new();
    ObjectChange::Replaced {
        objects,
        unreadable,
    }
}

/// A catalog without state of its own: it reads the snapshot from the server before each change.
struct TestCatalog {
    server: Server,
    snapshot: Snapshot,
    now: Timestamp,
    next_uid: u128,
}

impl TestCatalog {
    fn new(shards: u32) -> Self {
        let account = Account::new(
            "000000000000".parse().expect("a valid account ID"),
            "us-east-1".parse().expect("a valid region"),
        );
        let mut catalog = Self {
            server: Server::default(),
            snapshot: Snapshot::new(account, Limits::unlimited()),
            now: Timestamp::from_secs(1_700_000_000),
            next_uid: 100,
        };
        let create = CreateStream::new(
            TestCatalog::name(),
            StreamUid::from_bits(1),
            (0..shards).map(|_| catalog.uid()).collect(),
        );
        let (after, touched) = catalog
            .snapshot
            .apply(&create.into(), catalog.now)
            .expect("accepted");
        let empty = catalog.snapshot.clone();
        for role in [Role::Gateway, Role::Operator] {
            for write in writes(
                &empty,
                &after,
                &touched,
                role,
                &PlainNames,
                &NewStreamDefaults::default(),
            ) {
                catalog.server.write(&write);
            }
        }
        catalog.refresh();
        let active = StreamBecameActive {
            name: TestCatalog::name(),
            uid: StreamUid::from_bits(1),
        };
        catalog.commit(active, Role::Operator, usize::MAX);
        catalog
    }

    fn name() -> StreamName {
        "clicks".parse().expect("a valid name")
    }

    fn uid(&mut self) -> ShardUid {
        self.next_uid += 1;
        ShardUid::from_bits(self.next_uid)
    }

    fn stream(&self) -> &Stream {
        self.snapshot.stream("clicks").expect("the stream exists")
    }

    /// Reads the snapshot from the server. Panics if the shards do not cover all hash keys.
    fn refresh(&mut self) {
        let stream = projection::stream(&self.server.listed(), "clicks").expect("a valid stream");
        self.snapshot = self
            .snapshot
            .with_stream(stream)
            .expect("shards that cover all hash keys");
    }

    /// Commits a change, but stops after `writes_max` writes. Refreshes the snapshot after each write.
    fn commit(&mut self, change: impl Into<Change>, role: Role, writes_max: usize) {
        self.now = self.now.plus(std::time::Duration::from_millis(1_234));
        let (after, touched) = self
            .snapshot
            .apply(&change.into(), self.now)
            .expect("accepted");
        let all = writes(
            &self.snapshot,
            &after,
            &touched,
            role,
            &PlainNames,
            &NewStreamDefaults::default(),
        );
        for write in all.into_iter().take(writes_max) {
            self.server.write(&write);
            self.refresh();
        }
    }

    /// Executes one step of the running reshard, but stops after `writes_max` writes. Rerounds false if no reshard is
    /// running.
    fn step(&mut self, writes_max: usize) -> bool {
        let Some(reshard) = self.stream().running_reshard().cloned() else {
            return false;
        };
        let stream = Self::name();
        let uid = StreamUid::from_bits(1);
        if !reshard.running.is_empty() {
            let finished = reshard.running.iter().map(|it| FinishedOperation {
                epoch: it.epoch,
                last_arrival: Timestamp::EPOCH,
            });
            let change = FinishOperations {
                stream,
                uid,
                reshard: reshard.id,
                finished: finished.collect(),
            };
            self.commit(change, Role::Operator, writes_max);
            return true;
        }
        let next = next_operations(self.stream(), &reshard);
        let operations = next.into_iter().map(|operation| NewOperation {
            child_uids: (0..operation.child_count()).map(|_| self.uid()).collect(),
            operation,
        });
        let operations: Vec<_> = operations.collect();
        if operations.is_empty() {
            let change = FinishOperations {
                stream,
                uid,
                reshard: reshard.id,
                finished: Vec::new(),
            };
            self.commit(change, Role::Operator, writes_max);
            return true;
        }
        let change = BeginOperations {
            stream,
            uid,
            reshard: reshard.id,
            operations,
        };
        self.commit(change, Role::Operator, writes_max);
        true
    }

    fn split_into_sixteen(&mut self) {
        let change = SetShardBoundaries {
            stream: Self::name(),
            added: (1..16).map(|part| HashKey::new(part << 124)).collect(),
            removed: Vec::new(),
            decided_on: None,
            reason: "a test".to_owned(),
        };
        self.commit(change, Role::Operator, usize::MAX);
    }

    fn scale(&mut self, target: u32) {
        let change = ScaleStream {
            stream: Self::name(),
            target,
            reason: "a test".to_owned(),
        };
        self.commit(change, Role::Operator, usize::MAX);
    }
}

#[test]
fn settings_and_consumers_survive_the_round_trip() {
    let mut catalog = TestCatalog::new(2);
    let name = TestCatalog::name();
    let tags = BTreeMap::from([("team".to_owned(), "shop".to_owned())]);
    let resource = Resource::Stream(name.clone());
    catalog.commit(
        AddTags {
            resource,
            tags: tags.clone(),
        },
        Role::Gateway,
        usize::MAX,
    );
    let retention = IncreaseRetention {
        stream: name.clone(),
        hours: 168,
    };
    catalog.commit(retention, Role::Gateway, usize::MAX);
    let consumer = RegisterConsumer {
        stream: name.clone(),
        consumer: "app".parse().expect("a valid name"),
        tags: BTreeMap::new(),
    };
    catalog.commit(consumer, Role::Gateway, usize::MAX);
    let active = ConsumerBecameActive {
        stream: name,
        consumer: "app".parse().expect("a valid name"),
    };
    catalog.commit(active, Role::Operator, usize::MAX);
    let stream = catalog.stream();
    assert_eq!((stream.retention_hours, &stream.tags), (168, &tags));
    assert_eq!(stream.consumers.len(), 1);
    assert_eq!(stream.open_shard_count(), 2);
}

#[test]
fn a_purge_survives_the_round_trip_and_other_changes_but_no_restore() {
    let mut catalog = TestCatalog::new(2);
    let stream = catalog.stream();
    let end = PurgeEnd {
        log_index: 4,
        ordinal: 7,
        last_arrival: catalog.now,
    };
    let ends: Vec<_> = stream.shards.keys().map(|id| (*id, end)).collect();
    let purge = stream.purge_until(ends, catalog.now);
    let change = PurgeStream {
        stream: TestCatalog::name(),
        purge: purge.clone(),
        replaces: None,
    };
    catalog.commit(change, Role::Gateway, usize::MAX);
    catalog.scale(3);
    while catalog.step(usize::MAX) {}
    assert_eq!(catalog.stream().purge, Some(purge));

    let key = (Kind::Stream as u8, "clicks".to_owned());
    let object = catalog.server.objects.get_mut(&key).expect("the stream");
    object["status"]["lostShards"] = json!([{ "restore": "07", "start": 100, "end": 200 }]);
    catalog.refresh();
    assert_eq!(catalog.stream().purge, None);
}

#[test]
fn a_reshard_reaches_its_target_shard_count() {
    let mut catalog = TestCatalog::new(3);
    catalog.scale(7);
    while catalog.step(usize::MAX) {}
    assert_eq!(catalog.stream().open_shard_count(), 7);
    catalog.scale(2);
    while catalog.step(usize::MAX) {}
    assert_eq!(catalog.stream().open_shard_count(), 2);
    let closed = |it: &&std::sync::Arc<anabranch_domain::catalog::Shard>| it.status.is_closed();
    for parent in catalog.stream().shards.values().filter(closed) {
        let children = catalog.stream().shards.values();
        let children = children.filter(|it| it.parents().any(|id| id == parent.id));
        for child in children {
            assert!(child.created > parent.created, "{} {}", parent.id, child.id);
        }
    }
}

#[test]
fn a_split_into_sixteen_survives_a_crash_after_each_write() {
    // Each step has two writes for each child, and a few for the parent, the reshard and the stream.
    for writes_max in 0..2 * 16 + 4 {
        let mut catalog = TestCatalog::new(1);
        catalog.split_into_sixteen();
        catalog.step(writes_max);
        catalog.step(writes_max);
        while catalog.step(usize::MAX) {}
        assert_eq!(catalog.stream().open_shard_count(), 16);
        assert_eq!(catalog.stream().shards.len(), 17, "one generation");
    }
}

#[test]
fn a_reshard_counts_as_begun_after_a_crash_while_its_parents_close() {
    for writes_max in 0..2 * 16 + 4 {
        let mut catalog = TestCatalog::new(1);
        catalog.split_into_sixteen();
        catalog.step(usize::MAX);
        catalog.step(writes_max);
        let (_, reshard) = catalog.stream().reshards.get_max().expect("a reshard");
        assert!(reshard.has_begun(), "{writes_max}");
    }
}

#[test]
fn the_boundaries_of_a_reshard_may_have_any_order() {
    let mut catalog = TestCatalog::new(1);
    catalog.split_into_sixteen();
    catalog.server.write(&Write {
        kind: Kind::Reshard,
        name: "clicks-0".to_owned(),
        stream: "clicks".to_owned(),
        verb: Verb::Patch(json!({ "spec": { "boundaries": { "add": ["9", "10", "5", "9"] } } })),
    });
    catalog.refresh();
    while catalog.step(usize::MAX) {}
    let open = catalog.stream().open_shards.iter();
    let starts: Vec<_> = open.map(|(range, _)| range.start().value()).collect();
    assert_eq!(starts, [0, 5, 9, 10]);
}

#[test]
fn a_reshard_gets_its_number_from_its_status_or_its_annotation() {
    let mut catalog = TestCatalog::new(1);
    catalog.scale(2);
    let objects = catalog.server.listed();
    let numbers: Vec<_> = objects.reshards_of("clicks").map(accepted_number).collect();
    assert_eq!(numbers, [Some(0)]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Interrupts the reshard after any number of writes, any number of times. After each write, the shards cover all
    /// hash keys (else `TestCatalog::refresh` panics). In the end, the reshard is complete.
    #[test]
    fn shards_cover_all_hash_keys_after_each_write(
        shards in 1_u32..6,
        target in 1_u32..9,
        interruptions in proptest::collection::vec(0_usize..12, 0..10),
    ) {
        let mut catalog = TestCatalog::new(shards);
        catalog.scale(target);
        for writes_max in interruptions {
            catalog.step(writes_max);
        }
        let mut rounds = 0;
        while catalog.step(usize::MAX) {
            rounds += 1;
            prop_assert!(rounds < 50, "the reshard does not complete");
        }
        prop_assert_eq!(catalog.stream().open_shard_count(), target);
        let open = catalog.stream().shards.values().filter(|it| it.status == ShardStatus::Open);
        prop_assert_eq!(open.count(), usize::try_from(target).expect("small"));
    }
}
