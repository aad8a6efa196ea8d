//! Faults, chosen by the seed: crashes, lost and faulty disks, network partitions and delays, wrong clocks, and
//! concurrent operations such as reshards. Each fault ends after some time. `heal` ends all of them.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_domain::catalog::{Change, MergeShards, ShardStatus};
use turmoil::Sim;

use crate::catalog::CatalogView;
use crate::clock::{self, MachineClock};
use crate::disk::{Condition, DiskImage};
use crate::disk_observer::LogChecker;
use crate::gateway::GatewayHost;
use crate::links::{Link, LinkFault};
use crate::pod::PodHost;
use crate::scenario::Scenario;
use crate::seeded_random::SeededRandom;
use crate::shared_state::SharedState;
use crate::{splits, trace};

pub(crate) const OPERATOR: &str = "operator";

/// A rolled-back volume has forgotten what it confirmed. So it stays away until the other replicas have a leader and all entries.
const ROLLBACK_DOWNTIME: Duration = Duration::from_secs(4);

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FaultKind {
    Crash,
    CrashAll,
    GracefulStop,
    LoseDisk,
    Partition,
    PartitionOneWay,
    Hold,
    Freeze,
    SlowNetwork,
    SlowDisk,
    SyncFailure,
    FullDisk,
    Clock,
    CrashGateway,
    CrashOperator,
    MoveReplica,
    ChangeFactor,
    BitFlip,
    Split,
    Merge,
    PassDays,
    CatalogOutage,
    PowerLoss,
    Rollback,
    FailedWrites,
    SilentLinks,
    HangingDisk,
}

impl FaultKind {
    /// Kinds that each seed may choose. Repeated ones are chosen more often.
    const ALL: &[Self] = &[
        Self::Crash,
        Self::Crash,
        Self::Crash,
        Self::CrashAll,
        Self::GracefulStop,
        Self::LoseDisk,
        Self::Partition,
        Self::PartitionOneWay,
        Self::Hold,
        Self::Freeze,
        Self::SlowNetwork,
        Self::SlowDisk,
        Self::SyncFailure,
        Self::FullDisk,
        Self::Clock,
        Self::CrashGateway,
        Self::CrashOperator,
        Self::MoveReplica,
        Self::Split,
        Self::Merge,
    ];

    /// The kinds of a scenario that does not leave them to the seed.
    fn of(scenario: Scenario) -> Option<&'static [Self]> {
        match scenario {
            Scenario::Mixed => None,
            Scenario::Handover
            | Scenario::Partial
            | Scenario::Overload
            | Scenario::Distance
            | Scenario::Zone => Some(&[]),
            Scenario::Moves => Some(&[
                Self::MoveReplica,
                Self::MoveReplica,
                Self::MoveReplica,
                Self::MoveReplica,
                Self::MoveReplica,
                Self::LoseDisk,
                Self::Crash,
                Self::Partition,
                Self::Split,
            ]),
            Scenario::PowerLoss => Some(&[
                Self::PowerLoss,
                Self::PowerLoss,
                Self::PowerLoss,
                Self::Crash,
                Self::Partition,
                Self::Split,
            ]),
            Scenario::Rollback => Some(&[Self::Rollback, Self::Rollback, Self::Split, Self::Merge]),
            Scenario::FailedWrites => Some(&[
                Self::FailedWrites,
                Self::FailedWrites,
                Self::FailedWrites,
                Self::Partition,
                Self::MoveReplica,
                Self::Split,
            ]),
        }
    }
}

/// Ends a fault.
enum Undo {
    Start(String),
    Restart(usize),
    Repair(String, String),
    RepairOneWay(String, String),
    Release(String, String),
    Link(Link),
    Condition(usize),
    Clock(Arc<MachineClock>),
    Network,
    Catalog(Vec<Arc<CatalogView>>),
}

