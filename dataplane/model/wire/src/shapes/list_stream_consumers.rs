//! `ListStreamConsumers`: lists the consumers of a stream.

use crate::schema::kinesis::{
    LIST_STREAM_CONSUMERS_INPUT_LIMIT, NEXT_TOKEN, STREAM_ARN, STREAM_ID, TIMESTAMP,
};
use crate::shapes::Consumer;
use crate::shapes::consumer::CONSUMER_LIST;
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    ListStreamConsumersInput {
        stream_arn: String = "StreamARN": STREAM_ARN,
        next_token: Option<String> = "NextToken": NEXT_TOKEN,
        /// Maximum number of results.
        max_results: Option<i32> = "MaxResults": LIST_STREAM_CONSUMERS_INPUT_LIMIT,
        stream_creation_timestamp: Option<Timestamp> = "StreamCreationTimestamp": TIMESTAMP,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}

structure! {
    ListStreamConsumersOutput {
        consumers: Option<Vec<Consumer>> = "Consumers": CONSUMER_LIST,
        next_token: Option<String> = "NextToken": NEXT_TOKEN,
    }
}
