//! The catalog of a gateway: the stored catalog, with the splits and merges that are already complete in the logs.
//!
//! If the stored catalog does not know the children of a closed shard, a *scan* lists the logs of all pods to find them.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Change, Handover, Snapshot, Stream, StreamStatus};
use anabranch_domain::{ShardId, StreamName, StreamUid, Timestamp};
use anabranch_shard_api::ShardLogs;
use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout};
use tracing::debug;

use super::completion::Completion;
use super::discovery::{Listing, PodLogs};
use super::overlay::{Completed, Overlay};
use crate::{Catalog, CatalogError, StatusSource};

/// How often the parents of running operations are checked. A request that meets a closed one does not wait for this.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after an attempt that did not complete its handover. Every waiting put asks for the next one.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Long enough to give up on a pod that does not respond, and to wait for an election.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(4);
/// The shortest time between two scans. Each one lists all logs of all pods.
const SCAN_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The time between the scans that no request asks for, while the stored catalog may be outdated.
const OUTAGE_SCAN_INTERVAL: Duration = Duration::from_secs(10);
/// How long a silent pod, or a child without a majority, can delay the next scan.
const SCAN_TIMEOUT: Duration = Duration::from_secs(3);

/// Shows a split or merge as finished as soon as its logs allow that. [`Self::run`] must run.
pub struct HandoverCatalog {
    stored: Arc<dyn Catalog>,
    status: Arc<dyn StatusSource>,
    logs: Arc<dyn ShardLogs>,
    pods: Arc<dyn PodLogs>,
    overlay: ArcSwap<Overlay>,
    /// Held while the overlay is replaced, so that an older one never replaces a newer one.
    update_lock: Mutex<()>,
    version: watch::Sender<u64>,
    /// The shards that requests have found closed since [`Self::run`] last looked.
    noted: Mutex<BTreeMap<StreamName, BTreeSet<ShardId>>>,
    has_notes: Notify,
    /// Locked during a scan.
    last_scan: tokio::sync::Mutex<Option<Scan>>,
}

/// One listing of the logs of all pods.
struct Scan {
    began: Instant,
    listing: Arc<Listing>,
}

/// What [`HandoverCatalog::run`] does in the background.
enum Work {
    Attempt(Handover),
    Scan,
}

/// Equal for work that must not run twice at a time.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum WorkId {
    Attempt { stream: StreamUid, epoch: u64 },
    Scan,
}

impl Work {
    const fn id(&self) -> WorkId {
        match self {
            Self::Attempt(handover) => WorkId::Attempt {
                stream: handover.stream_uid,
                epoch: handover.epoch,
            },
            Self::Scan => WorkId::Scan,
        }
    }
}

impl HandoverCatalog {
    pub fn new(
        stored: Arc<dyn Catalog>,
        status: Arc<dyn StatusSource>,
        logs: Arc<dyn ShardLogs>,
        pods: Arc<dyn PodLogs>,
    ) -> Arc<Self> {
        let snapshot = stored.snapshot();
        Arc::new(Self {
            version: watch::Sender::new(snapshot.version),
            overlay: ArcSwap::from_pointee(Overlay::new(snapshot, Vec::new())),
            stored,
            status,
            logs,
            pods,
            update_lock: Mutex::default(),
            noted: Mutex::default(),
            has_notes: Notify::new(),
            last_scan: tokio::sync::Mutex::default(),
        })
    }

