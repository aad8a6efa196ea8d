//! The purpose of a token. Its number is authenticated with the content, so a token of one kind is invalid as another.

/// The purpose of a token. Numbers are never reused, because tokens outlive a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum TokenKind {
    /// `ShardIterator` and `NextShardIterator`.
    ShardIterator = 1,
    /// `NextToken` of `ListStreams`.
    ListStreams = 2,
    /// `NextToken` of `ListShards`.
    ListShards = 3,
    /// `NextToken` of `ListStreamConsumers`.
    ListStreamConsumers = 4,
    /// The cookie of the console.
    ConsoleSession = 5,
    /// The session token of temporary credentials.
    RoleSession = 6,
    /// `ReceiptHandle` of a queue's record.
    ReceiptHandle = 7,
    /// `NextToken` of `ListQueues`.
    ListQueues = 8,
    /// `NextToken` of `ListChannels`.
    ListChannels = 9,
}

impl TokenKind {
    /// The maximum length that the API's model allows, or less where the model allows a megabyte.
    pub const fn chars_max(self) -> usize {
        match self {
            Self::ShardIterator => 512,
            Self::ReceiptHandle => 1024,
            Self::ListChannels
            | Self::ListQueues
            | Self::ListStreams
            | Self::ListShards
            | Self::ListStreamConsumers
            | Self::ConsoleSession
            | Self::RoleSession => 4096,
        }
    }
}
