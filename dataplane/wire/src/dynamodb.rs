//! The operations of `dynamodb/2012-08-10` that lease tables need.

pub mod expression;
pub mod limits;

macro_rules! operations {
    ($($name:ident),* $(,)?) => {
        /// An operation of the DynamoDB API.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum TableOperation {
            $($name),*
        }

        impl TableOperation {
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name)),*
                }
            }

            /// The name in permissions, such as `dynamodb:GetItem`.
            pub const fn permission(self) -> &'static str {
                match self {
                    $(Self::$name => concat!("dynamodb:", stringify!($name))),*
                }
            }
        }
    };
}

operations! {
    BatchGetItem,
    BatchWriteItem,
    CreateTable,
    DeleteItem,
    DeleteTable,
    DescribeContinuousBackups,
    DescribeTable,
    DescribeTimeToLive,
    GetItem,
    ListTables,
    ListTagsOfResource,
    PutItem,
    Query,
    Scan,
    TagResource,
    TransactGetItems,
    TransactWriteItems,
    UntagResource,
    UpdateContinuousBackups,
    UpdateItem,
    UpdateTable,
    UpdateTimeToLive,
}

impl TableOperation {
    pub fn from_name(name: &str) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|operation| operation.name() == name)
    }

    /// Whether the operation reads or writes one item.
    pub const fn has_one_item(self) -> bool {
        matches!(
            self,
            Self::DeleteItem | Self::GetItem | Self::PutItem | Self::UpdateItem
        )
    }
}

/// The name in a `TableName` member, which may also be the ARN of the table.
pub fn table_name(text: &str) -> String {
    let name = match text.split_once(":table/") {
        Some((_, resource)) => resource.split('/').next().unwrap_or(resource),
        None => text,
    };
    name.to_owned()
}
