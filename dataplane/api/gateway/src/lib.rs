//! The Kinesis API: HTTP, authentication, one file per operation, and routing of records to shards.
//!
//! ```text
//! http (bytes, signature) ─► access ─► operations (one file each) ─► routing ─► ShardClient
//! ```
//!
//! Invariant: the gateway knows neither disks nor replicas. It reads and writes records through `ShardClient`, and
//! changes streams through `Catalog`.

mod access;
pub mod admin_key_file;
mod audit;
mod aws_services;
mod credentials;
mod deliveries;
mod failed_puts;
mod fanout;
mod faults;
#[cfg(test)]
mod fixture;
mod http;
mod long_calls;
mod metrics;
mod operations;
mod own_operations;
mod pipe_content;
mod pipe_orders;
mod replicated_state;
mod request;
mod response_budget;
mod routing;
mod services;
mod sign_outs;
mod size_limits;
mod size_watch;
mod token_keys;
mod unknown_actions;

pub use audit::{AuditedCall, RoutineChanges};
pub use credentials::{
    AccessKey, CredentialsFile, IssuerKeys, IssuerKeysFile, KeySource, SharedKeys, WebIdentity,
};
pub use failed_puts::FailedPuts;
pub use fanout::{EventStream, Subscriptions, store_positions};
pub use faults::Faults;
pub use http::{AdminKey, Authenticator, BodyBudget, Gateway, PutAdmission};
pub use long_calls::LongCalls;
pub use metrics::Metrics;
pub use operations::{Client, OperationOutput, dispatch};
pub use own_operations::is_read_only;
pub use pipe_content::reseal_pipe_state;
pub use pipe_orders::PipeOrders;
pub use replicated_state::send_to_tables;
pub use request::CallRates;
pub use response_budget::ResponseBudget;
pub use routing::{Invocation, InvocationIds};
pub use services::Services;
pub use sign_outs::SessionId;
pub use size_limits::SizeLimits;
pub use size_watch::enforce_size_limits;
pub use token_keys::{TokenKeyRotation, TokenKeys, TokenSecret, TokenSecrets};
pub use unknown_actions::policy_warnings;
