//! `ListTagsForStream`: lists the tags of a stream.

use crate::schema::kinesis::{
    BOOLEAN_OBJECT, LIST_TAGS_FOR_STREAM_INPUT_LIMIT, STREAM_ARN, STREAM_ID, STREAM_NAME, TAG_KEY,
};
use crate::shapes::Tag;
use crate::shapes::tag::TAG_LIST;
use crate::structure::structure;

structure! {
    ListTagsForStreamInput {
        /// Maximum number of results.
        limit: Option<i32> = "Limit": LIST_TAGS_FOR_STREAM_INPUT_LIMIT,
        /// Results start after this key.
        exclusive_start_tag_key: Option<String> = "ExclusiveStartTagKey": TAG_KEY,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}

structure! {
    ListTagsForStreamOutput {
        tags: Vec<Tag> = "Tags": TAG_LIST,
        has_more_tags: bool = "HasMoreTags": BOOLEAN_OBJECT,
    }
}
