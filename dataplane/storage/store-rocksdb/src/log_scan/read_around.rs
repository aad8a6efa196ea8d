//! Lets the readers of many shards share their disk reads in segments that are not regrouped.
//!
//! There, a small entry lies between those of other shards, and takes a disk read of its own. An application that is behind reads
//! all its shards at about the same place of the log. So each of its scans loads the whole block around an entry into the page cache,
//! where the other scans find their entries. A lone reader would only waste bandwidth in this way.

use std::collections::VecDeque;
use std::ops::Range;

use parking_lot::Mutex;

/// Reads of this size reach the bandwidth of a plain cloud volume.
const BLOCK_BYTES: u32 = 64 << 10;
/// Readers are many if the last `SCANS` scans of scattered entries were for `SHARDS_MIN` shards.
const SCANS: usize = 32;
const SHARDS_MIN: usize = 8;

/// The shards of the last scans that have found scattered entries.
#[derive(Default)]
pub(crate) struct ScatteredScans(Mutex<VecDeque<u128>>);

impl ScatteredScans {
    /// Counts a scan of `shard`, and returns whether it should load whole blocks.
    pub(super) fn join(&self, shard: u128) -> bool {
        let mut scans = self.0.lock();
        scans.truncate(SCANS - 1);
        scans.push_front(shard);
        let mut shards: Vec<u128> = scans.iter().copied().collect();
        drop(scans);
        shards.sort_unstable();
        shards.dedup();
        shards.len() >= SHARDS_MIN
    }
}

/// The blocks of a segment that have `len` bytes from `offset` on.
pub(super) fn blocks_around(offset: u32, len: u32) -> Range<u32> {
    let end = offset.saturating_add(len);
    offset - offset % BLOCK_BYTES..end.checked_next_multiple_of(BLOCK_BYTES).unwrap_or(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_readers_of_many_shards_load_whole_blocks() {
        let scans = ScatteredScans::default();
        assert!((0..100).all(|turn| !scans.join(turn % 3)));
        assert!((0..100).filter(|turn| scans.join(turn % 20)).count() > 90);
        assert!((0..100).filter(|_| scans.join(1)).count() < SCANS);
    }

    #[test]
    fn blocks_are_aligned_and_have_the_whole_entry() {
        assert_eq!(blocks_around(70_000, 1_000), 65_536..131_072);
        assert_eq!(blocks_around(65_000, 1_000), 0..131_072);
    }
}
