//! Connects this process to the others that hold replicas of its shards: one connection to each, and which of them
//! work.
//!
//! A pod works while requests get answers in both directions and its disk completes writes. This is judged for all its shards
//! at once, so a thousand idle groups cost one small message per pod and interval instead of a thousand heartbeats. A pod also
//! reports the shards that it cannot lead, because their logs are unreadable.
//!
//! A pod is pinged only while something here asks about it, so idle pods cost in proportion to the shards that they share.
//!
//! **Invariant:** this judgement only starts and prevents elections. It never decides who leads: votes do.

pub(crate) mod disk;
mod health;
mod link;
mod ping;

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, OnceLock, Weak};
use std::time::Duration;

use anabranch_domain::{PodName, ReplicaId, ShardUid, Timestamp};
use anabranch_net::{Connector, Tcp, grpc};
use anabranch_process::abort_on_panic;
use anabranch_store::Store;
use bytes::Bytes;
pub(crate) use link::{Link, PeerError};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::peers::disk::DiskWatch;
use crate::peers::health::Health;
use crate::peers::link::Purpose;
use crate::peers::ping::Pinger;
use crate::values::proto as pb;
use crate::values::proto::request::Call;

/// How long another replica may take to answer. Its disk may hang while its connection lives.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The unit in which waits for peers and for the disk are counted. A tick that comes late still counts only once.
const TICK: Duration = Duration::from_millis(100);
/// A pod about which nothing has asked for this long is no longer pinged.
const UNASKED_MAX: Duration = Duration::from_secs(30);
/// How long the other processes may take to confirm that this one shuts down.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(250);
/// Bounds how far one slow link extends the timeouts of all groups.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);
/// Larger than a jumbo frame, so that it fills a packet on every network.
static PADDING: LazyLock<Bytes> = LazyLock::new(|| grpc::padding(9 << 10));

/// How many unreadable logs a process reports. Bounds the size of a ping.
const UNREADABLE_LOGS_MAX: usize = 256;

/// Returns the URL of a pod; `None` while it is unknown.
pub type Locate = Box<dyn Fn(&PodName) -> Option<String> + Send + Sync>;

type IsInOtherZone = Box<dyn Fn(&PodName) -> bool + Send + Sync>;

/// This process and the others that it exchanges Raft messages with.
pub struct Peers {
    pod: PodName,
    node: u64,
    incarnation: u64,
    is_leaving: AtomicBool,
    /// Shards whose log this process cannot read.
    unreadable: Mutex<BTreeSet<ShardUid>>,
    /// Reads the system clock. Pings carry its time, so that peers can detect clock skew.
    system_clock: OnceLock<fn() -> Timestamp>,
    locate: Locate,
    zones: OnceLock<IsInOtherZone>,
    connector: Arc<dyn Connector>,
    /// The pods that this process pings.
    others: Mutex<HashMap<PodName, Arc<Peer>>>,
    /// The node ids of the pods that have pinged this process.
    callers: Mutex<HashMap<PodName, u64>>,
    /// The longest round trip to a pod that answers, as of the last tick.
    round_trip: Mutex<Duration>,
    disk: Arc<DiskWatch>,
    this: Weak<Self>,
}

/// All that elections use of a pod. While it stays equal, the pod is no reason for one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodView {
    node: Option<u64>,
    is_working: bool,
    is_overdue: bool,
    unreadable: Vec<Bytes>,
}

#[derive(Clone, Copy)]
enum PingSize {
    Small,
    Full,
}

struct Peer {
    link: Arc<Link>,
    health: Mutex<Health>,
    wants_full_ping: AtomicBool,
    /// The ticks since something last asked about the pod.
    unasked_ticks: AtomicU32,
}

impl Peers {
    /// This process runs in `pod` and has the disk `node`. `incarnation` is a random number for each start.
    pub fn new(pod: PodName, node: u64, incarnation: u64, locate: Locate) -> Arc<Self> {
        Self::over(Arc::new(Tcp), pod, node, incarnation, locate)
    }

