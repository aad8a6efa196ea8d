//! Exports the catalog's objects for the state cache, so that a restarted pod can serve while the API server is
//! unavailable.

use std::collections::BTreeSet;

use anabranch_crds::{DataStream, Queue, Reshard, Shard, StreamConsumer};
use serde::{Deserialize, Serialize};
use tracing::info;

use crate::catalog::KubernetesCatalog;
use crate::kind::Kind;
use crate::objects::{Change, Event};

/// All custom resources of the catalog, as the state cache stores them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CatalogObjects {
    streams: Vec<DataStream>,
    shards: Vec<Shard>,
    reshards: Vec<Reshard>,
    consumers: Vec<StreamConsumer>,
    #[serde(default)]
    queues: Vec<Queue>,
}

impl KubernetesCatalog {
    /// Exports the objects for [`Self::load_cached`].
    pub fn objects(&self) -> CatalogObjects {
        let view = self.shared.view();
        let objects = &view.objects;
        CatalogObjects {
            streams: objects.streams.values().cloned().collect(),
            shards: objects.shards.values().cloned().collect(),
            reshards: objects.reshards.values().cloned().collect(),
            consumers: objects.consumers.values().cloned().collect(),
            queues: objects.queues.members.values().cloned().collect(),
        }
    }

    /// Loads the objects that an earlier process exported. Does nothing if the API server has already listed a kind.
    pub fn load_cached(&self, objects: CatalogObjects) {
        fn replace_all<T>(objects: Vec<T>) -> Change<T> {
            let unreadable = BTreeSet::new();
            Change::Replaced {
                objects,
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
