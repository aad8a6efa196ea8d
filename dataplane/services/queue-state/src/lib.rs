//! The delivery state of queues, as a state machine that an internal shard replicates.
//!
//! A queue has a cursor for each shard. Records from the cursor on have never been delivered. Of the records before it, the state
//! keeps those that are not acknowledged. So an acknowledged record costs nothing, and a record that is stuck holds up no other.
//!
//! **Invariants:**
//! * A record leaves the state only by an acknowledgement, or when its shard no longer has it.
//! * A timeout is not a change: a record is visible once its `visible_at` has come.
//! * A command changes nothing before it has succeeded: it works on an `Edit`.
//!
//! `machine` passes each request to its queue, and `commands` executes it on an `edit`. Unacknowledged records are stored in
//! `page`s, under the keys of `stored`, and `index` finds the visible ones.

mod commands;
#[cfg(test)]
mod delivery_test;
mod edit;
mod index;
mod machine;
#[cfg(test)]
mod model_test;
mod page;
mod stored;

pub use machine::RestoreQueues;