pub(crate) struct Faults {
    state: Arc<SharedState>,
    pod_hosts: Vec<Arc<PodHost>>,
    gateways: Vec<GatewayHost>,
    /// The catalog views of the gateways and the operator.
    views: Vec<Arc<CatalogView>>,
    observer: Arc<LogChecker>,
    random: SeededRandom,
    /// The kinds in this simulation. A few kinds at a time find deeper errors than all kinds together.
    kinds: Vec<FaultKind>,
    /// Maximum time between two faults.
    interval_ms_max: u64,
    latency_ms_max: u64,
    next_at: Duration,
    active: Vec<(Duration, Undo)>,
    disks_replaced: u32,
    rolled_back_at: Option<Duration>,
}

impl Faults {
    pub(crate) fn new(
        state: Arc<SharedState>,
        pod_hosts: Vec<Arc<PodHost>>,
        gateways: Vec<GatewayHost>,
        views: Vec<Arc<CatalogView>>,
        observer: Arc<LogChecker>,
        latency_ms_max: u64,
        are_all_allowed: bool,
    ) -> Self {
        let random = SeededRandom::new(state.seed, "faults");
        let kinds = FaultKind::ALL
            .iter()
            .filter(|_| random.chance_per_mille(400));
        let mut kinds: Vec<_> = kinds.copied().collect();
        // Separate random streams, so that kinds added later do not change what older seeds do.
        if SeededRandom::new(state.seed, "factor").chance_per_mille(250) {
            kinds.push(FaultKind::ChangeFactor);
        }
        if SeededRandom::new(state.seed, "retention").chance_per_mille(250) {
            kinds.push(FaultKind::PassDays);
        }
        if SeededRandom::new(state.seed, "catalog away").chance_per_mille(250) {
            kinds.push(FaultKind::CatalogOutage);
        }
        // The lower seeds, which `make test` runs, keep their faults.
        if state.seed >= 10_000 && SeededRandom::new(state.seed, "partial").chance_per_mille(400) {
            kinds.extend([FaultKind::SilentLinks, FaultKind::HangingDisk]);
        }
        // For restores during reshards.
        if state.bucket.is_some() && !kinds.contains(&FaultKind::Split) {
            kinds.push(FaultKind::Split);
        }
        // While three copies become one, the remaining copy may be the damaged one. Nothing checks it first.
        let may_flip = SeededRandom::new(state.seed, "bits").chance_per_mille(250);
        if are_all_allowed || (may_flip && !kinds.contains(&FaultKind::ChangeFactor)) {
            kinds.push(FaultKind::BitFlip);
        }
        let kinds = FaultKind::of(state.scenario).map_or(kinds, <[FaultKind]>::to_vec);
        trace::note(|| format!("faults: {kinds:?}"));
        Self {
            interval_ms_max: match state.scenario {
                Scenario::Moves => 1_500,
                _ => random.within(300..=4_000),
            },
            state,
            pod_hosts,
            gateways,
            views,
            observer,
            random,
            kinds,
            latency_ms_max,
            next_at: Duration::ZERO,
            active: Vec::new(),
            disks_replaced: 0,
            rolled_back_at: None,
        }
    }

    /// Starts and ends the faults that are due at `now`.
    pub(crate) fn step(&mut self, sim: &mut Sim<'_>, now: Duration) {
        self.end_due(sim, now);
        if now < self.next_at || self.kinds.is_empty() {
            return;
        }
        self.next_at = now + self.random.millis(50..=self.interval_ms_max);
        let kind = *self.random.pick(&self.kinds);
        self.start_fault(sim, now, kind);
    }

    /// Ends every fault.
    pub(crate) fn heal(&mut self, sim: &mut Sim<'_>) {
        trace::note(|| "faults stop".to_owned());
        for (_, undo) in std::mem::take(&mut self.active) {
            self.undo(sim, undo);
        }
    }

