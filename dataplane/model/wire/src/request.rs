//! A decoded and checked request, and the table of all operations with their request and response types.

use bytes::Bytes;

use crate::action::Action;
use crate::field::{Field, Members, SchemaMismatch};
use crate::schema::{Operation, Structure, Structured};
#[allow(
    clippy::wildcard_imports,
    reason = "the macro below names every request and response"
)]
use crate::shapes::*;
use crate::typed_decode::WireValue;

macro_rules! requests {
    ($($action:ident: $input:ident => $output:tt,)*) => {
        /// A checked request; one variant per operation.
        #[derive(Debug, Clone, PartialEq)]
        #[allow(clippy::large_enum_variant, reason = "a call has one, and no list holds them")]
        pub enum Request {
            $($action($input),)*
        }

        $(
            impl Operation for $input {
                const ACTION: Action = Action::$action;
                type Output = $output;
            }

            impl From<$input> for Request {
                fn from(input: $input) -> Self {
                    Request::$action(input)
                }
            }
        )*

        impl Request {
            pub const fn action(&self) -> Action {
                match self {
                    $(Request::$action(_) => Action::$action,)*
                }
            }

            /// Builds the struct of `action` from its checked members.
            pub(crate) fn from_wire(
                action: Action,
                members: WireValue<'_>,
                body: &Bytes,
            ) -> Result<Request, SchemaMismatch> {
                match action {
                    $(Action::$action => $input::from_wire(members, body).map(Request::$action),)*
                }
            }

            /// The text of a member by its wire name, such as `ConsumerARN`.
            pub fn text(&self, member: &str) -> Option<&str> {
                match self {
                    $(Request::$action(input) => input.text(member),)*
                }
            }

        }

        /// Serializes the request as a client sends it.
        impl serde::Serialize for Request {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                match self {
                    $(Request::$action(input) => input.serialize(serializer),)*
                }
            }
        }

        impl Action {
            /// The schema table of the operation's request.
            pub fn input_structure(self) -> &'static Structure {
                match self {
                    $(Action::$action => $input::structure(),)*
                }
            }

            /// The schema table of the operation's response; `None` if AWS sends an empty body.
            pub fn output_structure(self) -> Option<&'static Structure> {
                match self {
                    $(Action::$action => <$output as OptionalTable>::table(),)*
                }
            }
        }
    };
}

