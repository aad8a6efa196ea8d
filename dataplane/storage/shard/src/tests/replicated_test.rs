//! Tests shards with three replicas: three processes over real sockets. Each has its own runtime, which the tests can
//! kill, and a store that survives it.

use std::future::Future;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anabranch_domain::catalog::PurgeEnd;
use anabranch_domain::shard_state::AppendToken;
use anabranch_domain::{
    Bootstrap, InitialState, PodName, ReplicaId, ShardId, ShardPhase, ShardUid, Timestamp,
};
use anabranch_process::{Clock, SystemClock};
use anabranch_raft::{Peers, RaftServer};
use anabranch_shard_api::{Append, AppendError, Appended, ReadFrom};
use anabranch_store::entry::{EntryKind, Envelope, KeyRing};
use anabranch_store::keys::{LogKey, RaftItem, RaftKey};
use anabranch_store::{
    DiskMode, Family, FaultyStore, LogError, MemoryStore, Order, Store, WriteSet,
};
use bytes::Bytes;
use tokio::net::TcpSocket;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::server::TcpIncoming;

use crate::tests::handle_test::{everything, records, texts};
use crate::*;

pub(crate) const SHARD: ShardUid = ShardUid::from_bits(42);
const INITIAL_STATE: InitialState = InitialState::open(Timestamp::from_millis(1_000));
const REPLICAS: usize = 3;
/// Far longer than any step takes on a busy machine, so a timeout means a failure.
pub(crate) const TIME_LIMIT: Duration = Duration::from_mins(1);

static INCARNATION: AtomicU64 = AtomicU64::new(1);

pub(crate) struct Process {
    runtime: Runtime,
    pub registry: Arc<ShardRegistry>,
    peers: Arc<Peers>,
}

/// A cluster of three slots. Each has a store and may run a process.
pub(crate) struct Cluster {
    pub stores: Vec<Arc<dyn Store>>,
    addresses: Vec<SocketAddr>,
    /// They keep other tests from taking the port of a slot without a process.
    _reservations: Vec<TcpSocket>,
    pub processes: Vec<Option<Process>>,
    limits: ShardLimits,
    /// Replica number of the disk in each slot.
    disks: Vec<u64>,
    /// Slots with an initial member of the shard's group.
    initial_members: Vec<usize>,
    /// Initial state that a joining replica is given.
    initial_state: InitialState,
    /// Whether the processes that start from now on have asynchronous durability.
    pub has_async_durability: bool,
    /// Whether the processes that start from now on find the shard on their disks, instead of creating it.
    pub is_created: bool,
    /// The clock of the processes that start from now on.
    pub clock: ShiftedClock,
}

/// Runs this many seconds ahead of the system clock.
#[derive(Clone, Copy)]
pub(crate) struct ShiftedClock(pub i64);

impl Clock for ShiftedClock {
    fn now(&self) -> Timestamp {
        let millis = SystemClock.now().as_millis();
        Timestamp::from_millis(millis.saturating_add_signed(self.0 * 1_000))
    }
}

pub(crate) fn pod(slot: usize) -> PodName {
    format!("pool-{slot}").parse().expect("a pod's name")
}

/// Replica number for a new disk.
fn new_disk() -> u64 {
    static DISK: AtomicU64 = AtomicU64::new(100);
    DISK.fetch_add(1, Ordering::Relaxed)
}

