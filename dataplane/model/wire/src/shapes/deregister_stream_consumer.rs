//! `DeregisterStreamConsumer`: deletes a consumer.

use crate::schema::kinesis::{CONSUMER_ARN, CONSUMER_NAME, STREAM_ARN, STREAM_ID};
use crate::structure::structure;

structure! {
    DeregisterStreamConsumerInput {
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        consumer_name: Option<String> = "ConsumerName": CONSUMER_NAME,
        consumer_arn: Option<String> = "ConsumerARN": CONSUMER_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}
