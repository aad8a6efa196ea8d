//! `DescribeQueue`: returns the settings and status of a queue.

use crate::shapes::QueueDescription;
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
