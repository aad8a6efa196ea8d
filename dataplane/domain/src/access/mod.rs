//! Authorization: an access key's permissions, the resource policies of streams, consumers and queues, and the function
//! that decides from both.
//!
//! ```text
//! Caller { account, user ARN, Permissions } ─┐
//! action, resource ARN ──────────────────────┼─> decide ─> Ok(()) | Err(Denial), whose Display is AWS's text
//! Option<ResourcePolicy> ────────────────────┘
//! ```
//!
//! This module is pure and does not know the catalog. Resources are ARNs in text form, because patterns match text.
//!
//! **Invariants:**
//! * An explicit deny wins over every allow.
//! * A policy with an unsupported element is refused when it is put. No element is ever ignored.
//! * A caller from another account needs an allow from its own permissions and from the resource's policy.

mod action;
mod caller;
mod condition;
mod decision;
mod document;
mod glob;
mod permissions;
mod policy;
mod principal;
mod resource;

pub use action::{ActionPattern, InvalidActionPattern};
pub use caller::{Caller, InvalidUserArn, UserArn};
pub use condition::InvalidCondition;
pub use decision::{Denial, DenialReason, decide, decide_for_queue};
pub use permissions::{InvalidRule, Permissions, Rule};
pub use policy::{InvalidPolicy, POLICY_BYTES_MAX, ResourcePolicy};
pub use principal::{InvalidPrincipal, without_partition};
pub use resource::{InvalidResourcePattern, NamePattern, ResourcePattern};

/// The resource of actions that concern the account and not one stream, such as `ListStreams`.
pub const EVERY_RESOURCE: &str = "*";

#[cfg(test)]
mod access_test;
