//! `ListTagsForResource`: lists the tags of a stream or consumer.

use crate::schema::kinesis::{RESOURCE_ARN, STREAM_ID};
use crate::shapes::Tag;
use crate::shapes::tag::TAG_LIST;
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
