//! Renders objects of the catalog as manifests in one normal form, which leaves out the defaults. Pure.
//!
//! Invariant: applying a rendered manifest changes nothing.

use anabranch_crds::data_stream::DeletionPolicy;
use anabranch_crds::{DataStreamSpec, Time, labels};
use anabranch_domain::catalog::{Consumer, Queue, QueueStart, Stream, StreamMode, Tags};
use serde_json::{Map, Value, json};

use super::api::Kind;
use super::origin::{DELETION_POLICY, Origin};
use super::plan::shard_count;
use super::settings::{StreamSettings, duration};
use super::spec::{self, policy_json};

/// The manifest of `stream`. It lacks the pod template, which is not for callers of the Kinesis API.
pub fn stream(stream: &Stream, origin: &Origin) -> Value {
    let settings = StreamSettings::stored(stream);
    let is_on_demand = stream.mode == StreamMode::OnDemand;
    let has_fixed_shards = !is_on_demand && settings.autoscaling.is_none();
    let mut typed = spec::of_stream(stream);
    typed.stream_name = api_name(stream.name.as_str(), origin).map(str::to_owned);
    typed.shards = Some(shard_count(stream)).filter(|count| has_fixed_shards && *count > 0);
    typed.warm_throughput_mibps = stream.warm_throughput_mibps.filter(|it| *it > 0);
    // People read a manifest, so it has the larger units.
    if stream.retention_hours > 72 {
        typed.retention = Some(duration(u64::from(stream.retention_hours) * 3600));
    }
    if stream.max_record_size_kib.is_multiple_of(1024) {
        typed.max_record_size = format!("{}Mi", stream.max_record_size_kib / 1024);
    }
    let mut spec = json!(typed);
    for (field, value) in &origin.placement {
        if field != "podTemplate" {
            spec[field] = value.clone();
        }
    }

    let mut defaults = json!(DataStreamSpec::default());
    defaults["retention"] = json!(DataStreamSpec::DEFAULT_RETENTION);
    defaults["autoscaling"] = json!({
        "targetUtilizationPercent": 65,
        "strategy": "Load",
        "hotKey": "Isolate",
        "behavior": {},
        "dryRun": false,
    });
    defaults["format"] = json!({ "framing": "None" });
    let spec = without_defaults(&spec, &defaults);
    let mut manifest = manifest(Kind::DataStream, stream.name.as_str(), origin, &spec);
    // On a single server, only a stated policy retains the records of a new stream.
    if settings.is_retained {
        manifest["spec"][DELETION_POLICY] = json!(DeletionPolicy::Retain);
    }
    if settings.is_autoscaling_paused {
        manifest["metadata"]["annotations"] = json!({ labels::AUTOSCALING_PAUSED: "true" });
    }
    manifest
}

/// The manifest of `queue`. `stream` is the name of the `DataStream` object. Without its ID, the manifest fits any installation.
pub fn queue(queue: &Queue, stream: &str, origin: &Origin) -> Value {
    let attributes = queue.attributes;
    let spec = json!({
        "stream": stream,
        "queueName": api_name(queue.name.as_str(), origin),
        "startingPosition": match queue.start {
            QueueStart::Latest => Value::Null,
            QueueStart::TrimHorizon => json!({ "type": "TrimHorizon" }),
            QueueStart::AtTimestamp(time) => {
                let timestamp = Time::from_millis(time.as_millis()).ok().map(|it| it.to_string());
                json!({ "type": "AtTimestamp", "timestamp": timestamp })
            }
        },
        "visibilityTimeout": duration(attributes.visibility_timeout_secs.into()),
        "deadLetters": match attributes.max_receive_count {
            Some(count) => json!({ "maxReceiveCount": count }),
            None => json!({ "enabled": false }),
        },
        "tags": tags(&queue.tags),
        "resourcePolicy": policy_json(queue.resource_policy.as_deref()),
    });
    let defaults = json!({ "visibilityTimeout": "30s", "deadLetters": { "maxReceiveCount": 6 } });
    let spec = without_defaults(&spec, &defaults);
    manifest(Kind::Queue, queue.name.as_str(), origin, &spec)
}

/// The manifest of `consumer`. `stream` is the name of the `DataStream` object.
pub fn consumer(consumer: &Consumer, stream: &str, origin: &Origin) -> Value {
    let spec = json!({
        "stream": stream,
        "consumerName": api_name(consumer.name.as_str(), origin),
        "tags": tags(&consumer.tags),
        "resourcePolicy": policy_json(consumer.resource_policy.as_deref()),
    });
    let spec = without_defaults(&spec, &Value::Null);
    manifest(Kind::StreamConsumer, consumer.name.as_str(), origin, &spec)
}

fn manifest(kind: Kind, name: &str, origin: &Origin, spec: &Value) -> Value {
    json!({
        "apiVersion": "anabranch.dev/v1alpha1",
        "kind": kind,
        "metadata": { "name": origin.object_name.as_deref().unwrap_or(name) },
        "spec": spec,
    })
}

/// `None` if the name of the object says the same.
fn api_name<'a>(name: &'a str, origin: &Origin) -> Option<&'a str> {
    let object_name = origin.object_name.as_deref()?;
    (object_name != name).then_some(name)
}

fn tags(tags: &Tags) -> Option<&Tags> {
    (!tags.is_empty()).then_some(tags)
}

/// `value` without the fields that are null or as in `defaults`.
fn without_defaults(value: &Value, defaults: &Value) -> Value {
    let Value::Object(fields) = value else {
        return value.clone();
    };
    let mut kept = Map::new();
    for (name, field) in fields {
        let default = &defaults[name];
        if field.is_null() || field == default {
            continue;
        }
        let shown = if default.is_object() {
            without_defaults(field, default)
        } else {
            field.clone()
        };
        kept.insert(name.clone(), shown);
    }
    Value::Object(kept)
}
