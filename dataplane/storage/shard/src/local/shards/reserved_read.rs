//! Reserves the memory of a read before the read takes it.

use std::time::Duration;

use anabranch_process::{Holder, Reservation};
use anabranch_shard_api::{ReadBatch, ReadError, ReadFrom, ReadLimits, Resume};
use tokio::time::timeout;

use crate::ShardHandle;
use crate::tier::SlowRead;

/// The smallest read. Five of them per second keep up with a shard at its write limit.
const READ_BYTES_MIN: usize = 256 << 10;
const WAIT_MAX: Duration = Duration::from_secs(5);

/// A read gets smaller while memory is short. It waits only if its first entry is larger than what it got.
pub(super) async fn read(
    handle: &ShardHandle,
    stream: Holder,
    start: Resume,
    limits: ReadLimits,
    if_slow: SlowRead,
) -> Result<(ReadBatch, Reservation), ReadError> {
    let pool = &handle.shared().budget.reads;
    // Entries are larger than the records that are read from them.
    let wanted = limits.bytes_max.saturating_mul(2).max(READ_BYTES_MIN);
    let mut memory = pool.share(stream, wanted.min(limits.entry_bytes_max), READ_BYTES_MIN);
    loop {
        let reserved = ReadLimits {
            entry_bytes_max: memory.bytes(),
            ..limits
        };
        let from = ReadFrom::Resume(start);
        let batch = handle.read_with(from, reserved, if_slow).await?;
        memory.shrink_to(batch.entry_bytes());
        let Some(entry) = (batch.oversized).filter(|it| it.bytes <= limits.entry_bytes_max) else {
            return Ok((batch, memory));
        };
        let waiting = Box::pin(timeout(WAIT_MAX, pool.reserve(stream, entry.bytes, |_| ())));
        memory = waiting.await.map_err(|_| {
            ReadError::Unavailable("the memory for reads had no room in time".to_owned())
        })?;
    }
}
