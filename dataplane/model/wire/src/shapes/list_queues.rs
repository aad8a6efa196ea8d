//! `ListQueues`: lists the queues of the account or of some streams.

use crate::schema::kinesis::{
    LIST_QUEUES_INPUT_LIMIT, NEXT_TOKEN, QUEUE_ARN, QUEUE_NAME, QUEUE_STATUS, STREAM_ARN, TIMESTAMP,
};
use crate::schema::{Length, Shape, Structured as _};
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    ListQueuesInput {
        max_results: Option<i32> = "MaxResults": LIST_QUEUES_INPUT_LIMIT,
        next_token: Option<String> = "NextToken": NEXT_TOKEN,
        stream_filter: Option<Vec<QueueStreamFilter>> = "StreamFilter": QUEUE_STREAM_FILTER_LIST,
    }
}

structure! {
    QueueStreamFilter {
        stream_arn: String = "StreamARN": STREAM_ARN,
        stream_creation_timestamp: Option<Timestamp> = "StreamCreationTimestamp": TIMESTAMP,
    }
}

structure! {
    ListQueuesOutput {
        queue_summaries: Vec<QueueSummary> = "QueueSummaries": QUEUE_SUMMARY_LIST,
        next_token: Option<String> = "NextToken": NEXT_TOKEN,
    }
}

structure! {
    QueueSummary {
        queue_name: String = "QueueName": QUEUE_NAME,
        queue_arn: String = "QueueARN": QUEUE_ARN,
        queue_status: String = "QueueStatus": QUEUE_STATUS,
        queue_creation_timestamp: Timestamp = "QueueCreationTimestamp": TIMESTAMP,
        streams: Vec<QueueStreamIdentifier> = "Streams": QUEUE_STREAM_IDENTIFIER_LIST,
    }
}

structure! {
    QueueStreamIdentifier {
        stream_arn: String = "StreamARN": STREAM_ARN,
        stream_creation_timestamp: Timestamp = "StreamCreationTimestamp": TIMESTAMP,
    }
}

static QUEUE_STREAM_FILTER: Shape = Shape::Structure(QueueStreamFilter::structure);
static QUEUE_STREAM_IDENTIFIER: Shape = Shape::Structure(QueueStreamIdentifier::structure);
static QUEUE_SUMMARY: Shape = Shape::Structure(QueueSummary::structure);
static QUEUE_STREAM_FILTER_LIST: Shape =
    Shape::list(Length::between(1, 10_000), &QUEUE_STREAM_FILTER);
static QUEUE_STREAM_IDENTIFIER_LIST: Shape =
    Shape::list(Length::between(1, 10_000), &QUEUE_STREAM_IDENTIFIER);
static QUEUE_SUMMARY_LIST: Shape = Shape::list(Length::ANY, &QUEUE_SUMMARY);
