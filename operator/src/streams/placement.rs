//! The pool and the replication factor that a `DataStream` asks for. It does no I/O.

use anabranch_crds::DataStream;
use kube::ResourceExt as _;

/// Where the shards of a stream are placed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementSpec {
    /// Name of the `ShardPool`.
    pub pool: String,
    /// Replication factor.
    pub factor: u32,
}

impl PlacementSpec {
    pub fn of(object: &DataStream) -> Self {
        Self {
            pool: desired_pool(object),
            factor: object.spec.replication.factor,
        }
    }
}

/// The pool that the spec names, or else the stream's own pool, which has the name of the object.
pub(super) fn desired_pool(object: &DataStream) -> String {
    object
        .spec
        .pool
        .clone()
        .unwrap_or_else(|| object.name_any())
}
