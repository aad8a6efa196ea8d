//! `ListTagsForResource`: lists the tags of a stream or consumer.

use crate::shapes::Tag;
use crate::structure::structure;

structure! {
    ListTagsForResourceInput {
        resource_arn: String = "ResourceARN": RESOURCE_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}

structure! {
    ListTagsForResourceOutput {
        tags: Option<Vec<Tag>> = "Tags": TAG_LIST,
    }
}
