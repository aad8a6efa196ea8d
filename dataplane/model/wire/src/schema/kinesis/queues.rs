//! The shapes that only the operations of queues use. AWS's order of enum values was not recorded for them.

use crate::schema::{Length, Pattern, Shape};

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
