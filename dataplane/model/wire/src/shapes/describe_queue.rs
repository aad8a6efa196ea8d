//! `DescribeQueue`: returns the settings and status of a queue.

use crate::schema::kinesis::QUEUE_ARN;
use crate::shapes::QueueDescription;
use crate::shapes::queue_description::QUEUE_DESCRIPTION;
use crate::structure::structure;

structure! {
    DescribeQueueInput {
        queue_arn: String = "QueueARN": QUEUE_ARN,
    }
}

structure! {
    DescribeQueueOutput {
        queue_description: QueueDescription = "QueueDescription": QUEUE_DESCRIPTION,
    }
}
