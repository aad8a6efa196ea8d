//! The clients of the shard pods. Each has one job, and all share a [`ShardPods`](crate::ShardPods).
//!
//! | client | job | main caller |
//! |---|---|---|
//! | `RemoteShards` | appends and reads records | gateway |
//! | `RemoteState` | sends requests to lease tables and queues | gateway |
//! | `RemoteLogs` | creates, activates, closes and deletes logs | operator, gateway |
//! | `RemoteReplicas` | moves replicas and leadership | operator |
//! | `RemoteHealth` | asks a pod about its disk and replicas | operator |
//! | `RemoteLoads` | reads the traffic of shards | autoscaler |
//! | `RemoteBackup` | uploads and restores logs | operator |
//! | `RemoteArchives` | finds the shards that only the bucket has | operator |
//! | `RemoteVolumes` | recovers from what the volumes store | operator |

pub(crate) mod archives;
pub(crate) mod backup;
pub(crate) mod call_error;
pub(crate) mod health;
pub(crate) mod loads;
pub(crate) mod logs;
mod logs_error;
pub(crate) mod replicas;
pub(crate) mod shards;
mod sizes;
pub(crate) mod state;
pub(crate) mod volumes;
