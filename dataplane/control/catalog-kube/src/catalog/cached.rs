//! Exports the catalog's objects for the state cache, so that a restarted pod can serve while the API server is
//! unavailable.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use anabranch_crds::{DataStream, Queue, Reshard, Shard, StreamConsumer};
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use tracing::info;

use crate::catalog::KubernetesCatalog;
use crate::kind::{Kind, ObjectId};
use crate::objects::{Change, Event};

/// Custom resources of the catalog, as the state cache stores them: all of them, or the changes since an earlier export.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct CatalogObjects {
    streams: Vec<Arc<DataStream>>,
    shards: Vec<Arc<Shard>>,
    reshards: Vec<Arc<Reshard>>,
    consumers: Vec<Arc<StreamConsumer>>,
    #[serde(default)]
    queues: Vec<Arc<Queue>>,
    /// The objects whose versions in earlier exports no longer count. Those that this export lacks are deleted.
    #[serde(default, skip_serializing_if = "HashSet::is_empty")]
    replaces: HashSet<ObjectId>,
}

impl CatalogObjects {
    /// Whether this export replaces or deletes objects of earlier ones.
    pub fn has_changes(&self) -> bool {
        !self.replaces.is_empty()
    }

    /// Adds the objects of the preceding export that have not changed since.
    #[must_use]
    pub fn on_top_of(mut self, earlier: Self) -> Self {
        self.streams
            .extend(self.unchanged(Kind::Stream, earlier.streams));
        self.shards
            .extend(self.unchanged(Kind::Shard, earlier.shards));
        self.reshards
            .extend(self.unchanged(Kind::Reshard, earlier.reshards));
        self.consumers
            .extend(self.unchanged(Kind::Consumer, earlier.consumers));
        self.queues
            .extend(self.unchanged(Kind::Queue, earlier.queues));
        self.replaces.extend(earlier.replaces);
        self
    }

    fn unchanged<T: ResourceExt>(&self, kind: Kind, mut objects: Vec<Arc<T>>) -> Vec<Arc<T>> {
        objects.retain(|object| {
            let name = object.name_any();
            !self.replaces.contains(&ObjectId { kind, name })
        });
        objects
    }
}

impl KubernetesCatalog {
    /// Exports all objects for [`Self::load_cached`].
    pub fn objects(&self) -> CatalogObjects {
        let mut view = self.shared.view();
        view.unexported = Some(HashSet::new());
        let objects = &view.objects;
        CatalogObjects {
            streams: objects.streams.values().cloned().map(Arc::new).collect(),
            shards: objects.shards.members.all_shared(),
            reshards: objects.reshards.all_shared(),
            consumers: objects.consumers.all_shared(),
            queues: objects.queues.members.all_shared(),
            replaces: HashSet::new(),
        }
    }

    /// Exports what has changed since the last export, except the health of shards. `None` if that is unknown, as after a new
    /// list of the API server.
    pub fn changed_objects(&self) -> Option<CatalogObjects> {
        let mut view = self.shared.view();
        let mut changed = CatalogObjects {
            replaces: std::mem::take(view.unexported.as_mut()?),
            ..CatalogObjects::default()
        };
        let objects = &view.objects;
        for ObjectId { kind, name } in &changed.replaces {
            match kind {
                Kind::Stream => {
                    let stream = objects.streams.get(name).cloned();
                    changed.streams.extend(stream.map(Arc::new));
                }
                Kind::Shard => changed.shards.extend(objects.shards.members.shared(name)),
                Kind::Reshard => changed.reshards.extend(objects.reshards.shared(name)),
                Kind::Consumer => changed.consumers.extend(objects.consumers.shared(name)),
                Kind::Queue => changed.queues.extend(objects.queues.members.shared(name)),
                Kind::Account => {}
            }
        }
        Some(changed)
    }

    /// Loads the objects that an earlier process exported. Does nothing if the API server has already listed a kind.
    pub fn load_cached(&self, objects: CatalogObjects) {
        fn replace_all<T: Clone>(objects: Vec<Arc<T>>) -> Change<T> {
            let unreadable = BTreeSet::new();
            Change::Replaced {
                objects: objects.into_iter().map(Arc::unwrap_or_clone).collect(),
                unreadable,
            }
        }
        let mut view = self.shared.view();
        // Queues that cannot be listed count as listed, but have replaced nothing.
        let missing = view.unlisted.len() + usize::from(view.lacks_queues);
        if missing < Kind::watched_by(self.shared.config.role).len() {
            return;
        }
        let streams = objects.streams.len();
        let shards = objects.shards.len();
        let unlisted = std::mem::take(&mut view.unlisted);
        let touched = view
            .objects
            .apply(Event::Stream(replace_all(objects.streams)));
        view.objects
            .apply(Event::Shard(replace_all(objects.shards)));
        view.objects
            .apply(Event::Reshard(replace_all(objects.reshards)));
        view.objects
            .apply(Event::Consumer(replace_all(objects.consumers)));
        view.objects
            .apply(Event::Queue(replace_all(objects.queues)));
        let mut names = BTreeSet::new();
        for object in &touched {
            names.extend(view.index(object));
        }
        self.shared.publish(&mut view, &names);
        // The lists of the API server replace these objects kind by kind. The next snapshot follows after the last
        // kind.
        view.unlisted = unlisted;
        self.shared.synced.send_replace(true);
        info!(streams, shards, "started with the cached catalog");
    }
}
