//! Caches the lag of all consumers briefly, because every open page of the console asks for it.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::lag::ConsumerLag;

/// `anabranch pipe wait` relies on a new measurement after this time.
const CACHED_FOR: Duration = Duration::from_secs(2);

/// The last measurement.
#[derive(Debug, Default)]
pub struct LagCache(Mutex<Option<Measurement>>);

#[derive(Debug)]
struct Measurement {
    lags: Arc<[ConsumerLag]>,
    ended_at: Instant,
}

impl LagCache {
    /// Returns the last measurement if it is recent, and otherwise runs `measure`. Concurrent callers share one measurement.
    pub async fn get<E>(
        &self,
        measure: impl Future<Output = Result<Vec<ConsumerLag>, E>>,
    ) -> Result<Arc<[ConsumerLag]>, E> {
        let mut last = self.0.lock().await;
        if let Some(cached) = &*last
            && cached.ended_at.elapsed() < CACHED_FOR
        {
            return Ok(Arc::clone(&cached.lags));
        }
        let lags: Arc<[ConsumerLag]> = measure.await?.into();
        *last = Some(Measurement {
            lags: Arc::clone(&lags),
            ended_at: Instant::now(),
        });
        Ok(lags)
    }
}
