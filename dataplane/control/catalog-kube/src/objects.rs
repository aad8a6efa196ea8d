//! A cache of the custom resources of one namespace, fed by watches and by the responses to this process's own writes.
//!
//! Invariant: the newest version wins. A late watch event does not replace the response to a write, and a late response
//! does not restore a deleted object. Only a complete list replaces newer versions, because a restore of etcd takes them
//! back. [`crate::projection`] interprets the objects.

mod queues;
mod shards;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use anabranch_crds::{DataStream, Queue, Reshard, Shard, StreamConsumer};
use anabranch_domain::Timestamp;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;

pub(crate) use self::queues::Claim;
use self::queues::QueueObjects;
use self::shards::IndexedShards;
use crate::fields::time;
use crate::kind::{Kind, ObjectId};
use crate::object_name::shard_object;

/// Objects of one kind, by name.
pub(crate) type ByName<T> = BTreeMap<String, T>;

#[derive(Debug, Clone, Default)]
pub(crate) struct Objects {
    pub streams: ByName<DataStream>,
    pub shards: IndexedShards,
    pub reshards: Members<Reshard>,
    pub consumers: Members<StreamConsumer>,
    pub queues: QueueObjects,
    /// At most one object: [`crate::account::OBJECT`].
    pub account: ByName<ConfigMap>,
    deleted: DeletedUids,
}

/// Late responses arrive within seconds after the deletion, so a short history is enough.
const DELETED_UIDS_MAX: usize = 1024;

/// The UIDs of the last deleted objects. Only a restore of etcd brings one back.
#[derive(Debug, Clone, Default)]
struct DeletedUids(VecDeque<String>);

impl DeletedUids {
    /// Returns whether the change belongs to an object that is already deleted. Records the UID of a deletion.
    fn is_late<T: kube::Resource<DynamicType = ()>>(&mut self, change: &Change<T>) -> bool {
        let deleted_uid = match change {
            Change::Applied(object) => {
                let uid = object.meta().uid.as_ref();
                return uid.is_some_and(|uid| self.0.contains(uid));
            }
            Change::Deleted(object) => object.meta().uid.as_ref(),
            Change::DeletedUnreadable(meta) => meta.uid.as_ref(),
            Change::Replaced { objects, .. } => {
                let listed: BTreeSet<_> = objects.iter().filter_map(ResourceExt::uid).collect();
                self.0.retain(|uid| !listed.contains(uid));
                None
            }
        };
        if let Some(uid) = deleted_uid {
            self.0.push_back(uid.clone());
            if self.0.len() > DELETED_UIDS_MAX {
                self.0.pop_front();
            }
        }
        false
    }
}

/// Objects of one kind that belong to `DataStream` objects.
#[derive(Debug, Clone)]
pub(crate) struct Members<T> {
    all: ByName<Arc<T>>,
    /// The same objects by their `DataStream` object, so that the cost of a change does not depend on the number of streams.
    by_stream: BTreeMap<String, ByName<Arc<T>>>,
}

impl<T> Default for Members<T> {
    fn default() -> Self {
        Self {
            all: ByName::new(),
            by_stream: BTreeMap::new(),
        }
    }
}

/// A change of one object.
#[derive(Debug, Clone)]
pub(crate) enum Event {
    Stream(Change<DataStream>),
    Shard(Change<Shard>),
    Reshard(Change<Reshard>),
    Consumer(Change<StreamConsumer>),
    Queue(Change<Queue>),
    Account(Change<ConfigMap>),
}

#[derive(Debug, Clone)]
pub(crate) enum Change<T> {
    /// Created or updated.
    Applied(Box<T>),
    /// With the last version of the object.
    Deleted(Box<T>),
    /// A deletion of which only the name and the UID are known, as that of an object that this release cannot parse.
    DeletedUnreadable(Box<ObjectMeta>),
    /// A complete list of the kind. All other objects are deleted.
    Replaced {
        objects: Vec<T>,
        /// Names of objects that this release cannot parse. Their last known version remains.
        unreadable: BTreeSet<String>,
    },
}

impl<T: kube::Resource> Change<T> {
    /// The name of the changed object. `None` for a list.
    fn name(&self) -> Option<String> {
        match self {
            Self::Applied(object) | Self::Deleted(object) => Some(object.name_any()),
            Self::DeletedUnreadable(meta) => meta.name.clone(),
            Self::Replaced { .. } => None,
        }
    }
}

