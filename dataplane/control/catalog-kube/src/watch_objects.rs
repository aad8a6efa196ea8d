//! Watches the custom resources of the catalog.

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, select_all};
use kube::core::DeserializeGuard;
use kube::runtime::watcher::{self, Config};
use kube::{Resource, ResourceExt};
use tokio::time::timeout_at;
use tracing::{debug, warn};

use crate::account;
use crate::kind::Kind;
use crate::objects::{Change, Event, compact};
use crate::shared::Shared;
use crate::watch::{Watchable, watch_events};
use crate::watch_health::{WatchHealth, is_not_installed};

/// Whether the watches of the catalog work. After an upgrade without the definition of `Queue`, streams must still be served.
pub(crate) fn is_watching(shared: &Shared) -> bool {
    shared
        .view()
        .watches
        .iter()
        .all(|(kind, health)| match kind {
            Kind::Queue => !health.is_interrupted(),
            _ => health.failing_for().is_none(),
        })
}

/// A new routing table costs time in proportion to the size of its stream. After a snapshot, events are collected for this many
/// times as long, so a change of hundreds of shards takes a tenth of a core in each process.
const PAUSE_FACTOR: u32 = 9;
const PAUSE_MAX: Duration = Duration::from_millis(500);
const BATCH_EVENTS_MAX: usize = 1024;

/// An event of one of the watches.
struct Watched {
    event: Event,
    /// The kind, if the event is its complete list.
    listed: Option<Kind>,
}

/// Watches all kinds until the future is dropped. Their events share one queue, so none overtakes an earlier one.
pub(crate) async fn follow(shared: &Arc<Shared>) {
    let watches = Kind::watched_by(shared.config.role).iter().map(|&kind| {
        let all = Config::default();
        match kind {
            Kind::Stream => watch_kind(shared, kind, all, Event::Stream),
            Kind::Shard => watch_kind(shared, kind, all, Event::Shard),
            Kind::Reshard => watch_kind(shared, kind, all, Event::Reshard),
            Kind::Consumer => watch_kind(shared, kind, all, Event::Consumer),
            Kind::Queue => watch_kind(shared, kind, all, Event::Queue),
            Kind::Account => {
                let one = all.fields(&format!("metadata.name={}", account::OBJECT));
                watch_kind(shared, kind, one, Event::Account)
            }
        }
    });
    let mut merged = select_all(watches);
    let mut due = Instant::now();
    while let Some(Watched { event, mut listed }) = merged.next().await {
        let mut events = vec![event];
        // A list does not wait: it would replace the responses to later writes.
        while listed.is_none()
            && events.len() < BATCH_EVENTS_MAX
            && Instant::now() < due
            && let Ok(Some(next)) = timeout_at(due.into(), merged.next()).await
        {
            events.push(next.event);
            listed = next.listed;
        }
        let start = Instant::now();
        shared.apply(events);
        if let Some(kind) = listed {
            shared.mark_listed(kind);
            shared.view().lacks_queues &= kind != Kind::Queue;
        }
        due = Instant::now() + (start.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
    }
}

fn watch_kind<T: Watchable>(
    shared: &Shared,
    kind: Kind,
    filter: Config,
    event: fn(Change<T>) -> Event,
) -> BoxStream<'_, Watched> {
    let api: kube::Api<DeserializeGuard<T>> = shared.api.guarded();
    let name = kind.name();
    let mut changes = ChangeBuilder::default();
    let health = WatchHealth::new(name);
    shared.view().watches.insert(kind, Arc::clone(&health));
    let watched = watch_events(api, filter, health).filter_map(move |next| {
        ready(match next {
            Ok(next) => {
                let listed = matches!(next, watcher::Event::InitDone).then_some(kind);
                changes
                    .push(name, next)
                    .map(|change| Watched { event: event(change), listed })
            }
            Err(failure) if kind == Kind::Queue && is_not_installed(&failure) => {
                if !std::mem::replace(&mut shared.view().lacks_queues, true) {
                    warn!(%failure, "queues cannot be listed, retrying: apply the CRDs and the roles of this release");
                }
                shared.mark_listed(kind);
                None
            }
            Err(_) => None,
        })
    });
    watched.boxed()
}

/// Converts the watch events of one kind to changes. If this release cannot parse an object, because a later release
/// wrote it, the last known version remains and all other objects are still updated.
struct ChangeBuilder<T> {
    listing: Vec<T>,
    unreadable: BTreeSet<String>,
}

