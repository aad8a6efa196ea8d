//! Keeps the lag of all consumers for a moment, because every open page of the console asks for it.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::lag::ConsumerLag;

const KEPT: Duration = Duration::from_secs(2);

/// The last measurement.
#[derive(Debug, Default)]
pub struct LagCache(Mutex<Option<(Instant, Arc<[ConsumerLag]>)>>);

impl LagCache {
    /// The last measurement if it is new, else that of `measure`. Concurrent callers share one measurement.
    pub async fn get<E>(
        &self,
        measure: impl Future<Output = Result<Vec<ConsumerLag>, E>>,
    ) -> Result<Arc<[ConsumerLag]>, E> {
        let mut last = self.0.lock().await;
        if let Some((at, lags)) = &*last
            && at.elapsed() < KEPT
        {
            return Ok(Arc::clone(lags));
        }
        let lags: Arc<[ConsumerLag]> = measure.await?.into();
        *last = Some((Instant::now(), Arc::clone(&lags)));
        Ok(lags)
    }
}
