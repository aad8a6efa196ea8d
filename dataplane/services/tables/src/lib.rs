//! The DynamoDB API for leases and other small state.
//!
//! The library `dynoxide` executes requests on a database in memory. `anabranch_state` replicates the items and the
//! definitions of the tables. After a change of the leader, the database is created again from them. So the library
//! decides about new requests only, and another version of it cannot change the past.
//!
//! **Invariants:**
//! * The stored values follow from the DynamoDB API, not from the library.
//! * After each request, the database in memory is what a restart would create from the stored values.

mod condition_size;
mod database;
mod definition;
mod error;
#[cfg(test)]
mod formats_test;
#[cfg(test)]
mod fuzz_test;
mod item;
mod item_key;
mod key_text;
mod pipe_state;
mod positions;
mod reads;
mod renewals;
#[cfg(test)]
mod restart_test;
mod sizes;
mod stored_keys;
#[cfg(test)]
mod support_test;
mod table_changes;
mod tables;
#[cfg(test)]
mod tables_test;
mod throughput;
mod tokens;
mod update_size;
mod writes;

pub use pipe_state::pipe_identities;
pub use tables::RestoreTables;
