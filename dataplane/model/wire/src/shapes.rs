//! The requests and responses of the operations, one file per operation, and their common structures.
//!
//! `structure!` generates each struct, its schema table and its conversions. Values are kept as sent: the domain crate
//! parses names, ARNs and numbers. All `stream_id` members are reserved by AWS; the server accepts and ignores them.

mod acknowledge_dead_letter_queue_records;
mod acknowledge_queue_records;
mod add_tags_to_stream;
mod channel_description;
mod child_shard;
mod consumer;
mod create_channel;
mod create_queue;
mod create_stream;
mod decrease_stream_retention_period;
mod delete_channel;
mod delete_queue;
mod delete_resource_policy;
mod delete_stream;
mod deregister_stream_consumer;
mod describe_account_settings;
mod describe_channel;
mod describe_limits;
mod describe_queue;
mod describe_stream;
mod describe_stream_consumer;
mod describe_stream_summary;
mod disable_enhanced_monitoring;
mod enable_enhanced_monitoring;
mod enhanced_metrics;
mod enhanced_monitoring_output;
mod get_records;
mod get_resource_policy;
mod get_shard_iterator;
mod hash_key_range;
mod increase_stream_retention_period;
mod list_channels;
mod list_queues;
mod list_shards;
mod list_stream_consumers;
mod list_streams;
mod list_tags_for_resource;
mod list_tags_for_stream;
mod merge_shards;
mod minimum_throughput_billing_commitment_output;
mod put_record;
mod put_records;
mod put_resource_policy;
mod queue_description;
mod queue_record;
mod receive_dead_letter_queue_records;
mod receive_queue_records;
mod register_stream_consumer;
mod remove_tags_from_stream;
mod restore_dead_letter_queue_records;
mod sequence_number_range;
mod shard;
mod split_shard;
mod start_stream_encryption;
mod stop_stream_encryption;
mod stream_mode_details;
mod subscribe_to_shard;
mod tag;
mod tag_resource;
mod untag_resource;
mod update_account_settings;
mod update_channel;
mod update_dead_letter_queue_records_visibility;
mod update_max_record_size;
mod update_queue;
mod update_queue_records_visibility;
mod update_shard_count;
mod update_stream_mode;
mod update_stream_record_distribution_strategy;
mod update_stream_warm_throughput;
mod warm_throughput_object;

