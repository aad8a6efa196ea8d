//! The catalog as custom resources of one namespace (ADR 2). A watch feeds the snapshot, and changes are written as
//! objects.
//!
//! ```text
//!  watch ─► Objects ─► projection ─► Snapshot ─► readers
//!              ▲                        │
//!              └── API server ◄── writes ◄── Change
//! ```
//!
//! Gateways and shard pods use [`KubernetesCatalog`], which reads and requests changes. The operator uses [`OperatorCatalog`],
//! which also writes shards and statuses, recovers objects and imports restored streams. The other modules watch and write
//! single objects outside the catalog: pipes, Secrets, endpoints and the state of the bucket.
//!
//! No other crate of the data plane uses `kube`. **Invariant:** a snapshot contains only objects that the API server
//! has stored. While the shards of a stream do not cover all hash keys, the snapshot keeps the previous version of the
//! stream.

mod account;
mod bucket_state;
mod catalog;
mod channel_pipes;
mod client;
mod common_metadata;
mod config;
mod connect;
mod deadline;
mod denial;
mod error_text;
mod fields;
mod issuer_keys;
mod kind;
mod known_names;
mod lineage;
mod merge_patch;
mod named_objects;
mod object_name;
mod objects;
mod operator;
mod owner;
mod parsed_shard;
mod pipes;
mod placed_shards;
mod pod_addresses;
mod projection;
mod ready_pods;
mod release_tls;
mod rendering;
mod secrets;
mod shared;
mod stream_update;
mod token_review;
mod view;
mod watch;
mod watch_health;
mod watch_objects;
mod writes;

#[cfg(test)]
mod catalog_test;
#[cfg(test)]
mod outage_test;
#[cfg(test)]
mod projection_test;

pub use bucket_state::{
    BucketState, BucketStateError, BucketStates, RestoreRequest, RunningRestore,
};
pub use catalog::{CatalogObjects, KubernetesCatalog, LEASE_DURATION, LEASE_NAME};
pub use channel_pipes::ChannelPipes;
pub use common_metadata::CommonMetadata;
pub use config::{CatalogConfig, NewStreamDefaults, Role};
pub use connect::connect;
pub use error_text::with_causes;
pub use issuer_keys::issuer_keys;
pub use kube::Client;
pub use named_objects::NamedObjects;
pub use operator::{
    Archives, Archiving, Assignment, HEALTH_WRITES_MAX, Health, Import, KnownQueue,
    OperatorCatalog, QueueAcceptance, QueueObject, Queues, Readiness, Recovery, Replicas, Reshards,
    Restored, RetainedSettings, RetainedShard, ShardHealthUpdate, ShardObjects, ShardOrigin,
    Streams, VoterReport,
};
pub use owner::deletion_policy;
pub use pipes::Pipes;
pub use placed_shards::PoolShard;
pub use pod_addresses::follow_pod_addresses;
pub use ready_pods::{ReadyPods, follow_ready_pods};
pub use release_tls::follow_tls_removal;
pub use secrets::{LabelledSecret, fill_secret, follow_secret, follow_secrets};
pub use token_review::TokenReviews;
pub use watch::{Watchable, follow_all};
pub use watch_health::register_watch_metrics;
pub use writes::{Placements, shard_count_after};
