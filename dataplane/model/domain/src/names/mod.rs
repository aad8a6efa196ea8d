//! Names, accounts, regions and ARNs. Each is validated on construction, so other code handles valid names only. This module does
//! not know whether a resource exists: the catalog does.

mod account;
mod arn;
mod text;

pub use account::{AccountId, InvalidAccountId, InvalidRegion, Region};
pub use arn::{ConsumerArn, InvalidArn, QueueArn, StreamArn};
pub use text::{
    ConsumerName, INTERNAL_PREFIX, InvalidName, KeyId, PodName, QUEUES_STREAM, QueueName,
    StreamName, TABLES_STREAM,
};

#[cfg(test)]
mod names_test;
