//! The replicated state of an account's consumers: lease tables, fan-out positions, and the state of pipes.
//!
//! All of it shares one internal shard, and so one state machine. `machine` parses the `operation` of each request, and passes
//! the request to the module that owns its keys:
//!
//! | module | state | operations |
//! |---|---|---|
//! | `tables` | lease tables | those of the DynamoDB API |
//! | `fan_out_positions` | how far each enhanced fan-out consumer has read | `StorePositions` |
//! | `pipe_state` | leases and positions of pipes, and console sign-outs | `ListPipeState`, `WritePipeState`, `UpdatePipe` |
//! | `lease_listing` | `b`. It reads the other three | `ListLeases` |
//!
//! `stored_keys` keeps their keys apart, and `anabranch_state` replicates the values.

mod fan_out_positions;
#[cfg(test)]
mod formats_test;
#[cfg(test)]
mod fuzz_test;
mod lease_listing;
mod machine;
mod operation;
mod output;
mod pipe_state;
#[cfg(test)]
mod restart_test;
mod stored_keys;
#[cfg(test)]
mod support_test;
mod tables;
#[cfg(test)]
mod tables_test;

pub use machine::RestoreTables;
pub use pipe_state::pipe_identities;
