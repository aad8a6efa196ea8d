//! `DeleteResourcePolicy`: deletes the policy of a stream or consumer.

use crate::schema::kinesis::{RESOURCE_ARN, STREAM_ID};
use crate::structure::structure;

structure! {
    DeleteResourcePolicyInput {
        resource_arn: String = "ResourceARN": RESOURCE_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}