impl<T> Default for ChangeBuilder<T> {
    fn default() -> Self {
        Self {
            listing: Vec::new(),
            unreadable: BTreeSet::new(),
        }
    }
}

impl<T: Resource<DynamicType = ()>> ChangeBuilder<T> {
    fn push(
        &mut self,
        kind: &'static str,
        event: watcher::Event<DeserializeGuard<T>>,
    ) -> Option<Change<T>> {
        match event {
            watcher::Event::Init => *self = Self::default(),
            watcher::Event::InitApply(guarded) => {
                let name = guarded.name_any();
                match parsed(kind, guarded) {
                    Some(object) => self.listing.push(object),
                    None => {
                        self.unreadable.insert(name);
                    }
                }
            }
            watcher::Event::InitDone => {
                let Self {
                    listing,
                    unreadable,
                } = std::mem::take(self);
                debug!(kind, objects = listing.len(), "listed");
                return Some(Change::Replaced {
                    objects: listing,
                    unreadable,
                });
            }
            watcher::Event::Apply(guarded) => {
                return parsed(kind, guarded).map(|object| Change::Applied(Box::new(object)));
            }
            watcher::Event::Delete(guarded) => return Some(deleted(guarded)),
        }
        None
    }
}

fn parsed<T: Resource<DynamicType = ()>>(
    kind: &'static str,
    guarded: DeserializeGuard<T>,
) -> Option<T> {
    let name = guarded.name_any();
    match guarded.0 {
        Ok(object) => Some(compact(object)),
        Err(unreadable) => {
            warn!(kind, name, %unreadable, "ignored a custom resource that this release cannot parse");
            None
        }
    }
}

/// The name and the UID are sufficient for a deletion.
fn deleted<T>(guarded: DeserializeGuard<T>) -> Change<T> {
    match guarded.0 {
        Ok(object) => Change::Deleted(Box::new(object)),
        Err(unreadable) => Change::DeletedUnreadable(Box::new(unreadable.metadata)),
    }
}

#[cfg(test)]
mod tests {
    use anabranch_crds::Shard;
    use serde_json::{Value, json};

    use super::*;
    use crate::objects::Objects;

    fn shard(name: &str, phase: &str) -> DeserializeGuard<Shard> {
        let object: Value = json!({
            "apiVersion": "anabranch.dev/v1alpha1",
            "kind": "Shard",
            "metadata": { "name": name, "uid": name, "resourceVersion": "7" },
            "spec": {
                "stream": "a", "streamName": "a", "streamUid": "0", "shardId": "shardId-000000000000",
                "uid": "0", "created": "2023-11-14T22:13:20.000Z", "epoch": 0, "parents": [],
                "pool": "shared", "hashKeyRange": { "start": "0", "end": "9" },
            },
            "status": { "phase": phase },
        });
        serde_json::from_value(object).expect("a guarded object")
    }

    #[test]
    fn an_unreadable_object_keeps_its_last_version_and_does_not_affect_others() {
        let mut changes = ChangeBuilder::default();
        let mut objects = Objects::default();
        let events = [
            watcher::Event::Init,
            watcher::Event::InitApply(shard("a-0", "Open")),
            watcher::Event::InitApply(shard("a-1", "Open")),
            watcher::Event::InitDone,
            watcher::Event::Apply(shard("a-0", "FromLaterRelease")),
            // The watch reconnects and lists all objects again.
            watcher::Event::Init,
            watcher::Event::InitApply(shard("a-0", "FromLaterRelease")),
            watcher::Event::InitApply(shard("a-1", "Open")),
            watcher::Event::InitApply(shard("a-2", "FromLaterRelease")),
            watcher::Event::InitDone,
        ];
        for event in events {
            if let Some(change) = changes.push("Shard", event) {
                objects.apply(Event::Shard(change));
            }
        }
        let names = |objects: &Objects| -> Vec<_> {
            objects.shards_of("a").map(ResourceExt::name_any).collect()
        };
        assert_eq!(names(&objects), ["a-0", "a-1"]);
        let deletion = watcher::Event::Delete(shard("a-0", "FromLaterRelease"));
        let deletion = changes.push("Shard", deletion).expect("a change");
        assert_eq!(objects.apply(Event::Shard(deletion)).len(), 1);
        assert_eq!(names(&objects), ["a-1"]);
    }
}