    /// Completes handovers and notifies the subscribers, until the future is dropped.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut versions = self.stored.subscribe();
            versions.mark_changed();
            let mut polls = interval(POLL_INTERVAL);
            polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut outage_polls = interval(OUTAGE_SCAN_INTERVAL);
            outage_polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut running = FuturesUnordered::new();
            let mut busy = HashSet::new();
            loop {
                let due = tokio::select! {
                    Ok(()) = versions.changed() => {
                        self.publish(None);
                        continue;
                    }
                    Some(id) = running.next() => {
                        busy.remove(&id);
                        continue;
                    }
                    () = self.has_notes.notified() => self.work_for_notes(),
                    _ = polls.tick() => self.work_for_reshards(),
                    _ = outage_polls.tick() => self.work_for_outage(),
                };
                let new = due.into_iter().filter(|work| busy.insert(work.id()));
                running.extend(new.map(|work| self.perform(work)));
            }
        })
    }

    fn work_for_reshards(&self) -> Vec<Work> {
        let snapshot = self.snapshot();
        snapshot
            .streams
            .values()
            .filter(|stream| stream.status == StreamStatus::Updating)
            .flat_map(|stream| Handover::running(stream))
            .map(Work::Attempt)
            .collect()
    }

    fn work_for_outage(&self) -> Vec<Work> {
        let is_needed = !self.stored.is_current() && !self.snapshot().streams.is_empty();
        Vec::from_iter(is_needed.then_some(Work::Scan))
    }

    fn work_for_notes(&self) -> Vec<Work> {
        let noted = std::mem::take(&mut *self.noted.lock());
        let snapshot = self.snapshot();
        let mut due = Vec::new();
        for (name, mut closed) in noted {
            let Some(stream) = snapshot.streams.get(&name) else {
                continue;
            };
            for handover in Handover::running(stream) {
                let noted_before = closed.len();
                closed.retain(|id| handover.parents.iter().all(|parent| parent.id != *id));
                if closed.len() < noted_before {
                    due.push(Work::Attempt(handover));
                }
            }
            if closed.iter().any(|id| lacks_children(stream, *id)) {
                due.push(Work::Scan);
            }
        }
        due
    }

    async fn perform(&self, work: Work) -> WorkId {
        let id = work.id();
        match work {
            Work::Scan => drop(self.scan().await),
            Work::Attempt(handover) => {
                if !self.attempt(handover).await {
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
        id
    }

    /// Returns whether the handover is complete.
    async fn attempt(&self, handover: Handover) -> bool {
        let completion = Completion {
            logs: &*self.logs,
            handover: &handover,
        };
        let stream = &handover.stream;
        let epoch = handover.epoch;
        match timeout(ATTEMPT_TIMEOUT, completion.run()).await {
            Ok(Ok(Some(last_arrival))) => {
                debug!(%stream, epoch, "handover completed");
                self.publish(Some(Completed {
                    handover: Arc::new(handover),
                    last_arrival,
                }));
                return true;
            }
            Ok(Ok(None)) => {}
            Ok(Err(failure)) => debug!(%stream, epoch, %failure, "handover failed, retrying"),
            Err(_) => debug!(%stream, epoch, "handover timed out, retrying"),
        }
        false
    }

    /// Completes the handovers that the pods show, and returns their logs. Concurrent callers share a scan that begins
    /// after their calls.
    async fn scan(&self) -> Arc<Listing> {
        let asked_at = Instant::now();
        let mut last = self.last_scan.lock().await;
        match &*last {
            Some(scan) if scan.began > asked_at => return Arc::clone(&scan.listing),
            Some(scan) => sleep_until(scan.began + SCAN_INTERVAL_MIN).await,
            None => {}
        }
        let began = Instant::now();
        let mut listing = Listing::default();
        // The next scan continues what takes longer.
        let _ = timeout(SCAN_TIMEOUT, self.follow_logs(&mut listing)).await;
        let listing = Arc::new(listing);
        *last = Some(Scan {
            began,
            listing: Arc::clone(&listing),
        });
        listing
    }

    /// Attempts each handover once, as soon as the answers show it. Its children may be the parents of the next one.
    async fn follow_logs(&self, listing: &mut Listing) {
        let mut answers: FuturesUnordered<_> = self.pods.list().into_iter().collect();
        let mut attempts = FuturesUnordered::new();
        let mut tried = HashSet::new();
        loop {
            tokio::select! {
                Some(logs) = answers.next() => listing.add(logs),
                Some(()) = attempts.next() => {}
                else => return,
            }
            let snapshot = self.snapshot();
            for handover in listing.handovers(&snapshot) {
                let parents: Vec<_> = handover.parents.iter().map(|it| it.uid).collect();
                if tried.insert(parents) && self.may_complete(&snapshot, &handover) {
                    attempts.push(self.attempt_discovered(handover));
                }
            }
        }
    }

    /// False if the catalog contradicts the logs, or the operator has found volumes that it does not trust.
    fn may_complete(&self, snapshot: &Snapshot, handover: &Handover) -> bool {
        let stream = &snapshot.streams[&handover.stream];
        let need = self.status.recovery_needed(stream);
        snapshot.with_handover(handover, Timestamp::EPOCH).is_some()
            && !need.is_some_and(|it| it.is_stopped)
    }

    async fn attempt_discovered(&self, handover: Handover) {
        let completion = Completion {
            logs: &*self.logs,
            handover: &handover,
        };
        // The other parent of a merge was found by its hash keys. It may have passed them on to a later shard.
        if handover.parents.len() == 1 || completion.close_parents().await.is_ok() {
            self.attempt(handover).await;
        }
    }

    fn publish(&self, completed: Option<Completed>) {
        self.version.send_replace(self.update(completed).version);
    }

    /// Returns the newest snapshot, with `completed`.
    fn update(&self, completed: Option<Completed>) -> Arc<Snapshot> {
        let _guard = self.update_lock.lock();
        let stored = self.stored.snapshot();
        let mut overlay = Overlay::clone(&self.overlay.load());
        if !Arc::ptr_eq(&overlay.stored, &stored) {
            overlay = Overlay::new(stored, overlay.completed);
        }
        if let Some(completed) = completed {
            overlay.add(completed);
        }
        let snapshot = Arc::clone(&overlay.snapshot);
        self.overlay.store(Arc::new(overlay));
        snapshot
    }
}

/// Whether only the pods can tell what replaces the closed shard `id`. The operator itself opens a child without a final creation time.
fn lacks_children(stream: &Stream, id: ShardId) -> bool {
    let is_routable = stream
        .shards
        .get(&id)
        .is_some_and(|parent| parent.status.is_routable());
    let mut known_children = stream
        .running_reshard()
        .into_iter()
        .flat_map(|reshard| &reshard.running)
        .filter(|operation| operation.parents.contains(&id))
        .flat_map(|operation| &operation.children)
        .filter_map(|child| stream.shards.get(child));
    is_routable && known_children.all(|child| child.has_final_creation_time())
}

#[warn(clippy::missing_trait_methods)]
impl Catalog for HandoverCatalog {
    fn snapshot(&self) -> Arc<Snapshot> {
        // In this order: the overlay forgets a handover only when the stored catalog has it.
        let overlay = self.overlay.load();
        let stored = self.stored.snapshot();
        if overlay.completed.is_empty() {
            stored
        } else if Arc::ptr_eq(&overlay.stored, &stored) {
            Arc::clone(&overlay.snapshot)
        } else {
            self.update(None)
        }
    }

    fn commit(&self, change: Change) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
        self.stored.commit(change)
    }

    fn subscribe(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    fn note_closed(&self, stream: &Stream, shard: ShardId) {
        let mut noted = self.noted.lock();
        noted.entry(stream.name.clone()).or_default().insert(shard);
        self.has_notes.notify_one();
    }

    fn find_new_shards<'a>(&'a self, stream: &'a Stream) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let listing = self.scan().await;
            let snapshot = self.snapshot();
            let newest = snapshot.still_serving(stream);
            newest.is_none_or(|it| listing.confirms_open_shards(it))
        })
    }

    fn catch_up<'a>(&'a self, stream: &'a StreamName) -> BoxFuture<'a, bool> {
        self.stored.catch_up(stream)
    }

    fn is_current(&self) -> bool {
        self.stored.is_current()
    }

    fn opened_at(&self) -> Option<Timestamp> {
        self.stored.opened_at()
    }

    fn holds_back_reshard(&self, stream: &StreamName) -> bool {
        self.stored.holds_back_reshard(stream)
    }
}
