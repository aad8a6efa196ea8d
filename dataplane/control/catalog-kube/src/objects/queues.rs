//! Caches the `Queue` objects of a namespace, and decides which of them the catalog accepts. It does no I/O.
//!
//! Of several objects with the same queue name or ID, the oldest one wins, whatever their streams are. An invalid object is left
//! out, and never affects its stream.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_catalog::manifests::queue_of;
use anabranch_crds::{DataStream, DesiredQueue, Time, labels};
use anabranch_domain::catalog::{Queue, QueueStart};
use anabranch_domain::{QueueName, QueueScope, QueueUid, Timestamp};
use kube::ResourceExt as _;
use md5::{Digest as _, Md5};

use crate::fields::{created, stream_name};
use crate::object_name::object_name;
use crate::objects::{Change, Members};
use crate::owner::owner_of;

/// Whether a `Queue` object owns its queue name and ID, is a duplicate or is invalid, assuming that its stream exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Claim {
    /// The object owns its queue name and ID. The scope of the queue is not set yet.
    Owner(Queue),
    /// An older object, whose name this is, has the same queue name or ID.
    Duplicate(String),
    Invalid(String),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct QueueObjects {
    pub members: Members<anabranch_crds::Queue>,
    /// By object name. Objects that are being deleted have none.
    claims: BTreeMap<String, Claim>,
}

impl QueueObjects {
    /// Returns the `DataStream` objects whose queues may have changed. A new status changes none.
    pub(crate) fn apply(&mut self, change: Change<anabranch_crds::Queue>) -> BTreeSet<String> {
        let is_only_status = match &change {
            Change::Applied(after) => self
                .members
                .get(&after.name_any())
                .is_some_and(|before| has_same_claim(before, after)),
            _ => false,
        };
        let mut touched = self.members.apply(change, |it| &it.spec.stream);
        if is_only_status || touched.is_empty() {
            return BTreeSet::new();
        }
        let claims = claims(self.members.values());
        let before = std::mem::replace(&mut self.claims, claims);
        for (name, claim) in &self.claims {
            if before.get(name) != Some(claim) {
                touched.extend(self.members.get(name).map(|it| it.spec.stream.clone()));
            }
        }
        touched
    }

    pub(crate) fn claim(&self, object: &str) -> Option<&Claim> {
        self.claims.get(object)
    }

    /// All queues, with the names of their objects. Includes those whose stream is missing.
    pub(crate) fn owners(&self) -> impl Iterator<Item = (&String, &Queue)> {
        self.claims
            .iter()
            .filter_map(|(object, claim)| match claim {
                Claim::Owner(queue) => Some((object, queue)),
                Claim::Duplicate(_) | Claim::Invalid(_) => None,
            })
    }

    pub(crate) fn of_stream(&self, stream: &DataStream) -> BTreeMap<QueueName, Queue> {
        let mut queues = BTreeMap::new();
        // A queue would hand out the state that an internal stream replicates.
        if stream_name(stream).is_some_and(|it| it.is_internal()) {
            return queues;
        }
        for object in self.members.of(&stream.name_any()) {
            if let Some(Claim::Owner(queue)) = self.claims.get(&object.name_any()) {
                let scope = QueueScope::from_bits(uid_bits(stream));
                queues.insert(
                    queue.name.clone(),
                    Queue {
                        scope,
                        ..queue.clone()
                    },
                );
            }
        }
        queues
    }

    /// The object of a queue, or a free name for it. Gateways that create the same queue choose the same name, so one of them
    /// gets a conflict.
    pub(crate) fn object_name(&self, queue: &Queue) -> String {
        if let Some((object, _)) = self.owners().find(|(_, known)| known.name == queue.name) {
            return object.clone();
        }
        let plain = object_name(queue.name.as_str());
        let mut name = plain.clone();
        let mut number = 1_u64;
        while self.members.get(&name).is_some() {
            number += 1;
            name = format!("{plain}-{number}");
        }
        name
    }
}

fn has_same_claim(before: &anabranch_crds::Queue, after: &anabranch_crds::Queue) -> bool {
    before.spec == after.spec
        && queue_created(before) == queue_created(after)
        && owner_of(before) == owner_of(after)
        && before.metadata.uid == after.metadata.uid
        && before.metadata.deletion_timestamp == after.metadata.deletion_timestamp
}

/// `objects` are ordered by name, which decides among those of the same second.
fn claims<'a>(objects: impl Iterator<Item = &'a anabranch_crds::Queue>) -> BTreeMap<String, Claim> {
    let mut live: Vec<_> = objects
        .filter(|object| object.metadata.deletion_timestamp.is_none())
        .collect();
    live.sort_by_key(|it| created(*it));
    let mut names = BTreeMap::new();
    let mut ids = BTreeMap::new();
    let mut claims = BTreeMap::new();
    for object in live {
        let claim = match parse(object) {
            Err(problem) => Claim::Invalid(problem),
            Ok(queue) => {
                if let Some(older) = names.get(&queue.name).or(ids.get(&queue.id)) {
                    Claim::Duplicate(String::clone(older))
                } else {
                    names.insert(queue.name.clone(), object.name_any());
                    ids.insert(queue.id, object.name_any());
                    Claim::Owner(queue)
                }
            }
        };
        claims.insert(object.name_any(), claim);
    }
    claims
}

fn parse(object: &anabranch_crds::Queue) -> Result<Queue, String> {
    let desired = DesiredQueue::of(object).map_err(|error| error.to_string())?;
    let uid = QueueUid::from_bits(uid_bits(object));
    let queue = queue_of(
        &desired,
        uid,
        QueueScope::from_bits(0),
        queue_created(object),
    )
    .ok_or_else(|| "invalid queue name".to_owned())?;
    Ok(Queue {
        // A tool prunes an object without anybody's decision, and `Latest` would skip the records that have waited.
        continues_earlier: owner_of(object).is_some() || queue.start == QueueStart::Latest,
        ..queue
    })
}

/// The object of a restored queue is younger than the queue.
fn queue_created(object: &anabranch_crds::Queue) -> Timestamp {
    object
        .annotations()
        .get(labels::CREATED_AT)
        .and_then(|text| text.parse().ok())
        .filter(|millis| Time::from_millis(*millis).is_ok())
        .map_or_else(|| created(object), Timestamp::from_millis)
}

/// API servers generate UUIDs, but Kubernetes allows any text.
fn uid_bits(object: &impl kube::Resource) -> u128 {
    let text = object.meta().uid.as_deref().unwrap_or_default();
    let uuid = u128::from_str_radix(&text.replace('-', ""), 16);
    uuid.unwrap_or_else(|_| u128::from_be_bytes(Md5::digest(text).into()))
}
