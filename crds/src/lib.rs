//! Custom resources of Anabranch (`anabranch.dev/v1alpha1`), and a reader of manifests for use without Kubernetes.
//!
//! Owns the fields, defaults and validation rules of all kinds, and parses specs into [`DesiredStream`], [`DesiredQueue`] and
//! [`DesiredPipe`]. Contains no controller: how a spec is applied is decided in other crates.
//!
//! The doc comments of specs and statuses are the descriptions in the generated CRDs, which users read with `kubectl explain`.
//!
//! Invariant: the API server (CEL, schema) enforces the same rules as [`DesiredStream::of`] and [`schedule`], or fewer, so
//! `kubectl apply` accepts every manifest that `anabranch standalone` accepts.
//!
//! Deserialization ignores unknown fields, because during an upgrade an older process reads objects of a newer one. The API
//! server reports misspelt fields; without an API server, [`manifest`] does.

#![allow(
    unreachable_pub,
    reason = "`KubeSchema` repeats a type inside a function to derive its schema"
)]
#![allow(
    clippy::duplicated_attributes,
    reason = "every `printcolumn` has its own name and type"
)]

pub mod condition;
pub mod data_stream;
pub mod definitions;
pub mod desired_pipe;
pub mod desired_queue;
pub mod desired_stream;
pub mod labels;
pub mod manifest;
mod opaque_fields;
pub mod pipe;
mod pipe_loops;
pub mod pod_template;
pub mod quantity;
pub mod queue;
pub mod refusal;
pub mod reshard;
#[cfg(test)]
mod rules_test;
pub mod schedule;
pub mod shard;
pub mod shard_pool;
mod spelling;
pub mod stream_consumer;
pub mod time;
mod unknown_field;
mod validation;

pub use data_stream::{DataStream, DataStreamSpec, DataStreamStatus};
pub use desired_pipe::{DesiredPipe, Secrets};
pub use desired_queue::{DesiredQueue, DesiredStart};
pub use desired_stream::DesiredStream;
pub use manifest::{ManifestError, Manifests};
pub use pipe::{Pipe, PipeSpec, PipeStatus};
pub use pipe_loops::pipe_loops;
pub use queue::{Queue, QueueSpec, QueueStatus};
pub use reshard::{Reshard, ReshardSpec, ReshardStatus};
pub use shard::{Shard, ShardSpec, ShardStatus};
pub use shard_pool::{ShardPool, ShardPoolSpec, ShardPoolStatus};
pub use stream_consumer::{StreamConsumer, StreamConsumerSpec, StreamConsumerStatus};
pub use time::Time;
