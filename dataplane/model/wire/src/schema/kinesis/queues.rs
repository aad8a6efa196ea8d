//! The shapes that only the operations of queues use. AWS's order of enum values was not recorded for them.

use crate::schema::{Length, Pattern, Shape, Structured};
use crate::shapes::{
    AcknowledgeDeadLetterQueueRecordsErrorEntry, AcknowledgeDeadLetterQueueRecordsRequestEntry,
    AcknowledgeDeadLetterQueueRecordsResultEntry, AcknowledgeQueueRecordsErrorEntry,
    AcknowledgeQueueRecordsRequestEntry, AcknowledgeQueueRecordsResultEntry,
    DeadLetterConfiguration, QueueAttributes, QueueDescription, QueueRecord, QueueStartingPosition,
    QueueStreamConfiguration, QueueStreamFilter, QueueStreamIdentifier, QueueSummary,
    RestoreDeadLetterQueueRecordsErrorEntry, RestoreDeadLetterQueueRecordsRequestEntry,
    RestoreDeadLetterQueueRecordsResultEntry, UpdateDeadLetterQueueRecordsVisibilityErrorEntry,
    UpdateDeadLetterQueueRecordsVisibilityRequestEntry,
    UpdateDeadLetterQueueRecordsVisibilityResultEntry, UpdateQueueRecordsVisibilityErrorEntry,
    UpdateQueueRecordsVisibilityRequestEntry, UpdateQueueRecordsVisibilityResultEntry,
};

pub(crate) static QUEUE_ARN: Shape = Shape::matching(
    Length::between(1, 2048),
    Pattern::new(r"arn:aws.*:kinesis:.*:\d{12}:queue/\S+"),
);
pub(crate) static QUEUE_NAME: Shape =
    Shape::matching(Length::between(1, 128), Pattern::new(r"[a-zA-Z0-9_.-]+"));
pub(crate) static QUEUE_STARTING_POSITION_TYPE: Shape =
    Shape::one_of(&["TRIM_HORIZON", "LATEST", "AT_TIMESTAMP"]);
pub(crate) static QUEUE_STATUS: Shape =
    Shape::one_of(&["CREATING", "ACTIVE", "UPDATING", "DELETING"]);
pub(crate) static RECEIPT_HANDLE: Shape = Shape::text(1, 1024);
pub(crate) static RECORD_ID: Shape =
    Shape::matching(Length::between(1, 64), Pattern::new(r"^[a-z0-9]+$"));
pub(crate) static TARGET_TYPE: Shape = Shape::one_of(&["BUILT_IN", "NONE"]);

pub(crate) static LIST_QUEUES_INPUT_LIMIT: Shape = Shape::integer(1, 10_000);
pub(crate) static MAX_RECEIVE_COUNT: Shape = Shape::integer(1, 1000);
pub(crate) static RECEIVE_COUNT: Shape = Shape::integer_from(0);
pub(crate) static RECEIVE_QUEUE_RECORDS_INPUT_LIMIT: Shape = Shape::integer(1, 10);
pub(crate) static RECEIVE_QUEUE_RECORDS_WAIT_TIME_SECONDS: Shape = Shape::integer(1, 20);
pub(crate) static VISIBILITY_TIMEOUT_SECONDS: Shape = Shape::integer(0, 43_200);

pub(crate) static ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY_LIST: Shape = Shape::list(
    Length::ANY,
    &ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY,
);
pub(crate) static ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY_LIST: Shape = Shape::list(
    Length::between(1, 10),
    &ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY,
);
pub(crate) static ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY_LIST: Shape = Shape::list(
    Length::ANY,
    &ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY,
);
pub(crate) static ACKNOWLEDGE_QUEUE_RECORDS_ERROR_ENTRY_LIST: Shape =
    Shape::list(Length::ANY, &ACKNOWLEDGE_QUEUE_RECORDS_ERROR_ENTRY);
pub(crate) static ACKNOWLEDGE_QUEUE_RECORDS_REQUEST_ENTRY_LIST: Shape = Shape::list(
    Length::between(1, 10),
    &ACKNOWLEDGE_QUEUE_RECORDS_REQUEST_ENTRY,
);
pub(crate) static ACKNOWLEDGE_QUEUE_RECORDS_RESULT_ENTRY_LIST: Shape =
    Shape::list(Length::ANY, &ACKNOWLEDGE_QUEUE_RECORDS_RESULT_ENTRY);
pub(crate) static QUEUE_RECORD_LIST: Shape = Shape::list(Length::ANY, &QUEUE_RECORD);
pub(crate) static QUEUE_STREAM_CONFIGURATION_LIST: Shape =
    Shape::list(Length::between(1, 10_000), &QUEUE_STREAM_CONFIGURATION);
pub(crate) static QUEUE_STREAM_FILTER_LIST: Shape =
    Shape::list(Length::between(1, 10_000), &QUEUE_STREAM_FILTER);
