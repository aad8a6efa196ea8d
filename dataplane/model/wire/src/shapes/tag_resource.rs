//! `TagResource`: adds or replaces tags of a stream, consumer or queue.

use std::collections::BTreeMap;

use crate::schema::kinesis::{RESOURCE_ARN, STREAM_ID, TAG_MAP};
use crate::structure::structure;

structure! {
    TagResourceInput {
        tags: BTreeMap<String, String> = "Tags": TAG_MAP,
        resource_arn: String = "ResourceARN": RESOURCE_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}
