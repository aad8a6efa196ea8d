//! What the operator and the gateways need to know about `Queue` objects, beyond the snapshot.

use anabranch_catalog::CatalogError;
use anabranch_domain::catalog::{Change, ChangeError, Queue};
use anabranch_domain::{QueueId, QueueUid};
use kube::ResourceExt as _;

use crate::queue_objects::Claim;
use crate::{KubernetesCatalog, View};

const NO_QUEUES: &str =
    "Queue objects cannot be listed: apply the CRDs and the roles of this release";

/// A `Queue` object that is not being deleted.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueObject {
    pub object: anabranch_crds::Queue,
    pub standing: QueueStanding,
}

/// Whether a `Queue` object is a queue of the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueStanding {
    Accepted {
        id: QueueId,
        uid: QueueUid,
    },
    /// Its `DataStream` exists, but the snapshot does not have it yet.
    AwaitsStream,
    /// Its `DataStream` does not exist, is being deleted, or does not own its stream name.
    NoStream,
    /// The older object with the same queue name or ID.
    Duplicate(String),
    Invalid(String),
}

impl KubernetesCatalog {
    /// Fails while the definition of `Queue`, or the permission to list it, is missing. The snapshot may then lack queues.
    pub fn check_queues_are_listed(&self) -> Result<(), CatalogError> {
        self.shared.view().check_queues_are_listed()
    }

    pub fn queue_objects(&self) -> Vec<QueueObject> {
        let view = self.shared.view();
        let snapshot = self.shared.newest.load();
        let standing = |object: &anabranch_crds::Queue, queue: &Queue| {
            let stream = &object.spec.stream;
            let id = queue.id;
            let uid = queue.uid;
            let name = view.name_of.get(stream).filter(|name| {
                view.object_of(name).is_some_and(|it| {
                    it.name_any() == *stream && it.metadata.deletion_timestamp.is_none()
                })
            });
            match name {
                None => QueueStanding::NoStream,
                Some(name) if name.is_internal() => QueueStanding::Invalid(
                    "spec.stream: an internal stream cannot have a queue".to_owned(),
                ),
                Some(_) if snapshot.queue(id).is_some_and(|(_, it)| it.uid == uid) => {
                    QueueStanding::Accepted { id, uid }
                }
                Some(_) => QueueStanding::AwaitsStream,
            }
        };
        let objects = view.objects.queues.members.values();
        let objects = objects.filter_map(|object| {
            let standing = match view.objects.queues.claim(&object.name_any())? {
                Claim::Owner(queue) => standing(object, queue),
                Claim::Duplicate(older) => QueueStanding::Duplicate(older.clone()),
                Claim::Invalid(problem) => QueueStanding::Invalid(problem.clone()),
            };
            let object = object.clone();
            Some(QueueObject { object, standing })
        });
        objects.collect()
    }

    /// The `Queue` object that has the name or the ID of `queue`, and its ID.
    pub fn object_of_queue(&self, queue: &Queue) -> Option<(anabranch_crds::Queue, QueueId)> {
        let view = self.shared.view();
        let queues = &view.objects.queues;
        let mut owners = queues.owners();
        let (object, known) = owners.find(|(_, it)| it.name == queue.name || it.id == queue.id)?;
        Some((queues.members.get(object)?.clone(), known.id))
    }
}

impl View {
    fn check_queues_are_listed(&self) -> Result<(), CatalogError> {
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
        match owners.find(|(_, it)| it.name == new.name || it.id == new.id) {
            Some((_, other)) => {
                let queue = other.name.clone();
                Err(ChangeError::QueueExists { queue }.into())
            }
            None => Ok(()),
        }
    }
}