impl Event {
    /// The changed object. `None` for a list.
    pub(crate) fn object(&self) -> Option<ObjectId> {
        let (kind, name) = match self {
            Self::Stream(change) => (Kind::Stream, change.name()?),
            Self::Shard(change) => (Kind::Shard, change.name()?),
            Self::Reshard(change) => (Kind::Reshard, change.name()?),
            Self::Consumer(change) => (Kind::Consumer, change.name()?),
            Self::Queue(change) => (Kind::Queue, change.name()?),
            Self::Account(change) => (Kind::Account, change.name()?),
        };
        Some(ObjectId { kind, name })
    }
}

impl Objects {
    /// Applies an event. Returns the `DataStream` objects whose stream may have changed.
    pub(crate) fn apply(&mut self, event: Event) -> BTreeSet<String> {
        let is_late = match &event {
            Event::Stream(change) => self.deleted.is_late(change),
            Event::Shard(change) => self.deleted.is_late(change),
            Event::Reshard(change) => self.deleted.is_late(change),
            Event::Consumer(change) => self.deleted.is_late(change),
            Event::Queue(change) => self.deleted.is_late(change),
            Event::Account(change) => self.deleted.is_late(change),
        };
        if is_late {
            return BTreeSet::new();
        }
        match event {
            Event::Stream(change) => apply(&mut self.streams, change, ResourceExt::name_any),
            Event::Shard(change) => self.shards.apply(change),
            Event::Reshard(change) => self.reshards.apply(change, |reshard| &reshard.spec.stream),
            Event::Consumer(change) => self.consumers.apply(change, |it| &it.spec.stream),
            Event::Queue(change) => self.queues.apply(change),
            Event::Account(change) => {
                apply(&mut self.account, change, |_| String::new());
                // The account belongs to no stream.
                BTreeSet::new()
            }
        }
    }

    /// Whether `event` changes the voters in the status of a known shard.
    pub(crate) fn changes_voters(&self, event: &Event) -> bool {
        fn voters(shard: &Shard) -> Option<&Vec<String>> {
            shard.status.as_ref().map(|status| &status.voters)
        }
        let Event::Shard(Change::Applied(after)) = event else {
            return false;
        };
        let before = self.shards.get(&after.name_any());
        before.is_some_and(|before| voters(before) != voters(after))
    }

    pub(crate) fn shards_of(&self, stream: &str) -> impl Iterator<Item = &Shard> {
        self.shards.members.of(stream)
    }

    pub(crate) fn reshards_of(&self, stream: &str) -> impl Iterator<Item = &Reshard> {
        self.reshards.of(stream)
    }

    pub(crate) fn consumers_of(&self, stream: &str) -> impl Iterator<Item = &StreamConsumer> {
        self.consumers.of(stream)
    }
}

impl<T: kube::Resource<DynamicType = ()>> Members<T> {
    /// Applies a change. The index is updated only for the changed objects.
    pub(crate) fn apply(
        &mut self,
        change: Change<T>,
        stream_of: fn(&T) -> &String,
    ) -> BTreeSet<String> {
        let name = change.name();
        if let Some(name) = &name
            && let Some(before) = self.all.get(name)
            && let Some(members) = self.by_stream.get_mut(stream_of(before))
        {
            members.remove(name);
            if members.is_empty() {
                self.by_stream.remove(stream_of(before));
            }
        }
        let is_list = matches!(change, Change::Replaced { .. });
        let touched = apply(&mut self.all, change, |object| stream_of(object).clone());
        if is_list {
            self.by_stream.clear();
            for (name, object) in &self.all {
                let members = self.by_stream.entry(stream_of(object).clone()).or_default();
                members.insert(name.clone(), Arc::clone(object));
            }
        }
        if let Some(name) = name
            && let Some(object) = self.all.get(&name)
        {
            let members = self.by_stream.entry(stream_of(object).clone()).or_default();
            members.insert(name, Arc::clone(object));
        }
        touched
    }

