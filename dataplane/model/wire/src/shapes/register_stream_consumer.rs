//! `RegisterStreamConsumer`: registers a consumer.

use std::collections::BTreeMap;

use crate::schema::kinesis::{CONSUMER_NAME, STREAM_ARN, STREAM_ID, TAG_MAP};
use crate::shapes::Consumer;
use crate::shapes::consumer::CONSUMER;
use crate::structure::structure;

structure! {
    RegisterStreamConsumerInput {
        stream_arn: String = "StreamARN": STREAM_ARN,
        consumer_name: String = "ConsumerName": CONSUMER_NAME,
        stream_id: Option<String> = "StreamId": STREAM_ID,
        tags: Option<BTreeMap<String, String>> = "Tags": TAG_MAP,
    }
}

structure! {
    RegisterStreamConsumerOutput {
        consumer: Consumer = "Consumer": CONSUMER,
    }
}
