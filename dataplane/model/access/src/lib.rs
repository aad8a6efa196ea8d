//! Authorization: an access key's permissions, the resource policies of streams, consumers and queues, and the function
//! that decides from both.
//!
//! ```text
//! Caller { account, user ARN, Permissions } ─┐
//! action, Resource { kind, account, name } ──┼─> decide ─> Ok(()) | Err(Denial), whose Display is AWS's text
//! Policies ──────────────────────────────────┘
//! ```
//!
//! This crate is pure: it does no I/O and does not know the catalog.
//!
//! **Invariants:**
//! * An explicit deny wins over every allow.
//! * A pattern matches only resources of its own kind.
//! * A policy with an unsupported element is refused when it is put. No element is ever ignored.
//! * A caller from another account needs an allow from its own permissions and from the resource's policy.

mod action;
mod caller;
mod condition;
mod decision;
mod document;
mod glob;
mod pattern;
mod permissions;
mod policy;
mod principal;
mod resource;

pub use action::{ActionPattern, InvalidActionPattern};
pub use caller::{Caller, InvalidUserArn, UserArn};
pub use condition::InvalidCondition;
pub use decision::{Denial, DenialReason, Policies, RelatedPolicy, decide};
pub use pattern::{InvalidResourcePattern, ResourcePattern};
pub use permissions::{InvalidRule, Permissions, Rule};
pub use policy::{InvalidPolicy, POLICY_BYTES_MAX, ResourcePolicy};
pub use principal::{InvalidPrincipal, without_partition};
pub use resource::{Owner, Resource, ResourceKind, StreamPart};

#[cfg(test)]
mod access_test;
