//! `UpdateQueue`: changes the attributes that the request contains.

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
