//! Computes the writes to custom resources that lead from one snapshot to the next, in order. It does no I/O.
//!
//! A gateway writes desired state (specs), and the operator writes actual state (statuses, shards); see ADR 2.
//! **Invariant:** all writes to the specs of child shards come before the writes that close their parents, because closing
//! a parent opens its children.

use std::collections::HashMap;

use anabranch_catalog::manifests::StreamSettings;
use anabranch_crds::labels;
use anabranch_domain::catalog::{
    Consumer, ConsumerStatus, ObjectKey, Queue, Reshard, ReshardId, ReshardKind, ReshardStatus,
    Shard, ShardStatus, Snapshot, Stream, StreamStatus,
};
use anabranch_domain::{ConsumerArn, ConsumerName, PodName, ShardUid, StreamName, StreamUid};
use serde_json::{Value, json};

use crate::config::{NewStreamDefaults, Role};
use crate::fields::NUMBER_ANNOTATION;
use crate::kind::{Kind, ObjectId};
use crate::merge_patch::merge_patch;
use crate::object_name::{object_name, shard_object};
use crate::{account, rendering};

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Verb {
    /// The JSON has no name, labels or owner yet.
    Create(Value),
    /// A merge patch of spec and metadata.
    Patch(Value),
    /// A merge patch of the status.
    PatchStatus(Value),
    Delete,
    /// Remove the finalizer of Anabranch.
    RemoveFinalizer,
}

/// One request to the API server.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Write {
    pub kind: Kind,
    pub name: String,
    /// The `DataStream` object that it belongs to.
    pub stream: String,
    pub verb: Verb,
}

impl Write {
    pub(crate) fn object(&self) -> ObjectId {
        ObjectId {
            kind: self.kind,
            name: self.name.clone(),
        }
    }
}

/// Names of existing objects, and other facts that the snapshot does not have.
pub(crate) trait Names {
    fn stream(&self, name: &StreamName) -> String;
    /// All `Shard` objects of a stream, including orphaned ones.
    fn shards(&self, stream: &str) -> Vec<String>;
    fn reshard(&self, stream: &str, number: u64) -> String;
    fn consumer(&self, stream: &str, consumer: &str) -> String;
    fn queue(&self, queue: &Queue) -> String;
    /// Whether a Kubernetes manifest describes the `DataStream` object.
    fn has_manifest(&self, stream: &str) -> bool;
    /// Whether a user has created the `Reshard` object.
    fn is_of_user(&self, reshard: &str) -> bool;
    /// Whether the `ConfigMap` with the account settings exists.
    fn has_account(&self) -> bool;
    fn pool(&self, stream: &str) -> String;
    /// Whether the status of a `Shard` object has the phase `Open`.
    fn is_shown_as_open(&self, shard: &str) -> bool;
}

/// The writes of one change, divided at the write with which it takes effect.
///
/// For example, a reshard runs as soon as its object exists. If a conflict at a later write had the change planned again, the
/// domain would refuse it because of that very reshard.
pub(crate) struct ChangeWrites {
    /// They carry the versions of their objects. After a conflict, the change is planned again.
    pub deciding: Vec<Write>,
    /// They record a change that has taken effect, and cannot fail it. The status of a new `Reshard` is dropped after a
    /// conflict. The others carry no version, so they contain only the fields that the change alters.
    pub follow_ups: Vec<Write>,
}

impl IntoIterator for ChangeWrites {
    type Item = Write;
    type IntoIter = std::vec::IntoIter<Write>;

    fn into_iter(mut self) -> Self::IntoIter {
        self.deciding.append(&mut self.follow_ups);
        self.deciding.into_iter()
    }
}

/// The writes for all objects in `touched`.
pub(crate) fn writes(
    before: &Snapshot,
    after: &Snapshot,
    touched: &[ObjectKey],
    role: Role,
    names: &dyn Names,
    new: &NewStreamDefaults,
) -> ChangeWrites {
    let mut planner = Planner {
        before,
        after,
        names,
        writes: Vec::new(),
        first_follow_up: None,
    };
    match role {
        Role::Gateway => planner.write_specs(touched, new),
        Role::Operator => planner.write_statuses(touched),
        Role::ShardPod => {}
    }
    let mut deciding = planner.writes;
    let follow_ups = deciding.split_off(planner.first_follow_up.unwrap_or(deciding.len()));
    ChangeWrites {
        deciding,
        follow_ups,
    }
}

