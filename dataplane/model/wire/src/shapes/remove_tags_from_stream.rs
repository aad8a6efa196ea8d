//! `RemoveTagsFromStream`: removes tags of a stream.

use crate::schema::kinesis::{STREAM_ARN, STREAM_ID, STREAM_NAME, TAG_KEY_LIST};
use crate::structure::structure;

structure! {
    RemoveTagsFromStreamInput {
        tag_keys: Vec<String> = "TagKeys": TAG_KEY_LIST,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}
