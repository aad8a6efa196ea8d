//! Background tasks that follow from changes of the catalog: activate new streams, delete streams, execute reshards,
//! activate and delete consumers, and delete closed shards after their retention period.
//!
//! ```text
//! catalog (watch) ──▶ Task::of (pure) ──▶ perform, one task per stream ──▶ catalog
//!        ▲                                                                   │
//!        └────────────────────── until no task is left ──────────────────────┘
//! ```
//!
//! The only state is the backoff after a failure, so a new process finds the same tasks in the catalog.
//!
//! Invariant: a stream has at most one running task.

mod failpoints;
mod perform;
mod reconciler;
mod task;

pub use perform::TaskError;
pub(crate) use perform::{TaskContext, perform};
pub use reconciler::Reconciler;
pub use task::Task;
