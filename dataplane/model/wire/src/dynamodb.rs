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

/// The name in a `TableName` member, which may also be the ARN of the table. The permission is checked for this name, so it
/// must be the one that the database takes from an ARN: that after the fifth colon.
pub fn table_name(text: &str) -> String {
    let resource = text.splitn(6, ':').nth(5);
    let path = resource.and_then(|resource| resource.strip_prefix("table/"));
    let name = path.and_then(|path| path.split('/').next());
    name.unwrap_or(text).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_resource_of_an_arn_names_the_table() {
        for (text, expected) in [
            ("app", "app"),
            ("arn:aws:dynamodb:r:1:table/app", "app"),
            ("arn:aws:dynamodb:r:1:table/app/index/owner", "app"),
            ("arn:aws:dynamodb:table/app/:1:table/other", "other"),
            ("x:table/app", "x:table/app"),
        ] {
            assert_eq!(table_name(text), expected);
        }
    }
}
