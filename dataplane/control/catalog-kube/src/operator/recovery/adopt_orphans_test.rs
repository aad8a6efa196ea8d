//! Tests which shards a new stream adopts.

use anabranch_crds::{DataStream, labels};
use serde_json::json;

use super::*;
use crate::objects::{Change, Event};

fn stream(uid: &str) -> DataStream {
    let spec = serde_json::from_value(json!({ "shards": 1 })).expect("a valid spec");
    let mut stream = DataStream::new("clicks", spec);
    stream.metadata.uid = Some(uid.to_owned());
    stream.metadata.resource_version = Some("9".to_owned());
    stream
}

/// A shard that was created for the `DataStream` with UID 1.
fn shard(index: u32, range: (&str, &str), parents: &[u32], epoch: u64) -> ShardObject {
    let id = |index: &u32| format!("shardId-{index:012}");
    let spec = json!({
        "stream": "clicks", "streamName": "clicks", "streamUid": format!("{:032x}", 7),
        "shardId": id(&index), "uid": format!("{:032x}", index + 1),
        "created": "2023-11-14T22:13:20.000Z", "epoch": epoch, "pool": "clicks",
        "parents": parents.iter().map(id).collect::<Vec<_>>(),
        "hashKeyRange": { "start": range.0, "end": range.1 },
        "replicas": ["clicks-shards-0"],
    });
    let name = format!("clicks-{index}");
    let mut shard = ShardObject::new(&name, serde_json::from_value(spec).expect("a valid spec"));
    let created_for = (labels::MADE_FOR.to_owned(), "1".to_owned());
    shard.metadata.annotations = Some([created_for].into());
    shard.metadata.uid = Some(name);
    shard.metadata.resource_version = Some("8".to_owned());
    shard
}

const ALL: (&str, &str) = ("0", "340282366920938463463374607431768211455");
const LOW: (&str, &str) = ("0", "170141183460469231731687303715884105727");
const HIGH: (&str, &str) = (
    "170141183460469231731687303715884105728",
    "340282366920938463463374607431768211455",
);

fn view(stream: DataStream, shards: Vec<ShardObject>) -> View {
    let mut view = View::default();
    let stream = Change::Applied(Box::new(stream));
    view.objects.apply(Event::Stream(stream));
    for shard in shards {
        let shard = Change::Applied(Box::new(shard));
        view.objects.apply(Event::Shard(shard));
    }
    view
}

fn adopted(view: &View) -> Result<Vec<Write>, String> {
    let account = Account::new(
        "000000000000".parse().expect("a valid account ID"),
        "us-east-1".parse().expect("a valid region"),
    );
    let shards = view.objects.shards_of("clicks");
    let seen = shards.map(|it| parsed_shard::shard(it).expect("a valid shard").uid);
    let object = view.objects.streams["clicks"].clone();
    adoption(view, &object, &seen.collect(), None, &account)
}

fn status(writes: &[Write]) -> serde_json::Value {
    match &writes.last().expect("at least one write").verb {
        Verb::PatchStatus(body) => body["status"].clone(),
        verb => panic!("{verb:?} does not patch the status"),
    }
}

#[test]
fn a_recreated_stream_gets_its_uid_and_its_shards() {
    let view = view(
        stream("2"),
        vec![shard(0, LOW, &[], 0), shard(1, HIGH, &[], 0)],
    );
    let object = view.objects.streams["clicks"].clone();
    assert_eq!(retained_shards_of(&view, &object).len(), 2);
    let status = status(&adopted(&view).expect("the adoption is possible"));
    assert_eq!(status["streamUid"], format!("{:032x}", 7));
    assert_eq!(status["phase"], "Active");
    assert_eq!(status["shards"]["open"], 2);
    assert_eq!(status["nextShard"], 2);
    assert_eq!(status["appliedShards"], 1, "nothing is merged");
}

#[test]
fn a_shard_count_that_has_changed_since_the_deletion_is_still_to_be_applied() {
    let mut newest = shard(1, HIGH, &[], 0);
    let settings = r#"{"appliedShards":2}"#.to_owned();
    newest
        .annotations_mut()
        .insert(labels::RETAINED_SETTINGS.to_owned(), settings);
    let view = view(stream("2"), vec![shard(0, LOW, &[], 0), newest]);
    let status = status(&adopted(&view).expect("the adoption is possible"));
    assert_eq!(status["appliedShards"], 2);
}

#[test]
fn shards_of_the_object_itself_are_not_retained_shards() {
    let view = view(stream("1"), vec![shard(0, ALL, &[], 0)]);
    let object = view.objects.streams["clicks"].clone();
    assert!(retained_shards_of(&view, &object).is_empty());
}

#[test]
fn shards_that_do_not_cover_all_hash_keys_are_not_adopted() {
    let view = view(stream("2"), vec![shard(0, LOW, &[], 0)]);
    let refused = adopted(&view).expect_err("half of the keys are missing");
    assert!(refused.contains("do not cover all hash keys"), "{refused}");
}

#[test]
fn a_running_split_continues_after_the_adoption() {
    let shards = vec![
        shard(0, ALL, &[], 0),
        shard(1, LOW, &[0], 1),
        shard(2, HIGH, &[0], 1),
    ];
    let view = view(stream("2"), shards);
    let writes = adopted(&view).expect("the adoption is possible");
    let reshard = writes.iter().find(|write| write.kind == Kind::Reshard);
    let Some(Write {
        verb: Verb::Create(body),
        ..
    }) = reshard
    else {
        panic!("no reshard: {writes:?}");
    };
    assert_eq!(body["spec"]["split"]["shardId"], "shardId-000000000000");
    assert_eq!(body["spec"]["split"]["hashKey"], HIGH.0);
    assert_eq!(status(&writes)["epoch"], 1);
}
