//! The [`anabranch_store::Store`] on disk: a log in segments, and its index in RocksDB.
//!
//! ```text
//! submit ─▶ queue (bounded) ─▶ commit thread: take all ─▶ one synced frame in the log ─▶ index ─▶ callbacks in order
//! get / head / scan ─────────▶ index ─▶ log, on the caller's thread
//! ```
//!
//! Other crates use the trait. No other crate depends on `rocksdb`.

mod ballast;
mod commit_thread;
mod data_dir;
mod directory_scan;
mod fault;
mod filled;
#[cfg(test)]
mod fuzz_test;
mod health;
mod index;
mod index_rebuild;
mod inspection;
mod log_scan;
mod manifest;
mod migration;
mod open;
mod options;
mod pointers;
mod queue;
mod read;
mod regroup;
mod reserve;
mod rocks_store;
#[cfg(test)]
#[cfg(target_os = "linux")]
mod scale_test;
mod segments;
mod shared_database;
mod sync_receipt;
mod tuning;
mod values;
mod view;

pub use ballast::BALLAST;
pub use commit_thread::ASYNC_SYNC_DELAY_MAX;
pub use data_dir::{DataDirUid, FORMAT, FORMAT_OF_PARTIAL_COPY};
pub use directory_scan::Finding;
pub use inspection::{Inspection, repair};
pub use migration::needs_migration;
pub use options::{ReserveSize, RocksOptions};
pub use rocks_store::RocksStore;
