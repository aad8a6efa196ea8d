//! The keys of each column family: layout, encoding and decoding.
//!
//! Numbers are big-endian, so byte order equals numeric order. The number of a key kind is never reused.

mod catalog;
mod log;
mod raft;

pub use catalog::CatalogKey;
pub use log::LogKey;
pub use raft::{RaftItem, RaftKey};

/// Bytes that are not a valid key of their column family.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid {family} key {found:02x?}: {reason}")]
pub struct InvalidKey {
    family: &'static str,
    reason: &'static str,
    found: Vec<u8>,
}

impl InvalidKey {
    fn new(family: crate::Family, found: &[u8], reason: &'static str) -> Self {
        Self {
            family: family.name(),
            reason,
            found: found.to_vec(),
        }
    }
}
