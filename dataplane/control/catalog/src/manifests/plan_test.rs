//! Tests the planned changes, and that a second plan is empty.

use anabranch_crds::{DataStream, DesiredQueue, DesiredStream, Queue};
use anabranch_domain::catalog::{
    Account, Change, CreateStream, IncreaseRetention, ScaleStream, ShardLevelMetric, Snapshot,
    Stream, StreamBecameActive, UpdateAccountSettings,
};
use anabranch_domain::quota::Limits;
use anabranch_domain::{QueueId, QueueUid, ShardUid, StreamUid, Timestamp};
use anabranch_process::SystemEntropy;
use serde_json::{Value, json};

use super::{Origin, PLACEMENT_FIELDS, StreamSettings, plan, queues, render};

const NOW: Timestamp = Timestamp::from_secs(1_700_000_000);

fn desired(spec: &Value) -> DesiredStream {
    let object: DataStream = serde_json::from_value(json!({
        "apiVersion": "anabranch.dev/v1alpha1",
        "kind": "DataStream",
        "metadata": { "name": "orders" },
        "spec": spec,
    }))
    .expect("a valid object");
    DesiredStream::of(&object).expect("a valid spec")
}

fn apply(snapshot: &Snapshot, change: impl Into<Change>) -> Snapshot {
    snapshot.apply(&change.into(), NOW).expect("accepted").0
}

/// A catalog with the stream `orders`, which has two shards and one tag.
fn catalog() -> Snapshot {
    let account = Account::new(
        "000000000000".parse().expect("a valid account ID"),
        "us-east-1".parse().expect("a valid region"),
    );
    let create = CreateStream {
        tags: [("old".to_owned(), "1".to_owned())].into(),
        ..CreateStream::new(
            "orders".parse().expect("a valid name"),
            StreamUid::from_bits(1),
            vec![ShardUid::from_bits(1), ShardUid::from_bits(2)],
        )
    };
    let active = StreamBecameActive {
        name: create.name.clone(),
        uid: create.uid,
    };
    apply(
        &apply(&Snapshot::new(account, Limits::aws()), create),
        active,
    )
}

fn orders(snapshot: &Snapshot) -> &Stream {
    snapshot.stream("orders").expect("the stream exists")
}

fn planned(spec: &Value, snapshot: &Snapshot) -> Vec<Change> {
    plan::changes(&desired(spec), orders(snapshot), None).expect("planned")
}

#[test]
fn a_stream_that_matches_its_manifest_needs_no_change() {
    for spec in [
        json!({ "tags": { "old": "1" } }),
        json!({ "shards": 2, "retention": "24h", "tags": { "old": "1" } }),
    ] {
        assert!(planned(&spec, &catalog()).is_empty(), "{spec}");
    }
}

#[test]
fn each_difference_is_one_change() {
    let old = json!({ "old": "1" });
    for (spec, expected) in [
        (
            json!({ "tags": old, "retention": "48h" }),
            "IncreaseRetention",
        ),
        (
            json!({ "tags": old, "mode": "OnDemand" }),
            "UpdateStreamMode",
        ),
        (
            json!({ "tags": old, "maxRecordSize": "4Mi" }),
            "UpdateMaxRecordSize",
        ),
        (
            json!({ "tags": old, "shardLevelMetrics": ["IncomingBytes"] }),
            "EnableEnhancedMonitoring",
        ),
        (json!({ "tags": { "old": "2" } }), "AddTags"),
        (json!({}), "RemoveTags"),
        (
            json!({ "tags": old, "encryption": { "keyId": "alias/a" } }),
            "StartStreamEncryption",
        ),
        (
            json!({ "tags": old, "resourcePolicy": { "Statement": [] } }),
            "PutResourcePolicy",
        ),
        (json!({ "tags": old, "shards": 3 }), "ScaleStream"),
    ] {
        let changes = planned(&spec, &catalog());
        let names: Vec<String> = changes.iter().map(|change| format!("{change:?}")).collect();
        assert_eq!(changes.len(), 1, "{spec}: {names:?}");
        assert!(names[0].starts_with(expected), "{spec}: {names:?}");
    }
}

#[test]
fn after_a_plan_is_applied_nothing_is_left_although_its_reshard_still_runs() {
    let spec = json!({
        "retention": "48h", "mode": "OnDemand", "maxRecordSize": "4Mi", "tags": { "new": "1" },
        "recordDistribution": "Auto", "shardLevelMetrics": ["IncomingBytes", "OutgoingBytes"],
        "encryption": { "keyId": "alias/a" }, "resourcePolicy": { "Statement": [] },
        "autoscaling": { "minShards": 5, "maxShards": 8 },
    });
    let before = catalog();
    let after = planned(&spec, &before)
        .into_iter()
        .fold(before, |snapshot, change| apply(&snapshot, change));
    assert!(orders(&after).running_reshard().is_some());
    let left = planned(&spec, &after);
    assert!(left.is_empty(), "{left:?}");
}

/// A spec in the normal form, in which no setting has its default.
fn every_setting() -> Value {
    json!({
        "mode": "OnDemand",
        "retention": "7d",
        "maxSize": "50Gi",
        "whenFull": "DropOldest",
        "localRetention": "90m",
        "maxRecordSize": "4Mi",
        "format": { "type": "Avro", "framing": "Glue", "schemas": "orders" },
        "shardLimits": { "readCallsPerSecond": "Unlimited" },
        "warmThroughputMiBps": 2,
        "recordDistribution": "Auto",
        "shardLevelMetrics": ShardLevelMetric::expand(["ALL"]).expect("a valid name"),
        "durability": "Memory",
        "autoscaling": { "minShards": 2, "maxShards": 8 },
        "encryption": { "keyId": "alias/a" },
        "tags": { "new": "1" },
        "resourcePolicy": { "Statement": [] },
    })
}