requests! {
    AcknowledgeDeadLetterQueueRecords: AcknowledgeDeadLetterQueueRecordsInput => AcknowledgeDeadLetterQueueRecordsOutput,
    AcknowledgeQueueRecords: AcknowledgeQueueRecordsInput => AcknowledgeQueueRecordsOutput,
    AddTagsToStream: AddTagsToStreamInput => (),
    CreateChannel: CreateChannelInput => CreateChannelOutput,
    CreateQueue: CreateQueueInput => CreateQueueOutput,
    CreateStream: CreateStreamInput => (),
    DecreaseStreamRetentionPeriod: DecreaseStreamRetentionPeriodInput => (),
    DeleteChannel: DeleteChannelInput => (),
    DeleteQueue: DeleteQueueInput => (),
    DeleteResourcePolicy: DeleteResourcePolicyInput => (),
    DeleteStream: DeleteStreamInput => (),
    DeregisterStreamConsumer: DeregisterStreamConsumerInput => (),
    DescribeAccountSettings: DescribeAccountSettingsInput => DescribeAccountSettingsOutput,
    DescribeChannel: DescribeChannelInput => DescribeChannelOutput,
    DescribeLimits: DescribeLimitsInput => DescribeLimitsOutput,
    DescribeQueue: DescribeQueueInput => DescribeQueueOutput,
    DescribeStream: DescribeStreamInput => DescribeStreamOutput,
    DescribeStreamConsumer: DescribeStreamConsumerInput => DescribeStreamConsumerOutput,
    DescribeStreamSummary: DescribeStreamSummaryInput => DescribeStreamSummaryOutput,
    DisableEnhancedMonitoring: DisableEnhancedMonitoringInput => EnhancedMonitoringOutput,
    EnableEnhancedMonitoring: EnableEnhancedMonitoringInput => EnhancedMonitoringOutput,
    GetRecords: GetRecordsInput => GetRecordsOutput,
    GetResourcePolicy: GetResourcePolicyInput => GetResourcePolicyOutput,
    GetShardIterator: GetShardIteratorInput => GetShardIteratorOutput,
    IncreaseStreamRetentionPeriod: IncreaseStreamRetentionPeriodInput => (),
    ListChannels: ListChannelsInput => ListChannelsOutput,
    ListQueues: ListQueuesInput => ListQueuesOutput,
    ListShards: ListShardsInput => ListShardsOutput,
    ListStreamConsumers: ListStreamConsumersInput => ListStreamConsumersOutput,
    ListStreams: ListStreamsInput => ListStreamsOutput,
    ListTagsForResource: ListTagsForResourceInput => ListTagsForResourceOutput,
    ListTagsForStream: ListTagsForStreamInput => ListTagsForStreamOutput,
    MergeShards: MergeShardsInput => (),
    PutRecord: PutRecordInput => PutRecordOutput,
    PutRecords: PutRecordsInput => PutRecordsOutput,
    PutResourcePolicy: PutResourcePolicyInput => (),
    ReceiveDeadLetterQueueRecords: ReceiveDeadLetterQueueRecordsInput => ReceiveDeadLetterQueueRecordsOutput,
    ReceiveQueueRecords: ReceiveQueueRecordsInput => ReceiveQueueRecordsOutput,
    RegisterStreamConsumer: RegisterStreamConsumerInput => RegisterStreamConsumerOutput,
    RemoveTagsFromStream: RemoveTagsFromStreamInput => (),
    RestoreDeadLetterQueueRecords: RestoreDeadLetterQueueRecordsInput => RestoreDeadLetterQueueRecordsOutput,
    SplitShard: SplitShardInput => (),
    StartStreamEncryption: StartStreamEncryptionInput => (),
    StopStreamEncryption: StopStreamEncryptionInput => (),
    SubscribeToShard: SubscribeToShardInput => SubscribeToShardEvent,
    TagResource: TagResourceInput => (),
    UntagResource: UntagResourceInput => (),
    UpdateAccountSettings: UpdateAccountSettingsInput => UpdateAccountSettingsOutput,
    UpdateChannel: UpdateChannelInput => UpdateChannelOutput,
    UpdateDeadLetterQueueRecordsVisibility: UpdateDeadLetterQueueRecordsVisibilityInput => UpdateDeadLetterQueueRecordsVisibilityOutput,
    UpdateMaxRecordSize: UpdateMaxRecordSizeInput => (),
    UpdateQueue: UpdateQueueInput => UpdateQueueOutput,
    UpdateQueueRecordsVisibility: UpdateQueueRecordsVisibilityInput => UpdateQueueRecordsVisibilityOutput,
    UpdateShardCount: UpdateShardCountInput => UpdateShardCountOutput,
    UpdateStreamMode: UpdateStreamModeInput => (),
    UpdateStreamRecordDistributionStrategy: UpdateStreamRecordDistributionStrategyInput => (),
    UpdateStreamWarmThroughput: UpdateStreamWarmThroughputInput => UpdateStreamWarmThroughputOutput,
}

impl Request {
    /// `StreamName`, for all operations that have it.
    pub fn stream_name(&self) -> Option<&str> {
        self.text("StreamName")
    }
}

/// The table of a response, if the response has a body.
trait OptionalTable {
    fn table() -> Option<&'static Structure>;
}

impl OptionalTable for () {
    fn table() -> Option<&'static Structure> {
        None
    }
}

impl<T: Structured> OptionalTable for T {
    fn table() -> Option<&'static Structure> {
        Some(T::structure())
    }
}
