//! Runs blocking reads off the async runtime threads.

use crate::{Store, StoreError};

/// Runs `work`, which reads `store`: on a blocking thread if the store may wait for a disk, else directly.
pub async fn run_blocking<T: Send + 'static>(
    store: &dyn Store,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, StoreError> {
    if !store.may_block() {
        return Ok(work());
    }
    // A join error means that the runtime is shutting down.
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| StoreError::Closed)
}
