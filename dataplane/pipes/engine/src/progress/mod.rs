//! Tracks and stores how far a pipe has come.
//!
//! Records finish out of order, and a worker can crash or lose its lease at any time. The next worker must skip no record. So a
//! finished record passes three modules before it counts:
//!
//! | Module | Job |
//! |---|---|
//! | `shard` | Turns the finished records of one shard into a position |
//! | `ledger` | Holds the positions of all shards, with the counts and plans that must be stored with them |
//! | `journal` | Writes the changes of the ledger, on condition that the worker still has the lease |
//!
//! Say records 1 and 3 are delivered while record 2 is retried. The position is 1, so after a crash the next worker reads 2 and 3
//! again. When record 2 is delivered, the position jumps to 3, and the next write of the journal stores it.
//!
//! **Invariant:** a stored position may lag behind the target, but never passes an unfinished record.

pub(crate) mod journal;
pub(crate) mod ledger;
pub(crate) mod shard;