    /// Starts all stopped processes. A graceful shutdown may end only after the faults.
    pub(crate) fn start_all(&self, sim: &mut Sim<'_>) {
        let gateways = self.gateways.iter().map(|gateway| gateway.name.clone());
        for host in self
            .pods()
            .into_iter()
            .chain(gateways)
            .chain([OPERATOR.to_owned()])
        {
            if !sim.is_host_running(host.as_str()) {
                trace::note(|| format!("{host} starts"));
                sim.bounce(host.as_str());
            }
        }
    }

    fn end_due(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let mut due = Vec::new();
        let mut at = 0;
        while at < self.active.len() {
            if self.active[at].0 <= now {
                due.push(self.active.swap_remove(at).1);
            } else {
                at += 1;
            }
        }
        for undo in due {
            self.undo(sim, undo);
        }
    }

    fn undo(&mut self, sim: &mut Sim<'_>, undo: Undo) {
        match undo {
            Undo::Start(host) => {
                if !sim.is_host_running(host.as_str()) {
                    trace::note(|| format!("{host} starts"));
                    sim.bounce(host.as_str());
                }
            }
            Undo::Restart(pod_index) => {
                let host = self.pod_hosts[pod_index].name.to_string();
                self.pod_hosts[pod_index]
                    .image()
                    .set_condition(Condition::default());
                trace::note(|| format!("{host} restarts"));
                sim.crash(host.as_str());
                sim.bounce(host.as_str());
            }
            Undo::Repair(one, other) => {
                trace::note(|| format!("{one} and {other} are connected again"));
                sim.repair(one.as_str(), other.as_str());
            }
            Undo::RepairOneWay(from, to) => {
                trace::note(|| format!("{from} can reach {to} again"));
                sim.repair_oneway(from.as_str(), to.as_str());
            }
            Undo::Release(one, other) => sim.release(one.as_str(), other.as_str()),
            Undo::Link(link) => link.repair(),
            Undo::Condition(pod_index) => {
                self.pod_hosts[pod_index]
                    .image()
                    .set_condition(Condition::default());
            }
            Undo::Clock(clock) => clock.set_error_ms(0),
            Undo::Catalog(views) => {
                trace::note(|| "the catalog is reachable again".to_owned());
                for view in views {
                    view.reconnect();
                }
            }
            Undo::Network => {
                sim.set_max_message_latency(Duration::from_millis(self.latency_ms_max));
            }
        }
    }

    fn end_after(&mut self, now: Duration, millis: std::ops::RangeInclusive<u64>, undo: Undo) {
        self.active.push((now + self.random.millis(millis), undo));
    }

