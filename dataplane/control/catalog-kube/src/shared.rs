//! The state that the watch, the readers and the writers of one process share: the objects, and the snapshot that follows
//! from them. All writes go through here, so that their responses reach the snapshot without waiting for the watch.

mod execute;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::CatalogError;
use anabranch_domain::catalog::{Change, ObjectKey, Snapshot};
use anabranch_domain::{Backoff, StreamName};
use anabranch_process::Clock;
use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tracing::{debug, warn};

use crate::client::{Api, Planned, WriteError};
use crate::config::{CatalogConfig, Role};
use crate::kind::Kind;
use crate::known_names::KnownNames;
use crate::objects::Event;
use crate::stream_update::{Difference, put_stream};
use crate::view::View;
use crate::writes::{Placements, Write, place_new_shards, writes};
use crate::{account, projection};

/// Attempts of a change whose objects other writers change at the same time.
const CONFLICTS_MAX: u32 = 8;
/// The pauses between these attempts add up to more than the time for which the watch collects events.
const CONFLICT_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(10), Duration::from_millis(250));

/// The [writes of a change](crate::writes::ChangeWrites), with the object versions on which it was validated.
struct Attempt {
    deciding: Planned,
    follow_ups: Vec<Write>,
}

pub(crate) struct Shared {
    pub api: Api,
    pub config: CatalogConfig,
    pub clock: Arc<dyn Clock>,
    view: Mutex<View>,
    pub newest: ArcSwap<Snapshot>,
    pub version: watch::Sender<u64>,
    /// Like `version`, but silent if only replicas or reports have changed.
    pub contents: watch::Sender<()>,
    /// Whether the snapshot is usable: all kinds were listed, or the state cache was loaded.
    pub synced: watch::Sender<bool>,
    /// Held from the validation of a change to its last write.
    pub write_lock: tokio::sync::Mutex<()>,
}

impl Shared {
    /// Starts with no objects. `snapshot` has only the account and the limits.
    pub(crate) fn new(
        client: kube::Client,
        config: CatalogConfig,
        clock: Arc<dyn Clock>,
        snapshot: Snapshot,
    ) -> Self {
        let view = View {
            unlisted: Kind::watched_by(config.role).iter().copied().collect(),
            ..View::default()
        };
        Self {
            api: Api::new(client, &config.namespace),
            config,
            clock,
            view: Mutex::new(view),
            version: watch::Sender::new(snapshot.version),
            newest: ArcSwap::from_pointee(snapshot),
            contents: watch::Sender::new(()),
            synced: watch::Sender::new(false),
            write_lock: tokio::sync::Mutex::new(()),
        }
    }

