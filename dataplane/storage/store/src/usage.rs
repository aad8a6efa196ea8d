//! The types that describe the store's disk usage and its reserve of free space.

/// Free space compared with the reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reserve {
    /// Free space is above the reserve. All writes are accepted.
    Intact,
    /// Free space is below the reserve. Puts are refused. Deletes, small control writes and the state of consumers are accepted.
    Low,
}

/// A measurement of the store's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// Size of the segments in use and of the tables.
    pub disk_bytes: u64,
    /// Free bytes available to this process, including the store's ballast.
    pub free_bytes: u64,
    /// How many bytes of records fit before the store would use its reserve.
    pub room_bytes: u64,
    /// Whether the state of consumers may still be written. It may use a part of the reserve.
    pub has_room_for_state: bool,
    /// Puts are refused if fewer bytes are free.
    pub reserve_bytes: u64,
    pub reserve: Reserve,
}

/// How well the store keeps up with sorting its small entries by shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Regrouping {
    /// The size of the entries that wait for it.
    pub waiting_bytes: u64,
    /// The jobs that have failed since the last one that succeeded.
    pub failures: u32,
}