    fn start_fault(&mut self, sim: &mut Sim<'_>, now: Duration, kind: FaultKind) {
        let pod_index = self.random.below(self.pod_hosts.len());
        let pod = self.pod_hosts[pod_index].name.to_string();
        match kind {
            FaultKind::Crash => self.crash(sim, now, &pod),
            FaultKind::CrashAll => {
                for pod in self.pods() {
                    self.crash(sim, now, &pod);
                }
            }
            FaultKind::GracefulStop => {
                if sim.is_host_running(pod.as_str()) {
                    trace::note(|| format!("fault: {pod} shuts down gracefully"));
                    self.pod_hosts[pod_index].stop();
                    self.end_after(now, 3_500..=6_000, Undo::Start(pod));
                }
            }
            FaultKind::LoseDisk => self.lose_disk(sim, now, pod_index),
            FaultKind::Partition => self.partition_pod(sim, now, &pod),
            FaultKind::PartitionOneWay => {
                let other = self.another_host(&pod);
                let (from, to) = if self.random.below(2) == 0 {
                    (pod, other)
                } else {
                    (other, pod)
                };
                trace::note(|| format!("fault: {from} cannot reach {to}"));
                sim.partition_oneway(from.as_str(), to.as_str());
                self.end_after(now, 100..=6_000, Undo::RepairOneWay(from, to));
            }
            FaultKind::Hold => {
                let other = self.another_host(&pod);
                trace::note(|| format!("fault: messages between {pod} and {other} are delayed"));
                sim.hold(pod.as_str(), other.as_str());
                self.end_after(now, 50..=4_000, Undo::Release(pod, other));
            }
            FaultKind::Freeze => self.freeze(sim, now, pod_index),
            FaultKind::SlowNetwork => {
                let latency = self.random.millis(20..=400);
                trace::note(|| format!("fault: messages take up to {latency:?}"));
                sim.set_max_message_latency(latency);
                self.end_after(now, 500..=4_000, Undo::Network);
            }
            FaultKind::SlowDisk => {
                let delay_ms = self.random.within(10..=1_500);
                self.degrade_disk(
                    now,
                    pod_index,
                    Condition {
                        delay_ms,
                        ..Condition::default()
                    },
                );
            }
            FaultKind::SyncFailure => {
                trace::note(|| format!("fault: syncs fail on {pod}"));
                let condition = Condition {
                    sync_failures: 300,
                    ..Condition::default()
                };
                self.pod_hosts[pod_index].image().set_condition(condition);
                self.end_after(now, 100..=2_000, Undo::Restart(pod_index));
            }
            FaultKind::FullDisk => {
                self.degrade_disk(
                    now,
                    pod_index,
                    Condition {
                        is_full: true,
                        ..Condition::default()
                    },
                );
            }
            FaultKind::Clock => self.set_clock_wrong(now, pod_index),
            FaultKind::CrashGateway => {
                let gateway = self.random.pick(&self.gateways).name.clone();
                self.crash(sim, now, &gateway);
            }
            FaultKind::CrashOperator => self.crash(sim, now, OPERATOR),
            FaultKind::MoveReplica => self.move_replica(),
            FaultKind::ChangeFactor => self.change_factor(),
            // With a single copy, the entry could not be repaired.
            FaultKind::BitFlip if !self.has_three_complete_copies() => {}
            FaultKind::BitFlip => {
                let flipped = self.pod_hosts[pod_index].image().flip_a_bit();
                trace::note(|| format!("fault: one bit of {flipped:?} on {pod} is flipped"));
            }
            FaultKind::Split => self.split(),
            FaultKind::Merge => self.merge(),
            FaultKind::PassDays => self.pass_days(),
            FaultKind::CatalogOutage => self.disconnect_catalog(now),
            FaultKind::PowerLoss => self.lose_power(sim, now, &pod),
            FaultKind::Rollback => self.roll_back(sim, now),
            FaultKind::FailedWrites => self.fail_writes(now, pod_index),
            FaultKind::SilentLinks => self.degrade_links(sim, now, &pod),
            FaultKind::HangingDisk => self.degrade_disk(now, pod_index, Condition::hanging()),
        }
    }

    fn pods(&self) -> Vec<String> {
        self.pod_hosts
            .iter()
            .map(|host| host.name.to_string())
            .collect()
    }

    /// Picks another host that communicates with `pod`.
    fn another_host(&self, pod: &str) -> String {
        let gateways = self.gateways.iter().map(|gateway| gateway.name.clone());
        let others = self.pods().into_iter().filter(|other| other != pod);
        let hosts: Vec<_> = others
            .chain(gateways)
            .chain([OPERATOR.to_owned()])
            .collect();
        self.random.pick(&hosts).clone()
    }

    fn crash(&mut self, sim: &mut Sim<'_>, now: Duration, host: &str) {
        if sim.is_host_running(host) {
            trace::note(|| format!("fault: {host} crashes"));
            sim.crash(host);
            self.end_after(now, 1..=5_000, Undo::Start(host.to_owned()));
        }
    }

