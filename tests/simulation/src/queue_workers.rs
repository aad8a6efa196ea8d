//! Workers that share a queue on the stream. They acknowledge most records, let some return, and restore dead letters.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{CreateQueue, Queue, QueueAttributes, QueueStart, Stream, Tags};
use anabranch_domain::{QueueId, QueueUid};
use anabranch_gateway::Services;
use anabranch_queues::{
    Path, QueueError, QueueMetrics, QueueMonitor, Receive, SettleEntry, Settlement,
};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::catalog::STREAM;
use crate::clients::wait_for;
use crate::history::{QueueAcknowledgement, QueueDelivery, unpadded};
use crate::invariants::Call;
use crate::seeded_random::SeededRandom;
use crate::shared_state::{Phase, SharedState};
use crate::trace;

const ID: QueueId = QueueId::from_bits(1);

/// Starts the workers of one gateway, and on one gateway the monitor that the operator runs.
pub(crate) fn start(
    state: &Arc<SharedState>,
    services: &Arc<Services>,
    name: &str,
    random: &Arc<SeededRandom>,
) -> Result<(), prometheus::Error> {
    if name.starts_with("gateway-1") {
        let monitor = QueueMonitor {
            queues: Arc::clone(&services.queues),
            metrics: QueueMetrics::register(&prometheus::Registry::new())?,
        };
        tokio::spawn(monitor.run(|_| {}, CancellationToken::new()));
    }
    for (number, path) in [Path::Normal, Path::Normal, Path::DeadLetter]
        .into_iter()
        .enumerate()
    {
        let worker = Worker {
            state: Arc::clone(state),
            services: Arc::clone(services),
            name: format!("{name}.q{number}"),
            random: Arc::clone(random),
            path,
        };
        tokio::spawn(worker.run());
    }
    Ok(())
}

/// Waits until the queue reports that each record is acknowledged.
pub(crate) async fn wait_until_empty(services: &Services) {
    loop {
        let (stream, queue) = find_or_create(services).await;
        match services.queues.backlog(&stream, &queue).await {
            Ok(Some(it)) if it.visible + it.state_bytes == 0 => return,
            backlog => trace::note(|| format!("the audit waits for the queue: {backlog:?}")),
        }
        sleep(Duration::from_secs(1)).await;
    }
}

async fn find_or_create(services: &Services) -> (Arc<Stream>, Queue) {
    loop {
        if let Some((stream, queue)) = services.snapshot().queue(ID) {
            return (Arc::clone(stream), queue.clone());
        }
        let create = CreateQueue {
            stream: STREAM.parse().expect("a stream's name"),
            name: "work".parse().expect("a queue's name"),
            id: ID,
            uid: QueueUid::from_bits(1),
            start: QueueStart::TrimHorizon,
            attributes: QueueAttributes {
                max_receive_count: Some(2),
                ..QueueAttributes::default()
            },
            tags: Tags::default(),
        };
        if let Err(why) = services.catalog.commit(create.into()).await {
            trace::note(|| format!("the queue is not created: {why}"));
        }
        sleep(Duration::from_millis(100)).await;
    }
}

struct Worker {
    state: Arc<SharedState>,
    services: Arc<Services>,
    name: String,
    random: Arc<SeededRandom>,
    path: Path,
}

impl Worker {
    async fn run(self) {
        wait_for(&self.state, Phase::Load).await;
        while self.state.phase() < Phase::End {
            let calls = &self.state.calls;
            if let Err(why) = calls.observe(Call::Queue, &self.name, self.work()).await {
                trace::note(|| format!("{} fails: {why}", self.name));
                sleep(self.random.millis(10..=200)).await;
            }
        }
    }

    async fn work(&self) -> Result<(), QueueError> {
        let (stream, queue) = find_or_create(&self.services).await;
        let receive = Receive {
            path: self.path,
            limit: 10,
            wait: Duration::from_secs(5),
            visibility: Some(self.random.millis(300..=2_000)),
            bytes_max: usize::MAX,
        };
        let queues = &self.services.queues;
        let invoked = trace::moment();
        let deliveries = queues.receive(&stream, &queue, receive).await?;
        let mut entries = Vec::new();
        let mut acknowledgements = Vec::new();
        for delivery in deliveries {
            let data = unpadded(&delivery.data);
            let record_id = delivery.record_id;
            let count = delivery.receive_count;
            trace::note(|| format!("{} receives {data} as {record_id}, {count}", self.name));
            let mut history = self.state.recorder.lock();
            history.queue_deliveries.push(QueueDelivery {
                record_id: record_id.clone(),
                data,
                invoked,
            });
            let settlement = match self.random.below(12) {
                _ if self.state.phase() > Phase::Load => Settlement::Acknowledge,
                0 => continue,
                1 => Settlement::Visibility(Duration::ZERO),
                2..6 if self.path == Path::DeadLetter => Settlement::Restore,
                _ => Settlement::Acknowledge,
            };
            if settlement == Settlement::Acknowledge {
                acknowledgements.push((entries.len(), history.queue_acknowledgements.len()));
                // Recorded before the response: the worker may crash while waiting for it.
                history.queue_acknowledgements.push(QueueAcknowledgement {
                    record_id,
                    returned: None,
                });
            }
            entries.push(SettleEntry {
                receipt: delivery.receipt,
                settlement,
            });
        }
        if entries.is_empty() {
            return Ok(());
        }
        let results = queues.settle(&stream, &queue, self.path, &entries).await?;
        let mut history = self.state.recorder.lock();
        for (entry, index) in acknowledgements {
            history.queue_acknowledgements[index].returned =
                results[entry].is_ok().then(trace::moment);
        }
        Ok(())
    }
}