    /// Like [`new`](Self::new), with another network than TCP.
    pub fn over(
        connector: Arc<dyn Connector>,
        pod: PodName,
        node: u64,
        incarnation: u64,
        locate: Locate,
    ) -> Arc<Self> {
        let peers = Arc::new_cyclic(|this| Self {
            pod,
            node,
            incarnation,
            is_leaving: AtomicBool::new(false),
            unreadable: Mutex::default(),
            system_clock: OnceLock::new(),
            locate,
            zones: OnceLock::new(),
            connector,
            others: Mutex::default(),
            callers: Mutex::default(),
            round_trip: Mutex::default(),
            disk: Arc::default(),
            this: this.clone(),
        });
        let ticking = tick_loop(Arc::downgrade(&peers));
        tokio::spawn(abort_on_panic("watch of the peers", ticking));
        peers
    }

    /// Names the store that gets a test write when the groups wait for long.
    pub fn watch_disk(&self, store: &Arc<dyn Store>) {
        self.disk.set_store(store);
    }

    pub(crate) fn disk(&self) -> &Arc<DiskWatch> {
        &self.disk
    }

    /// Whether this pod's disk has completed no write for seconds, although work waits.
    pub fn is_disk_stalled(&self) -> bool {
        self.disk.is_stalled()
    }

    pub(crate) fn round_trip(&self) -> Duration {
        *self.round_trip.lock()
    }

    fn tick(&self) {
        let mut round_trip = Duration::ZERO;
        let mut disk_waits = Vec::new();
        let mut others = self.others.lock();
        others.retain(|_, peer| {
            TICK * peer.unasked_ticks.fetch_add(1, Ordering::Relaxed) < UNASKED_MAX
        });
        for (pod, peer) in &*others {
            let mut health = peer.health.lock();
            let was_answering = health.is_answering();
            health.tick();
            if health.is_answering() {
                round_trip = round_trip.max(health.round_trip);
                disk_waits.extend(health.longest_disk_wait());
            } else if was_answering {
                tracing::info!(%pod, "peer stopped answering");
            }
        }
        drop(others);
        *self.round_trip.lock() = round_trip.min(ROUND_TRIP_MAX);
        self.disk.tick(&mut disk_waits);
    }

    /// The Raft node ID of this process, derived from the identity of its disk.
    pub fn node(&self) -> u64 {
        self.node
    }

    pub fn pod(&self) -> &PodName {
        &self.pod
    }

    /// Starts to monitor `pod`, or goes on with that for half a minute.
    pub fn watch(&self, pod: &PodName) {
        self.peer(pod);
    }

    fn peer(&self, pod: &PodName) -> Arc<Peer> {
        let mut peers = self.others.lock();
        if let Some(peer) = peers.get(pod) {
            peer.unasked_ticks.store(0, Ordering::Relaxed);
            return peer.clone();
        }
        let link = Arc::new(Link::new(pod.clone(), self.this.clone(), Purpose::Raft));
        let peer = Arc::new(Peer {
            link,
            health: Mutex::new(Health::unknown(Instant::now())),
            wants_full_ping: AtomicBool::new(false),
            unasked_ticks: AtomicU32::new(0),
        });
        peers.insert(pod.clone(), peer.clone());
        if pod != &self.pod {
            let pinger = Pinger {
                peers: self.this.clone(),
                pod: pod.clone(),
                peer: peer.clone(),
            };
            tokio::spawn(abort_on_panic("ping of a pod", pinger.run()));
        }
        peer
    }

    /// Unlike [`Self::peer`], this neither starts nor prolongs the pings. The pings themselves must use it, or they would never end.
    fn watched(&self, pod: &PodName) -> Option<Arc<Peer>> {
        self.others.lock().get(pod).cloned()
    }

    /// The connection to `pod`.
    pub fn link(&self, pod: &PodName) -> Arc<Link> {
        self.peer(pod).link.clone()
    }

    fn connector(&self) -> Arc<dyn Connector> {
        self.connector.clone()
    }