    /// Whether every shard has three complete copies.
    fn has_three_complete_copies(&self) -> bool {
        let has_three = self.state.catalog.stream().is_some_and(|stream| {
            let mut shards = stream.shards.values();
            shards.all(|shard| shard.replicas.len() >= 3)
        });
        has_three && self.state.are_replicas_stable()
    }

    /// Only while all other copies are complete: losing two of three disks loses records, which is expected.
    fn lose_disk(&mut self, sim: &mut Sim<'_>, now: Duration, pod_index: usize) {
        if !self.has_three_complete_copies() {
            return;
        }
        self.state.disturb_replicas();
        let pod = self.pod_hosts[pod_index].name.to_string();
        trace::note(|| format!("fault: {pod} crashes and its disk is lost"));
        sim.crash(pod.as_str());
        self.disks_replaced += 1;
        let name = format!("disk-{pod_index}.{}", self.disks_replaced);
        let random = SeededRandom::new(self.state.seed, &name);
        let image = DiskImage::new(
            &self.state.disks,
            name,
            random,
            Arc::clone(&self.observer) as _,
        );
        self.pod_hosts[pod_index].replace_image(image);
        self.end_after(now, 1..=3_000, Undo::Start(pod));
    }

    /// All pods lose power, and start again in any order. In half of the cases, `spared` only loses its network.
    fn lose_power(&mut self, sim: &mut Sim<'_>, now: Duration, spared: &str) {
        // Without a pause, the pods would hardly ever have a leader and new records.
        if !self
            .pods()
            .iter()
            .all(|it| sim.is_host_running(it.as_str()))
        {
            return;
        }
        let is_spared = self.random.below(2) == 0;
        let connected_at = now + self.random.millis(100..=8_000);
        self.state.recorder.lock().lost_before = trace::moment();
        for host in self.pod_hosts.clone() {
            let pod = host.name.to_string();
            if is_spared && pod == spared {
                continue;
            }
            self.crash(sim, now, &pod);
            let lost = host.image().lose_power();
            trace::note(|| format!("fault: {pod} loses power and {lost} writes"));
            if is_spared {
                sim.partition(spared, pod.as_str());
                let undo = Undo::Repair(spared.to_owned(), pod);
                self.active.push((connected_at, undo));
            }
        }
    }

    /// Always the same volume: the others are a majority that keeps its disks.
    fn roll_back(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let is_recent = |at| now < at + 2 * ROLLBACK_DOWNTIME;
        if self.rolled_back_at.is_some_and(is_recent) || !self.has_three_complete_copies() {
            return;
        }
        self.rolled_back_at = Some(now);
        self.state.disturb_replicas();
        let pod = self.pod_hosts[0].name.to_string();
        sim.crash(pod.as_str());
        let lost = self.pod_hosts[0].image().roll_back();
        trace::note(|| format!("fault: the volume of {pod} is rolled back by {lost} writes"));
        self.active
            .push((now + ROLLBACK_DOWNTIME, Undo::Start(pod)));
    }

    /// Whether the faults must not be healed yet.
    pub(crate) fn is_rolling_back(&self, now: Duration) -> bool {
        self.rolled_back_at
            .is_some_and(|at| now < at + ROLLBACK_DOWNTIME)
    }

    fn fail_writes(&mut self, now: Duration, pod_index: usize) {
        let condition = Condition {
            fails_writes: true,
            ..Condition::default()
        };
        self.degrade_disk(now, pod_index, condition);
    }

    /// Disconnects a pod from some or all other pods.
    fn partition_pod(&mut self, sim: &mut Sim<'_>, now: Duration, pod: &str) {
        let until = self.random.millis(100..=8_000);
        let all = self.random.below(3) == 0;
        for other in self.pods().into_iter().filter(|other| other != pod) {
            if all || self.random.below(2) == 0 {
                trace::note(|| format!("fault: {pod} and {other} are disconnected"));
                sim.partition(pod, other.as_str());
                self.active
                    .push((now + until, Undo::Repair(pod.to_owned(), other)));
            }
        }
    }

