//! Measures all queues at regular intervals, and removes what their state no longer needs.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Queue, Snapshot, Stream};
use anabranch_domain::{QueueId, QueueUid};
use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use crate::api::{Measured, QueueError};
use crate::metrics::QueueMetrics;
use crate::protocol::{Command, Id, Identity, Retain};
use crate::queues::{Queues, STATE_STREAM};

/// The usual scrape interval of Prometheus.
const INTERVAL: Duration = Duration::from_secs(15);
/// How often the monitor checks whether a queue was added, removed or opened. That starts the next round.
const SHORT_INTERVAL: Duration = Duration::from_secs(1);
const CLEANING_INTERVAL: Duration = Duration::from_secs(30);
const CONCURRENT_QUEUES: usize = 8;

/// Measures and cleans all queues. One process of an installation runs it.
pub struct QueueMonitor {
    pub queues: Arc<Queues>,
    pub metrics: QueueMetrics,
}

impl QueueMonitor {
    /// Calls `report` with the results of each round, until `stop` is cancelled.
    pub async fn run(self, report: impl FnMut(&[Measured]) + Send, stop: CancellationToken) {
        let both = async { tokio::join!(self.measure_regularly(report), self.clean_regularly()) };
        stop.run_until_cancelled(both).await;
    }

    async fn measure_regularly(&self, mut report: impl FnMut(&[Measured])) {
        let catalog = &self.queues.catalog;
        loop {
            let snapshot = catalog.snapshot();
            let next_round = Instant::now() + INTERVAL;
            let measurements: Vec<_> = snapshot
                .queues()
                .map(|(stream, queue)| self.measure(stream, queue))
                .collect();
            let all: Vec<_> = stream::iter(measurements)
                .buffered(CONCURRENT_QUEUES)
                .collect()
                .await;
            self.metrics.show(&all, &snapshot);
            report(&all);

            let measured = queue_uids(&snapshot);
            drop(snapshot);
            let unopened: Vec<_> = all
                .iter()
                .filter(|queue| matches!(queue.backlog, Ok(None)))
                .map(|queue| queue.id)
                .collect();
            sleep(SHORT_INTERVAL).await;
            while Instant::now() < next_round
                && queue_uids(&catalog.snapshot()) == measured
                && !self.is_any_open(&unopened).await
            {
                sleep(SHORT_INTERVAL).await;
            }
        }
    }

    async fn is_any_open(&self, ids: &[QueueId]) -> bool {
        let snapshot = self.queues.catalog.snapshot();
        for id in ids {
            let Some((stream, queue)) = snapshot.queue(*id) else {
                continue;
            };
            match self.queues.began(stream, queue).await {
                Ok(Some(_)) => return true,
                Ok(None) => {}
                // Stops at the first failure, because each further one could delay the next round by a timeout.
                Err(_) => break,
            }
        }
        false
    }

    async fn measure(&self, stream: &Stream, queue: &Queue) -> Measured {
        let backlog = self.queues.backlog(stream, queue).await;
        if let Err(failure) = &backlog
            && !matches!(failure, QueueError::NotFound | QueueError::NotOpen(_))
        {
            warn!(queue = %queue.name, %failure, "backlog of a queue not measured");
        }
        Measured {
            id: queue.id,
            uid: queue.uid,
            backlog,
        }
    }

    async fn clean_regularly(&self) {
        loop {
            let snapshot = self.queues.catalog.snapshot();
            for (stream, queue) in snapshot.queues() {
                if let Err(failure) = self.queues.trim(stream, queue).await {
                    debug!(queue = %queue.name, %failure, "expired records of a queue not removed");
                }
            }
            drop(snapshot);
            self.mark_orphans().await;
            sleep(CLEANING_INTERVAL).await;
        }
    }

    /// Tells each internal shard which queues exist, so that it removes the state of the others after a day.
    async fn mark_orphans(&self) {
        let queues = &self.queues;
        if queues.internal_stream().is_none() || !queues.catalog.is_current() {
            return;
        }
        let snapshot = queues.catalog.snapshot();
        let ids = snapshot
            .queues()
            .map(|(_, queue)| Id::from(queue.id.to_bits()));
        let retain = Retain { ids: ids.collect() };
        // An ID selects its shard by the remainder, so these IDs reach each shard once.
        for id in (0..STATE_STREAM.shard_count as u128).map(QueueId::from_bits) {
            let command = Command::Retain(retain.clone());
            if let Err(failure) = queues.send_to(id, Identity::default(), command).await {
                debug!(%failure, "state of deleted queues not marked");
            }
        }
    }
}

fn queue_uids(snapshot: &Snapshot) -> HashSet<QueueUid> {
    snapshot.queues().map(|(_, queue)| queue.uid).collect()
}
