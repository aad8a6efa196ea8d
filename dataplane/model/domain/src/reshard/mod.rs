//! Splits and merges without failed puts: computes the next step from the current state. It does not execute the steps.
//!
//! ```text
//! begin (catalog: add child shards, parents `Sealing`)
//!   → create the children's logs → close the parents' logs → activate the children's logs
//! → finish (catalog: children `Open`, parents `Closed`)
//! ```
//!
//! The only state is in the catalog and in the shards' own logs. After a crash, the executor therefore just asks for
//! the next step again; after the last step there is none. Operations on different shards run at the same time.
//! Only the oldest batch of them closes its parents, while the next batch begins and creates its logs.
//!
//! **Invariant:** operations are planned for `Open` shards only, and each shard is in at most one operation.

mod boundaries;
mod operation;
mod plan;
mod step;
mod uniform;

pub use operation::Operation;
pub use plan::{next_batch, next_operations};
pub use step::{ShardFacts, Step, last_arrival, next_steps};

#[cfg(test)]
mod reshard_test;
