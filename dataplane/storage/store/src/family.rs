//! The column families. Their names are on disk and never change.

/// A column family: a separate key space with its own tuning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Family {
    /// Log entries by `(shard, index)`: large values, written once, deleted from the front.
    Log = 1,
    /// A few small values for each Raft group: vote, committed and purged positions.
    Raft = 2,
    /// The local catalog: one small versioned object for each key.
    Catalog = 3,
}

impl Family {
    pub const ALL: [Self; 3] = [Self::Log, Self::Raft, Self::Catalog];

    /// Name on disk.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Raft => "raft",
            Self::Catalog => "catalog",
        }
    }
}
