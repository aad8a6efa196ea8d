//! The operations of the Kinesis API, one file each. `validate` checks the members of a request, `execute` runs it.
//!
//! Operations receive typed requests of known callers, and know neither sockets nor disks. Invariant: an operation
//! changes streams only through [`anabranch_catalog::Catalog::commit`].

mod add_tags_to_stream;
mod channels;
mod control_plane;
mod create_queue;
mod create_stream;
mod decrease_stream_retention_period;
mod delete_queue;
mod delete_resource_policy;
mod delete_stream;
mod deregister_stream_consumer;
mod describe_account_settings;
mod describe_limits;
mod describe_queue;
mod describe_stream;
mod describe_stream_consumer;
mod describe_stream_summary;
mod disable_enhanced_monitoring;
mod dispatch;
mod enable_enhanced_monitoring;
mod get_records;
mod get_resource_policy;
mod get_shard_iterator;
mod increase_stream_retention_period;
mod injection;
mod list_queues;
mod list_shards;
mod list_stream_consumers;
mod list_streams;
mod list_tags_for_resource;
mod list_tags_for_stream;
mod merge_shards;
mod output;
mod put_record;
mod put_records;
mod put_resource_policy;
mod receive_queue_records;
mod register_stream_consumer;
mod remove_tags_from_stream;
mod settle_queue_records;
mod split_shard;
mod start_stream_encryption;
mod stop_stream_encryption;
mod subscribe_to_shard;
mod tag_resource;
mod untag_resource;
mod update_account_settings;
mod update_max_record_size;
mod update_queue;
mod update_shard_count;
mod update_stream_mode;
mod update_stream_record_distribution_strategy;
mod update_stream_warm_throughput;

pub(crate) use channels::check_none as check_no_channels;
pub use dispatch::{Client, dispatch};
pub use output::OperationOutput;
