//! Holds one process's cached view of the objects in its namespace, and tracks which `DataStream` owns each stream name.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use anabranch_catalog::CatalogError;
use anabranch_crds::DataStream;
use anabranch_crds::data_stream::DeletionPolicy;
use anabranch_domain::catalog::{Change, ChangeError};
use anabranch_domain::{ShardId, StreamName};
use kube::ResourceExt as _;

use crate::fields::stream_name;
use crate::kind::{Kind, ObjectId};
use crate::object_name::shard_object;
use crate::objects::{Event, Objects};
use crate::owner::deletion_policy;
use crate::watch_health::WatchHealth;

const NO_QUEUES: &str =
    "Queue objects cannot be listed: apply the CRDs and the roles of this release";

/// The objects, with an index of `DataStream` objects by stream name.
#[derive(Default)]
pub(crate) struct View {
    pub objects: Objects,
    /// Kinds without a complete list from the API server.
    pub unlisted: BTreeSet<Kind>,
    pub watches: BTreeMap<Kind, Arc<WatchHealth>>,
    /// Whether the definition of `Queue`, or the permission to list it, is missing. Streams work without queues.
    pub lacks_queues: bool,
    /// All `DataStream` objects with the same stream name. The oldest one gets the name.
    pub objects_of: BTreeMap<StreamName, BTreeSet<String>>,
    /// The stream name of each `DataStream` object.
    pub name_of: BTreeMap<String, StreamName>,
    /// Streams whose objects are inconsistent, so that the snapshot has an older version. The operator does not change
    /// them.
    pub inconsistent: BTreeSet<StreamName>,
    /// The objects that have changed since the last export for the state cache. `None` if the next export needs all objects.
    pub unexported: Option<HashSet<ObjectId>>,
}

impl View {
    /// Applies an event. Returns the `DataStream` objects whose stream may have changed.
    pub(crate) fn apply(&mut self, event: Event) -> BTreeSet<String> {
        let object = event.object();
        let touched = self.objects.apply(event);
        if !touched.is_empty() {
            match (&mut self.unexported, object) {
                (Some(unexported), Some(object)) => {
                    unexported.insert(object);
                }
                _ => self.unexported = None,
            }
        }
        touched
    }

    /// The `DataStream` object that owns a stream name: the oldest one with that name.
    pub(crate) fn object_of_stream(&self, name: &StreamName) -> Option<String> {
        let objects = self.objects_of.get(name)?;
        let age = |object: &&String| {
            let created = self.objects.streams.get(*object)?.creation_timestamp()?;
            Some(created.0)
        };
        // Creation times have whole seconds, so a later duplicate can have the age of a stream that is in use.
        objects
            .iter()
            .min_by_key(|object| (age(object), !self.is_initialized(object), *object))
            .cloned()
    }

    /// Like [`Self::object_of_stream`], but returns the object and not its name.
    pub(crate) fn object_of(&self, stream: &StreamName) -> Option<&DataStream> {
        self.objects.streams.get(&self.object_of_stream(stream)?)
    }

    /// The `Shard` object of one shard of a stream.
    pub(crate) fn shard(
        &self,
        stream: &StreamName,
        shard: ShardId,
    ) -> Option<&anabranch_crds::Shard> {
        let object = self.object_of_stream(stream)?;
        self.objects.shards.get(&shard_object(&object, shard))
    }

    /// Whether the stream has its UID and its shards.
    pub(crate) fn is_initialized(&self, object: &str) -> bool {
        let status = self
            .objects
            .streams
            .get(object)
            .and_then(|it| it.status.as_ref());
        status.is_some_and(|status| status.stream_uid.is_some())
    }

    /// Updates the index for one `DataStream` object. Returns the stream names whose owner may have changed.
    pub(crate) fn index(&mut self, object: &str) -> BTreeSet<StreamName> {
        let mut names = BTreeSet::new();
        if let Some(before) = self.name_of.remove(object) {
            if let Some(objects) = self.objects_of.get_mut(&before) {
                objects.remove(object);
            }
            names.insert(before);
        }
        // A deleted object that retains its records is no stream any more. Only its finalizer has to be removed.
        let active = self.objects.streams.get(object).filter(|object| {
            object.metadata.deletion_timestamp.is_none()
                || deletion_policy(object) == DeletionPolicy::Delete
        });
        if let Some(name) = active.and_then(stream_name) {
            let objects = self.objects_of.entry(name.clone()).or_default();
            objects.insert(object.to_owned());
            self.name_of.insert(object.to_owned(), name.clone());
            names.insert(name);
        }
        names
    }

    pub(crate) fn check_queues_are_listed(&self) -> Result<(), CatalogError> {
        if self.lacks_queues {
            return Err(CatalogError::Unavailable(NO_QUEUES.to_owned()));
        }
        Ok(())
    }

    /// An object whose stream is missing keeps its name and ID, although the snapshot does not have it.
    pub(crate) fn check_queue_change(&self, change: &Change) -> Result<(), CatalogError> {
        let Change::CreateQueue(new) = change else {
            return Ok(());
        };
        self.check_queues_are_listed()?;
        let mut owners = self.objects.queues.owners();
        match owners.find(|(_, known)| known.name == new.name || known.id == new.id) {
            Some((_, other)) => {
                let queue = other.name.clone();
                Err(ChangeError::QueueExists { queue }.into())
            }
            None => Ok(()),
        }
    }
}