    /// Gives some links from a pod, or some links to it, the same fault.
    fn degrade_links(&mut self, sim: &Sim<'_>, now: Duration, pod: &str) {
        // The records of these runs are small, so the limit is far below a real MTU.
        let bytes = 100 + self.random.below(400);
        let fault = *self.random.pick(&[
            LinkFault::DropsAll,
            LinkFault::DropsAbove { bytes },
            LinkFault::DropsConnections,
        ]);
        let is_outgoing = self.random.below(2) == 0;
        let until = now + self.random.millis(100..=8_000);
        for _ in 0..=self.random.below(8) {
            let other = self.another_host(pod);
            let link = if is_outgoing {
                Link::degrade(sim, pod, &other, fault)
            } else {
                Link::degrade(sim, &other, pod, fault)
            };
            self.active.push((until, Undo::Link(link)));
        }
    }

    /// Delays all messages from and to a pod, and its disk writes. This simulates a paused process, except that its
    /// timers continue.
    fn freeze(&mut self, sim: &mut Sim<'_>, now: Duration, pod_index: usize) {
        let pod = self.pod_hosts[pod_index].name.to_string();
        let millis = self.random.within(300..=5_000);
        trace::note(|| format!("fault: {pod} pauses for {millis} ms"));
        let delay_ms = millis;
        let condition = Condition {
            delay_ms,
            ..Condition::default()
        };
        self.pod_hosts[pod_index].image().set_condition(condition);
        let until = now + Duration::from_millis(millis);
        self.active.push((until, Undo::Condition(pod_index)));
        let gateways: Vec<_> = self
            .gateways
            .iter()
            .map(|gateway| gateway.name.clone())
            .collect();
        let others = self.pods().into_iter().filter(|other| *other != pod);
        for other in others.chain(gateways).chain([OPERATOR.to_owned()]) {
            sim.hold(pod.as_str(), other.as_str());
            self.active.push((until, Undo::Release(pod.clone(), other)));
        }
    }

    fn degrade_disk(&mut self, now: Duration, pod_index: usize, condition: Condition) {
        trace::note(|| {
            format!(
                "fault: the disk of {}: {condition:?}",
                self.pod_hosts[pod_index].name
            )
        });
        self.pod_hosts[pod_index].image().set_condition(condition);
        self.end_after(now, 200..=5_000, Undo::Condition(pod_index));
    }

    /// Sets the clock of one machine wrong by up to ten hours, which is less than the retention period.
    fn set_clock_wrong(&mut self, now: Duration, pod_index: usize) {
        let gateway = self.random.below(self.gateways.len() * 2);
        let (host, clock) = match self.gateways.get(gateway) {
            Some(gateway) => (gateway.name.clone(), Arc::clone(&gateway.clock)),
            None => (
                self.pod_hosts[pod_index].name.to_string(),
                Arc::clone(&self.pod_hosts[pod_index].clock),
            ),
        };
        let hours_ms = i64::try_from(self.random.within(0..=20 * 3_600_000)).unwrap_or(0);
        let error_ms = hours_ms - 10 * 3_600_000;
        trace::note(|| format!("fault: the clock of {host} is wrong by {error_ms} ms"));
        clock.set_error_ms(error_ms);
        self.end_after(now, 100..=6_000, Undo::Clock(clock));
    }

    /// Disconnects one machine, or all of them, from the catalog. They continue with the last version that they saw.
    fn disconnect_catalog(&mut self, now: Duration) {
        let views = match self.views.get(self.random.below(2 * self.views.len())) {
            Some(one) => vec![Arc::clone(one)],
            None => self.views.clone(),
        };
        trace::note(|| format!("fault: {} machines cannot reach the catalog", views.len()));
        for view in &views {
            view.disconnect();
        }
        self.end_after(now, 100..=10_000, Undo::Catalog(views));
    }

