//! Tells the operator which `Queue` objects exist, and why some of them are left out of the catalog snapshot.

use std::sync::Arc;

use anabranch_catalog::CatalogError;
use anabranch_domain::catalog::Queue;
use anabranch_domain::{QueueId, QueueUid};
use kube::ResourceExt as _;

use crate::objects::Claim;
use crate::shared::Shared;

/// A `Queue` object that is not being deleted.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueObject {
    pub object: anabranch_crds::Queue,
    pub acceptance: QueueAcceptance,
}

/// The `Queue` object that owns a queue name or ID.
#[derive(Debug, Clone, PartialEq)]
pub struct KnownQueue {
    pub object: anabranch_crds::Queue,
    pub id: QueueId,
}

/// Whether the catalog accepts a `Queue` object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueAcceptance {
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

/// Reads `Queue` objects, including those that the catalog does not accept.
pub struct Queues {
    pub(super) shared: Arc<Shared>,
}

impl Queues {
    /// Fails while the definition of `Queue`, or the permission to list it, is missing. The snapshot may then lack queues.
    pub fn check_queues_are_listed(&self) -> Result<(), CatalogError> {
        self.shared.view().check_queues_are_listed()
    }

    pub fn queue_objects(&self) -> Vec<QueueObject> {
        let view = self.shared.view();
        let snapshot = self.shared.newest.load();
        let acceptance = |object: &anabranch_crds::Queue, queue: &Queue| {
            let stream = &object.spec.stream;
            let id = queue.id;
            let uid = queue.uid;
            let name = view.name_of.get(stream).filter(|name| {
                view.object_of(name).is_some_and(|owner| {
                    owner.name_any() == *stream && owner.metadata.deletion_timestamp.is_none()
                })
            });
            match name {
                None => QueueAcceptance::NoStream,
                Some(name) if name.is_internal() => QueueAcceptance::Invalid(
                    "spec.stream: an internal stream cannot have a queue".to_owned(),
                ),
                Some(_)
                    if snapshot
                        .queue(id)
                        .is_some_and(|(_, known)| known.uid == uid) =>
                {
                    QueueAcceptance::Accepted { id, uid }
                }
                Some(_) => QueueAcceptance::AwaitsStream,
            }
        };
        let objects = view.objects.queues.members.values().filter_map(|object| {
            let acceptance = match view.objects.queues.claim(&object.name_any())? {
                Claim::Owner(queue) => acceptance(object, queue),
                Claim::Duplicate(older) => QueueAcceptance::Duplicate(older.clone()),
                Claim::Invalid(problem) => QueueAcceptance::Invalid(problem.clone()),
            };
            let object = object.clone();
            Some(QueueObject { object, acceptance })
        });
        objects.collect()
    }

    /// The `Queue` object that has the name or the ID of `queue`, and its ID.
    pub fn object_of_queue(&self, queue: &Queue) -> Option<KnownQueue> {
        let view = self.shared.view();
        let queues = &view.objects.queues;
        let mut owners = queues.owners();
        let (object, known) =
            owners.find(|(_, known)| known.name == queue.name || known.id == queue.id)?;
        Some(KnownQueue {
            object: queues.members.get(object)?.clone(),
            id: known.id,
        })
    }
}
