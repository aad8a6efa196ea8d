//! Tests that single changes of `Shard` objects have the same result as a new list, at a cost that does not grow with the catalog.

use std::ops::Range;

use anabranch_crds::{DataStream, Shard, Time};
use anabranch_domain::{SequenceNumber, Timestamp};
use proptest::prelude::*;

use super::*;
use crate::lineage::DERIVATIONS;

const CREATED: Timestamp = Timestamp::from_secs(1_700_000_000);

fn id(index: u32) -> ShardId {
    ShardId::new(index).expect("an index")
}

fn data_stream(name: &str) -> DataStream {
    let status = json!({ "phase": "Active", "streamUid": format!("{:032x}", 1) });
    let object = json!({ "metadata": { "name": name }, "spec": {}, "status": status });
    serde_json::from_value(object).expect("a stream")
}

/// A shard with the hash keys `keys`. The end `u32::MAX` stands for the end of all hash keys.
fn shard(stream: &str, index: u32, keys: Range<u32>) -> Shard {
    let end = match keys.end {
        u32::MAX => u128::MAX,
        end => u128::from(end - 1),
    };
    let spec = json!({
        "stream": stream, "streamName": stream, "streamUid": format!("{:032x}", 1), "shardId": id(index).to_string(),
        "uid": format!("{index:032x}"), "created": rendering::time(CREATED), "pool": "a", "replicas": ["a-shards-0"],
        "hashKeyRange": { "start": keys.start.to_string(), "end": end.to_string() },
    });
    let metadata = json!({ "name": format!("{stream}-{index}") });
    let object = json!({ "metadata": metadata, "spec": spec, "status": {} });
    serde_json::from_value(object).expect("a shard")
}

fn child(index: u32, keys: Range<u32>, parents: &[u32], epoch: u64) -> Shard {
    let mut child = shard("s0", index, keys);
    child.spec.parents = parents.iter().map(|it| id(*it).to_string()).collect();
    child.spec.epoch = epoch;
    child
}

#[derive(Debug, Clone, Copy)]
enum Edit {
    Create,
    Open,
    Close,
    Move,
    Elect,
    RaiseEpoch,
    Damage,
    Delete,
}

impl Edit {
    fn apply(self, catalog: &OperatorCatalog, original: &Shard) {
        let shared = &catalog.reader().shared;
        let name = original.metadata.name.as_ref().expect("a name");
        let known = shared.view().objects.shards.get(name).cloned();
        let mut object = known.unwrap_or_else(|| original.clone());
        let id: ShardId = object.spec.shard_id.parse().expect("an ID");
        let now = CREATED.plus(Duration::from_secs(u64::from(id.index()) + 1));
        let status = object.status.get_or_insert_default();
        match self {
            Self::Create => object = original.clone(),
            Self::Open => status.opened_at = Time::from_millis(now.as_millis()).ok(),
            Self::Close => {
                let ending = SequenceNumber::ending(CREATED, id, now);
                status.ending_sequence_number = Some(ending.to_string());
                status.closed_at = Time::from_millis(now.as_millis()).ok();
            }
            Self::Move => object.spec.replicas = vec!["b-shards-1".to_owned()],
            Self::Elect => {
                status.leader = object.spec.replicas.first().cloned();
                status.voters.clone_from(&object.spec.replicas);
            }
            Self::RaiseEpoch => object.spec.epoch += 1,
            Self::Damage => object.spec.uid.clear(),
            Self::Delete => {
                return shared.apply([Event::Shard(ObjectChange::Deleted(object.into()))]);
            }
        }
        shared.apply([Event::Shard(ObjectChange::Applied(object.into()))]);
    }
}

/// A gateway that has listed `shards`, and the streams `s0`, `s1` and so on.
fn gateway(streams: u32, shards: Vec<Shard>) -> OperatorCatalog {
    let gateway = catalog(&Server::default(), Role::Gateway);
    let shared = &gateway.reader().shared;
    let objects = (0..streams).map(|number| data_stream(&format!("s{number}")));
    shared.apply(objects.map(|it| Event::Stream(ObjectChange::Applied(it.into()))));
    shared.apply([Event::Shard(ObjectChange::Replaced {
        objects: shards,
        unreadable: BTreeSet::new(),
    })]);
    for kind in Kind::watched_by(Role::Gateway) {
        shared.mark_listed(*kind);
    }
    gateway
}

/// What one change has cost a gateway.
#[derive(Debug, Default, PartialEq, Eq)]
struct Cost {
    derived_shards: usize,
    cached_bytes: usize,
    has_new_routing_table: bool,
    wakes_subscribers: bool,
    wakes_subscribers_of_contents: bool,
}

fn cost(gateway: &OperatorCatalog, change: impl FnOnce()) -> Cost {
    let table = || Arc::clone(&gateway.snapshot().streams["s0"].open_shards);
    let table_before = table();
    let versions = gateway.subscribe();
    let contents = gateway.reader().subscribe_to_contents();
    DERIVATIONS.set(0);
    change();
    let exported = gateway.reader().changed_objects().expect("only changes");
    let line = exported.has_changes().then(|| json!(exported).to_string());
    Cost {
        derived_shards: DERIVATIONS.get(),
        cached_bytes: line.unwrap_or_default().len(),
        has_new_routing_table: !Arc::ptr_eq(&table_before, &table()),
        wakes_subscribers: versions.has_changed().expect("a sender"),
        wakes_subscribers_of_contents: contents.has_changed().expect("a sender"),
    }
}

