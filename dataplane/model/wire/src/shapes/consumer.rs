//! A registered consumer of a stream.

use crate::schema::kinesis::{CONSUMER_ARN, CONSUMER_NAME, CONSUMER_STATUS, TIMESTAMP};
use crate::schema::{Length, Shape, Structured as _};
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    Consumer {
        consumer_name: String = "ConsumerName": CONSUMER_NAME,
        consumer_arn: String = "ConsumerARN": CONSUMER_ARN,
        /// `CREATING`, `ACTIVE` or `DELETING`.
        consumer_status: String = "ConsumerStatus": CONSUMER_STATUS,
        consumer_creation_timestamp: Timestamp = "ConsumerCreationTimestamp": TIMESTAMP,
    }
}

pub(super) static CONSUMER: Shape = Shape::Structure(Consumer::structure);
pub(super) static CONSUMER_LIST: Shape = Shape::list(Length::ANY, &CONSUMER);
