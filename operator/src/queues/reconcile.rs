//! Runs the monitor of the queues, and writes each status that has changed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{QueueAcceptance, QueueObject};
use anabranch_crds::{Queue, QueueStatus, Time};
use anabranch_domain::QueueUid;
use anabranch_process::{Clock as _, SystemClock};
use anabranch_queues::{Measured, QueueMonitor};
use futures_util::stream::{self, StreamExt as _};
use kube::ResourceExt as _;
use kube::api::PostParams;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{instrument, warn};

use super::status::{self, Observed};
use crate::context::Context;

/// Interval between reconciles without a measurement. An object without a stream changes no snapshot.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(2);
/// The monitor measures every 15 seconds. Older figures are not shown.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_mins(1);
const CONCURRENT_WRITES: usize = 8;

#[derive(Clone)]
struct Measurements {
    at: Instant,
    queues: Arc<BTreeMap<QueueUid, Observed>>,
}

pub(crate) struct QueueController {
    pub(crate) context: Arc<Context>,
}

impl QueueController {
    /// Runs until the future is dropped.
    pub(crate) async fn run(self, monitor: QueueMonitor, stop: CancellationToken) {
        // Wait for the list of queues, because the monitor removes the state of queues that the catalog does not have.
        while self
            .context
            .catalog
            .queues()
            .check_queues_are_listed()
            .is_err()
        {
            sleep(RECONCILE_INTERVAL).await;
        }

        let (sender, mut measurements) = watch::channel(None);
        let report = |all: &[Measured]| {
            let queues = all
                .iter()
                .map(|queue| (queue.uid, Observed::of(&queue.backlog)));
            let at = Instant::now();
            let queues = Arc::new(queues.collect());
            sender.send_replace(Some(Measurements { at, queues }));
        };

        let writing = async {
            let started = Instant::now();
            loop {
                let last = measurements.borrow_and_update().clone();
                // A new operator leaves the figures of its predecessor until it has its own.
                if last.is_some() || started.elapsed() > MEASUREMENT_AGE_MAX {
                    let recent = last.filter(|last| last.at.elapsed() <= MEASUREMENT_AGE_MAX);
                    self.reconcile(recent.as_ref()).await;
                }
                let _ = timeout(RECONCILE_INTERVAL, measurements.changed()).await;
            }
        };
        tokio::select! {
            () = monitor.run(report, stop) => {}
            never = writing => never,
        }
    }

    async fn reconcile(&self, measurements: Option<&Measurements>) {
        let Ok(now) = Time::from_millis(SystemClock.now().as_millis()) else {
            return;
        };

        let account = Arc::clone(&self.context.catalog.snapshot().account);
        let mut writes = Vec::new();
        for QueueObject { object, acceptance } in self.context.catalog.queues().queue_objects() {
            let observed = match &acceptance {
                QueueAcceptance::Accepted { uid, .. } => {
                    measurements.and_then(|latest| latest.queues.get(uid))
                }
                _ => None,
            };
            let status = status::of(&object, &acceptance, observed, &account, now);
            if object.status.as_ref() != Some(&status) {
                writes.push(self.write(object, status));
            }
        }
        let writes = stream::iter(writes).buffer_unordered(CONCURRENT_WRITES);
        writes.collect::<()>().await;
    }

    /// Replaces the whole status, so that no outdated figure stays.
    #[instrument(skip_all, fields(namespace = self.context.namespace, queue = object.name_any()))]
    async fn write(&self, mut object: Queue, status: QueueStatus) {
        object.status = Some(status);
        let name = object.name_any();
        let params = PostParams::default();
        match self
            .context
            .api::<Queue>()
            .replace_status(&name, &params, &object)
            .await
        {
            Ok(_) => {}
            // The next reconcile sees the newer object.
            Err(kube::Error::Api(status)) if [404, 409].contains(&status.code) => {}
            Err(failure) => warn!(queue = name, %failure, "status of queue not written, retrying"),
        }
    }
}