/// A stream in the snapshots before and after a change. `None` where it does not exist.
struct StreamVersions<'a> {
    before: Option<&'a Stream>,
    after: Option<&'a Stream>,
}

/// Collects the writes of one change.
struct Planner<'a> {
    before: &'a Snapshot,
    after: &'a Snapshot,
    names: &'a dyn Names,
    writes: Vec<Write>,
    /// An index of `writes`. `None` if the change needs all of them to take effect.
    first_follow_up: Option<usize>,
}

impl<'a> Planner<'a> {
    /// Notes that the change takes effect with the writes so far.
    fn mark_effective(&mut self) {
        self.first_follow_up.get_or_insert(self.writes.len());
    }

    fn push(&mut self, kind: Kind, name: String, stream: &str, verb: Verb) {
        let stream = stream.to_owned();
        self.writes.push(Write {
            kind,
            name,
            stream,
            verb,
        });
    }

    fn patch(&mut self, kind: Kind, name: &str, stream: &str, spec: Option<Value>) {
        if let Some(spec) = spec {
            let verb = Verb::Patch(json!({ "spec": spec }));
            self.push(kind, name.to_owned(), stream, verb);
        }
    }

    fn patch_status(&mut self, kind: Kind, name: &str, stream: &str, status: Option<Value>) {
        if let Some(status) = status {
            let verb = Verb::PatchStatus(json!({ "status": status }));
            self.push(kind, name.to_owned(), stream, verb);
        }
    }

