//! `CreateQueue`: creates a queue on a stream.

use std::collections::BTreeMap;

use crate::schema::kinesis::{QUEUE_NAME, TAG_MAP};
use crate::shapes::queue_description::{
    QUEUE_ATTRIBUTES, QUEUE_DESCRIPTION, QUEUE_STREAM_CONFIGURATION_LIST,
};
use crate::shapes::{QueueAttributes, QueueDescription, QueueStreamConfiguration};
use crate::structure::structure;

structure! {
    CreateQueueInput {
        queue_name: String = "QueueName": QUEUE_NAME,
        /// AWS accepts exactly one.
        stream_configuration_list: Vec<QueueStreamConfiguration> = "StreamConfigurationList": QUEUE_STREAM_CONFIGURATION_LIST,
        queue_attributes: Option<QueueAttributes> = "QueueAttributes": QUEUE_ATTRIBUTES,
        tags: Option<BTreeMap<String, String>> = "Tags": TAG_MAP,
    }
}

structure! {
    CreateQueueOutput {
        queue_description: QueueDescription = "QueueDescription": QUEUE_DESCRIPTION,
    }
}
