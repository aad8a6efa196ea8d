//! The domain model of Kinesis Data Streams, and all decisions about it.
//!
//! # Architecture invariants
//!
//! * **Pure.** No async, no I/O, no clock, no random numbers: the caller passes `now` and unique IDs ([`ShardUid`],
//!   [`StreamUid`]) as arguments. `.clippy.toml` of this crate bans the rest by name.
//! * **Deterministic replicas.** The result of [`ShardState::apply`] depends only on the command and the previous
//!   state. The arrival time is part of the command.
//! * **Parse, don't validate.** Names, hash keys, ranges, shard IDs and sequence numbers have private fields and are
//!   checked on construction. Other code never checks strings again.
//! * **Full coverage.** The hash key ranges of a stream's routable shards cover 0…2^128−1 without gaps and overlaps at
//!   all times. A change that would break this is refused.
//! * **Sequence numbers grow from parent to child.** A child shard is created at least one second after each of its
//!   parents, so its sequence numbers are greater than all of theirs.
//! * **No AWS texts.** Refusals are typed errors with facts in their fields. The gateway maps them to AWS's texts in
//!   one table.
//!
//! Two crates build on this one, and are pure in the same way: `anabranch-access` decides who may do what, and
//! `anabranch-autoscale` decides which shards to split and merge.
//!
//! # Modules
//!
//! | question | module |
//! |---|---|
//! | Is this name, ARN or key valid? | [`names`] |
//! | Which shard does a hash key belong to? | [`hash_key`] |
//! | Is a record a copy from another site? | [`copy_mark`] |
//! | Which streams exist, and which changes are allowed? | [`catalog`] |
//! | Which shards are parents, children or neighbours? | [`lineage`] |
//! | What is the next step of a split or merge? | [`reshard`] |
//! | How much load does a shard have now? | [`load_meter`] |
//! | How is a shard's traffic distributed over its hash keys? | [`load_sketch`] |
//! | How much traffic did a shard have in the last days? | [`load_history`] |
//! | Which limits apply? | [`quota`], [`throttle`] |
//! | Where does a reader continue, and what has expired? | [`iterator`], [`retention`] |
//! | How many records and bytes does a stream hold? | [`size`] |
//! | What goes to the bucket, and what leaves a volume? | [`tiering`] |
//! | What does a restore point contain, and what may leave the bucket? | [`backup`] |
//! | Does a shard accept writes, and may one of its pods stop? | [`health`] |
//! | Which sequence number does a record get? | [`sequence_number`], [`shard_state`] |
//! | What identifies a shard, a stream or a queue? | [`shard_id`], [`ids`] |
//! | How far ahead may a time be, and how long does a retry wait? | [`time`], [`Backoff`] |

mod backoff;
pub mod backup;
pub mod catalog;
pub mod copy_mark;
mod error_text;
pub mod hash_key;
pub mod health;
mod high_watermark;
pub mod ids;
mod initial_state;
pub mod iterator;
pub mod lineage;
mod load_counts;
pub mod load_history;
pub mod load_meter;
pub mod load_sketch;
pub mod names;
pub mod quota;
mod record;
mod replica;
pub mod reshard;
pub mod retention;
pub mod sequence_number;
pub mod shard_id;
pub mod shard_state;
pub mod size;
pub mod size_limit;
pub mod throttle;
pub mod tiering;
pub mod time;

pub use backoff::Backoff;
pub use error_text::{join_causes, with_causes};
pub use hash_key::{HashKey, HashKeyRange};
pub use high_watermark::HighWatermark;
pub use ids::{QueueId, QueueScope, QueueUid, ShardUid, StreamUid};
pub use initial_state::InitialState;
pub use load_counts::LoadCounts;
pub use load_history::{LoadHistory, LoadPeriod, PastTraffic, Resolution};
pub use names::{
    AccountId, ConsumerArn, ConsumerName, KeyId, PodName, QueueArn, QueueName, Region, StreamArn,
    StreamName,
};
pub use record::{Record, RecordView};
pub use replica::{Bootstrap, ReplicaId, node_of_disk};
pub use sequence_number::SequenceNumber;
pub use shard_id::ShardId;
pub use shard_state::{ShardCommand, ShardPhase, ShardState};
pub use time::Timestamp;
