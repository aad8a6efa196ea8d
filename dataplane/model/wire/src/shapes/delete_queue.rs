//! `DeleteQueue`: deletes a queue, but not the records of its stream.

use crate::schema::kinesis::QUEUE_ARN;
use crate::structure::structure;

structure! {
    DeleteQueueInput {
        queue_arn: String = "QueueARN": QUEUE_ARN,
    }
}
