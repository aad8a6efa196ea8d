//! Gives small entries their memory from a shared chunk, so that few of them cause an allocation.
//!
//! A chunk is freed with its last entry. Its entries are about equally old, and the tail cache evicts by age.

use bytes::BytesMut;

const CHUNK_BYTES: usize = 32 << 10;
/// A larger entry gets its own buffer. So at most a sixteenth of a chunk stays unused.
const SHARED_BYTES_MAX: usize = 2 << 10;

#[derive(Debug)]
pub(crate) struct Buffers {
    /// The unused end of the newest chunk.
    rest: BytesMut,
    /// What the small entries will still need. No chunk is larger.
    needed_bytes: usize,
}

impl Default for Buffers {
    fn default() -> Self {
        Self {
            rest: BytesMut::new(),
            needed_bytes: usize::MAX,
        }
    }
}

impl Buffers {
    /// For exactly the entries with these `sizes`.
    pub(crate) fn for_entries(sizes: impl Iterator<Item = usize>) -> Self {
        Self {
            needed_bytes: sizes.filter(|size| *size <= SHARED_BYTES_MAX).sum(),
            ..Self::default()
        }
    }

    /// An empty buffer with room for `bytes`.
    pub(crate) fn take(&mut self, bytes: usize) -> BytesMut {
        if bytes > SHARED_BYTES_MAX {
            return BytesMut::with_capacity(bytes);
        }
        if self.rest.capacity() < bytes {
            self.rest = BytesMut::with_capacity(self.needed_bytes.clamp(bytes, CHUNK_BYTES));
        }
        self.needed_bytes = self.needed_bytes.saturating_sub(bytes);
        let rest = self.rest.split_off(bytes);
        std::mem::replace(&mut self.rest, rest)
    }
}
