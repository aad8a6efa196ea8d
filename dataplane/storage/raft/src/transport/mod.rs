//! Connects this process to the others that hold replicas of its shards: one connection to each, and which of them
//! are alive.
//!
//! Detects dead pods for all their shards at once. So a thousand idle groups cost one small message per pod and
//! interval instead of a thousand heartbeats. A living pod also reports the shards that it cannot lead, because their
//! logs are unreadable.
//!
//! **Invariant:** a pod is declared dead only because it is silent. This never decides who leads: votes do.

mod health;
mod link;
pub(crate) mod messages;
pub(crate) mod receive;
mod service;

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use anabranch_domain::{PodName, ReplicaId, ShardUid, Timestamp};
use anabranch_net::{Connector, Tcp};
use anabranch_process::abort_on_panic;
pub(crate) use link::{Link, PeerError};
pub(crate) use messages::request;
use parking_lot::Mutex;
pub use service::{Directory, RaftServer};
use tokio::time::{Instant, sleep, timeout};

use crate::proto as pb;
use crate::proto::request::Call;
use crate::proto::response::Answer;
use crate::transport::health::Health;

/// Between the answer to a ping and the next ping.
const PING_INTERVAL: Duration = Duration::from_millis(250);
/// How long the other processes may take to confirm that this one shuts down.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(250);
/// A pod that is silent for this long counts as dead. Four ping intervals, and longer than a busy disk blocks a
/// process.
pub(crate) const SILENCE_MAX: Duration = Duration::from_millis(1_200);

/// How many unreadable logs a process reports. Bounds the size of a ping.
const UNREADABLE_LOGS_MAX: usize = 256;

/// Returns the URL of a pod; `None` while it is unknown.
pub type Locate = Box<dyn Fn(&PodName) -> Option<String> + Send + Sync>;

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
    connector: Arc<dyn Connector>,
    others: Mutex<HashMap<PodName, Arc<Peer>>>,
    this: Weak<Self>,
}

struct Peer {
    link: Arc<Link>,
    health: Mutex<Health>,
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
        Arc::new_cyclic(|this| Self {
            pod,
            node,
            incarnation,
            is_leaving: AtomicBool::new(false),
            unreadable: Mutex::default(),
            system_clock: OnceLock::new(),
            locate,
            connector,
            others: Mutex::default(),
            this: this.clone(),
        })
    }

    /// The Raft node ID of this process, derived from the identity of its disk.
    pub fn node(&self) -> u64 {
        self.node
    }

    pub fn pod(&self) -> &PodName {
        &self.pod
    }

    /// Starts to monitor `pod`.
    pub fn watch(&self, pod: &PodName) {
        self.peer(pod);
    }

    fn peer(&self, pod: &PodName) -> Arc<Peer> {
        let mut peers = self.others.lock();
        if let Some(peer) = peers.get(pod) {
            return peer.clone();
        }
        let link = Arc::new(Link::new(pod.clone(), self.this.clone()));
        let peer = Arc::new(Peer {
            link,
            health: Mutex::new(Health::unknown(Instant::now())),
        });
        peers.insert(pod.clone(), peer.clone());
        if pod != &self.pod {
            let pinging = ping_loop(self.this.clone(), pod.clone(), Arc::downgrade(&peer));
            tokio::spawn(abort_on_panic("ping of a pod", pinging));
        }
        peer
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
        let peers = self.others.lock();
        let known = peers.iter().filter_map(|(pod, peer)| {
            let health = peer.health.lock();
            Some(ReplicaId {
                node: health.node()?,
                pod: pod.clone(),
            })
        });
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

    fn url(&self, pod: &PodName) -> Option<String> {
        (self.locate)(pod)
    }

    /// Whether `pod` is alive, is not shutting down and has the disk `node`.
    pub fn is_alive(&self, pod: &PodName, node: u64) -> bool {
        if pod == &self.pod {
            return node == self.node;
        }
        let peer = self.peer(pod);
        let health = peer.health.lock();
        health.is_alive(node, Instant::now())
    }

    /// Whether `pod` has responded to this process recently. The first call starts to monitor it.
    pub fn is_answering(&self, pod: &PodName) -> bool {
        if pod == &self.pod {
            return true;
        }
        let peer = self.peer(pod);
        let health = peer.health.lock();
        health.is_answering(Instant::now())
    }

    /// Like [`is_alive`](Self::is_alive), and the pod can read its log of `shard`.
    pub fn may_lead(&self, pod: &PodName, node: u64, shard: ShardUid) -> bool {
        if !self.is_alive(pod, node) {
            return false;
        }
        if pod == &self.pod {
            return !self.unreadable.lock().contains(&shard);
        }
        let peer = self.peer(pod);
        let health = peer.health.lock();
        !health.cannot_read(shard)
    }

    fn knows_cold_ranges(&self, pod: &PodName) -> bool {
        let peer = self.peer(pod);
        let health = peer.health.lock();
        health.knows_cold_ranges()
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

    fn record_message(&self, pod: &PodName, status: Option<pb::PodStatus>) {
        let peer = self.peer(pod);
        let mut health = peer.health.lock();
        health.record_message(status, Instant::now());
    }

    fn record_answer(&self, pod: &PodName) {
        let peer = self.peer(pod);
        let mut health = peer.health.lock();
        health.record_answer(Instant::now());
    }

    /// The status of this process.
    fn status(&self) -> pb::PodStatus {
        let unreadable = self.unreadable.lock();

        pb::PodStatus {
            unreadable: unreadable
                .iter()
                .map(|shard| shard.to_bytes().to_vec().into())
                .collect(),
            node: self.node,
            incarnation: self.incarnation,
            is_leaving: self.is_leaving.load(Ordering::Acquire),
            system_time_ms: self.system_clock.get().map(|now| now().as_millis()),
            knows_cold_ranges: true,
        }
    }

    fn ping(&self) -> pb::Request {
        pb::Request {
            call: Some(Call::Ping(pb::Ping {
                pod: self.pod.as_str().to_owned(),
                status: Some(self.status()),
            })),
            ..pb::Request::default()
        }
    }

    /// Tells the other processes that this one shuts down. They take over its leaderships at once.
    pub async fn leave(&self) {
        self.is_leaving.store(true, Ordering::Release);
        let peers: Vec<_> = self.others.lock().values().cloned().collect();
        let pings = peers.iter().map(|peer| peer.link.call(self.ping()));
        // A process that misses the message detects the silence later.
        let _ = timeout(LEAVE_TIMEOUT, futures_util::future::join_all(pings)).await;
    }

    /// Whether this process is shutting down.
    pub fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Acquire)
    }
}

/// Pings `pod` until `peers` or `peer` is dropped.
async fn ping_loop(peers: Weak<Peers>, pod: PodName, peer: Weak<Peer>) {
    loop {
        let (Some(all), Some(peer)) = (peers.upgrade(), peer.upgrade()) else {
            return;
        };
        let request = all.ping();
        let link = peer.link.clone();
        drop((all, peer));
        let answer = timeout(SILENCE_MAX, link.call(request)).await;
        if let (Ok(Ok(Answer::Pong(status))), Some(all)) = (answer, peers.upgrade()) {
            all.record_message(&pod, Some(status));
        }
        sleep(PING_INTERVAL).await;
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