    /// The node ids and pods of all processes that have reported their status.
    pub fn known(&self) -> Vec<ReplicaId> {
        let mut nodes = self.callers.lock().clone();
        for (pod, peer) in &*self.others.lock() {
            nodes.extend(peer.health.lock().node().map(|node| (pod.clone(), node)));
        }
        let known = nodes.into_iter().map(|(pod, node)| ReplicaId { node, pod });
        known.collect()
    }

    /// From now on, pings carry the time of `system_clock`.
    pub fn report_time(&self, system_clock: fn() -> Timestamp) {
        let _ = self.system_clock.set(system_clock);
    }

    /// The system clocks of the other living pods. `None` for one that has not told its time.
    pub fn system_times(&self) -> Vec<Option<Timestamp>> {
        let peers = self.others.lock();
        let now = Instant::now();
        let others = peers.iter().filter(|(pod, _)| **pod != self.pod);
        let times = others.filter_map(|(_, peer)| {
            let health = peer.health.lock();
            health.is_reporting(now).then(|| health.system_time(now))
        });
        times.collect()
    }

    /// From now on, the messages to pods in other zones are compressed and counted.
    pub fn set_zones(&self, is_in_other_zone: impl Fn(&PodName) -> bool + Send + Sync + 'static) {
        let _ = self.zones.set(Box::new(is_in_other_zone));
    }

    fn is_in_other_zone(&self, pod: &PodName) -> bool {
        self.zones.get().is_some_and(|is_other| is_other(pod))
    }

    fn url(&self, pod: &PodName) -> Option<String> {
        (self.locate)(pod)
    }

    /// Gives the next ping to `pod` full size. A pod that only leads gets no other large message from its followers.
    pub fn test_link(&self, pod: &PodName) {
        if let Some(peer) = self.others.lock().get(pod) {
            peer.wants_full_ping.store(true, Ordering::Relaxed);
        }
    }

    /// The first call starts to monitor `pod`.
    fn look<T>(&self, pod: &PodName, look: impl FnOnce(&Health) -> T) -> T {
        look(&self.peer(pod).health.lock())
    }

    /// Whether work completes with `pod`, and it has the disk `node`.
    pub(crate) fn is_working(&self, pod: &PodName, node: u64) -> bool {
        if pod == &self.pod {
            return node == self.node && !self.disk.gives_way();
        }
        self.look(pod, |health| health.is_working(node))
    }

    /// Whether another pod has worked for long enough to be given a leadership.
    pub(crate) fn is_proven(&self, pod: &PodName, node: u64) -> bool {
        self.look(pod, |health| health.is_proven(node))
    }

    /// Whether `pod` has responded to this process recently. The first call starts to monitor it.
    pub fn is_answering(&self, pod: &PodName) -> bool {
        pod == &self.pod || self.look(pod, Health::is_answering)
    }

    /// Whether requests to `pod` have had no answer for too long. False while the first answer may still come.
    pub(crate) fn is_overdue(&self, pod: &PodName) -> bool {
        pod != &self.pod && self.look(pod, Health::is_overdue)
    }

    /// Like [`is_working`](Self::is_working), and the pod can read its log of `shard`.
    pub(crate) fn may_lead(&self, pod: &PodName, node: u64, shard: ShardUid) -> bool {
        if pod == &self.pod {
            return self.is_working(pod, node) && !self.unreadable.lock().contains(&shard);
        }
        self.look(pod, |health| {
            health.is_working(node) && !health.cannot_read(shard)
        })
    }

    /// Starts to monitor `pod`, which may be this one, or goes on with that for half a minute.
    pub fn view(&self, pod: &PodName) -> PodView {
        if pod == &self.pod {
            return PodView {
                node: Some(self.node),
                is_working: !self.disk.gives_way(),
                is_overdue: false,
                unreadable: self.unreadable_logs(),
            };
        }
        self.look(pod, |health| PodView {
            node: health.node(),
            is_working: health.is_working(health.node().unwrap_or_default()),
            is_overdue: health.is_overdue(),
            unreadable: health.unreadable().to_vec(),
        })
    }

    fn unreadable_logs(&self) -> Vec<Bytes> {
        let encode = |shard: &ShardUid| shard.to_bytes().to_vec().into();
        self.unreadable.lock().iter().map(encode).collect()
    }

