//! Control-plane operations: runs the operation of a typed request and encodes its output. One line per operation.

use anabranch_access::Caller;
use anabranch_wire::{ApiError, Codec, Request, encode};
use bytes::Bytes;

use crate::services::Services;

/// `writes` commit a change to the catalog. `reads` use the newest snapshot. `state_reads` also wait for replicated state.
macro_rules! control_plane {
    (
        $services:ident, $caller:ident, $codec:ident, $request:ident;
        writes: $($write:ident => $write_module:ident,)*;
        state_reads: $($state_read:ident => $state_read_module:ident,)*;
        reads: $($read:ident => $read_module:ident,)*
    ) => {
        match $request {
            $(Request::$write(input) => {
                let output = super::$write_module::execute($services, $caller, input).await?;
                Ok(ControlPlaneOutcome::Completed(encode($codec, &output)))
            })*
            $(Request::$state_read(input) => {
                let output = super::$state_read_module::execute($services, $caller, input).await?;
                Ok(ControlPlaneOutcome::Completed(encode($codec, &output)))
            })*
            $(Request::$read(input) => {
                let output = super::$read_module::execute($services, $caller, &input)?;
                Ok(ControlPlaneOutcome::Completed(encode($codec, &output)))
            })*
            other => Ok(ControlPlaneOutcome::DataPlane(other)),
        }
    };
}

/// Result of [`execute`].
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "it is only returned")]
pub(crate) enum ControlPlaneOutcome {
    /// The encoded output of a control-plane operation.
    Completed(Bytes),
    /// Not a control-plane operation: the request reads or writes records.
    DataPlane(Request),
}

/// Runs a control-plane operation. The caller's permission has been checked.
pub(crate) async fn execute(
    services: &Services,
    caller: &Caller,
    codec: Codec,
    request: Request,
) -> Result<ControlPlaneOutcome, ApiError> {
    control_plane! {
        services, caller, codec, request;
        writes:
            AddTagsToStream => add_tags_to_stream,
            CreateQueue => create_queue,
            CreateStream => create_stream,
            DecreaseStreamRetentionPeriod => decrease_stream_retention_period,
            DeleteQueue => delete_queue,
            DeleteResourcePolicy => delete_resource_policy,
            DeleteStream => delete_stream,
            DeregisterStreamConsumer => deregister_stream_consumer,
            DisableEnhancedMonitoring => disable_enhanced_monitoring,
            EnableEnhancedMonitoring => enable_enhanced_monitoring,
            IncreaseStreamRetentionPeriod => increase_stream_retention_period,
            MergeShards => merge_shards,
            PutResourcePolicy => put_resource_policy,
            RegisterStreamConsumer => register_stream_consumer,
            RemoveTagsFromStream => remove_tags_from_stream,
            SplitShard => split_shard,
            StartStreamEncryption => start_stream_encryption,
            StopStreamEncryption => stop_stream_encryption,
            TagResource => tag_resource,
            UntagResource => untag_resource,
            UpdateAccountSettings => update_account_settings,
            UpdateMaxRecordSize => update_max_record_size,
            UpdateQueue => update_queue,
            UpdateShardCount => update_shard_count,
            UpdateStreamMode => update_stream_mode,
            UpdateStreamRecordDistributionStrategy => update_stream_record_distribution_strategy,
            UpdateStreamWarmThroughput => update_stream_warm_throughput,;
        state_reads:
            DescribeQueue => describe_queue,
            ListQueues => list_queues,;
        reads:
            DescribeAccountSettings => describe_account_settings,
            DescribeLimits => describe_limits,
            DescribeStream => describe_stream,
            DescribeStreamConsumer => describe_stream_consumer,
            DescribeStreamSummary => describe_stream_summary,
            GetResourcePolicy => get_resource_policy,
            ListShards => list_shards,
            ListStreamConsumers => list_stream_consumers,
            ListStreams => list_streams,
            ListTagsForResource => list_tags_for_resource,
            ListTagsForStream => list_tags_for_stream,
    }
}
