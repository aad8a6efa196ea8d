//! The settings of a [`KubernetesCatalog`](crate::KubernetesCatalog).

use anabranch_crds::data_stream::Replication;

#[derive(Debug, Clone)]
pub struct CatalogConfig {
    /// A namespace corresponds to one AWS account and region.
    pub namespace: String,
    pub role: Role,
    pub new_streams: NewStreamDefaults,
}

/// The kind of process, which decides what it watches and what its changes write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Writes the changes that clients request through the Kinesis API.
    Gateway,
    /// Writes shards and statuses.
    Operator,
    /// Writes nothing.
    ShardPod,
}

/// Settings of streams that clients create. The Kinesis API has no parameters for them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewStreamDefaults {
    /// The `ShardPool`. None: each stream gets a pool of its own.
    pub pool: Option<String>,
    /// Replicas of each shard.
    pub replication_factor: u32,
}

impl Default for NewStreamDefaults {
    fn default() -> Self {
        Self {
            pool: None,
            replication_factor: Replication::default().factor,
        }
    }
}
