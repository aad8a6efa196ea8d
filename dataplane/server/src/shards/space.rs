//! Watches the free space of the volume, with the streams of the catalog.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::Catalog;
use anabranch_shard::SpaceWatch;
use tokio::time::sleep;

const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(2);

/// Runs until dropped.
pub(super) async fn watch(catalog: Arc<dyn Catalog>, mut space: SpaceWatch) {
    loop {
        // The probes and the status report a volume that cannot be measured.
        let pause = space.measure(&catalog.snapshot());
        sleep(pause.unwrap_or(PAUSE_AFTER_FAILURE)).await;
    }
}
