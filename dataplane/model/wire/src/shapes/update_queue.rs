//! `UpdateQueue`: changes the attributes that the request contains.

use crate::schema::kinesis::QUEUE_ARN;
use crate::shapes::queue_description::{QUEUE_ATTRIBUTES, QUEUE_DESCRIPTION};
use crate::shapes::{QueueAttributes, QueueDescription};
use crate::structure::structure;

structure! {
    UpdateQueueInput {
        queue_arn: String = "QueueARN": QUEUE_ARN,
        queue_attributes: QueueAttributes = "QueueAttributes": QUEUE_ATTRIBUTES,
    }
}

structure! {
    UpdateQueueOutput {
        queue_description: QueueDescription = "QueueDescription": QUEUE_DESCRIPTION,
    }
}
