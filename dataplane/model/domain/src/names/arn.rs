//! ARNs of streams and their consumers: `arn:aws:kinesis:REGION:ACCOUNT:stream/NAME` and `…/consumer/NAME:CREATED`.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use super::{AccountId, ConsumerName, Region, StreamName};
use crate::QueueId;

/// The text is not an ARN of this kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("not an ARN of a Kinesis {0}")]
pub struct InvalidArn(&'static str);

/// The ARN of a stream.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamArn {
    pub region: Region,
    pub account: AccountId,
    pub stream: StreamName,
}

impl fmt::Display for StreamArn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            region,
            account,
            stream,
        } = self;
        write!(
            f,
            "arn:{}:kinesis:{region}:{account}:stream/{stream}",
            region.partition()
        )
    }
}

impl FromStr for StreamArn {
    type Err = InvalidArn;

    fn from_str(text: &str) -> Result<Self, InvalidArn> {
        let invalid = InvalidArn("stream");
        let KinesisArn {
            region,
            account,
            resource,
        } = KinesisArn::parse(text).ok_or(invalid)?;
        let stream = resource
            .strip_prefix("stream/")
            .and_then(|name| name.parse().ok())
            .ok_or(invalid)?;
        Ok(Self {
            region,
            account,
            stream,
        })
    }
}

/// The ARN of a registered consumer. The creation time distinguishes it from later consumers with the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConsumerArn {
    pub stream_arn: StreamArn,
    pub name: ConsumerName,
    /// When the consumer was registered, in seconds since the Unix epoch.
    pub created_secs: u64,
}

impl fmt::Display for ConsumerArn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}/consumer/{}:{}",
            self.stream_arn, self.name, self.created_secs
        )
    }
}

impl FromStr for ConsumerArn {
    type Err = InvalidArn;

    fn from_str(text: &str) -> Result<Self, InvalidArn> {
        let invalid = InvalidArn("consumer");
        let (stream_arn, consumer) = text.split_once("/consumer/").ok_or(invalid)?;
        let (name, created) = consumer.split_once(':').ok_or(invalid)?;
        if created.is_empty() || !created.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(invalid);
        }
        Ok(Self {
            stream_arn: stream_arn.parse().map_err(|_| invalid)?,
            name: name.parse().map_err(|_| invalid)?,
            created_secs: created.parse().map_err(|_| invalid)?,
        })
    }
}

/// The ARN of a queue: `arn:aws:kinesis:REGION:ACCOUNT:queue/ID`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueueArn {
    pub region: Region,
    pub account: AccountId,
    pub id: QueueId,
}

impl fmt::Display for QueueArn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let region = &self.region;
        let account = self.account;
        let id = self.id;
        let partition = region.partition();
        write!(f, "arn:{partition}:kinesis:{region}:{account}:queue/{id}")
    }
}

impl FromStr for QueueArn {
    type Err = InvalidArn;

    fn from_str(text: &str) -> Result<Self, InvalidArn> {
        let invalid = InvalidArn("queue");
        let KinesisArn {
            region,
            account,
            resource,
        } = KinesisArn::parse(text).ok_or(invalid)?;
        let id = resource.strip_prefix("queue/").ok_or(invalid)?;
        // Permissions match the text of an ARN, so a queue must have only one.
        if id.bytes().any(|byte| byte.is_ascii_uppercase()) {
            return Err(invalid);
        }
        Ok(Self {
            region,
            account,
            id: id.parse().map_err(|_| invalid)?,
        })
    }
}

/// The parts of any ARN of Kinesis.
struct KinesisArn<'a> {
    region: Region,
    account: AccountId,
    /// The last part, such as `stream/orders`.
    resource: &'a str,
}

impl<'a> KinesisArn<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.splitn(6, ':');
        let is_kinesis = parts.next() == Some("arn")
            && parts
                .next()
                .is_some_and(|partition| partition.starts_with("aws"))
            && parts.next() == Some("kinesis");
        if !is_kinesis {
            return None;
        }
        Some(Self {
            region: parts.next()?.parse().ok()?,
            account: parts.next()?.parse().ok()?,
            resource: parts.next()?,
        })
    }
}
