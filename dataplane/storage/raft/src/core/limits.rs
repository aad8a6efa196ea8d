//! All limits for the shards of a process, with the reason for each default.

use std::time::Duration;

/// The most entries that a group writes at the same time. So a crash leaves gaps only among the last entries.
pub(crate) const PIPELINE_ENTRIES_MAX: u64 = 16;

/// Memory and batching limits for the shards of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardLimits {
    /// Unfinished appends of one shard, in bytes. Room for three of the largest entries: one being written, one being
    /// encoded, one being collected.
    pub shard_inflight_bytes_max: usize,
    /// Unfinished appends of all shards together, in bytes. Each append counts with 4 KiB of overhead.
    pub total_inflight_bytes_max: usize,
    /// The tokens and calls of recent appends, in bytes over all shards.
    pub token_bytes_max: usize,
    /// Records that are being read, in bytes over all shards.
    pub read_bytes_max: usize,
    /// A log entry takes no more appends at this size. A single append may be larger, up to 10 MiB.
    pub entry_bytes_max: usize,
    /// A log entry takes no more appends at this number of records, which bounds how many records a reader must skip.
    pub entry_records_max: usize,
    /// While an entry is being written, the next one is proposed only at this size. Smaller appends gain from waiting,
    /// because they share one write. For larger ones, encoding overlaps with the write.
    pub pipeline_bytes_min: usize,
    /// Entries of one shard that are in flight at the same time.
    pub pipeline_entries_max: usize,
    /// Recent log entries in memory, in bytes over all shards, for readers at the end of the log.
    pub tail_cache_bytes_max: usize,
    /// A Raft group without proposals for this long is stopped to free its memory, a few kilobytes. A restart takes
    /// less time than one write.
    pub idle_after: Duration,
    /// Bytes per second that all shards together send to lagging replicas. `None` means unlimited. The default is about
    /// a quarter of the throughput of a modest network disk (AWS gp3: 125 MB/s), so that clients keep most of it. At
    /// this rate, a terabyte takes nine hours.
    pub catch_up_bytes_per_sec: Option<u64>,
    /// Longest pause before a group restarts after its log failed.
    pub restart_backoff_max: Duration,
}

impl Default for ShardLimits {
    fn default() -> Self {
        Self {
            shard_inflight_bytes_max: 32 << 20,
            total_inflight_bytes_max: 256 << 20,
            token_bytes_max: 512 << 20,
            read_bytes_max: 512 << 20,
            entry_bytes_max: 1 << 20,
            entry_records_max: 4096,
            pipeline_bytes_min: 64 << 10,
            pipeline_entries_max: 4,
            tail_cache_bytes_max: 32 << 20,
            idle_after: Duration::from_secs(10),
            catch_up_bytes_per_sec: Some(32 << 20),
            restart_backoff_max: Duration::from_secs(2),
        }
    }
}

impl ShardLimits {
    /// Clamps the limits to what the Raft layer supports.
    #[must_use]
    pub fn clamped(self) -> Self {
        let pipeline_max = usize::try_from(PIPELINE_ENTRIES_MAX).unwrap_or(usize::MAX);
        Self {
            pipeline_entries_max: self.pipeline_entries_max.clamp(1, pipeline_max),
            ..self
        }
    }
}