/// The costs of the changes in the life of a shard, by their names.
fn costs(streams: u32, shards_each: u32) -> BTreeMap<&'static str, Cost> {
    let mut shards = Vec::new();
    for stream in (0..streams).map(|number| format!("s{number}")) {
        let last = shards_each - 1;
        shards.extend((0..last).map(|index| shard(&stream, index, 2 * index..2 * index + 2)));
        shards.push(shard(&stream, last, 2 * last..u32::MAX));
    }
    let parent = shards[0].clone();
    let gateway = gateway(streams, shards);
    gateway.reader().objects();
    let of = |edit: Edit, object: &Shard| cost(&gateway, || edit.apply(&gateway, object));
    let report = Event::Stream(ObjectChange::Applied(data_stream("s0").into()));
    BTreeMap::from([
        (
            "report",
            cost(&gateway, || gateway.reader().shared.apply([report])),
        ),
        ("election", of(Edit::Elect, &parent)),
        ("move", of(Edit::Move, &parent)),
        ("child", of(Edit::Create, &child(20_000, 0..1, &[0], 1))),
        ("sibling", of(Edit::Create, &child(20_001, 1..2, &[0], 1))),
        ("closing", of(Edit::Close, &parent)),
        ("expiry", of(Edit::Delete, &parent)),
    ])
}

#[tokio::test]
async fn a_change_of_one_shard_costs_the_same_with_10_and_with_10_000_shards() {
    let small = costs(1, 10);
    assert_eq!(costs(1, 10_000), small);
    assert_eq!(costs(200, 50), small);
    assert_eq!(small["election"], Cost::default());
    assert_eq!(small["move"].derived_shards, 1);
    for (change, cost) in small {
        assert_eq!(cost.has_new_routing_table, change == "closing", "{change}");
        let is_quiet = ["report", "election", "move"].contains(&change);
        assert_eq!(cost.wakes_subscribers_of_contents, !is_quiet, "{change}");
    }
}

/// Two first shards, a split, a merge and another split. The last object repeats the ID of another one.
fn family() -> Vec<Shard> {
    let mut duplicate = child(2, 0..2, &[0], 1);
    duplicate.metadata.name = Some("copy".to_owned());
    vec![
        shard("s0", 0, 0..4),
        shard("s0", 1, 4..u32::MAX),
        child(2, 0..2, &[0], 1),
        child(3, 2..4, &[0], 1),
        child(4, 2..u32::MAX, &[3, 1], 2),
        child(5, 2..6, &[4], 3),
        child(6, 6..u32::MAX, &[4], 3),
        duplicate,
    ]
}

/// Edits of the members of [`family`]. Irregular ones are rare, because nothing is incremental while they last.
fn edits() -> impl Strategy<Value = Vec<(usize, Edit)>> {
    let member = prop_oneof![50 => 0_usize..7, 1 => Just(7)];
    let edit = prop_oneof![
        12 => Just(Edit::Create),
        4 => Just(Edit::Open),
        12 => Just(Edit::Close),
        4 => Just(Edit::Move),
        4 => Just(Edit::Elect),
        1 => Just(Edit::RaiseEpoch),
        1 => Just(Edit::Damage),
        8 => Just(Edit::Delete),
    ];
    proptest::collection::vec((member, edit), 1..40)
}

fn assert_same_catalog(actual: &OperatorCatalog, expected: &OperatorCatalog) {
    let lineage = |catalog: &OperatorCatalog| {
        let view = catalog.reader().shared.view();
        format!(
            "{:?} {:?}",
            view.objects.shards.lineage("s0"),
            view.inconsistent
        )
    };
    assert_eq!(lineage(actual), lineage(expected));
    // An inconsistent stream keeps its previous version, which a new process does not have.
    if !expected.snapshot().streams.is_empty() {
        assert_eq!(actual.snapshot().streams, expected.snapshot().streams);
        assert_eq!(actual.snapshot().totals(), expected.snapshot().totals());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn single_changes_and_their_cache_have_the_result_of_a_new_list(edits in edits()) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let _entered = runtime.enter();
        let family = family();
        let following = gateway(1, family[..2].to_vec());
        let mut cache = following.reader().objects();
        for (member, edit) in edits {
            edit.apply(&following, &family[member]);
            let objects = following.reader().shared.view().objects.shards.values().cloned().collect();
            let listing = gateway(1, objects);
            assert_same_catalog(&following, &listing);
            for pool in ["a", "b"] {
                prop_assert_eq!(following.replicas().shards_in_pool(pool), listing.replicas().shards_in_pool(pool));
            }
            cache = following.reader().changed_objects().expect("only changes").on_top_of(cache);
        }
        let restarted = catalog(&Server::default(), Role::Gateway);
        restarted.reader().load_cached(cache);
        assert_same_catalog(&following, &restarted);
    }
}
