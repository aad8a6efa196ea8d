//! Waits for new records at the end of a shard.

use std::sync::Arc;

use anabranch_domain::HighWatermark;
use anabranch_shard_api::ReadError;
use anabranch_store::LogError;

use super::ShardHandle;

/// Waits for a shard's log to advance. Costs nothing while no task waits.
#[derive(Clone, Debug)]
pub struct Tail {
    shard: Arc<ShardHandle>,
}

impl Tail {
    pub fn new(shard: Arc<ShardHandle>) -> Self {
        Self { shard }
    }

    /// Waits until the log advances past `end_index`, which comes from a [`HighWatermark`] or a
    /// [`Resume`](anabranch_shard_api::Resume). Returns the new high watermark.
    ///
    /// A new entry need not contain records. The caller reads, and waits again from the end of that read.
    pub async fn past(&self, end_index: u64) -> Result<HighWatermark, ReadError> {
        let journal = self.shard.journal();
        loop {
            // After a failure, the log is reloaded and may have more entries than were announced.
            match self.shard.high_watermark().await {
                Ok(high_watermark) if high_watermark.end_index > end_index => {
                    return Ok(high_watermark);
                }
                Ok(_) => journal.wait_past(end_index).await,
                Err(ReadError::Log(LogError::Reloading)) => {}
                Err(error) => return Err(error),
            }
        }
    }
}
