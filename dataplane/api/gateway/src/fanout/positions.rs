//! Stores the positions of enhanced fan-out consumers, from which their lag is measured. They are stored beside the leases of
//! other consumers, because any gateway can serve a consumer, and because a stopped consumer's lag must be measurable too.

use std::sync::Arc;
use std::time::Duration;

use anabranch_consumers::STORE_POSITIONS;
use anabranch_shard_api::StateRequest;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::replicated_state::send_to_tables;
use crate::services::Services;

/// How often new positions are stored.
const INTERVAL: Duration = Duration::from_secs(10);

/// Stores the positions at regular intervals until `stop` is cancelled.
pub async fn store_positions(services: Arc<Services>, stop: CancellationToken) {
    while stop.run_until_cancelled(sleep(INTERVAL)).await.is_some() {
        let positions = services.subscriptions.positions.take();
        if positions.is_empty() {
            continue;
        }
        let body = serde_json::to_vec(&positions).expect("text only");
        let request = StateRequest {
            operation: STORE_POSITIONS.to_owned(),
            body: body.into(),
        };
        if let Err(error) = send_to_tables(&services, request).await {
            warn!(%error, "positions of fan-out consumers not stored, retrying");
            services.subscriptions.positions.put_back(positions);
        }
    }
}