pub(crate) static QUEUE_STREAM_IDENTIFIER_LIST: Shape =
    Shape::list(Length::between(1, 10_000), &QUEUE_STREAM_IDENTIFIER);
pub(crate) static QUEUE_SUMMARY_LIST: Shape = Shape::list(Length::ANY, &QUEUE_SUMMARY);
pub(crate) static RESTORE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY_LIST: Shape =
    Shape::list(Length::ANY, &RESTORE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY);
pub(crate) static RESTORE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY_LIST: Shape = Shape::list(
    Length::between(1, 10),
    &RESTORE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY,
);
pub(crate) static RESTORE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY_LIST: Shape =
    Shape::list(Length::ANY, &RESTORE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY);
pub(crate) static UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY_LIST: Shape = Shape::list(
    Length::ANY,
    &UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY,
);
pub(crate) static UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY_LIST: Shape =
    Shape::list(
        Length::between(1, 10),
        &UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY,
    );
pub(crate) static UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY_LIST: Shape =
    Shape::list(
        Length::ANY,
        &UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY,
    );
pub(crate) static UPDATE_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY_LIST: Shape =
    Shape::list(Length::ANY, &UPDATE_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY);
pub(crate) static UPDATE_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY_LIST: Shape = Shape::list(
    Length::between(1, 10),
    &UPDATE_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY,
);
pub(crate) static UPDATE_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY_LIST: Shape =
    Shape::list(Length::ANY, &UPDATE_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY);

pub(crate) static ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY: Shape =
    Shape::Structure(AcknowledgeDeadLetterQueueRecordsErrorEntry::structure);
pub(crate) static ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY: Shape =
    Shape::Structure(AcknowledgeDeadLetterQueueRecordsRequestEntry::structure);
pub(crate) static ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY: Shape =
    Shape::Structure(AcknowledgeDeadLetterQueueRecordsResultEntry::structure);
pub(crate) static ACKNOWLEDGE_QUEUE_RECORDS_ERROR_ENTRY: Shape =
    Shape::Structure(AcknowledgeQueueRecordsErrorEntry::structure);
pub(crate) static ACKNOWLEDGE_QUEUE_RECORDS_REQUEST_ENTRY: Shape =
    Shape::Structure(AcknowledgeQueueRecordsRequestEntry::structure);
pub(crate) static ACKNOWLEDGE_QUEUE_RECORDS_RESULT_ENTRY: Shape =
    Shape::Structure(AcknowledgeQueueRecordsResultEntry::structure);
pub(crate) static DEAD_LETTER_CONFIGURATION: Shape =
    Shape::Structure(DeadLetterConfiguration::structure);
pub(crate) static QUEUE_ATTRIBUTES: Shape = Shape::Structure(QueueAttributes::structure);
pub(crate) static QUEUE_DESCRIPTION: Shape = Shape::Structure(QueueDescription::structure);
pub(crate) static QUEUE_RECORD: Shape = Shape::Structure(QueueRecord::structure);
pub(crate) static QUEUE_STARTING_POSITION: Shape =
    Shape::Structure(QueueStartingPosition::structure);
pub(crate) static QUEUE_STREAM_CONFIGURATION: Shape =
    Shape::Structure(QueueStreamConfiguration::structure);
pub(crate) static QUEUE_STREAM_FILTER: Shape = Shape::Structure(QueueStreamFilter::structure);
pub(crate) static QUEUE_STREAM_IDENTIFIER: Shape =
    Shape::Structure(QueueStreamIdentifier::structure);
pub(crate) static QUEUE_SUMMARY: Shape = Shape::Structure(QueueSummary::structure);
pub(crate) static RESTORE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY: Shape =
    Shape::Structure(RestoreDeadLetterQueueRecordsErrorEntry::structure);
pub(crate) static RESTORE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY: Shape =
    Shape::Structure(RestoreDeadLetterQueueRecordsRequestEntry::structure);
pub(crate) static RESTORE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY: Shape =
    Shape::Structure(RestoreDeadLetterQueueRecordsResultEntry::structure);
pub(crate) static UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY: Shape =
    Shape::Structure(UpdateDeadLetterQueueRecordsVisibilityErrorEntry::structure);
pub(crate) static UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY: Shape =
    Shape::Structure(UpdateDeadLetterQueueRecordsVisibilityRequestEntry::structure);
pub(crate) static UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY: Shape =
    Shape::Structure(UpdateDeadLetterQueueRecordsVisibilityResultEntry::structure);
pub(crate) static UPDATE_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY: Shape =
    Shape::Structure(UpdateQueueRecordsVisibilityErrorEntry::structure);
pub(crate) static UPDATE_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY: Shape =
    Shape::Structure(UpdateQueueRecordsVisibilityRequestEntry::structure);
pub(crate) static UPDATE_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY: Shape =
    Shape::Structure(UpdateQueueRecordsVisibilityResultEntry::structure);
