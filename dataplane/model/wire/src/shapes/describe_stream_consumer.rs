//! `DescribeStreamConsumer`: describes a consumer.

use crate::schema::kinesis::{
    CONSUMER_ARN, CONSUMER_NAME, CONSUMER_STATUS, STREAM_ARN, STREAM_ID, TIMESTAMP,
};
use crate::schema::{Shape, Structured as _};
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    DescribeStreamConsumerInput {
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        consumer_name: Option<String> = "ConsumerName": CONSUMER_NAME,
        consumer_arn: Option<String> = "ConsumerARN": CONSUMER_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}

structure! {
    DescribeStreamConsumerOutput {
        consumer_description: ConsumerDescription = "ConsumerDescription": CONSUMER_DESCRIPTION,
    }
}

structure! {
    ConsumerDescription {
        consumer_name: String = "ConsumerName": CONSUMER_NAME,
        consumer_arn: String = "ConsumerARN": CONSUMER_ARN,
        /// `CREATING`, `ACTIVE` or `DELETING`.
        consumer_status: String = "ConsumerStatus": CONSUMER_STATUS,
        consumer_creation_timestamp: Timestamp = "ConsumerCreationTimestamp": TIMESTAMP,
        stream_arn: String = "StreamARN": STREAM_ARN,
    }
}

static CONSUMER_DESCRIPTION: Shape = Shape::Structure(ConsumerDescription::structure);
