//! Knows where each log entry is in the segments.
//!
//! RocksDB has one key for a run of entries, and gets it when the segment is full. An append therefore changes only memory.

mod change;
mod lookup;
pub(crate) mod newest;
#[cfg(test)]
mod pointers_test;
mod run;

pub(crate) use self::change::{Change, apply, replace_stored, store_newest};
pub(crate) use self::lookup::{Found, entries, find};
pub(crate) use self::run::{Pointer, PointerRun};
