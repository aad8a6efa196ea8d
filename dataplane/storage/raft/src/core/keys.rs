//! Names a replica in a core.

/// One run of a replica's group, from a start to the next stop. What an earlier run has begun changes no later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunKey {
    /// The place of the replica in the slab.
    pub slot: usize,
    /// Unique in its core.
    pub run: u64,
}
