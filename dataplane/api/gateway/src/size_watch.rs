//! Measures the streams with a `maxSize`, and drops their oldest records where that is chosen.
//!
//! To drop records, the gateway moves the trim horizon in the catalog. The shard pods follow it as they do a shorter retention.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::manifests::{SizeLimit, WhenFull};
use anabranch_domain::catalog::{PurgeStream, Stream};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::sleep;
use tracing::warn;

use crate::services::Services;

const TICK: Duration = Duration::from_millis(250);

/// Runs until dropped.
pub async fn enforce_size_limits(services: Arc<Services>) {
    let limits = &services.size_limits;
    let mut running = FuturesUnordered::new();
    loop {
        for (stream, limit) in limits.take_due(limited_streams(&services)) {
            running.push(measure(&services, stream, limit));
        }
        let measuring = async {
            while running.next().await.is_some() {}
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = measuring => {}
            () = limits.wanted() => {}
            () = sleep(TICK) => {}
        }
    }
}

fn limited_streams(services: &Services) -> Vec<(Arc<Stream>, SizeLimit)> {
    let snapshot = services.snapshot();
    let serving = snapshot.streams.values().filter(|it| it.is_serving());
    serving
        .filter_map(|stream| Some((Arc::clone(stream), services.status.size_limit(stream)?)))
        .collect()
}

async fn measure(services: &Services, stream: Arc<Stream>, limit: SizeLimit) {
    let spans = services.shards.spans(&stream).await;
    let drops = limit.when_full == WhenFull::DropOldest;
    let horizon = spans.horizon(limit.bytes).filter(|_| drops);
    // A horizon in the future, from the clock of one pod, would drop the next records of all others.
    let horizon = horizon.map(|time| time.min(services.now()));
    if let Some(time) = horizon.filter(|time| *time > stream.dropped_before()) {
        let change = PurgeStream {
            stream: stream.name.clone(),
            purge: stream.drop_before(time),
            replaces: stream.purge.clone(),
        };
        if let Err(error) = services.catalog.commit(change.into()).await {
            warn!(stream = %stream.name, %error, "oldest records not dropped, retrying");
        }
    }

    let limits = &services.size_limits;
    limits.note_measured(&stream, spans.bytes(), horizon.is_some());
}
