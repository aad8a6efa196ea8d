//! The stored definition of a table, and its conversion from and to requests.

use dynoxide::Database;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::error::Refusal;

/// Members of a table description that `CreateTable` accepts in the same form.
const TABLE_MEMBERS: [&str; 4] = [
    "TableName",
    "KeySchema",
    "AttributeDefinitions",
    "DeletionProtectionEnabled",
];
/// The same for the description of an index.
const INDEX_MEMBERS: [&str; 3] = ["IndexName", "KeySchema", "Projection"];

/// Everything about a table except its items. Stored as JSON. Its version is also that of the items.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Definition {
    /// A `CreateTable` request.
    pub create: Value,
    pub table_id: Value,
    /// Seconds since 1970.
    pub created: Value,
    /// The attribute with the expiration time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_to_live: Option<String>,
    /// Whether a client has switched on point-in-time recovery. It has no effect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub point_in_time_recovery: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<Value>,
    /// The members that other releases have added. Each change of the table keeps them.
    #[serde(flatten)]
    pub unknown: Map<String, Value>,
}

impl Definition {
    /// Reads the definition of a table. `before` is its earlier definition.
    pub(crate) fn read(
        database: &Database,
        table: &str,
        before: Option<&Self>,
    ) -> Result<Self, Refusal> {
        let by_name = json!({ "TableName": table });
        let described = database.describe_table(request(&by_name)?)?.table;
        let time_to_live = database.describe_time_to_live(request(&by_name)?)?;
        let arn = json!({ "ResourceArn": described.table_arn });
        let tags = database.list_tags_of_resource(request(&arn)?)?.tags;
        let described = to_value(&described)?;
        Ok(Self {
            create: create_request(&described),
            table_id: before.map_or_else(|| described["TableId"].clone(), |it| it.table_id.clone()),
            created: before.map_or_else(
                || described["CreationDateTime"].clone(),
                |it| it.created.clone(),
            ),
            time_to_live: time_to_live.time_to_live_description.attribute_name,
            point_in_time_recovery: before.is_some_and(|it| it.point_in_time_recovery),
            tags: tags.iter().map(to_value).collect::<Result<_, _>>()?,
            unknown: before.map(|it| it.unknown.clone()).unwrap_or_default(),
        })
    }

    /// Creates the table in an empty database.
    pub(crate) fn restore(&self, database: &Database, table: &str) -> Result<(), Refusal> {
        let mut create = self.create.clone();
        if !self.tags.is_empty() {
            create["Tags"] = self.tags.clone().into();
        }
        database.create_table(request(&create)?)?;
        if let Some(attribute) = &self.time_to_live {
            let specification = json!({ "AttributeName": attribute, "Enabled": true });
            let update = json!({ "TableName": table, "TimeToLiveSpecification": specification });
            database.update_time_to_live(request(&update)?)?;
        }
        Ok(())
    }
}

pub(crate) fn request<T: serde::de::DeserializeOwned>(value: &Value) -> Result<T, Refusal> {
    crate::error::parse(value.to_string().as_bytes())
}

pub(crate) fn to_value(value: &impl Serialize) -> Result<Value, Refusal> {
    serde_json::to_value(value).map_err(|error| Refusal::Internal(error.to_string()))
}

/// The request that creates a table with this description.
fn create_request(described: &Value) -> Value {
    let mut create = members(described, &TABLE_MEMBERS);
    let is_on_demand = described["BillingModeSummary"]["BillingMode"] == "PAY_PER_REQUEST";
    if is_on_demand {
        create.insert("BillingMode".to_owned(), "PAY_PER_REQUEST".into());
    } else {
        create.insert("ProvisionedThroughput".to_owned(), capacity(described));
    }
    for kind in ["GlobalSecondaryIndexes", "LocalSecondaryIndexes"] {
        let Some(indexes) = described[kind].as_array().filter(|list| !list.is_empty()) else {
            continue;
        };
        let indexes = indexes.iter().map(|index| {
            let mut members = members(index, &INDEX_MEMBERS);
            if kind == "GlobalSecondaryIndexes" && !is_on_demand {
                members.insert("ProvisionedThroughput".to_owned(), capacity(index));
            }
            Value::Object(members)
        });
        create.insert(kind.to_owned(), indexes.collect());
    }
    Value::Object(create)
}

fn members(described: &Value, names: &[&str]) -> Map<String, Value> {
    let given = names
        .iter()
        .filter_map(|&name| Some((name, described.get(name)?)));
    given
        .map(|(name, value)| (name.to_owned(), value.clone()))
        .collect()
}

/// The capacity of a table or index. It has no effect, but DynamoDB requires at least one unit.
fn capacity(described: &Value) -> Value {
    let units = |name: &str| described["ProvisionedThroughput"][name].as_u64();
    json!({
        "ReadCapacityUnits": units("ReadCapacityUnits").unwrap_or(1).max(1),
        "WriteCapacityUnits": units("WriteCapacityUnits").unwrap_or(1).max(1),
    })
}
