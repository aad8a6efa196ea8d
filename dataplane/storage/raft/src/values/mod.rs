//! The values of replication, and their forms on disk and between pods.

pub(crate) mod buffers;
pub(crate) mod divergence;
pub(crate) mod entry_list;
pub(crate) mod leader_history;
pub(crate) mod members;
pub(crate) mod membership_encoding;
pub(crate) mod message_size;
pub(crate) mod messages;
pub(crate) mod proto;
pub(crate) mod shard_start;
pub(crate) mod stored;
pub(crate) mod types;