    /// Locks the objects. The guard must not be held across a request to the API server.
    pub(crate) fn view(&self) -> MutexGuard<'_, View> {
        self.view.lock()
    }

    /// Applies events in order, and publishes one snapshot with their effects.
    pub(crate) fn apply(&self, events: impl IntoIterator<Item = Event>) {
        let mut view = self.view();
        let mut touched = BTreeSet::new();
        let mut has_new_voters = false;
        for event in events {
            let is_account = matches!(event, Event::Account(_));
            has_new_voters |= view.objects.changes_voters(&event);
            touched.append(&mut view.apply(event));
            if is_account {
                self.publish_account(&view);
            }
        }
        let mut names = BTreeSet::new();
        for object in &touched {
            names.extend(view.index(object));
        }
        self.publish(&mut view, &names);
        // The snapshot does not have the voters, but the next step of a move waits for them.
        if has_new_voters && self.config.role == Role::Operator {
            self.version.send_modify(|_| {});
        }
    }

    /// Marks a kind as listed. After the last kind, publishes the first complete snapshot.
    pub(crate) fn mark_listed(&self, kind: Kind) {
        let mut view = self.view();
        if view.unlisted.remove(&kind) && view.unlisted.is_empty() {
            let names = view.objects_of.keys().cloned().collect();
            self.publish(&mut view, &names);
            self.synced.send_replace(true);
        }
    }

    fn publish_account(&self, view: &View) {
        let snapshot = self.newest.load();
        let account = account::of(&view.objects, &snapshot.account);
        if account != *snapshot.account {
            let next = snapshot.with_account(account);
            let version = next.version;
            self.newest.store(Arc::new(next));
            self.version.send_replace(version);
        }
    }

    /// Publishes a snapshot with the current versions of these streams. The caller holds the lock of the view, so an
    /// older snapshot never replaces a newer one.
    pub(crate) fn publish(&self, view: &mut View, names: &BTreeSet<StreamName>) {
        if names.is_empty() || !view.unlisted.is_empty() {
            return;
        }
        let mut snapshot = Snapshot::clone(&self.newest.load());
        let mut has_new_contents = false;
        for name in names {
            // Clients see a stream before it has a UID and shards. The operator has no task for it yet.
            let is_shown =
                |object: &String| self.config.role != Role::Operator || view.is_initialized(object);
            let difference = if let Some(object) = view.object_of_stream(name).filter(is_shown) {
                put_current_stream(view, &object, &mut snapshot)
            } else {
                snapshot = snapshot.without_stream(name);
                Some(Difference::Indexes)
            };
            has_new_contents |= difference.is_none_or(|it| it >= Difference::Contents);
            if difference.is_some() {
                view.inconsistent.remove(name);
            } else {
                view.inconsistent.insert(name.clone());
            }
        }
        let version = snapshot.version;
        if version != self.newest.load().version {
            self.newest.store(Arc::new(snapshot));
        }
        // Subscribers also read fields of the objects that no snapshot has.
        self.version.send_replace(version);
        if has_new_contents {
            self.contents.send_replace(());
        }
    }

    /// Commits a change, and creates its new shards with their `placements`. Runs it in a task, so that all of its writes are made
    /// even if the caller drops the future.
    pub(crate) fn commit(
        self: &Arc<Self>,
        change: Change,
        placements: Placements,
    ) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
        let shared = Arc::clone(self);
        let task = tokio::spawn(async move { shared.change(change, placements).await });
        Box::pin(async move {
            match task.await {
                Ok(outcome) => outcome,
                Err(failure) if failure.is_panic() => {
                    std::panic::resume_unwind(failure.into_panic())
                }
                Err(_) => Err(CatalogError::Unavailable(
                    "the process is stopping".to_owned(),
                )),
            }
        })
    }

    async fn change(
        &self,
        change: Change,
        placements: Placements,
    ) -> Result<Arc<Snapshot>, CatalogError> {
        let _guard = self.write_lock.lock().await;
        let mut backoff = CONFLICT_BACKOFF;
        for _ in 0..CONFLICTS_MAX {
            let Attempt {
                mut deciding,
                follow_ups,
            } = self.plan(&change)?;
            place_new_shards(&mut deciding.writes, &placements);
            match self.execute_in_stages(deciding).await {
                Ok(versions) => {
                    self.execute_follow_ups(follow_ups, versions).await;
                    return Ok(self.newest.load_full());
                }
                Err(WriteError::Conflict) => {
                    debug!("conflicting update of custom resources, retrying");
                    // The operator has read the conflicting objects again.
                    if self.config.role != Role::Operator {
                        tokio::time::sleep(backoff.next_delay()).await;
                    }
                }
                Err(WriteError::Failed(failure)) => return Err(failure),
            }
        }
        let text = format!("{CONFLICTS_MAX} conflicting updates of the custom resources in a row");
        Err(CatalogError::Unavailable(text))
    }

    /// Validates the change and returns its writes. Each deciding write carries the object version of the same view, so the API
    /// server refuses it if the object has changed since.
    fn plan(&self, change: &Change) -> Result<Attempt, CatalogError> {
        let view = self.view();
        let before = self.newest.load();
        let (after, touched) = before.apply(change, self.clock.now())?;
        view.check_queue_change(change)?;
        let role = self.config.role;
        let mut streams = touched.iter().filter_map(ObjectKey::stream);
        // The operator validates the changes of a gateway again. Nothing validates the changes of the operator.
        if let Some(inconsistent) = streams.find(|name| view.inconsistent.contains(*name))
            && role == Role::Operator
            // An interrupted attempt has deleted some of the shards.
            && !matches!(change, Change::StreamDeleted(_))
        {
            let text =
                format!("custom resources of stream {inconsistent} are inconsistent; retrying");
            return Err(CatalogError::Unavailable(text));
        }
        let names = KnownNames::of(&view, &self.config);
        let planned = writes(
            &before,
            &after,
            &touched,
            role,
            &names,
            &self.config.new_streams,
        );
        Ok(Attempt {
            deciding: Planned::on(&view.objects, planned.deciding),
            follow_ups: planned.follow_ups,
        })
    }
}

/// Puts the stream of `object` into `snapshot`, as its objects now describe it. `None` if they are invalid or inconsistent.
fn put_current_stream(view: &View, object: &str, snapshot: &mut Snapshot) -> Option<Difference> {
    let stream = match projection::stream(&view.objects, object) {
        Ok(stream) => stream,
        Err(invalid) => {
            warn!(%invalid, "invalid custom resource, using its previous version");
            return None;
        }
    };
    match put_stream(snapshot, stream) {
        Ok(difference) => Some(difference),
        // Expected between two writes of a stream's creation. The next event resolves it.
        Err(broken) => {
            debug!(object, %broken, "inconsistent custom resources, using their previous version");
            None
        }
    }
}
