//! The positions of enhanced fan-out consumers, from which their lag is measured. They are stored beside the leases of
//! other consumers, because any gateway can serve a consumer, and because a stopped one is behind as well.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anabranch_consumers::{Lease, STORE_POSITIONS};
use anabranch_shard_api::StateRequest;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::aws_services;
use crate::services::Services;

/// How often new positions are stored.
const INTERVAL: Duration = Duration::from_secs(10);

/// The positions that changed since they were stored, by consumer and lease key.
#[derive(Debug, Default)]
pub(crate) struct ChangedPositions(Mutex<HashMap<(String, String), Lease>>);

impl ChangedPositions {
    pub(crate) fn set(&self, position: Lease) {
        let key = (position.application.clone(), position.key.clone());
        self.lock().insert(key, position);
    }

    fn take(&self) -> Vec<Lease> {
        std::mem::take(&mut *self.lock()).into_values().collect()
    }

    /// Keeps positions that could not be stored, unless there are newer ones.
    fn put_back(&self, positions: Vec<Lease>) {
        let mut changed = self.lock();
        for position in positions {
            let key = (position.application.clone(), position.key.clone());
            changed.entry(key).or_insert(position);
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<(String, String), Lease>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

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
        if let Err(error) = aws_services::send_to_tables(&services, request).await {
            warn!(%error, "positions of fan-out consumers not stored, retrying");
            services.subscriptions.positions.put_back(positions);
        }
    }
}
