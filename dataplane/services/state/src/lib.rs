//! Replicates small key-value state, such as lease tables, through the log of an internal shard.
//!
//! ```text
//! request ─► StateMachine (memory of the leader) ─► changes ─► log of the shard ─► response
//! ```
//!
//! The log contains the results of requests, not the requests: each record sets or deletes one key. So another release
//! cannot interpret the past differently. A new leader reads the log and restores the state machine from the values.
//!
//! **Invariants:**
//! * A response is sent only after everything that it depends on is committed, and a majority has confirmed the leader
//!   since the request arrived. Reads and refusals are no exception.
//! * A change is appended only at the position up to which the leader has read. If another leader appended in between,
//!   nothing is written, and the log is read again.
//! * After any failure, the state in memory is discarded.
//! * The newest record of each key stays in the log. Each append names the oldest record that is still needed, and the
//!   retention of every replica trims the log before it.

#[cfg(test)]
mod fuzz_test;
mod load;
mod log;
mod log_index;
mod machine;
mod record;
mod replay;
mod replicated;
mod states;

pub use log::{ShardLog, StateLog, needed_since};
pub use machine::{ATOMIC_BYTES_MAX, Change, Executed, Restore, StateMachine, Values};
pub use replay::Replay;
pub use replicated::ReplicatedState;
pub use states::LocalStates;
