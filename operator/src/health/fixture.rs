//! A stream with one shard on three pods, observed round by round.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_domain::catalog::{
    Account, BeginOperations, CreateStream, NewOperation, Shard, ShardStatus, Snapshot, SplitShard,
    Stream, StreamBecameActive,
};
use anabranch_domain::health::{PodReport, ReplicaReport};
use anabranch_domain::quota::Limits;
use anabranch_domain::reshard::Operation;
use anabranch_domain::{
    HashKey, PodName, ReplicaId, ShardId, ShardUid, StreamName, StreamUid, Timestamp,
};

use super::HealthReport;
use super::tracker::{Answer, Tracker};

pub(crate) const SHARD: ShardUid = ShardUid::from_bits(1);
const NOW: Timestamp = Timestamp::from_secs(1_700_000_000);

pub(crate) fn pod(ordinal: u64) -> PodName {
    format!("p-{ordinal}").parse().expect("a pod's name")
}

pub(crate) struct Observer {
    /// What the pods answer in the next round.
    pub(crate) pods: BTreeMap<PodName, PodReport>,
    /// The logs that the pods report as closed.
    pub(crate) closed: BTreeSet<ShardUid>,
    /// The logs that the pods report as not activated.
    pub(crate) awaiting: BTreeSet<ShardUid>,
    /// The catalog from before the requests of the next round.
    pub(crate) catalog_before: Arc<Snapshot>,
    pub(crate) catalog: Arc<Snapshot>,
    tracker: Tracker,
    now: Instant,
}

impl Observer {
    /// Pod 0 leads, and all have 100 records.
    pub(crate) fn new() -> Self {
        let voters = (0..3).map(|node| ReplicaId {
            node,
            pod: pod(node),
        });
        let replica = ReplicaReport {
            next_ordinal: 100,
            leader: Some(pod(0)),
            voters: voters.collect(),
            has_lost_entries: false,
        };
        let report = |node| PodReport {
            node,
            replicas: BTreeMap::from([(SHARD, Some(replica.clone()))]),
            ..PodReport::default()
        };
        let catalog = Arc::new(catalog());
        Self {
            pods: (0..3).map(|node| (pod(node), report(node))).collect(),
            closed: BTreeSet::new(),
            awaiting: BTreeSet::new(),
            catalog_before: Arc::clone(&catalog),
            catalog,
            tracker: Tracker::default(),
            now: Instant::now(),
        }
    }

    pub(crate) fn stream(&self) -> &Stream {
        self.catalog.streams.get("clicks").expect("the stream")
    }

    /// Changes the shard in the catalog.
    pub(crate) fn set_status(&mut self, status: ShardStatus) {
        let mut stream = self.stream().clone();
        let shard = Shard {
            status,
            ..Shard::clone(stream.shards.values().next().expect("a shard"))
        };
        stream.shards.insert(shard.id, shard.into());
        let mut catalog = Snapshot::clone(&self.catalog);
        catalog.streams.insert(stream.name.clone(), stream.into());
        self.catalog = Arc::new(catalog);
    }

    /// Begins a split of the shard, and creates the logs of the children.
    pub(crate) fn begin_split(&mut self) {
        let stream = self.stream().clone();
        let at = HashKey::new(7);
        let split = SplitShard {
            stream: stream.name.clone(),
            shard: ShardId::FIRST,
            new_starting_hash_key: at,
            reason: "test".to_owned(),
        };
        let children = [2, 3].map(ShardUid::from_bits);
        let begin = BeginOperations {
            stream: stream.name.clone(),
            uid: stream.uid,
            reshard: stream.next_reshard,
            operations: vec![NewOperation {
                operation: Operation::split_in_two(ShardId::FIRST, at),
                child_uids: children.to_vec(),
            }],
        };
        let (requested, _) = self.catalog.apply(&split.into(), NOW).expect("accepted");
        let (splitting, _) = requested.apply(&begin.into(), NOW).expect("accepted");
        let mut stream = Stream::clone(&splitting.streams[&stream.name]);
        for shard in stream.shards.clone().values() {
            let placed = Shard {
                replicas: (0..3).map(pod).collect(),
                ..Shard::clone(shard)
            };
            stream.shards.insert(placed.id, placed.into());
        }

        self.catalog = Arc::new(splitting.with_stream(stream).expect("complete"));
        for report in self.pods.values_mut() {
            let replica = report.replicas[&SHARD].clone();
            let logs = children.map(|uid| (uid, replica.clone()));
            report.replicas.extend(logs);
        }
        self.awaiting.extend(children);
    }

    pub(crate) fn report_of(&mut self, ordinal: u64) -> &mut PodReport {
        self.pods.get_mut(&pod(ordinal)).expect("a pod")
    }

    pub(crate) fn replica(&mut self, ordinal: u64) -> &mut ReplicaReport {
        let report = self.report_of(ordinal);
        let replica = report.replicas.get_mut(&SHARD).and_then(Option::as_mut);
        replica.expect("a replica")
    }

    /// The report of the last of `count` rounds, two seconds apart.
    pub(crate) fn rounds(&mut self, count: usize) -> HealthReport {
        let reports = (0..count).map(|_| self.round());
        reports.reduce(|_, later| later).expect("a round")
    }

    fn round(&mut self) -> HealthReport {
        self.now += Duration::from_secs(2);
        for pod in (0..3).map(pod) {
            let answer = Answer {
                is_unsupported: false,
                asked_at: self.now,
                catalog_before: Arc::clone(&self.catalog_before),
                report: self.pods.get(&pod).cloned().map(Arc::new),
                closed: self.closed.clone(),
                awaiting: self.awaiting.clone(),
            };
            self.tracker.record(pod, answer);
        }
        self.tracker
            .report(&self.catalog, |_| BTreeMap::new(), self.now, NOW)
    }
}

pub(crate) fn empty_catalog() -> Snapshot {
    let id = "000000000000".parse();
    let region = "us-east-1".parse();
    let account = Account::new(id.expect("an account"), region.expect("a region"));
    Snapshot::new(account, Limits::unlimited())
}

fn catalog() -> Snapshot {
    let name: StreamName = "clicks".parse().expect("a name");
    let uid = StreamUid::from_bits(1);
    let create = CreateStream::new(name.clone(), uid, vec![SHARD]);
    let created = empty_catalog()
        .apply(&create.into(), NOW)
        .expect("accepted")
        .0;
    let active = StreamBecameActive {
        name: name.clone(),
        uid,
    };
    let mut catalog = created.apply(&active.into(), NOW).expect("accepted").0;
    let mut stream = Stream::clone(&catalog.streams[&name]);
    let placed = Shard {
        replicas: (0..3).map(pod).collect(),
        ..Shard::clone(stream.shards.values().next().expect("a shard"))
    };
    stream.shards.insert(placed.id, placed.into());
    catalog.streams.insert(name, stream.into());
    catalog
}