pub use acknowledge_dead_letter_queue_records::{
    AcknowledgeDeadLetterQueueRecordsErrorEntry, AcknowledgeDeadLetterQueueRecordsInput,
    AcknowledgeDeadLetterQueueRecordsOutput, AcknowledgeDeadLetterQueueRecordsRequestEntry,
    AcknowledgeDeadLetterQueueRecordsResultEntry,
};
pub use acknowledge_queue_records::{
    AcknowledgeQueueRecordsErrorEntry, AcknowledgeQueueRecordsInput, AcknowledgeQueueRecordsOutput,
    AcknowledgeQueueRecordsRequestEntry, AcknowledgeQueueRecordsResultEntry,
};
pub use add_tags_to_stream::AddTagsToStreamInput;
pub use channel_description::{
    ChannelDescription, ChannelEncryptionConfiguration, ChannelLoggingConfiguration,
    ChannelStreamDescription, CloudWatchLogs, DeadLetterQueueS3Configuration, PartitionField,
    PartitionSpec, RecordConfiguration, S3DestinationDescription, S3StorageConfiguration,
    S3TablesConfiguration, S3TablesDestinationDescription,
};
pub use child_shard::ChildShard;
pub use consumer::Consumer;
pub use create_channel::{
    ChannelStreamConfiguration, CreateChannelInput, CreateChannelOutput,
    S3DestinationConfiguration, S3TablesDestinationConfiguration,
};
pub use create_queue::{CreateQueueInput, CreateQueueOutput};
pub use create_stream::CreateStreamInput;
pub use decrease_stream_retention_period::DecreaseStreamRetentionPeriodInput;
pub use delete_channel::DeleteChannelInput;
pub use delete_queue::DeleteQueueInput;
pub use delete_resource_policy::DeleteResourcePolicyInput;
pub use delete_stream::DeleteStreamInput;
pub use deregister_stream_consumer::DeregisterStreamConsumerInput;
pub use describe_account_settings::{DescribeAccountSettingsInput, DescribeAccountSettingsOutput};
pub use describe_channel::{DescribeChannelInput, DescribeChannelOutput};
pub use describe_limits::{DescribeLimitsInput, DescribeLimitsOutput};
pub use describe_queue::{DescribeQueueInput, DescribeQueueOutput};
pub use describe_stream::{DescribeStreamInput, DescribeStreamOutput, StreamDescription};
pub use describe_stream_consumer::{
    ConsumerDescription, DescribeStreamConsumerInput, DescribeStreamConsumerOutput,
};
pub use describe_stream_summary::{
    DescribeStreamSummaryInput, DescribeStreamSummaryOutput, StreamDescriptionSummary,
};
pub use disable_enhanced_monitoring::DisableEnhancedMonitoringInput;
pub use enable_enhanced_monitoring::EnableEnhancedMonitoringInput;
pub use enhanced_metrics::EnhancedMetrics;
pub use enhanced_monitoring_output::EnhancedMonitoringOutput;
pub use get_records::{GetRecordsInput, GetRecordsOutput, Record};
pub use get_resource_policy::{GetResourcePolicyInput, GetResourcePolicyOutput};
pub use get_shard_iterator::{GetShardIteratorInput, GetShardIteratorOutput};
pub use hash_key_range::HashKeyRange;
pub use increase_stream_retention_period::IncreaseStreamRetentionPeriodInput;
pub use list_channels::{
    ChannelStreamIdentifier, ChannelSummary, ListChannelsInput, ListChannelsOutput, StreamFilter,
};
pub use list_queues::{
    ListQueuesInput, ListQueuesOutput, QueueStreamFilter, QueueStreamIdentifier, QueueSummary,
};
pub use list_shards::{ListShardsInput, ListShardsOutput, ShardFilter};
pub use list_stream_consumers::{ListStreamConsumersInput, ListStreamConsumersOutput};
pub use list_streams::{ListStreamsInput, ListStreamsOutput, StreamSummary};
pub use list_tags_for_resource::{ListTagsForResourceInput, ListTagsForResourceOutput};
pub use list_tags_for_stream::{ListTagsForStreamInput, ListTagsForStreamOutput};
pub use merge_shards::MergeShardsInput;
pub use minimum_throughput_billing_commitment_output::MinimumThroughputBillingCommitmentOutput;
pub use put_record::{PutRecordInput, PutRecordOutput};
pub(crate) use put_records::PUT_RECORDS_REQUEST_ENTRY_LIST;
pub use put_records::{
    PutRecordsInput, PutRecordsOutput, PutRecordsRequestEntry, PutRecordsResultEntry,
};
pub use put_resource_policy::PutResourcePolicyInput;
pub use queue_description::{
    DeadLetterConfiguration, QueueAttributes, QueueDescription, QueueStartingPosition,
    QueueStreamConfiguration,
};
pub use queue_record::QueueRecord;
pub use receive_dead_letter_queue_records::{
    ReceiveDeadLetterQueueRecordsInput, ReceiveDeadLetterQueueRecordsOutput,
};
pub use receive_queue_records::{ReceiveQueueRecordsInput, ReceiveQueueRecordsOutput};
pub use register_stream_consumer::{RegisterStreamConsumerInput, RegisterStreamConsumerOutput};
pub use remove_tags_from_stream::RemoveTagsFromStreamInput;
pub use restore_dead_letter_queue_records::{
    RestoreDeadLetterQueueRecordsErrorEntry, RestoreDeadLetterQueueRecordsInput,
    RestoreDeadLetterQueueRecordsOutput, RestoreDeadLetterQueueRecordsRequestEntry,
    RestoreDeadLetterQueueRecordsResultEntry,
};
pub use sequence_number_range::SequenceNumberRange;
pub use shard::Shard;
pub use split_shard::SplitShardInput;
pub use start_stream_encryption::StartStreamEncryptionInput;
pub use stop_stream_encryption::StopStreamEncryptionInput;
pub use stream_mode_details::StreamModeDetails;
pub use subscribe_to_shard::{StartingPosition, SubscribeToShardEvent, SubscribeToShardInput};
pub use tag::Tag;
pub use tag_resource::TagResourceInput;
pub use untag_resource::UntagResourceInput;
pub use update_account_settings::{
    MinimumThroughputBillingCommitmentInput, UpdateAccountSettingsInput,
    UpdateAccountSettingsOutput,
};
pub use update_channel::{
    ChannelLoggingUpdateInput, CloudWatchLogsUpdateInput, S3DestinationUpdateInput,
    S3TablesDestinationUpdateInput, UpdateChannelInput, UpdateChannelOutput,
};
pub use update_dead_letter_queue_records_visibility::{
    UpdateDeadLetterQueueRecordsVisibilityErrorEntry, UpdateDeadLetterQueueRecordsVisibilityInput,
    UpdateDeadLetterQueueRecordsVisibilityOutput,
    UpdateDeadLetterQueueRecordsVisibilityRequestEntry,
    UpdateDeadLetterQueueRecordsVisibilityResultEntry,
};
pub use update_max_record_size::UpdateMaxRecordSizeInput;
pub use update_queue::{UpdateQueueInput, UpdateQueueOutput};
pub use update_queue_records_visibility::{
    UpdateQueueRecordsVisibilityErrorEntry, UpdateQueueRecordsVisibilityInput,
    UpdateQueueRecordsVisibilityOutput, UpdateQueueRecordsVisibilityRequestEntry,
    UpdateQueueRecordsVisibilityResultEntry,
};
pub use update_shard_count::{UpdateShardCountInput, UpdateShardCountOutput};
pub use update_stream_mode::UpdateStreamModeInput;
pub use update_stream_record_distribution_strategy::UpdateStreamRecordDistributionStrategyInput;
pub use update_stream_warm_throughput::{
    UpdateStreamWarmThroughputInput, UpdateStreamWarmThroughputOutput,
};
pub use warm_throughput_object::WarmThroughputObject;