    fn streams(&self, name: &StreamName) -> StreamVersions<'a> {
        let of = |snapshot: &'a Snapshot| snapshot.streams.get(name).map(|stream| &**stream);
        StreamVersions {
            before: of(self.before),
            after: of(self.after),
        }
    }

    /// Plans the writes of a gateway.
    fn write_specs(&mut self, touched: &[ObjectKey], new: &NewStreamDefaults) {
        for object in touched {
            match object {
                ObjectKey::Stream(name) => self.write_stream_spec(name, new),
                ObjectKey::Reshard(name, id) => {
                    let StreamVersions { before, after } = self.streams(name);
                    let is_new = before.is_none_or(|it| !it.reshards.contains_key(id));
                    let reshard = after.and_then(|it| it.reshards.get(id));
                    if is_new
                        && let Some(reshard) = reshard
                        && let Some(after) = after
                    {
                        self.create_reshard(name, reshard);
                        self.write_shard_count(after, reshard);
                    }
                }
                ObjectKey::Consumer(name, id) => {
                    let StreamVersions { before, after } = self.streams(name);
                    let of = |stream: Option<&'a Stream>| stream?.consumers.get(id);
                    let stream = self.names.stream(name);
                    let consumer = self.names.consumer(&stream, id.as_str());
                    match (of(before), of(after)) {
                        (None, Some(new)) => {
                            let mut spec = rendering::consumer_spec(new);
                            spec["stream"] = Value::from(stream.clone());
                            spec["consumerName"] = Value::from(id.as_str());
                            let verb = Verb::Create(json!({ "spec": spec }));
                            self.push(Kind::Consumer, consumer, &stream, verb);
                        }
                        (Some(_), Some(new)) if is_deleting(new) => {
                            self.push(Kind::Consumer, consumer, &stream, Verb::Delete);
                        }
                        (Some(old), Some(new)) => {
                            let old = rendering::consumer_spec(old);
                            let new = rendering::consumer_spec(new);
                            let spec = merge_patch(&old, &new);
                            self.patch(Kind::Consumer, &consumer, &stream, spec);
                        }
                        (_, None) => self.push(Kind::Consumer, consumer, &stream, Verb::Delete),
                    }
                }
                ObjectKey::Account => self.write_account(),
                ObjectKey::Shard(..) => {}
            }
        }
    }

    /// Lets `spec.shards` follow a new reshard. The Kinesis API leaves the value of a manifest alone, because the next apply would
    /// restore it, and the operator would take that for a request to reshard.
    fn write_shard_count(&mut self, stream: &Stream, reshard: &Reshard) {
        let object = self.names.stream(&stream.name);
        if reshard.trigger() == Some("SpecChanged") || !self.names.has_manifest(&object) {
            let spec = json!({ "shards": shard_count_after(stream, reshard) });
            self.patch(Kind::Stream, &object, &object, Some(spec));
        }
    }

    fn write_account(&mut self) {
        if self.before.account == self.after.account {
            return;
        }
        let data = account::data(&self.after.account);
        let verb = if self.names.has_account() {
            Verb::Patch(data)
        } else {
            Verb::Create(data)
        };
        self.push(Kind::Account, account::OBJECT.to_owned(), "", verb);
    }

    fn write_stream_spec(&mut self, name: &StreamName, defaults: &NewStreamDefaults) {
        let StreamVersions { before, after } = self.streams(name);
        match (before, after) {
            (None, Some(new)) => {
                let object = object_name(name.as_str());
                let mut spec = rendering::spec(new);
                spec["streamName"] = Value::from(name.as_str());
                let settings = StreamSettings::stored(new);
                if u32::try_from(new.shards.len()).is_ok_and(|it| settings.allows_shards(it)) {
                    spec["shards"] = Value::from(new.shards.len());
                }
                // The Kinesis API has no parameter for replication.
                spec["replication"] = json!({ "factor": defaults.replication_factor });
                // Clients can delete the streams that they create.
                spec["deletionPolicy"] = Value::from("Delete");
                if let Some(pool) = &defaults.pool {
                    spec["pool"] = Value::from(pool.as_str());
                }
                let metadata = json!({ "annotations": rendering::annotations(new) });
                let body = json!({ "metadata": metadata, "spec": spec });
                self.push(Kind::Stream, object.clone(), &object, Verb::Create(body));
            }
            (Some(old), Some(new)) => {
                let object = self.names.stream(name);
                let is_deletion =
                    new.status == StreamStatus::Deleting && old.status != StreamStatus::Deleting;
                if is_deletion {
                    let patch = json!({
                        "metadata": { "annotations": { labels::DELETION_REQUESTED: "true" } },
                        "spec": { "deletionPolicy": "Delete" },
                    });
                    self.push(Kind::Stream, object.clone(), &object, Verb::Patch(patch));
                    self.push(Kind::Stream, object.clone(), &object, Verb::Delete);
                    return;
                }
                self.write_queues(&object, old, new);
                if let Some(patch) = stream_patch(old, new) {
                    self.push(Kind::Stream, object.clone(), &object, Verb::Patch(patch));
                    self.mark_effective();
                }
                let uses = merge_patch(&rendering::recent_uses(old), &rendering::recent_uses(new));
                self.patch_status(Kind::Stream, &object, &object, uses);
            }
            (_, None) => {}
        }
    }

    fn write_queues(&mut self, stream: &str, before: &Stream, after: &Stream) {
        for (name, new) in &after.queues {
            match before.queues.get(name) {
                None => {
                    let spec = rendering::new_queue_spec(new, stream);
                    let verb = Verb::Create(json!({ "spec": spec }));
                    self.push(Kind::Queue, self.names.queue(new), stream, verb);
                }
                Some(old) if old != new => {
                    let spec =
                        merge_patch(&rendering::queue_spec(old), &rendering::queue_spec(new));
                    self.patch(Kind::Queue, &self.names.queue(old), stream, spec);
                }
                Some(_) => {}
            }
        }
        for (name, old) in &before.queues {
            if !after.queues.contains_key(name) {
                self.push(Kind::Queue, self.names.queue(old), stream, Verb::Delete);
            }
        }
    }

    fn create_reshard(&mut self, name: &StreamName, reshard: &Reshard) {
        let stream = self.names.stream(name);
        let number = reshard.id.number();
        let object = json!({
            "metadata": { "annotations": { NUMBER_ANNOTATION: number.to_string() } },
            "spec": rendering::reshard_spec(reshard, &stream),
        });
        let name = format!("{stream}-{number}");
        self.push(Kind::Reshard, name, &stream, Verb::Create(object));
        self.mark_effective();
    }

    /// Plans the writes of the operator: first the shards that are not closed, then the closed ones, and then all other objects.
    fn write_statuses(&mut self, touched: &[ObjectKey]) {
        let mut closed = Vec::new();
        let mut last = Vec::new();
        for object in touched {
            match object {
                ObjectKey::Shard(name, id) => {
                    let StreamVersions { before, after } = self.streams(name);
                    let of =
                        |stream: Option<&'a Stream>| stream?.shards.get(id).map(|shard| &**shard);
                    let old = of(before);
                    let new = of(after);
                    let is_closed = new.is_some_and(|new| new.status.is_closed());
                    if is_closed {
                        closed.push((name, old, new));
                    } else {
                        self.write_shard(name, old, new);
                    }
                }
                ObjectKey::Stream(_) | ObjectKey::Reshard(..) | ObjectKey::Consumer(..) => {
                    last.push(object);
                }
                ObjectKey::Account => {}
            }
        }
        for (name, old, new) in closed {
            self.write_shard(name, old, new);
        }
        for object in last {
            match object {
                ObjectKey::Stream(name) => self.write_stream_status(name),
                ObjectKey::Reshard(name, id) => self.write_reshard_status(name, *id),
                ObjectKey::Consumer(name, id) => self.write_consumer_status(name, id),
                _ => {}
            }
        }
    }

    fn write_shard(&mut self, name: &StreamName, old: Option<&Shard>, new: Option<&Shard>) {
        let stream = self.names.stream(name);
        match (old, new) {
            (None, Some(new)) => {
                let object = shard_object(&stream, new.id);
                let after = self.streams(name).after;
                let uid = after.map_or(StreamUid::from_bits(0), |it| it.uid);
                let pool = self.names.pool(&stream);
                let spec = rendering::new_shard_spec(new, &stream, name, uid, &pool);
                let verb = Verb::Create(json!({ "spec": spec }));
                self.push(Kind::Shard, object.clone(), &stream, verb);
                // That phase is the default of the CRD.
                let status =
                    (new.status != ShardStatus::Creating).then(|| rendering::shard_status(new));
                self.patch_status(Kind::Shard, &object, &stream, status);
            }
            (Some(old), Some(new)) => {
                let object = shard_object(&stream, new.id);
                let spec = merge_patch(&rendering::shard_spec(old), &rendering::shard_spec(new));
                self.patch(Kind::Shard, &object, &stream, spec);
                // The complete status instead of a difference: the phase is derived from other objects, so the stored
                // one may be outdated.
                let is_due = !self.is_phase_deferred(name, new)
                    && rendering::shard_status(old) != rendering::shard_status(new);
                let status = is_due.then(|| rendering::shard_status(new));
                self.patch_status(Kind::Shard, &object, &stream, status);
            }
            (Some(old), None) => {
                let object = shard_object(&stream, old.id);
                self.push(Kind::Shard, object, &stream, Verb::Delete);
            }
            (None, None) => {}
        }
    }

    /// A running reshard writes only the closing of a shard. The operator's health reports write the other phases.
    fn is_phase_deferred(&self, name: &StreamName, shard: &Shard) -> bool {
        let before = self.streams(name).before.filter(|it| it.is_serving());
        shard.status.is_routable()
            && before.is_some_and(|stream| stream.running_reshard().is_some())
    }

    /// A client that sees that a reshard is done also finds the status of each new shard.
    fn write_deferred_phases(&mut self, name: &StreamName) {
        let stream = self.names.stream(name);
        let Some(after) = self.streams(name).after else {
            return;
        };
        let shards = after.shards.values();
        for shard in shards.filter(|it| it.status == ShardStatus::Open) {
            let object = shard_object(&stream, shard.id);
            if !self.names.is_shown_as_open(&object) {
                let status = Some(rendering::shard_status(shard));
                self.patch_status(Kind::Shard, &object, &stream, status);
            }
        }
    }

    fn write_stream_status(&mut self, name: &StreamName) {
        let stream = self.names.stream(name);
        let StreamVersions { before, after } = self.streams(name);
        match (before, after) {
            (_, Some(new)) => {
                let old = before.map(|old| rendering::stream_status(old, &self.before.account));
                let new = rendering::stream_status(new, &self.after.account);
                let status = match old {
                    Some(old) if self.first_follow_up.is_some() => merge_patch(&old, &new),
                    _ => (old.as_ref() != Some(&new)).then_some(new),
                };
                self.patch_status(Kind::Stream, &stream, &stream, status);
            }
            (Some(_), None) => {
                for shard in self.names.shards(&stream) {
                    self.push(Kind::Shard, shard, &stream, Verb::Delete);
                }
                // Kubernetes deletes all other objects, because the `DataStream` owns them.
                self.push(Kind::Stream, stream.clone(), &stream, Verb::RemoveFinalizer);
            }
            (None, None) => {}
        }
    }

    fn write_reshard_status(&mut self, name: &StreamName, id: ReshardId) {
        let stream = self.names.stream(name);
        let StreamVersions { before, after } = self.streams(name);
        let of = |stream: Option<&'a Stream>| stream?.reshards.get(&id).map(|reshard| &**reshard);
        let object = self.names.reshard(&stream, id.number());
        match (of(before), of(after)) {
            (None, Some(new)) => {
                self.create_reshard(name, new);
                let status = Some(rendering::reshard_status(new));
                self.patch_status(Kind::Reshard, &object, &stream, status);
            }
            (Some(old), Some(new)) => {
                if old.status == ReshardStatus::Running && new.status != old.status {
                    self.write_deferred_phases(name);
                }
                let old = rendering::reshard_status(old);
                let new = rendering::reshard_status(new);
                let status = (old != new).then_some(new);
                self.patch_status(Kind::Reshard, &object, &stream, status);
            }
            (Some(_), None) if after.is_some() && !self.names.is_of_user(&object) => {
                self.push(Kind::Reshard, object, &stream, Verb::Delete);
            }
            _ => {}
        }
    }

    fn write_consumer_status(&mut self, name: &StreamName, id: &ConsumerName) {
        let stream = self.names.stream(name);
        let after = self.streams(name).after;
        let Some(new) = after.and_then(|it| it.consumers.get(id)) else {
            return;
        };
        let object = self.names.consumer(&stream, id.as_str());
        let arn = ConsumerArn {
            stream_arn: self.after.account.stream_arn(name),
            name: id.clone(),
            created_secs: new.created.as_secs(),
        };
        let status = json!({
            "phase": if is_deleting(new) { "Deleting" } else { "Active" },
            "consumerARN": arn.to_string(),
            "creationTimestamp": rendering::time(new.created),
        });
        self.patch_status(Kind::Consumer, &object, &stream, Some(status));
    }
}

