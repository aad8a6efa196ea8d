//! The bucket of tiered storage and backups: its client, and the format of the objects that hold log entries.
//!
//! [`Bucket`] is the client. It sends its requests to a [`Backend`]: a cloud, a directory, or memory in tests. This crate knows
//! neither Raft nor the catalog.
//!
//! **Invariants:** every call ends when it stalls. A put can be repeated. A listing is in the order of the names, and shows only
//! complete objects. No error shows a secret.

mod args;
mod backend;
mod bucket;
mod cloud;
mod config;
mod directory;
mod error;
mod memory;
mod object;

#[cfg(test)]
mod bucket_test;
#[cfg(test)]
#[path = "../../store/tests/golden_file.rs"]
mod golden_file;

pub use args::{BucketArgs, ConnectionArgs};
pub use backend::{Backend, Listed};
pub use bucket::{Bucket, CHUNKS_PAGE, ChunkObject, ListedChunk, Operation};
pub use config::BucketConfig;
pub use error::BucketError;
pub use memory::{Faults, MemoryBackend};
pub use object::{
    Block, BlockEntries, Footer, OBJECT_BYTES_MAX, ObjectBuilder, build_chunk, decode_object,
};