/// It does not listen, so connections are refused, and a listener can share its port.
fn reserve_port() -> TcpSocket {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("set");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("bound");
    socket
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self::bootstrapped_with(REPLICAS, ShardLimits::default())
    }

    pub(crate) fn bootstrapped_with(initial_members: usize, limits: ShardLimits) -> Self {
        let stores = (0..REPLICAS).map(|_| Arc::new(MemoryStore::new()) as _);
        Self::on_disks(stores.collect(), initial_members, limits)
    }

    /// The first `initial_members` slots bootstrap the shard.
    pub(crate) fn on_disks(
        stores: Vec<Arc<dyn Store>>,
        initial_members: usize,
        limits: ShardLimits,
    ) -> Self {
        let reservations: Vec<_> = (0..REPLICAS).map(|_| reserve_port()).collect();
        let address = |socket: &TcpSocket| socket.local_addr().expect("bound");
        let mut cluster = Self {
            stores,
            addresses: reservations.iter().map(address).collect(),
            _reservations: reservations,
            processes: (0..REPLICAS).map(|_| None).collect(),
            limits,
            disks: (0..REPLICAS).map(|_| new_disk()).collect(),
            initial_members: (0..initial_members).collect(),
            initial_state: INITIAL_STATE,
            has_async_durability: false,
            is_created: false,
            clock: ShiftedClock(0),
        };
        for slot in 0..REPLICAS {
            cluster.start(slot);
        }
        cluster.is_created = true;
        cluster
    }

    pub(crate) fn start(&mut self, slot: usize) {
        let runtime = Runtime::new().expect("a runtime");
        let addresses = self.addresses.clone();
        let locate = Box::new(move |pod: &PodName| {
            let address = addresses[usize::try_from(pod.ordinal()).expect("small")];
            Some(format!("http://{address}"))
        });
        let incarnation = INCARNATION.fetch_add(1, Ordering::Relaxed);
        let store = self.stores[slot].clone();
        let limits = self.limits;
        let address = self.addresses[slot];
        let (initial_state, bootstrap) = if self.initial_members.contains(&slot) {
            let initial_members = self.initial_members.iter().map(|slot| self.replica(*slot));
            (
                INITIAL_STATE,
                Bootstrap::InitialMembers(initial_members.collect()),
            )
        } else {
            (self.initial_state, Bootstrap::JoinExisting)
        };
        let disk = self.disks[slot];
        let is_restart = self.is_created;
        let clock: Arc<dyn Clock> = Arc::new(self.clock);
        let async_shards = self.has_async_durability.then_some(SHARD);
        let (registry, peers) = runtime.block_on(async move {
            let peers = Peers::new(pod(slot), disk, incarnation, locate);
            let registry =
                ShardRegistry::replicated(store, limits, KeyRing::new(), clock, peers.clone());
            let registry = Arc::new(registry);
            registry.set_async_durability(async_shards.into_iter().collect());
            if is_restart {
                registry.register_stored(SHARD, initial_state, bootstrap);
            } else {
                registry.register(SHARD, initial_state, bootstrap);
            }
            let service =
                RaftServer::new(peers.clone(), registry.clone(), CancellationToken::new())
                    .add_to(Routes::default());
            let listener = loop {
                // The previous process may not have closed its socket yet.
                match tokio::net::TcpListener::bind(address).await {
                    Ok(listener) => break listener,
                    Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            };
            tokio::spawn(async move {
                let serving = tonic::transport::Server::builder()
                    .add_routes(service)
                    .serve_with_incoming(TcpIncoming::from(listener));
                serving.await.expect("served");
            });
            tokio::spawn(Elections::new(registry.clone()).lead_leaderless_shards());
            (registry, peers)
        });
        self.processes[slot] = Some(Process {
            runtime,
            registry,
            peers,
        });
    }

    pub(crate) fn replica(&self, slot: usize) -> ReplicaId {
        ReplicaId {
            node: self.disks[slot],
            pod: pod(slot),
        }
    }

    /// Replaces the disk of a stopped process with an empty one.
    pub(crate) fn lose_disk(&mut self, slot: usize) {
        self.stores[slot] = Arc::new(MemoryStore::new());
        self.disks[slot] = new_disk();
        self.initial_members
            .retain(|initial_member| *initial_member != slot);
    }

    /// Moves the shard to the replicas in `slots`. Like the operator, repeats the request to the leader until it is
    /// complete.
    pub(crate) fn change_replicas(&self, slots: &[usize]) {
        let desired: Vec<_> = slots.iter().map(|slot| self.replica(*slot)).collect();
        let begun = Instant::now();
        let mut slot = 0;
        loop {
            assert!(
                begun.elapsed() < TIME_LIMIT,
                "the replicas were not changed"
            );
            if self.processes[slot].is_none() {
                slot = (slot + 1) % REPLICAS;
                continue;
            }
            let desired = desired.clone();
            let changed = self.run(slot, |shard| async move {
                shard.change_replicas(&desired).await
            });
            match changed {
                Ok(true) => return,
                Ok(false) => {}
                Err(_) => slot = (slot + 1) % REPLICAS,
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Like the operator, repeats a transfer of the leadership until the target is reported to lead. A transfer that has succeeded
    /// has only ended the leadership, and any replica can win the election.
    pub(crate) fn hand_over(&self, mut from: usize, to: usize) {
        let target = self.disks[to];
        let begun = Instant::now();
        loop {
            let handed = self.run(from, move |shard| async move {
                shard.transfer_leadership_to(target).await
            });
            // The target may still believe in an earlier leadership of its own, so it is not asked.
            let leader = loop {
                assert!(begun.elapsed() < TIME_LIMIT, "{handed:?}");
                std::thread::sleep(Duration::from_millis(10));
                let roles =
                    |shard: Arc<ShardHandle>| async move { shard.group().leadership().roles() };
                if let Some(leader) = self.run(from, roles).leader {
                    break usize::try_from(leader.ordinal()).expect("small");
                }
            };
            if leader == to {
                return;
            }
            if self.processes[leader].is_some() {
                from = leader;
            }
        }
    }

    /// The state of each running process's group, for the message of a failure.
    fn describe(&self) -> String {
        let describe = |process: &Process| {
            let shard = process.registry.shard(SHARD, INITIAL_STATE);
            format!("\n{:?}", shard.group())
        };
        self.processes.iter().flatten().map(describe).collect()
    }

    /// Deletes the shard from one process.
    fn destroy(&self, slot: usize) -> Result<(), LogError> {
        let process = self.processes[slot].as_ref().expect("it runs");
        process.runtime.block_on(process.registry.destroy(SHARD))
    }

    /// Kills a process.
    pub(crate) fn kill(&mut self, slot: usize) {
        if let Some(process) = self.processes[slot].take() {
            drop(process.registry);
            process.runtime.shutdown_timeout(Duration::from_secs(5));
        }
    }

    /// Stops a process as on SIGTERM.
    pub(crate) fn stop(&mut self, slot: usize) {
        if let Some(process) = self.processes[slot].take() {
            let registry = process.registry;
            let peers = process.peers;
            process.runtime.block_on(async move {
                peers.leave().await;
                Elections::new(registry.clone()).transfer_leadership().await;
                registry.stop().await;
            });
            process.runtime.shutdown_timeout(Duration::from_secs(5));
        }
    }

    pub(crate) fn run<T, F>(&self, slot: usize, work: impl FnOnce(Arc<ShardHandle>) -> F) -> T
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let process = self.processes[slot].as_ref().expect("it runs");
        let done = self.begin(slot, work);
        process.runtime.block_on(done).expect("no panic")
    }

    /// Like [`Self::run`], but does not wait for the result.
    pub(crate) fn begin<T, F>(
        &self,
        slot: usize,
        work: impl FnOnce(Arc<ShardHandle>) -> F,
    ) -> JoinHandle<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let process = self.processes[slot].as_ref().expect("it runs");
        let shard = process.registry.shard(SHARD, INITIAL_STATE);
        process.runtime.spawn(work(shard))
    }

    pub(crate) fn try_append(&self, slot: usize, append: Append) -> Result<Appended, AppendError> {
        self.run(slot, |shard| async move { shard.append(append).await })
    }

    /// Appends like a gateway: to the named leader or else to the next replica, and retries with the same token.
    pub(crate) fn append(&self, text: &str) -> (u64, String) {
        static TOKEN: AtomicU64 = AtomicU64::new(1);
        let token = AppendToken::from_bits(u128::from(TOKEN.fetch_add(1, Ordering::Relaxed)));
        self.append_with(token, text)
    }

    pub(crate) fn append_with(&self, token: AppendToken, text: &str) -> (u64, String) {
        let begun = Instant::now();
        let mut slot = 0;
        loop {
            assert!(
                begun.elapsed() < TIME_LIMIT,
                "{text} was not appended: {}",
                self.describe()
            );
            if self.processes[slot].is_none() {
                slot = (slot + 1) % REPLICAS;
                continue;
            }
            let append = Append {
                token: Some(token),
                ..records(&[text])
            };
            match self.try_append(slot, append) {
                Ok(appended) => return (appended.first_ordinal, text.to_owned()),
                Err(AppendError::NotLeader {
                    leader: Some(leader),
                }) if self.processes[usize::try_from(leader.ordinal()).expect("small")]
                    .is_some() =>
                {
                    slot = usize::try_from(leader.ordinal()).expect("small");
                }
                Err(
                    AppendError::NotLeader { .. }
                    | AppendError::OutcomeUnknown(_)
                    | AppendError::Unavailable(_)
                    | AppendError::Log(_),
                ) => {
                    slot = (slot + 1) % REPLICAS;
                    std::thread::sleep(Duration::from_millis(10));
                }
                Err(error) => panic!("{text}: {error}"),
            }
        }
    }

    fn read(&self, slot: usize) -> Vec<(u64, String)> {
        self.run(slot, |shard| async move {
            let batch = shard.read(ReadFrom::TrimHorizon, everything()).await;
            batch.map(|batch| texts(&batch)).unwrap_or_default()
        })
    }

    /// Waits until a replica has exactly these records.
    pub(crate) fn wait_for(&self, slot: usize, records: &[(u64, String)]) {
        let begun = Instant::now();
        while self.read(slot) != records {
            assert!(
                begun.elapsed() < TIME_LIMIT,
                "replica {slot} has {:?}",
                self.read(slot)
            );
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    pub(crate) fn wait_until_stopped(&self) {
        let is_running = |process: &Process| {
            let shard = process.registry.shard(SHARD, INITIAL_STATE);
            shard.group().is_running()
        };
        let begun = Instant::now();
        while self.processes.iter().flatten().any(is_running) {
            assert!(
                begun.elapsed() < TIME_LIMIT,
                "a group does not stop: {}",
                self.describe()
            );
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    pub(crate) fn wait_for_all(&self, records: &[(u64, String)]) {
        for slot in 0..REPLICAS {
            if self.processes[slot].is_some() {
                self.wait_for(slot, records);
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for slot in 0..REPLICAS {
            self.kill(slot);
        }
    }
}

fn numbered(first: u64, texts: &[&str]) -> Vec<(u64, String)> {
    (first..)
        .zip(texts.iter().map(|&text| text.to_owned()))
        .collect()
}

/// The shard's log and snapshot on a disk.
fn log_on(store: &dyn Store) -> Vec<(Family, Vec<u8>, Bytes)> {
    let snapshot = RaftKey::new(SHARD, RaftItem::Snapshot).encode();
    let snapshot_bytes = store.get(Family::Raft, &snapshot).expect("it reads");
    let snapshot_bytes = snapshot_bytes.expect("a group with one voter starts with a snapshot");
    let mut found = vec![(Family::Raft, snapshot.to_vec(), snapshot_bytes)];
    let range = LogKey::all(SHARD);
    let scanned = store.scan(Family::Log, &range, Order::Forward, &mut |key, entry| {
        found.push((Family::Log, key.to_vec(), entry));
        ControlFlow::Continue(())
    });
    scanned.expect("it reads");
    found
}

#[test]
fn a_rejoining_replica_with_an_old_log_is_not_its_own_majority() {
    let mut cluster = Cluster::bootstrapped_with(1, ShardLimits::default());
    let mut appended: Vec<_> = (0..50)
        .map(|number| cluster.append(&number.to_string()))
        .collect();
    let old_log = log_on(&*cluster.stores[0]);
    cluster.change_replicas(&[0, 1]);
    cluster.hand_over(0, 1);
    cluster.change_replicas(&[1]);
    // The operator removes the replica, and then lets it join again.
    cluster.initial_members.clear();
    let registry = cluster.processes[0]
        .as_ref()
        .expect("it runs")
        .registry
        .clone();
    cluster
        .run(0, move |_| async move { registry.destroy(SHARD).await })
        .expect("deleted");
    cluster.kill(0);
    appended.push(cluster.append("without it"));
    cluster.kill(1);
    cluster.start(0);
    let refused = cluster.try_append(0, records(&["lost"]));
    assert!(
        matches!(&refused, Err(AppendError::NotLeader { .. })),
        "{refused:?}"
    );
    cluster.stop(0);
    // The leader had sent only this part of the log.
    let mut set = WriteSet::new();
    for (family, key, value) in old_log {
        set.put_critical(family, key, value);
    }
    cluster.stores[0].submit(set, Box::new(|done| done.expect("written")));
    cluster.start(0);
    for _ in 0..3 {
        let refused = cluster.try_append(0, records(&["lost"]));
        assert!(
            matches!(&refused, Err(AppendError::NotLeader { .. })),
            "{refused:?}"
        );
    }
    cluster.start(1);
    cluster.change_replicas(&[0, 1]);
    appended.push(cluster.append("with it"));
    cluster.wait_for(0, &appended);
    cluster.wait_for(1, &appended);
    // Now it is a voter, and stays one after a restart.
    cluster.hand_over(1, 0);
    cluster.change_replicas(&[0]);
    cluster.kill(1);
    cluster.kill(0);
    cluster.start(0);
    appended.push(cluster.append("alone"));
    cluster.wait_for(0, &appended);
}

#[test]
fn acknowledged_records_reach_every_replica() {
    let cluster = Cluster::new();
    let appended: Vec<_> = ["a", "b", "c"].map(|text| cluster.append(text)).to_vec();
    assert_eq!(appended, numbered(0, &["a", "b", "c"]));
    cluster.wait_for_all(&appended);
}

#[test]
fn the_first_replica_leads_without_an_election() {
    let cluster = Cluster::new();
    for slot in [1, 2] {
        let refused = cluster.try_append(slot, records(&["a"]));
        assert!(
            matches!(&refused, Err(AppendError::NotLeader { leader: Some(leader) }) if *leader == pod(0)),
            "{refused:?}"
        );
    }
    cluster.try_append(0, records(&["a"])).expect("it leads");
}

#[test]
fn a_group_that_never_ran_reports_its_voters_and_leader() {
    let mut cluster = Cluster::new();
    let roles = |cluster: &Cluster, slot| {
        cluster.run(slot, |shard| async move {
            shard.summary().await.expect("the log exists");
            let roles = shard.group().leadership().roles();
            let mut voters: Vec<_> = roles.voters.into_iter().map(|it| it.pod).collect();
            voters.sort_unstable();
            (roles.leader, voters)
        })
    };
    let all = (0..REPLICAS).map(pod).collect::<Vec<_>>();
    assert_eq!(roles(&cluster, 0), (Some(pod(0)), all.clone()));
    assert_eq!(roles(&cluster, 1), (None, all.clone()));
    // So the operator can move it before the first put.
    cluster.kill(2);
    cluster.lose_disk(2);
    cluster.start(2);
    cluster.change_replicas(&[0, 1]);
    assert_eq!(roles(&cluster, 0), (Some(pod(0)), vec![pod(0), pod(1)]));
    assert_eq!(roles(&cluster, 2), (None, Vec::new()));
}

#[test]
fn acknowledged_records_survive_the_death_of_the_leader() {
    let mut cluster = Cluster::new();
    let mut appended = Vec::new();
    for round in 0..6 {
        for number in 0..5 {
            appended.push(cluster.append(&format!("{round}/{number}")));
        }
        let slot = round % REPLICAS;
        cluster.kill(slot);
        for number in 5..10 {
            appended.push(cluster.append(&format!("{round}/{number}")));
        }
        cluster.start(slot);
    }
    let ordinals: Vec<_> = appended.iter().map(|(ordinal, _)| *ordinal).collect();
    assert_eq!(ordinals, (0..60).collect::<Vec<u64>>());
    cluster.wait_for_all(&appended);
}

#[test]
fn a_stopping_process_transfers_its_leadership() {
    let mut cluster = Cluster::new();
    let mut appended = vec![cluster.append("a")];
    cluster.stop(0);
    appended.push(cluster.append("b"));
    cluster.start(0);
    appended.push(cluster.append("c"));
    assert_eq!(appended, numbered(0, &["a", "b", "c"]));
    cluster.wait_for_all(&appended);
}

#[test]
fn acknowledged_records_survive_the_death_of_all_processes() {
    let mut cluster = Cluster::new();
    let mut appended: Vec<_> = (0..20)
        .map(|number| cluster.append(&number.to_string()))
        .collect();
    for slot in 0..REPLICAS {
        cluster.kill(slot);
    }
    for slot in 0..REPLICAS {
        cluster.start(slot);
    }
    // This includes entries whose commit index was not known yet: a leader is elected without a request.
    cluster.wait_for_all(&appended);
    appended.push(cluster.append("after"));
    cluster.wait_for_all(&appended);
}

#[test]
fn an_append_without_a_majority_completes_once_with_one() {
    let mut cluster = Cluster::new();
    let mut appended = vec![cluster.append("a")];
    cluster.kill(1);
    cluster.kill(2);
    let token = AppendToken::from_bits(1 << 100);
    let append = move || Append {
        token: Some(token),
        ..records(&["b"])
    };
    let unanswered = cluster.run(0, move |shard| async move {
        tokio::time::timeout(Duration::from_millis(500), shard.append(append())).await
    });
    assert!(unanswered.is_err(), "{unanswered:?}");
    assert_eq!(cluster.read(0), appended);
    cluster.start(1);
    cluster.start(2);
    let begun = Instant::now();
    let again = loop {
        assert!(begun.elapsed() < TIME_LIMIT);
        let slots = (0..REPLICAS).map(|slot| cluster.try_append(slot, append()));
        if let Some(Ok(again)) = slots.into_iter().find(Result::is_ok) {
            break again;
        }
    };
    appended.push((again.first_ordinal, "b".to_owned()));
    assert_eq!(appended, numbered(0, &["a", "b"]));
    appended.push(cluster.append("c"));
    cluster.wait_for_all(&appended);
}

#[test]
fn a_replica_that_missed_trimmed_entries_gets_the_rest() {
    let mut cluster = Cluster::new();
    let first: Vec<_> = ["a", "b"].map(|text| cluster.append(text)).to_vec();
    cluster.wait_for_all(&first);
    cluster.kill(2);
    for text in ["c", "d", "e"] {
        cluster.append(text);
    }
    std::thread::sleep(Duration::from_millis(20));
    let horizon = SystemClock.now();
    std::thread::sleep(Duration::from_millis(20));
    let left: Vec<_> = ["f", "g"].map(|text| cluster.append(text)).to_vec();
    cluster.wait_for(
        1,
        &[numbered(0, &["a", "b", "c", "d", "e"]), left.clone()].concat(),
    );
    for slot in [0, 1] {
        let begun = Instant::now();
        while cluster.read(slot) != left {
            assert!(begun.elapsed() < TIME_LIMIT, "{:?}", cluster.read(slot));
            cluster.run(slot, move |shard| async move {
                shard.trim(horizon, 4_096).await.map(drop).expect("trimmed");
            });
        }
    }
    cluster.start(2);
    cluster.wait_for(2, &left);
    // It is a full replica: the shard survives the loss of another one.
    let last = cluster.append("h");
    cluster.wait_for_all(&[left, vec![last]].concat());
}

/// Purges all records at the replica in `slot` only.
fn purge_at(cluster: &Cluster, slot: usize) -> PurgeEnd {
    cluster.run(slot, |shard| async move {
        let end = shard.high_watermark().await.expect("loaded").into();
        assert!(shard.purge(end).await.expect("purged"));
        end
    })
}

#[test]
fn a_replica_that_was_down_learns_a_purge_from_the_group_before_it_leads() {
    let mut cluster = Cluster::new();
    let purged = ["a", "b"].map(|text| cluster.append(text));
    cluster.wait_for_all(&purged);
    cluster.kill(2);
    // No put follows, so only the purge can make the log of this replica too short for an election.
    purge_at(&cluster, 0);
    cluster.wait_for_all(&[]);

    // The follower has only its disk to tell it.
    cluster.kill(0);
    cluster.kill(1);
    cluster.start(2);
    cluster.start(1);
    cluster.wait_for_all(&[]);
    let later = cluster.append("c");
    cluster.hand_over(1, 2);
    let last = cluster.append("d");
    cluster.wait_for_all(&[later, last]);
}

#[test]
fn the_purge_of_a_closed_shard_comes_to_an_end() {
    let cluster = Cluster::new();
    let purged = cluster.append("a");
    cluster.wait_for_all(&[purged]);
    let ends = cluster.run(0, |shard| async move {
        shard.close(1, Vec::new()).await.expect("closed");
        let mut ends = Vec::new();
        for _ in 0..3 {
            shard.purge(PurgeEnd::WHOLE_SHARD).await.expect("purged");
            ends.push(shard.journal().shard_start());
        }
        ends
    });
    assert_eq!(ends, [ends[0]; 3]);
    cluster.wait_for_all(&[]);
}

#[test]
fn a_purge_spares_the_records_that_take_its_positions_after_a_rollback() {
    let mut longer = Cluster::new();
    let mut rolled_back = Cluster::new();
    rolled_back.append("a");
    for text in ["a", "b", "c", "d", "e", "f"] {
        longer.append(text);
    }
    let end = purge_at(&longer, 0);
    for slot in 0..REPLICAS {
        longer.kill(slot);
        rolled_back.kill(slot);
    }
    rolled_back.clock = ShiftedClock(1);
    for slot in 0..REPLICAS {
        rolled_back.start(slot);
    }

    let later = ["x", "y"].map(|text| rolled_back.append(text));
    rolled_back.wait_for_all(&[&[(0, "a".to_owned())], &later[..]].concat());
    for slot in 0..REPLICAS {
        let purged = rolled_back.run(slot, |shard| async move { shard.purge(end).await });
        purged.expect("purged");
    }
    rolled_back.wait_for_all(&later);
}

#[test]
fn a_new_leader_does_not_serve_what_the_old_one_has_trimmed() {
    const RETENTION: Duration = Duration::from_secs(5);
    let mut cluster = Cluster::new();
    for process in cluster.processes.iter().flatten() {
        process
            .registry
            .retention()
            .set_periods([(SHARD, RETENTION)].into());
    }
    let expired = vec![cluster.append("expired")];
    let has_it = |slot| {
        cluster.run(slot, |shard| async move {
            shard.has_records().await.expect("readable")
        })
    };
    let begun = Instant::now();
    while !(has_it(1) && has_it(2)) || has_it(0) {
        assert!(begun.elapsed() < TIME_LIMIT, "{expired:?} is not trimmed");
        cluster.run(0, |shard| async move {
            let trimmed = shard.trim(SystemClock.horizon(RETENTION), 4_096).await;
            trimmed.map(drop).expect("trimmed");
        });
        // Remembers the term of the old leader.
        cluster.read(1);
        std::thread::sleep(Duration::from_millis(20));
    }
    cluster.stop(0);
    let left = vec![cluster.append("left")];
    cluster.wait_for_all(&left);
    for slot in [1, 2] {
        // A longer retention does not bring it back.
        let trimmed = cluster.run(slot, |shard| async move {
            shard.trim(Timestamp::EPOCH, 4_096).await
        });
        assert!(trimmed.expect("trimmed").entries > 1);
        assert_eq!(cluster.read(slot), left);
    }
}

#[test]
fn a_replica_that_was_down_during_the_close_catches_up_before_the_group_stops() {
    // Without a record, the replica has never run, and knows no leader.
    for before in [0, 1] {
        let limits = ShardLimits {
            idle_after: Duration::from_millis(100),
            ..ShardLimits::default()
        };
        let mut cluster = Cluster::bootstrapped_with(REPLICAS, limits);
        let mut appended: Vec<_> = (0..before).map(|_| cluster.append("before")).collect();
        cluster.stop(2);
        appended.push(cluster.append("missed"));
        let children = vec![ShardId::new(1).expect("small")];
        let closed = cluster.run(0, |shard| async move { shard.close(7, children).await });
        closed.expect("closed");

        cluster.start(2);
        cluster.wait_for(2, &appended);
        cluster.wait_until_stopped();
    }
}

#[test]
fn a_closed_shard_is_closed_on_every_replica() {
    let mut cluster = Cluster::new();
    let appended = vec![cluster.append("a")];
    let children: Vec<_> = [1, 2].map(|id| ShardId::new(id).expect("small")).to_vec();
    let sent = children.clone();
    let closed = cluster.run(0, move |shard| async move { shard.close(7, sent).await });
    let closed = closed.expect("closed");
    assert_eq!((closed.phase, closed.next_ordinal), (ShardPhase::Closed, 1));
    cluster.kill(0);
    let begun = Instant::now();
    loop {
        assert!(begun.elapsed() < TIME_LIMIT);
        match cluster.try_append(1, records(&["b"])) {
            Err(AppendError::Closed { children: named }) => {
                assert_eq!(named, children);
                break;
            }
            Err(AppendError::NotLeader { .. } | AppendError::OutcomeUnknown(_)) => {
                // The other replica may lead.
                if let Err(AppendError::Closed { .. }) = cluster.try_append(2, records(&["b"])) {
                    break;
                }
            }
            other => panic!("{other:?}"),
        }
    }
    cluster.start(0);
    cluster.wait_for_all(&appended);
}

#[test]
fn an_idle_group_stops_and_resumes_without_an_election() {
    let limits = ShardLimits {
        idle_after: Duration::from_millis(100),
        ..ShardLimits::default()
    };
    let cluster = Cluster::bootstrapped_with(REPLICAS, limits);
    let mut appended = vec![cluster.append("a")];
    cluster.wait_for_all(&appended);
    cluster.wait_until_stopped();
    // The same replica leads immediately. After an election, it could be any.
    cluster
        .try_append(0, records(&["b"]))
        .expect("it leads still");
    appended.push((1, "b".to_owned()));
    cluster.wait_for_all(&appended);
}

/// The leader keeps running, because the third replica lacks the entry.
#[test]
fn a_follower_that_lost_the_commit_index_gets_it_from_a_running_leader() {
    let mut cluster = Cluster::new();
    cluster.kill(2);
    let appended = [cluster.append("a")];
    cluster.wait_for(1, &appended);
    cluster.kill(1);
    cluster.start(1);
    cluster.wait_for(1, &appended);
}

/// As when a message arrives while the group stops: the stop unregisters it before the start is complete.
#[test]
fn a_group_that_started_unregistered_stops_when_idle() {
    let limits = ShardLimits {
        idle_after: Duration::from_millis(100),
        ..ShardLimits::default()
    };
    let cluster = Cluster::bootstrapped_with(REPLICAS, limits);
    cluster.wait_for_all(&[cluster.append("a")]);
    cluster.wait_until_stopped();
    for slot in 0..REPLICAS {
        // On a follower, this fails and leaves the group running.
        let _ = cluster.run(slot, |shard| async move { shard.group().start().await });
    }
    cluster.wait_until_stopped();
}

/// Others may have entries of its last leadership that its own disk lost. It would write different ones in their place.
#[test]
fn a_leader_that_crashed_does_not_lead_again_without_an_election() {
    let limits = ShardLimits {
        idle_after: Duration::from_millis(100),
        ..ShardLimits::default()
    };
    let mut cluster = Cluster::bootstrapped_with(REPLICAS, limits);
    let appended = vec![cluster.append("a")];
    cluster.wait_for_all(&appended);
    (0..REPLICAS).for_each(|slot| cluster.kill(slot));
    cluster.start(0);
    let begun = Instant::now();
    for is_running in [true, false] {
        let has_changed = || {
            let process = cluster.processes[0].as_ref().expect("it runs");
            let shard = process.registry.shard(SHARD, INITIAL_STATE);
            shard.group().is_running() == is_running
        };
        while !has_changed() {
            assert!(begun.elapsed() < TIME_LIMIT, "{is_running}");
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    (1..REPLICAS).for_each(|slot| cluster.start(slot));
    // The other two are a majority without it.
    cluster.wait_for(1, &[appended, vec![cluster.append("b")]].concat());
    let mut terms = Vec::new();
    let mut visit = |key: &[u8], value: Bytes| {
        let key = LogKey::decode(key).expect("a log key");
        let envelope = Envelope::decode(key, &value).expect("an entry");
        terms.push(envelope.position.term);
        ControlFlow::Continue(())
    };
    let log = LogKey::all(SHARD);
    let scanned = cluster.stores[1].scan(Family::Log, &log, Order::Forward, &mut visit);
    scanned.expect("readable");
    assert!(terms.last() > terms.first(), "{terms:?}");
}

#[test]
fn a_lost_disk_is_replaced_and_refilled() {
    let mut cluster = Cluster::new();
    let mut appended: Vec<_> = (0..30)
        .map(|number| cluster.append(&number.to_string()))
        .collect();
    cluster.kill(2);
    cluster.lose_disk(2);
    appended.push(cluster.append("without it"));
    cluster.start(2);
    cluster.change_replicas(&[0, 1, 2]);
    cluster.wait_for(2, &appended);
    // The new replica counts towards the majority.
    cluster.kill(0);
    appended.push(cluster.append("with it"));
    cluster.start(0);
    cluster.wait_for_all(&appended);
}

/// The others then have the new membership in their logs, but have applied only the joint one, which needs the lost disk.
#[test]
fn a_leader_is_replaced_if_it_dies_right_after_a_change_of_the_replicas() {
    for _ in 0..3 {
        let mut cluster = Cluster::new();
        let mut appended = vec![cluster.append("a")];
        cluster.kill(2);
        cluster.lose_disk(2);
        cluster.start(2);
        let desired: Vec<_> = (0..REPLICAS).map(|slot| cluster.replica(slot)).collect();
        let begun = Instant::now();
        // Without a pause: the commit index follows the entry within milliseconds.
        let mut leader = 0;
        loop {
            assert!(
                begun.elapsed() < TIME_LIMIT,
                "the replicas were not changed"
            );
            let desired = desired.clone();
            match cluster.run(leader, |shard| async move {
                shard.change_replicas(&desired).await
            }) {
                Ok(true) => break,
                Ok(false) => {}
                Err(_) => leader = (leader + 1) % REPLICAS,
            }
        }
        cluster.kill(leader);
        appended.push(cluster.append("b"));
        cluster.wait_for_all(&appended);
    }
}

#[test]
fn a_slow_catch_up_does_not_delay_puts() {
    let limits = ShardLimits {
        tail_cache_bytes_max: 0,
        catch_up_bytes_per_sec: Some(64 << 10),
        ..ShardLimits::default()
    };
    let mut cluster = Cluster::bootstrapped_with(REPLICAS, limits);
    let large = "0".repeat(10_000);
    let mut appended: Vec<_> = (0..30).map(|_| cluster.append(&large)).collect();
    cluster.kill(2);
    cluster.lose_disk(2);
    cluster.start(2);
    let is_filled = AtomicBool::new(false);
    let meanwhile = std::thread::scope(|scope| {
        let putting = scope.spawn(|| {
            let mut appended = Vec::new();
            while appended.is_empty() || !is_filled.load(Ordering::Relaxed) {
                appended.push(cluster.append("meanwhile"));
                std::thread::sleep(Duration::from_millis(10));
            }
            appended
        });
        cluster.change_replicas(&[0, 1, 2]);
        is_filled.store(true, Ordering::Relaxed);
        putting.join().expect("no panic")
    });
    appended.extend(meanwhile);
    cluster.wait_for_all(&appended);
    let sent = cluster.processes.iter().flatten();
    let sent = sent.map(|process| process.registry.follower_throttle().take_sent_bytes());
    let sent: u64 = sent.sum();
    assert!(sent >= 200_000, "{sent}");
}

#[test]
fn one_replica_grows_to_three_and_shrinks_to_another_one() {
    let mut cluster = Cluster::bootstrapped_with(1, ShardLimits::default());
    let mut appended: Vec<_> = (0..30)
        .map(|number| cluster.append(&number.to_string()))
        .collect();
    cluster.change_replicas(&[0, 1, 2]);
    cluster.wait_for_all(&appended);
    cluster.kill(0);
    appended.push(cluster.append("on two"));
    cluster.change_replicas(&[1]);
    appended.push(cluster.append("on one"));
    cluster.kill(2);
    appended.push(cluster.append("alone"));
    cluster.wait_for(1, &appended);
    cluster.kill(1);
    cluster.start(1);
    appended.push(cluster.append("after a restart"));
    cluster.wait_for(1, &appended);
}

#[test]
fn a_trimmed_replica_grows_to_three() {
    let mut cluster = Cluster::bootstrapped_with(1, ShardLimits::default());
    for text in ["a", "b", "c"] {
        cluster.append(text);
    }
    std::thread::sleep(Duration::from_millis(20));
    let horizon = SystemClock.now();
    std::thread::sleep(Duration::from_millis(20));
    let mut left = vec![cluster.append("d")];
    cluster.run(0, move |shard| async move {
        shard.trim(horizon, 4_096).await.map(drop).expect("trimmed");
    });
    assert_eq!(cluster.read(0), left);
    cluster.change_replicas(&[0, 1, 2]);
    cluster.wait_for_all(&left);
    // Trimming the bootstrap entry did not lose the shard's phase.
    cluster.kill(0);
    left.push(cluster.append("e"));
    cluster.wait_for(1, &left);
    cluster.wait_for(2, &left);
}

#[test]
fn a_single_replica_moves_after_its_leadership() {
    let mut cluster = Cluster::bootstrapped_with(1, ShardLimits::default());
    let mut appended: Vec<_> = (0..30)
        .map(|number| cluster.append(&number.to_string()))
        .collect();
    cluster.change_replicas(&[0, 1]);
    cluster.hand_over(0, 1);
    appended.push(cluster.append("led elsewhere"));
    let refused = cluster.try_append(0, records(&["where it was"]));
    assert!(
        matches!(&refused, Err(AppendError::NotLeader { leader: Some(leader) }) if *leader == pod(1)),
        "{refused:?}"
    );
    cluster.change_replicas(&[1]);
    cluster.kill(0);
    appended.push(cluster.append("alone"));
    cluster.wait_for(1, &appended);
}

#[test]
fn a_surplus_leader_transfers_leadership_before_its_removal() {
    let mut cluster = Cluster::new();
    let mut appended: Vec<_> = (0..30)
        .map(|number| cluster.append(&number.to_string()))
        .collect();
    cluster.change_replicas(&[1]);
    // Its log is deleted while its process keeps running.
    let removed = cluster.destroy(0);
    assert!(removed.is_ok(), "{removed:?}");
    cluster.kill(2);
    cluster.kill(0);
    cluster.initial_members.clear();
    cluster.start(0);
    appended.push(cluster.append("alone"));
    cluster.wait_for(1, &appended);
}

#[test]
fn adding_a_replica_that_does_not_answer_fails() {
    let mut cluster = Cluster::bootstrapped_with(1, ShardLimits::default());
    cluster.append("a");
    cluster.kill(1);
    let desired = [cluster.replica(0), cluster.replica(1)];
    let changed = cluster.run(
        0,
        |shard| async move { shard.change_replicas(&desired).await },
    );
    changed.expect_err("the pod is down");
}

#[test]
fn a_leader_is_replaced_by_one_joint_consensus() {
    let cluster = Cluster::bootstrapped_with(2, ShardLimits::default());
    let mut appended = vec![cluster.append("a")];
    cluster.change_replicas(&[1, 2]);
    appended.push(cluster.append("b"));
    cluster.wait_for(2, &appended);
    let memberships = cluster.run(2, |shard| async move {
        let entries = shard.entries(1..u64::MAX, 1 << 20).await.expect("read");
        let kinds = entries.iter().map(|entry| entry.envelope().kind);
        kinds.filter(|kind| *kind == EntryKind::Membership).count()
    });
    assert_eq!(memberships, 3, "the learner, both voter sets, the new one");
}

#[test]
fn a_removed_voter_that_keeps_its_log_never_leads_and_can_return() {
    let mut cluster = Cluster::new();
    let mut appended = vec![cluster.append("a")];
    cluster.change_replicas(&[1, 2]);
    appended.push(cluster.append("without it"));
    // Its log still names it as a voter, so it campaigns when the leader is gone.
    for slot in [1, 2] {
        cluster.kill(slot);
        cluster.kill(0);
        cluster.start(0);
        let refused = cluster.try_append(0, records(&["lost"]));
        assert!(
            matches!(refused, Err(AppendError::NotLeader { .. })),
            "{refused:?}"
        );
        let confirmed = cluster.run(0, |shard| async move { shard.confirm_current().await });
        assert!(
            confirmed.is_err(),
            "it must not report the end of the shard"
        );
        assert!(appended.starts_with(&cluster.read(0)));
        cluster.start(slot);
        appended.push(cluster.append("after a restart"));
    }
    cluster.change_replicas(&[0, 1, 2]);
    cluster.kill(1);
    appended.push(cluster.append("with its vote"));
    cluster.wait_for_all(&appended);
}

#[test]
fn a_learner_with_a_slow_disk_becomes_a_voter_during_many_small_puts() {
    let slow = FaultyStore::new();
    let fast = || Arc::new(MemoryStore::new()) as Arc<dyn Store>;
    let stores = vec![fast(), slow.clone(), fast()];
    let cluster = Cluster::on_disks(stores, 1, ShardLimits::default());
    slow.set(DiskMode::Blocks);
    let mut appended = Vec::new();
    std::thread::scope(|scope| {
        let changing = scope.spawn(|| cluster.change_replicas(&[0, 1]));
        drop(cluster.begin(1, |_| async move {
            loop {
                tokio::time::sleep(Duration::from_millis(30)).await;
                slow.release_blocked();
            }
        }));
        while !changing.is_finished() {
            appended.push(cluster.append("small"));
        }
    });
    let voters = cluster.run(0, |shard| async move {
        shard.group().leadership().roles().voters
    });
    assert_eq!(voters, [cluster.replica(0), cluster.replica(1)]);
    assert!(
        appended
            .iter()
            .map(|(ordinal, _)| *ordinal)
            .eq(0..appended.len() as u64)
    );
}

#[test]
fn a_single_replica_moves_to_another_pod() {
    let mut cluster = Cluster::bootstrapped_with(1, ShardLimits::default());
    let mut appended: Vec<_> = (0..30)
        .map(|number| cluster.append(&number.to_string()))
        .collect();
    cluster.change_replicas(&[2]);
    cluster.kill(0);
    appended.push(cluster.append("alone"));
    cluster.wait_for(2, &appended);
}

#[test]
fn a_joining_replica_writes_the_same_first_entry() {
    let mut cluster = Cluster::new();
    let appended = [cluster.append("a")];
    cluster.wait_for_all(&appended);
    cluster.kill(2);
    cluster.lose_disk(2);
    cluster.initial_state = InitialState::open(Timestamp::from_millis(1_000_000));
    cluster.start(2);
    cluster.change_replicas(&[0, 1, 2]);
    cluster.wait_for(2, &appended);
    let first = LogKey::new(SHARD, 0).encode();
    let first = |slot: usize| cluster.stores[slot].get(Family::Log, &first).expect("read");
    assert!(first(0).is_some());
    assert_eq!(first(2), first(0));
}

#[test]
fn a_failed_leadership_transfer_keeps_the_leader() {
    let mut cluster = Cluster::new();
    let mut appended = vec![cluster.append("before")];
    cluster.kill(2);
    let stopped = cluster.disks[2];
    let handed = cluster.run(0, move |shard| async move {
        shard.transfer_leadership_to(stopped).await
    });
    assert!(handed.is_err());
    appended.push(cluster.append("after"));
    let unknown = cluster.run(0, move |shard| async move {
        shard.transfer_leadership_to(7).await
    });
    assert!(unknown.is_err());
    appended.push(cluster.append("still"));
    cluster.wait_for_all(&appended);
}

/// A small deterministic random number generator.
struct Dice(u64);

impl Dice {
    fn roll(&mut self, sides: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % sides
    }

    fn slot(&mut self) -> usize {
        usize::try_from(self.roll(REPLICAS as u64)).expect("small")
    }
}

/// Runs one producer with random faults. A majority always survives.
fn faults(seed: u64) {
    let mut dice = Dice(seed);
    let mut cluster = Cluster::new();
    let mut appended = Vec::new();
    for step in 0..12 {
        for number in 0..=dice.roll(6) {
            appended.push(cluster.append(&format!("{seed}/{step}/{number}")));
        }
        let slot = dice.slot();
        let is_whole = cluster.processes.iter().all(Option::is_some);
        match (dice.roll(5), is_whole) {
            (0 | 1, true) => cluster.kill(slot),
            (2, true) => cluster.stop(slot),
            // All processes at once: acknowledged records survive on disk.
            (3, true) => {
                (0..REPLICAS).for_each(|slot| cluster.kill(slot));
                (0..REPLICAS).for_each(|slot| cluster.start(slot));
            }
            (_, true) => {
                // A disk may be lost only while the other two have all records.
                cluster.wait_for_all(&appended);
                cluster.kill(slot);
                cluster.lose_disk(slot);
                cluster.start(slot);
                cluster.change_replicas(&[0, 1, 2]);
            }
            (_, false) => {
                for slot in 0..REPLICAS {
                    if cluster.processes[slot].is_none() {
                        cluster.start(slot);
                    }
                }
            }
        }
    }
    for slot in 0..REPLICAS {
        if cluster.processes[slot].is_none() {
            cluster.start(slot);
        }
    }
    let ordinals: Vec<_> = appended.iter().map(|(ordinal, _)| *ordinal).collect();
    assert_eq!(
        ordinals,
        (0..appended.len() as u64).collect::<Vec<_>>(),
        "seed {seed}"
    );
    cluster.wait_for_all(&appended);
}

/// `ANABRANCH_SEEDS=100..200` replaces the default seeds.
#[test]
fn acknowledged_records_survive_random_faults() {
    let seeds = std::env::var("ANABRANCH_SEEDS").unwrap_or_else(|_| "1..3".to_owned());
    let (first, end) = seeds.split_once("..").expect("first..end");
    let bound = |text: &str| text.parse::<u64>().expect("a number");
    for seed in bound(first)..bound(end) {
        faults(seed);
    }
}