    /// Advances time by more than the retention period plus the largest clock error, so that all earlier records
    /// expire.
    fn pass_days(&self) {
        let hours = 24 + 2 * 10 + u32::try_from(self.random.below(24)).unwrap_or(0);
        trace::note(|| format!("fault: {hours} hours pass"));
        clock::skip_hours(hours);
        self.state.recorder.lock().expired_before = trace::moment();
    }

    /// Moves one replica of one shard to another pod.
    fn move_replica(&mut self) {
        let Some(stream) = self.state.catalog.stream() else {
            return;
        };
        if !self.state.are_replicas_stable() {
            return;
        }
        let shards: Vec<_> = stream.shards.values().cloned().collect();
        let shard = self.random.pick(&shards);
        let count = shard.replicas.len();
        let mut kept = shard.replicas.clone();
        kept.swap_remove(self.random.below(count));
        let pods = self.state.catalog.some_pods(&kept, count);
        self.assign_pods(shard.id, pods);
    }

    /// Moves each shard to the pods that have no replica of it, so that only the bucket keeps its old records.
    pub(crate) fn move_all_replicas(&self) {
        let stream = self.state.catalog.stream().expect("the stream exists");
        for shard in stream.shards.values() {
            let mut others = self.state.pods.clone();
            others.retain(|pod| !shard.replicas.contains(pod));
            self.assign_pods(shard.id, others);
        }
    }

    /// Changes the number of replicas of every shard from one to three, or from three to one.
    fn change_factor(&mut self) {
        let Some(stream) = self.state.catalog.stream() else {
            return;
        };
        if !self.state.are_replicas_stable() {
            return;
        }
        let is_one = stream
            .shards
            .values()
            .any(|shard| shard.replicas.len() == 1);
        let factor = if is_one { 3 } else { 1 };
        trace::note(|| format!("fault: the replication factor becomes {factor}"));
        self.state.catalog.set_factor(factor);
        for shard in stream.shards.values() {
            let pods = self.state.catalog.some_pods(&shard.replicas, factor);
            self.assign_pods(shard.id, pods);
        }
    }

    fn assign_pods(&self, shard: anabranch_domain::ShardId, pods: Vec<PodName>) {
        self.state.disturb_replicas();
        self.state.catalog.assign(shard, pods);
    }

    fn split(&mut self) {
        let Some(stream) = self
            .state
            .catalog
            .stream()
            .filter(|stream| stream.open_shard_count() < 5)
        else {
            return;
        };
        let open = stream
            .shards
            .values()
            .filter(|shard| shard.status == ShardStatus::Open);
        let open: Vec<_> = open.cloned().collect();
        if open.is_empty() {
            return;
        }
        let shard = self.random.pick(&open);
        self.change(&splits::split(&stream, shard));
    }

    fn merge(&mut self) {
        let Some(stream) = self.state.catalog.stream() else {
            return;
        };
        let open = stream
            .shards
            .values()
            .filter(|shard| shard.status == ShardStatus::Open);
        let mut open: Vec<_> = open.cloned().collect();
        open.sort_by_key(|shard| shard.range.start().value());
        let pairs: Vec<_> = open
            .windows(2)
            .filter(|pair| pair[0].range.is_directly_before(pair[1].range))
            .collect();
        if pairs.is_empty() {
            return;
        }
        let pair = self.random.pick(&pairs);
        self.change(&Change::from(MergeShards {
            stream: stream.name.clone(),
            shard: pair[0].id,
            adjacent: pair[1].id,
            reason: "the simulation".to_owned(),
        }));
    }

    /// Submits a user's change to the catalog, which may reject it.
    fn change(&self, change: &Change) {
        self.state.disturb_replicas();
        match self.state.catalog.commit_now(change) {
            Ok(()) => trace::note(|| format!("fault: {change:?}")),
            Err(refused) => trace::note(|| format!("rejected: {refused}")),
        }
    }
}