/// The merge patch of a `DataStream` whose settings change.
fn stream_patch(old: &Stream, new: &Stream) -> Option<Value> {
    let object = |stream: &Stream| {
        let annotations = rendering::annotations(stream);
        json!({ "metadata": { "annotations": annotations }, "spec": rendering::spec(stream) })
    };
    let mut patch = merge_patch(&object(old), &object(new))?;
    // The API server rejects a `spec.shards` outside of the new bounds. Without the field, the stream keeps its shards.
    if patch["spec"]["autoscaling"].is_object() {
        patch["spec"]["shards"] = Value::Null;
    }
    Some(patch)
}

fn is_deleting(consumer: &Consumer) -> bool {
    consumer.status == ConsumerStatus::Deleting
}

/// The number of open shards when the running `reshard` has finished.
pub fn shard_count_after(stream: &Stream, reshard: &Reshard) -> u32 {
    match &reshard.kind {
        ReshardKind::Split { .. } => stream.open_shard_count() + 1,
        ReshardKind::Merge { .. } => stream.open_shard_count().saturating_sub(1),
        ReshardKind::Uniform { target } => *target,
        ReshardKind::Boundaries { added, removed } => {
            let starts = stream.open_shards.iter().map(|(range, _)| range.start());
            let others = starts.filter(|key| {
                added.binary_search(key).is_err() && removed.binary_search(key).is_err()
            });
            u32::try_from(others.count() + added.len()).unwrap_or(u32::MAX)
        }
    }
}

/// The pods of shards that have no object yet.
pub type Placements = HashMap<ShardUid, Vec<PodName>>;

/// Adds the pods to the creations among `writes`.
pub(crate) fn place_new_shards(writes: &mut [Write], placements: &Placements) {
    for write in writes.iter_mut().filter(|it| it.kind == Kind::Shard) {
        let Verb::Create(object) = &mut write.verb else {
            continue;
        };
        let uid = object["spec"]["uid"]
            .as_str()
            .and_then(|text| text.parse::<ShardUid>().ok());
        if let Some(pods) = uid.and_then(|uid| placements.get(&uid)) {
            object["spec"]["replicas"] = json!(pods);
        }
    }
}
