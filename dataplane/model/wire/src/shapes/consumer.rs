//! A registered consumer of a stream.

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
