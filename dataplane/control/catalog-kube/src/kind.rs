//! The kinds of Kubernetes objects that make up the catalog.

use serde::{Deserialize, Serialize};

use crate::config::Role;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Kind {
    Stream,
    Shard,
    Reshard,
    Consumer,
    Queue,
    /// The `ConfigMap` with the account settings.
    Account,
}

impl Kind {
    /// The kinds that a process watches. Only gateways need the account settings, and shard pods need no queues.
    pub(crate) fn watched_by(role: Role) -> &'static [Self] {
        const ALL: [Kind; 6] = [
            Kind::Stream,
            Kind::Shard,
            Kind::Reshard,
            Kind::Consumer,
            Kind::Queue,
            Kind::Account,
        ];
        match role {
            Role::Gateway => &ALL,
            Role::Operator => &ALL[..5],
            Role::ShardPod => &ALL[..4],
        }
    }

    /// The name of the kind in Kubernetes.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Stream => "DataStream",
            Self::Shard => "Shard",
            Self::Reshard => "Reshard",
            Self::Consumer => "StreamConsumer",
            Self::Queue => "Queue",
            Self::Account => "ConfigMap",
        }
    }
}

/// Identifies an object in the namespace.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct ObjectId {
    pub kind: Kind,
    pub name: String,
}
