//! Defines the ordered key-value store on disk: three column families behind the [`Store`] trait, with one group commit for all
//! writers.
//!
//! Defines everything that is persisted: keys ([`keys`]), log entries ([`entry`]) and the data directory. Knows nothing
//! of Raft or the API, and of the async runtime only what [`commit`] and [`run_blocking`] need.
//!
//! Invariants: a write set is acknowledged after it is on stable storage, unless it allows async durability. Write sets
//! become durable in the order of submission. Bytes of an older release can always be decoded (`tests/golden`).

mod blocking;
pub mod entry;
mod error;
pub mod failpoints;
mod family;
mod faulty;
mod key_range;
pub mod keys;
mod log_error;
mod memory;
mod observer;
pub mod private_files;
mod store;
mod usage;
mod write_set;

pub use blocking::run_blocking;
pub use error::{DiskFault, StoreError, Unwritable};
pub use family::Family;
pub use faulty::{DiskMode, FaultyStore};
pub use key_range::KeyRange;
pub use log_error::LogError;
pub use memory::MemoryStore;
pub use observer::{GroupCommitStats, StoreObserver};
pub use store::{CommitCallback, Order, Store, commit};
pub use usage::{Regrouping, Reserve, Usage};
pub use write_set::{Key, Operation, WriteSet};
