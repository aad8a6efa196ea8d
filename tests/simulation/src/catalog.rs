//! The catalog of a simulation, in memory. It replaces the Kubernetes custom resources and the operator's placement,
//! but validates and applies changes with the real domain code.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_catalog::{Catalog, CatalogError};
use anabranch_domain::catalog::{Account, Change, FanOutSource, Shard, Snapshot, Stream};
use anabranch_domain::quota::Limits;
use anabranch_domain::{PodName, ShardId};
use anabranch_process::Clock;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::invariants::ranges_tile;
use crate::seeded_random::SeededRandom;
use crate::trace;

/// The stream of the producers. The lease table has another one.
pub(crate) const STREAM: &str = "clicks";

/// The desired state of the cluster.
pub(crate) struct SimulatedCatalog {
    newest: Mutex<Arc<Snapshot>>,
    version: watch::Sender<u64>,
    clock: Arc<dyn Clock>,
    random: SeededRandom,
    pub(crate) pods: Vec<PodName>,
    /// Replicas of a new shard.
    factor: Mutex<usize>,
    fan_out_source: FanOutSource,
    /// The parents of every shard that ever existed, by shard index. Includes expired shards.
    lineage: Mutex<BTreeMap<u32, Vec<u32>>>,
}

impl SimulatedCatalog {
    pub(crate) fn new(
        clock: Arc<dyn Clock>,
        random: SeededRandom,
        pods: Vec<PodName>,
        factor: usize,
    ) -> Arc<Self> {
        let account = Account::new(
            "000000000000".parse().expect("an account"),
            "us-east-1".parse().expect("a region"),
        );
        let snapshot = Snapshot::new(account, Limits::unlimited());
        Arc::new(Self {
            version: watch::Sender::new(snapshot.version),
            newest: Mutex::new(Arc::new(snapshot)),
            clock,
            fan_out_source: *random.pick(&[FanOutSource::Leader, FanOutSource::AnyReplica]),
            random,
            pods,
            factor: Mutex::new(factor),
            lineage: Mutex::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Arc<Snapshot>> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The stream, if it exists.
    pub(crate) fn stream(&self) -> Option<Arc<Stream>> {
        self.lock().stream(STREAM).cloned()
    }

    /// The parents of every shard that ever existed, by shard index.
    pub(crate) fn lineage(&self) -> BTreeMap<u32, Vec<u32>> {
        let lineage = self.lineage.lock();
        lineage.unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_factor(&self, factor: usize) {
        *self.factor.lock().unwrap_or_else(PoisonError::into_inner) = factor;
    }

    /// Chooses `count` pods, starting with `kept`.
    pub(crate) fn some_pods(&self, kept: &[PodName], count: usize) -> Vec<PodName> {
        let mut others: Vec<_> = self
            .pods
            .iter()
            .filter(|pod| !kept.contains(pod))
            .cloned()
            .collect();
        let mut chosen: Vec<_> = kept.iter().take(count).cloned().collect();
        while chosen.len() < count && !others.is_empty() {
            chosen.push(others.swap_remove(self.random.below(others.len())));
        }
        chosen
    }

    /// Sets the desired pods of a shard.
    pub(crate) fn assign(&self, shard: ShardId, pods: Vec<PodName>) {
        let mut newest = self.lock();
        let Some(stream) = newest.stream(STREAM) else {
            return;
        };
        let mut stream = Stream::clone(stream);
        if let Some(found) = stream.shards.get(&shard) {
            trace::note(|| format!("{shard} is assigned to {}", names(&pods)));
            let replicas = pods;
            let assigned = Shard {
                replicas,
                ..Shard::clone(found)
            };
            stream.shards.insert(shard, Arc::new(assigned));
        }
        self.publish(&mut newest, stream);
        self.version.send_replace(newest.version);
    }

    /// Applies a change without a delay.
    pub(crate) fn commit_now(&self, change: &Change) -> Result<(), CatalogError> {
        let mut newest = self.lock();
        let (after, _) = newest.apply(change, self.clock.now())?;
        *newest = Arc::new(after);
        for stream in newest.streams.values().cloned().collect::<Vec<_>>() {
            trace::note(|| shards(&stream));
            self.publish(&mut newest, Stream::clone(&stream));
        }
        self.version.send_replace(newest.version);
        Ok(())
    }

    /// Publishes a changed stream. Assigns pods to new shards first.
    fn publish(&self, newest: &mut Arc<Snapshot>, mut stream: Stream) {
        stream.fan_out_source = self.fan_out_source;
        let count = *self.factor.lock().unwrap_or_else(PoisonError::into_inner);
        let unassigned = stream
            .shards
            .values()
            .filter(|shard| shard.replicas.is_empty());
        for shard in unassigned.cloned().collect::<Vec<_>>() {
            let replicas = self.some_pods(&[], count);
            trace::note(|| format!("{} is assigned to {}", shard.id, names(&replicas)));
            let assigned = Shard {
                replicas,
                ..Shard::clone(&shard)
            };
            stream.shards.insert(shard.id, Arc::new(assigned));
        }
        let opened = stream
            .shards
            .values()
            .filter(|shard| shard.opened_at.is_some());
        let opened = opened.map(|shard| {
            let parents = shard.parents().map(ShardId::index);
            (shard.id.index(), parents.collect())
        });
        if stream.name.as_str() == STREAM {
            let lineage = self.lineage.lock();
            let mut lineage = lineage.unwrap_or_else(PoisonError::into_inner);
            lineage.extend(opened);
        }
        if stream.is_serving()
            && let Some(what) = ranges_tile(&stream)
        {
            trace::violated("ranges tile", &what);
        }
        match newest.with_stream(stream) {
            Ok(next) => *newest = Arc::new(next),
            Err(broken) => trace::violated("ranges tile", &broken.to_string()),
        }
    }
}

fn names(pods: &[PodName]) -> String {
    let names: Vec<_> = pods.iter().map(PodName::as_str).collect();
    names.join(", ")
}

impl Catalog for SimulatedCatalog {
    fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.lock())
    }

    fn commit(&self, change: Change) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
        Box::pin(async move {
            tokio::time::sleep(self.random.millis(1..=20)).await;
            self.commit_now(&change)?;
            Ok(self.snapshot())
        })
    }

    fn subscribe(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }
}

/// The catalog as one machine sees it. While disconnected, it returns the last known version and rejects changes.
pub(crate) struct CatalogView {
    catalog: Arc<SimulatedCatalog>,
    /// The last known version, while disconnected.
    last_seen: Mutex<Option<Arc<Snapshot>>>,
}

impl CatalogView {
    pub(crate) fn of(catalog: &Arc<SimulatedCatalog>) -> Arc<Self> {
        Arc::new(Self {
            catalog: Arc::clone(catalog),
            last_seen: Mutex::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<Snapshot>>> {
        self.last_seen
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_disconnected(&self) -> bool {
        self.lock().is_some()
    }

    pub(crate) fn disconnect(&self) {
        let newest = self.catalog.snapshot();
        self.lock().get_or_insert(newest);
    }

    /// Reconnects and notifies subscribers of missed changes.
    pub(crate) fn reconnect(&self) {
        self.lock().take();
        self.catalog.version.send_modify(|_| ());
    }

    fn check_connection(&self) -> Result<(), CatalogError> {
        let away = || CatalogError::Unavailable("simulated outage".to_owned());
        if self.is_disconnected() {
            Err(away())
        } else {
            Ok(())
        }
    }
}

impl Catalog for CatalogView {
    fn snapshot(&self) -> Arc<Snapshot> {
        let last_seen = self.lock().clone();
        last_seen.unwrap_or_else(|| self.catalog.snapshot())
    }

    fn commit(&self, change: Change) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
        Box::pin(async move {
            self.check_connection()?;
            let committed = self.catalog.commit(change).await;
            // The change may be committed although the response is lost.
            self.check_connection()?;
            committed
        })
    }

    fn subscribe(&self) -> watch::Receiver<u64> {
        self.catalog.subscribe()
    }
}

fn shards(stream: &Stream) -> String {
    let shards = stream.shards.values().map(|shard| {
        let status = format!("{:?}", shard.status);
        let status = status.split(' ').next().unwrap_or_default().to_owned();
        format!("{} {status}", shard.id.index())
    });
    format!(
        "catalog: {} {:?}, shards {}",
        stream.name,
        stream.status,
        shards.collect::<Vec<_>>().join(", ")
    )
}
