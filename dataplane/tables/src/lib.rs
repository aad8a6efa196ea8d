//! The DynamoDB API for leases and other small state.
//!
//! The library `dynoxide` executes requests on a database in memory. `anabranch_state` replicates the items and the
//! definitions of the tables. After a change of the leader, the database is created again from them. So the library
//! decides about new requests only, and another version of it cannot change the past.
//!
//! **Invariant:** the stored values follow from the DynamoDB API, not from the library.

mod definition;
mod error;
#[cfg(test)]
mod formats_test;
mod key_text;
mod pipe_state;
mod positions;
mod stored_keys;
mod stored_table;
mod tables;
mod warm_throughput;

pub use tables::RestoreTables;