    pub(crate) fn of(&self, stream: &str) -> impl Iterator<Item = &T> {
        let members = self.by_stream.get(stream).into_iter().flatten();
        members.map(|(_, object)| &**object)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&T> {
        self.all.get(name).map(Arc::as_ref)
    }

    /// Like [`Self::get`], for a caller that keeps the object.
    pub(crate) fn shared(&self, name: &str) -> Option<Arc<T>> {
        self.all.get(name).cloned()
    }

    pub(crate) fn all_shared(&self) -> Vec<Arc<T>> {
        self.all.values().cloned().collect()
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.all.values().map(Arc::as_ref)
    }
}

/// Applies a change to the objects of one kind. Returns the `DataStream` objects of all objects that have changed.
fn apply<T: kube::Resource<DynamicType = ()>, V: Borrow<T> + From<T>>(
    kind: &mut ByName<V>,
    change: Change<T>,
    stream_of: impl Fn(&T) -> String,
) -> BTreeSet<String> {
    let mut touched = BTreeSet::new();
    match change {
        Change::Applied(object) => {
            let name = object.name_any();
            if kind
                .get(&name)
                .is_none_or(|known| is_newer(&*object, known.borrow()))
            {
                touched.insert(stream_of(&object));
                if let Some(before) = kind.insert(name, V::from(*object)) {
                    touched.insert(stream_of(before.borrow()));
                }
            }
        }
        Change::Deleted(object) => {
            touched.extend(remove(kind, object.meta()).map(|removed| stream_of(removed.borrow())));
        }
        Change::DeletedUnreadable(meta) => {
            touched.extend(remove(kind, &meta).map(|removed| stream_of(removed.borrow())));
        }
        Change::Replaced {
            objects,
            unreadable,
        } => {
            touched.extend(kind.values().map(|known| stream_of(known.borrow())));
            touched.extend(objects.iter().map(&stream_of));
            let mut all = ByName::new();
            for name in unreadable {
                if let Some(known) = kind.remove(&name) {
                    all.insert(name, known);
                }
            }
            // If an object was written after the list was made, the watch reports that next.
            all.extend(
                objects
                    .into_iter()
                    .map(|object| (object.name_any(), V::from(object))),
            );
            *kind = all;
        }
    }
    touched
}

/// Drops `metadata.managedFields` and the labels of a `Shard`, which nothing here reads. They take most of its memory, and every
/// process keeps all shards of its namespace until they expire. A `DataStream` keeps the managers of its spec, for [`crate::owner`].
pub(crate) fn compact<T: kube::Resource<DynamicType = ()>>(mut object: T) -> T {
    let managers = &mut object.meta_mut().managed_fields;
    if T::kind(&()) != "DataStream" {
        *managers = None;
    } else if let Some(entries) = managers {
        entries.retain(|entry| entry.subresource.is_none());
    }
    if T::kind(&()) == "Shard" {
        object.meta_mut().labels = None;
    }
    object
}

/// Removes an object by name and UID. A newer object with the same name stays.
fn remove<T: kube::Resource<DynamicType = ()>, V: Borrow<T>>(
    kind: &mut ByName<V>,
    meta: &ObjectMeta,
) -> Option<V> {
    let name = meta.name.as_ref()?;
    if V::borrow(kind.get(name)?).uid() != meta.uid {
        return None;
    }
    kind.remove(name)
}

/// Whether `object` is a newer version than `known`. Resource versions are ascending numbers (KEP-5504). An object with
/// another UID replaces the known one.
fn is_newer<T: kube::Resource<DynamicType = ()>>(object: &T, known: &T) -> bool {
    if object.uid() != known.uid() {
        return true;
    }
    match (version(object), version(known)) {
        (Some(version), Some(known)) => version > known,
        _ => true,
    }
}

fn version<T: kube::Resource<DynamicType = ()>>(object: &T) -> Option<u64> {
    object.resource_version()?.parse().ok()
}

/// When the last parent of a child was closed. `None` while one is open, and if one has no object.
pub(crate) fn parents_closed_at(objects: &Objects, child: &Shard) -> Option<Timestamp> {
    let mut last = None;
    for parent in &child.spec.parents {
        let name = shard_object(&child.spec.stream, parent.parse().ok()?);
        let closed_at = objects.shards.get(&name)?.status.as_ref()?.closed_at?;
        last = last.max(Some(time(closed_at)));
    }
    last
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(name: &str, uid: &str, version: u64) -> DataStream {
        let mut stream = DataStream::new(name, serde_json::from_str("{}").expect("a valid spec"));
        stream.metadata.uid = Some(uid.to_owned());
        stream.metadata.resource_version = Some(version.to_string());
        stream
    }

    fn replaced<T>(objects: Vec<T>) -> Change<T> {
        let unreadable = BTreeSet::new();
        Change::Replaced {
            objects,
            unreadable,
        }
    }

    fn version_of(objects: &Objects, name: &str) -> Option<u64> {
        objects.streams.get(name).and_then(version)
    }

    #[test]
    fn a_late_response_does_not_restore_a_deleted_object() {
        let mut objects = Objects::default();
        let mut take = |change| {
            let touched = objects.apply(Event::Stream(change));
            (touched.len(), version_of(&objects, "a"))
        };
        let applied = |uid, version| Change::Applied(Box::new(stream("a", uid, version)));
        assert_eq!(take(applied("1", 7)), (1, Some(7)));
        assert_eq!(
            take(Change::Deleted(Box::new(stream("a", "1", 9)))),
            (1, None)
        );
        assert_eq!(take(applied("1", 8)), (0, None), "a late response");
        assert_eq!(take(applied("2", 10)), (1, Some(10)), "created again");
        let unreadable = Change::DeletedUnreadable(Box::new(stream("a", "2", 11).metadata));
        assert_eq!(take(unreadable), (1, None));
        assert_eq!(take(applied("2", 10)), (0, None));
        let restored = replaced(vec![stream("a", "2", 10)]);
        assert_eq!(take(restored), (1, Some(10)), "etcd was restored");
        assert_eq!(take(applied("2", 12)), (1, Some(12)));
    }

    #[test]
    fn an_older_watch_event_does_not_replace_a_newer_object() {
        let mut objects = Objects::default();
        let apply = |objects: &mut Objects, stream| {
            objects.apply(Event::Stream(Change::Applied(Box::new(stream))))
        };
        assert_eq!(apply(&mut objects, stream("a", "1", 7)).len(), 1);
        assert!(apply(&mut objects, stream("a", "1", 5)).is_empty());
        assert_eq!(version_of(&objects, "a"), Some(7));
        let list = vec![stream("a", "1", 6), stream("b", "2", 3)];
        objects.apply(Event::Stream(replaced(list)));
        assert_eq!(version_of(&objects, "a"), Some(6), "etcd was restored");
        assert_eq!(version_of(&objects, "b"), Some(3));
        objects.apply(Event::Stream(Change::Replaced {
            objects: Vec::new(),
            unreadable: BTreeSet::from(["b".to_owned(), "c".to_owned()]),
        }));
        assert_eq!(version_of(&objects, "a"), None);
        assert_eq!(
            version_of(&objects, "b"),
            Some(3),
            "exists, but is unreadable"
        );
    }

    fn shard(name: &str, stream: &str, version: u64) -> Shard {
        let spec = serde_json::json!({
            "stream": stream, "streamName": stream, "streamUid": "0", "shardId": "shardId-000000000000",
            "uid": "0", "created": "2023-11-14T22:13:20.000Z", "epoch": 0, "parents": [], "pool": "shared",
            "hashKeyRange": { "start": "0", "end": "9" },
        });
        let mut shard = Shard::new(name, serde_json::from_value(spec).expect("a valid spec"));
        shard.metadata.uid = Some(name.to_owned());
        shard.metadata.resource_version = Some(version.to_string());
        shard
    }

    fn names(objects: &Objects, stream: &str) -> Vec<String> {
        objects
            .shards_of(stream)
            .map(ResourceExt::name_any)
            .collect()
    }

    #[test]
    fn members_are_indexed_by_stream_after_each_change() {
        let mut objects = Objects::default();
        let mut take = |change| objects.apply(Event::Shard(change));
        take(replaced(vec![shard("a-0", "a", 1), shard("b-0", "b", 1)]));
        take(Change::Applied(Box::new(shard("a-1", "a", 2))));
        // An older version changes nothing.
        take(Change::Applied(Box::new(shard("a-1", "b", 1))));
        take(Change::Deleted(Box::new(shard("b-0", "b", 3))));
        // No release moves a shard to another stream, but the index must not depend on that.
        take(Change::Applied(Box::new(shard("a-0", "c", 4))));
        assert_eq!(names(&objects, "a"), ["a-1"]);
        assert_eq!(names(&objects, "b"), Vec::<String>::new());
        assert_eq!(names(&objects, "c"), ["a-0"]);
        objects.apply(Event::Shard(replaced(vec![shard("b-1", "b", 9)])));
        assert_eq!(names(&objects, "c"), Vec::<String>::new());
        assert_eq!(names(&objects, "b"), ["b-1"]);
    }

    #[test]
    fn a_deletion_does_not_remove_a_newer_object_with_the_same_name() {
        let mut objects = Objects::default();
        objects.apply(Event::Stream(Change::Applied(Box::new(stream(
            "a", "2", 9,
        )))));
        objects.apply(Event::Stream(Change::Deleted(Box::new(stream(
            "a", "1", 8,
        )))));
        assert_eq!(version_of(&objects, "a"), Some(9));
        objects.apply(Event::Stream(Change::Deleted(Box::new(stream(
            "a", "2", 10,
        )))));
        assert_eq!(version_of(&objects, "a"), None);
    }
}
