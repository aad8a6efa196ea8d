//! The description of a queue, and the settings in it.

use crate::schema::kinesis::{
    MAX_RECEIVE_COUNT, QUEUE_ARN, QUEUE_NAME, QUEUE_STARTING_POSITION_TYPE, QUEUE_STATUS,
    STREAM_ARN, TARGET_TYPE, TIMESTAMP, VISIBILITY_TIMEOUT_SECONDS,
};
use crate::schema::{Length, Shape, Structured as _};
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    QueueStreamConfiguration {
        stream_arn: String = "StreamARN": STREAM_ARN,
        starting_position: Option<QueueStartingPosition> = "StartingPosition": QUEUE_STARTING_POSITION,
    }
}

structure! {
    QueueStartingPosition {
        /// `LATEST`, `TRIM_HORIZON` or `AT_TIMESTAMP`.
        kind: String = "Type": QUEUE_STARTING_POSITION_TYPE,
        timestamp: Option<Timestamp> = "Timestamp": TIMESTAMP,
    }
}

structure! {
    QueueAttributes {
        visibility_timeout_seconds: Option<i32> = "VisibilityTimeoutSeconds": VISIBILITY_TIMEOUT_SECONDS,
        dead_letter_configuration: Option<DeadLetterConfiguration> = "DeadLetterConfiguration": DEAD_LETTER_CONFIGURATION,
    }
}

structure! {
    DeadLetterConfiguration {
        /// `BUILT_IN` or `NONE`.
        target_type: String = "TargetType": TARGET_TYPE,
        max_receive_count: Option<i32> = "MaxReceiveCount": MAX_RECEIVE_COUNT,
    }
}

structure! {
    QueueDescription {
        queue_name: String = "QueueName": QUEUE_NAME,
        queue_arn: String = "QueueARN": QUEUE_ARN,
        queue_status: String = "QueueStatus": QUEUE_STATUS,
        queue_creation_timestamp: Timestamp = "QueueCreationTimestamp": TIMESTAMP,
        stream_configuration_list: Vec<QueueStreamConfiguration> = "StreamConfigurationList": QUEUE_STREAM_CONFIGURATION_LIST,
        queue_attributes: Option<QueueAttributes> = "QueueAttributes": QUEUE_ATTRIBUTES,
    }
}

static DEAD_LETTER_CONFIGURATION: Shape = Shape::Structure(DeadLetterConfiguration::structure);
pub(super) static QUEUE_ATTRIBUTES: Shape = Shape::Structure(QueueAttributes::structure);
pub(super) static QUEUE_DESCRIPTION: Shape = Shape::Structure(QueueDescription::structure);
static QUEUE_STARTING_POSITION: Shape = Shape::Structure(QueueStartingPosition::structure);
static QUEUE_STREAM_CONFIGURATION: Shape = Shape::Structure(QueueStreamConfiguration::structure);
pub(super) static QUEUE_STREAM_CONFIGURATION_LIST: Shape =
    Shape::list(Length::between(1, 10_000), &QUEUE_STREAM_CONFIGURATION);
