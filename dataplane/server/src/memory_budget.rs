//! Divides the memory limit of a process among its caches, queues and buffers. `docs/internals/kubernetes.md` has the same table.
//!
//! A request body or an append has up to three copies on its way. The memory without a share is for the binary, the index of the
//! store, the shards themselves, and memory that the allocator keeps.

/// The defaults of the flags. A flag with its default is lowered to its share of the limit.
const BODIES_DEFAULT: u64 = 256 << 20;
const BLOCK_CACHE_DEFAULT: u64 = 16 << 20;
/// The open segment of the store and a full one, with the overhead of their entries.
const REGROUP_MAX: u64 = 160 << 20;
/// The largest request must fit.
const BODIES_MIN: u64 = 16 << 20;
/// About one second of writes on a fast disk. More would only wait.
const QUEUED_MAX: u64 = 256 << 20;
/// Reading ahead for a few fast readers, and some chunks on their way.
const TIER_MAX: u64 = 128 << 20;

/// The memory limit of a process. All results are in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemoryBudget {
    limit: u64,
}

impl MemoryBudget {
    pub(crate) const fn new(limit: u64) -> Self {
        Self { limit }
    }

    /// Request bodies of a gateway.
    pub(crate) fn gateway_bodies(self, flag: u64) -> usize {
        lowered(flag, BODIES_DEFAULT, BODIES_MIN.max(self.limit / 8))
    }

    /// Request bodies of a single server, and as much for its unfinished appends.
    pub(crate) fn server_bodies(self, flag: u64) -> usize {
        lowered(flag, BODIES_DEFAULT, BODIES_MIN.max(self.limit / 16))
    }

    /// Unfinished appends of a shard pod.
    pub(crate) fn appends(self) -> usize {
        to_usize(QUEUED_MAX.min(self.limit / 16))
    }

    /// The write queue of the store. It holds the same bytes as the appends, and the entries that followers write.
    pub(crate) fn store_queue(self) -> usize {
        to_usize(QUEUED_MAX.min(self.limit / 8))
    }

    pub(crate) fn tail_cache(self, flag: Option<u64>) -> usize {
        to_usize(flag.unwrap_or(self.limit / 8))
    }

    /// Entries that the store has yet to regroup. The tail cache holds the same bytes. With a limit of 512 MiB, a segment fits.
    pub(crate) fn regroup(self) -> usize {
        to_usize(REGROUP_MAX.min(self.limit / 6))
    }

    pub(crate) fn block_cache(self, flag: u64) -> usize {
        lowered(flag, BLOCK_CACHE_DEFAULT, self.limit / 32)
    }

    /// Transfers to and from the bucket.
    pub(crate) fn tier(self) -> usize {
        to_usize(TIER_MAX.min(self.limit / 16))
    }

    /// Append tokens and calls.
    pub(crate) fn tokens(self) -> usize {
        to_usize(self.limit / 8)
    }

    /// Records that shards are reading. A gateway has as much for its reads, and as much again for its responses.
    pub(crate) fn reads(self) -> usize {
        to_usize(self.limit / 8)
    }
}

/// The value of a flag. Only a flag that has its default is lowered to `share`.
fn lowered(flag: u64, default: u64, share: u64) -> usize {
    to_usize(if flag == default {
        flag.min(share)
    } else {
        flag
    })
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_cache_grows_with_the_memory_unless_a_flag_sets_it() {
        assert_eq!(MemoryBudget::new(8 << 30).tail_cache(None), 1 << 30);
        assert_eq!(
            MemoryBudget::new(8 << 30).tail_cache(Some(64 << 20)),
            64 << 20
        );
        assert_eq!(
            MemoryBudget::new(256 << 20).tail_cache(Some(64 << 20)),
            64 << 20
        );
    }
}