#[test]
fn every_field_of_the_spec_is_a_setting_or_about_placement() {
    let definitions = anabranch_crds::definitions::all();
    let definition = definitions
        .iter()
        .find(|it| it.spec.names.kind == "DataStream");
    let schema = &json!(definition)["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let fields = schema["properties"]["spec"]["properties"].as_object();
    for field in fields.expect("a schema").keys().map(String::as_str) {
        let is_other =
            PLACEMENT_FIELDS.contains(&field) || matches!(field, "streamName" | "shards");
        assert!(
            is_other || every_setting().get(field).is_some(),
            "add {field} to every_setting or to PLACEMENT_FIELDS"
        );
    }
}

#[test]
fn a_new_and_a_changed_stream_render_as_their_manifest() {
    let account = Account::clone(&catalog().account);
    let empty = Snapshot::new(account, Limits::unlimited());
    let mut snapshot = apply(&empty, UpdateAccountSettings::EnableBillingCommitment);
    for spec in [
        every_setting(),
        json!({ "mode": "OnDemand" }),
        every_setting(),
    ] {
        let stream = snapshot.stream("orders").map(AsRef::as_ref);
        let wanted = desired(&spec);
        let settings = StreamSettings::desired(&wanted);
        let changes = plan::stream_changes(&wanted, &settings, stream, &SystemEntropy::new());
        for change in changes.expect("planned") {
            snapshot = apply(&snapshot, change);
        }
        let stream = orders(&snapshot);
        assert_eq!(render::stream(stream, &Origin::default())["spec"], spec);
        let active = StreamBecameActive {
            name: stream.name.clone(),
            uid: stream.uid,
        };
        snapshot = apply(&snapshot, active);
    }
}

#[test]
fn only_an_edited_value_undoes_a_reshard_or_a_longer_retention() {
    let spec = |shards: u32, retention: &str| json!({ "shards": shards, "retention": retention, "tags": { "old": "1" } });
    let first = spec(2, "24h");
    let before = catalog();
    let stream = &orders(&before).name;
    let extension = IncreaseRetention {
        stream: stream.clone(),
        hours: 72,
    };
    let reshard = ScaleStream {
        stream: stream.clone(),
        target: 4,
        reason: String::new(),
    };
    let changed = apply(&apply(&before, extension), reshard);
    assert_eq!(planned(&first, &changed).len(), 2, "it was never applied");

    let completion = plan::completion(&desired(&first), orders(&changed));
    let applied = apply(&changed, completion.expect("new values"));
    assert!(plan::completion(&desired(&first), orders(&applied)).is_none());
    assert!(planned(&first, &applied).is_empty());
    assert!(planned(&spec(2, "1d"), &applied).is_empty());
    assert!(matches!(
        planned(&spec(3, "24h"), &applied)[..],
        [Change::ScaleStream(_)]
    ));
    assert!(matches!(
        planned(&spec(2, "48h"), &applied)[..],
        [Change::DecreaseRetention(_)]
    ));
}

/// Applies the manifest of the queue `work`, and checks that a second plan is empty.
fn with_queue(snapshot: &Snapshot, spec: &Value) -> Result<Snapshot, String> {
    let spec = serde_json::from_value(spec.clone()).expect("a spec");
    let desired = DesiredQueue::of(&Queue::new("work", spec)).expect("a valid spec");
    let plan = |snapshot: &Snapshot| queues::changes(&desired, snapshot, QueueUid::from_bits(7));
    let changes = plan(snapshot)?.into_iter();
    let after = changes.fold(snapshot.clone(), |it, change| apply(&it, change));
    assert_eq!(plan(&after)?.len(), 0);
    Ok(after)
}

#[test]
fn a_queue_follows_its_manifest_except_for_immutable_fields() {
    let policy = json!({ "Version": "2012-10-17", "Statement": [{
        "Effect": "Allow", "Principal": { "AWS": "111122223333" }, "Action": "kinesis:ReceiveQueueRecords", "Resource": "*",
    }]});
    let first = json!({ "stream": "orders", "tags": { "a": "1" }, "resourcePolicy": policy });
    let first = with_queue(&catalog(), &first).expect("created");
    let id = QueueId::of_name(&"work".parse().expect("a name"));
    assert!(
        first
            .queue(id)
            .expect("a queue")
            .1
            .resource_policy
            .is_some()
    );

    let second = json!({ "stream": "orders", "visibilityTimeout": "2m", "deadLetters": { "enabled": false } });
    let second = with_queue(&first, &second).expect("updated");
    let (_, queue) = second.queue(id).expect("a queue");
    assert_eq!(queue.attributes.visibility_timeout_secs, 120);
    assert_eq!(queue.attributes.max_receive_count, None);
    assert!(queue.tags.is_empty() && queue.resource_policy.is_none());

    for (spec, expected) in [
        (json!({ "stream": "clicks" }), "there is no stream clicks"),
        (
            json!({ "stream": "orders", "startingPosition": { "type": "TrimHorizon" } }),
            "spec.startingPosition is immutable, and the queue has the type Latest",
        ),
        (
            json!({ "stream": "orders", "queueId": "0".repeat(32) }),
            "spec.queueId is immutable",
        ),
        (
            json!({ "stream": "orders", "queueName": "other", "queueId": id.to_string() }),
            "the queue work has this ID",
        ),
    ] {
        let error = with_queue(&second, &spec).map(drop).expect_err("rejected");
        assert!(error.contains(expected), "{error}");
    }
}
