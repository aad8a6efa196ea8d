//! The operator's copy of the state of the bucket. Each update writes it to the `ConfigMap`, even if someone has
//! deleted that.

use std::sync::Arc;

use anabranch_backup::Claim;
use anabranch_catalog_kube::{BucketState, BucketStateError, BucketStates, OperatorCatalog};
use tokio::sync::Mutex;

pub(super) struct SharedState {
    api: BucketStates,
    catalog: Arc<OperatorCatalog>,
    current: Mutex<BucketState>,
}

impl SharedState {
    pub(super) fn new(
        api: BucketStates,
        catalog: Arc<OperatorCatalog>,
        state: BucketState,
    ) -> Self {
        catalog.reader().report_backup(state.report.clone());
        let current = Mutex::new(state);
        Self {
            api,
            catalog,
            current,
        }
    }

    pub(super) async fn get(&self) -> BucketState {
        self.current.lock().await.clone()
    }

    /// Applies `change`, and writes the state. If the write fails, the next call repeats it. Returns the claim that a
    /// user asks to take over.
    pub(super) async fn update(
        &self,
        change: impl FnOnce(&mut BucketState),
    ) -> Result<Option<Claim>, BucketStateError> {
        let mut current = self.current.lock().await;
        change(&mut current);
        self.catalog.reader().report_backup(current.report.clone());
        let stored = self.api.read().await?;
        current.written_to.clone_from(&stored.state.written_to);
        if *current != stored.state {
            self.api.write(&stored, &current).await?;
        }
        Ok(stored.take_over)
    }
}
