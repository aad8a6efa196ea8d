//! `AddTagsToStream`: adds or replaces tags of a stream.

use std::collections::BTreeMap;

use crate::schema::kinesis::{STREAM_ARN, STREAM_ID, STREAM_NAME, TAG_MAP};
use crate::structure::structure;

structure! {
    AddTagsToStreamInput {
        tags: BTreeMap<String, String> = "Tags": TAG_MAP,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}
