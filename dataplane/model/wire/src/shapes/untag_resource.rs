//! `UntagResource`: removes tags of a stream or consumer.

use crate::schema::kinesis::{RESOURCE_ARN, STREAM_ID, TAG_KEY_LIST};
use crate::structure::structure;

structure! {
    UntagResourceInput {
        tag_keys: Vec<String> = "TagKeys": TAG_KEY_LIST,
        resource_arn: String = "ResourceARN": RESOURCE_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}
