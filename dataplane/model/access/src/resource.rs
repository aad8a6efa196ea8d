//! What a request acts on: its kind, its account and its name.

use std::fmt;

use anabranch_domain::{AccountId, ConsumerArn, Region, StreamArn};

/// The resource of an action. It need not exist. `Display` gives its ARN, or `*` for a part of the account as a whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resource {
    /// All streams of an account with what belongs to them, as for `ListStreams` and for the settings of the account.
    AllStreams(AccountId),
    /// All tables of an account, as for `ListTables`.
    AllTables(AccountId),
    /// The metrics that clients send to an account.
    Metrics(AccountId),
    Stream(StreamArn),
    Consumer(ConsumerArn),
    Queue(StreamPart),
    Channel(StreamPart),
    /// A pipe has no ARN, so the part's name is the plain name of the pipe.
    Pipe(StreamPart),
    Table {
        region: Region,
        account: AccountId,
        name: String,
    },
}

/// A resource that belongs to a stream, although its name does not contain the stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamPart {
    pub account: AccountId,
    pub name: String,
    pub owner: Owner,
}

/// The stream of a [`StreamPart`]. A rule for the stream covers the part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Owner {
    Stream(StreamArn),
    /// The stream has not been looked up yet, so a rule for any stream covers the part. Such a decision allows only the
    /// lookup.
    Unknown,
    /// The part has no stream, so only a rule for all streams covers it.
    None,
}

/// A kind of resource that has a resource policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResourceKind {
    Stream,
    Consumer,
    Queue,
}

impl Resource {
    pub(crate) fn is(&self, kind: ResourceKind) -> bool {
        match kind {
            ResourceKind::Stream => matches!(self, Self::Stream(_)),
            ResourceKind::Consumer => matches!(self, Self::Consumer(_)),
            ResourceKind::Queue => matches!(self, Self::Queue(_)),
        }
    }

    pub fn account(&self) -> AccountId {
        match self {
            Self::AllStreams(account)
            | Self::AllTables(account)
            | Self::Metrics(account)
            | Self::Table { account, .. } => *account,
            Self::Stream(stream) => stream.account,
            Self::Consumer(consumer) => consumer.stream_arn.account,
            Self::Queue(part) | Self::Channel(part) | Self::Pipe(part) => part.account,
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AllStreams(_) | Self::AllTables(_) | Self::Metrics(_) => f.write_str("*"),
            Self::Stream(stream) => stream.fmt(f),
            Self::Consumer(consumer) => consumer.fmt(f),
            Self::Queue(part) | Self::Channel(part) => f.write_str(&part.name),
            Self::Pipe(part) => write!(f, "pipe/{}", part.name),
            Self::Table {
                region,
                account,
                name,
            } => write!(f, "arn:aws:dynamodb:{region}:{account}:table/{name}"),
        }
    }
}