    /// Sets whether this process can read its log of `shard`. The next ping reports it.
    pub fn set_readable(&self, shard: ShardUid, is_readable: bool) {
        let mut unreadable = self.unreadable.lock();
        if is_readable {
            unreadable.remove(&shard);
        } else if unreadable.len() < UNREADABLE_LOGS_MAX {
            unreadable.insert(shard);
        }
    }

    pub(crate) fn record_message(&self, pod: &PodName, status: Option<pb::PodStatus>) {
        if let Some(status) = &status {
            self.callers.lock().insert(pod.clone(), status.node);
        }
        if let Some(peer) = self.watched(pod) {
            peer.health.lock().record_message(status, Instant::now());
        }
    }

    /// The status of this process for the pod `to`.
    fn status(&self, to: Option<&PodName>, size: PingSize) -> pb::PodStatus {
        let millis = |wait: Duration| u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let unanswered_for =
            (to.and_then(|pod| self.watched(pod))).map(|it| it.health.lock().unanswered_for());

        pb::PodStatus {
            unreadable: self.unreadable_logs(),
            node: self.node,
            incarnation: self.incarnation,
            gives_way: self.is_leaving() || self.disk.gives_way(),
            system_time_ms: self.system_clock.get().map(|now| now().as_millis()),
            knows_cold_ranges: true,
            unanswered_ms: unanswered_for.map_or(0, millis),
            longest_disk_wait_ms: millis(self.disk.longest_wait()),
            padding: match size {
                PingSize::Small => Bytes::new(),
                PingSize::Full => PADDING.clone(),
            },
        }
    }

    pub(crate) fn pong(&self, ping: &pb::Ping) -> pb::PodStatus {
        let size = match &ping.status {
            Some(status) if !status.padding.is_empty() => PingSize::Full,
            _ => PingSize::Small,
        };
        self.status(ping.pod.parse().ok().as_ref(), size)
    }

    fn ping(&self, to: &PodName, size: PingSize) -> pb::Request {
        pb::Request {
            call: Some(Call::Ping(pb::Ping {
                pod: self.pod.as_str().to_owned(),
                status: Some(self.status(Some(to), size)),
            })),
            ..pb::Request::default()
        }
    }

    /// Tells the other processes that this one shuts down. They take over its leaderships at once.
    pub async fn leave(&self) {
        self.is_leaving.store(true, Ordering::Release);
        let peers = self.others.lock().clone();
        let pings = peers
            .iter()
            .map(|(pod, peer)| peer.link.call(self.ping(pod, PingSize::Small)));
        // A process that misses the message detects the silence later.
        let _ = timeout(LEAVE_TIMEOUT, futures_util::future::join_all(pings)).await;
    }

    /// Whether this process is shutting down.
    pub fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Acquire)
    }
}

/// Runs until `peers` is dropped.
async fn tick_loop(peers: Weak<Peers>) {
    loop {
        sleep(TICK).await;
        match peers.upgrade() {
            Some(peers) => peers.tick(),
            None => return,
        }
    }
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers")
            .field("pod", &self.pod)
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pod_is_pinged_only_while_something_asks_about_it() {
        let [own, shared, former] = ["p-0", "p-1", "p-2"].map(|it| it.parse::<PodName>().unwrap());
        let peers = Peers::new(own, 7, 1, Box::new(|_| None));
        peers.watch(&former);
        let link = Arc::downgrade(&peers.link(&former));
        for _ in 0..8 {
            peers.watch(&shared);
            // That pod still asks about this one.
            let status = pb::PodStatus {
                node: 9,
                ..pb::PodStatus::default()
            };
            peers.record_message(&former, Some(status));
            peers.status(Some(&former), PingSize::Small);
            sleep(Duration::from_secs(5)).await;
        }
        assert!(peers.watched(&shared).is_some());
        assert!(peers.watched(&former).is_none() && link.upgrade().is_none());
        assert!(peers.known().iter().any(|it| it.pod == former));
    }
}
