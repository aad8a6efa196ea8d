//! The stored definition of a table, and its conversion from descriptions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::error::Refusal;
use super::item::StoredItem;

pub(crate) const GLOBAL_INDEXES: &str = "GlobalSecondaryIndexes";
pub(crate) const LOCAL_INDEXES: &str = "LocalSecondaryIndexes";

/// Members of a table description that `CreateTable` accepts in the same form.
const TABLE_MEMBERS: [&str; 5] = [
    "TableName",
    "KeySchema",
    "AttributeDefinitions",
    "DeletionProtectionEnabled",
    "OnDemandThroughput",
];
/// The same for the description of an index.
const INDEX_MEMBERS: [&str; 3] = ["IndexName", "KeySchema", "Projection"];
const CAPACITY_CHANGES: [&str; 3] = [
    "LastIncreaseDateTime",
    "LastDecreaseDateTime",
    "NumberOfDecreasesToday",
];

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
    /// The [`CAPACITY_CHANGES`] in the description of the table's capacity. Times are in whole seconds.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub capacity_changes: BTreeMap<String, u64>,
    /// Throughput that the library does not keep, by the name of the global index. The table has the empty name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub throughput: BTreeMap<String, BTreeMap<String, u64>>,
    /// The members that other releases have added. Each change of the table keeps them.
    #[serde(flatten)]
    pub unknown: Map<String, Value>,
}

impl Definition {
    /// The definition of a table that the database has `described`. `before` is its earlier definition.
    pub(crate) fn of(
        described: &Value,
        time_to_live: Option<String>,
        tags: Vec<Value>,
        before: Option<&Self>,
    ) -> Self {
        let changes = CAPACITY_CHANGES.into_iter().filter_map(|name| {
            let number = described["ProvisionedThroughput"][name].as_f64()?;
            let whole = std::time::Duration::try_from_secs_f64(number).ok()?;
            (whole.as_secs() > 0).then(|| (name.to_owned(), whole.as_secs()))
        });
        Self {
            create: create_request(described),
            table_id: before.map_or_else(
                || described["TableId"].clone(),
                |earlier| earlier.table_id.clone(),
            ),
            created: before.map_or_else(
                || described["CreationDateTime"].clone(),
                |earlier| earlier.created.clone(),
            ),
            time_to_live,
            point_in_time_recovery: before.is_some_and(|earlier| earlier.point_in_time_recovery),
            tags,
            capacity_changes: changes.collect(),
            throughput: before
                .map(|earlier| earlier.throughput.clone())
                .unwrap_or_default(),
            unknown: before
                .map(|earlier| earlier.unknown.clone())
                .unwrap_or_default(),
        }
    }

    /// The partition key, then the sort key.
    pub(crate) fn key_names(&self) -> impl Iterator<Item = &str> {
        attribute_names(&self.create["KeySchema"])
    }

    /// `kind` is [`GLOBAL_INDEXES`] or [`LOCAL_INDEXES`].
    pub(crate) fn indexes(&self, kind: &str) -> std::slice::Iter<'_, Value> {
        elements(&self.create[kind])
    }

    pub(crate) fn index_count(&self) -> usize {
        self.indexes(GLOBAL_INDEXES).len() + self.indexes(LOCAL_INDEXES).len()
    }

    /// The global indexes that leave out `item`, because it has their key with another type or empty. An index that is added
    /// later than the item may do so.
    pub(crate) fn violated_indexes(&self, item: &StoredItem) -> Vec<&str> {
        let violates = |name: &str| {
            let mut attributes = elements(&self.create["AttributeDefinitions"]);
            let declared = attributes
                .find(|attribute| attribute["AttributeName"] == name)
                .and_then(|attribute| attribute["AttributeType"].as_str());
            item.get(name)
                .is_some_and(|value| value.key_type() != declared)
        };
        self.indexes(GLOBAL_INDEXES)
            .filter(|index| attribute_names(&index["KeySchema"]).any(violates))
            .map(index_name)
            .collect()
    }

    /// The description of the provisioned capacity, as JSON.
    pub(crate) fn capacity(&self) -> Option<String> {
        let mut capacity = self.create["ProvisionedThroughput"].as_object()?.clone();
        for (name, number) in &self.capacity_changes {
            capacity.insert(name.clone(), (*number).into());
        }
        Some(Value::Object(capacity).to_string())
    }
}

pub(crate) fn request<T: serde::de::DeserializeOwned>(value: &Value) -> Result<T, Refusal> {
    super::error::parse(value.to_string().as_bytes())
}

pub(crate) fn to_value(value: &impl Serialize) -> Result<Value, Refusal> {
    serde_json::to_value(value).map_err(|error| Refusal::Internal(error.to_string()))
}

/// The elements of a JSON array. Empty if `list` is not an array.
pub(crate) fn elements(list: &Value) -> std::slice::Iter<'_, Value> {
    list.as_array().map_or(&[][..], Vec::as_slice).iter()
}

pub(crate) fn index_name(index: &Value) -> &str {
    index["IndexName"].as_str().unwrap_or_default()
}

fn attribute_names(key_schema: &Value) -> impl Iterator<Item = &str> {
    elements(key_schema).filter_map(|key| key["AttributeName"].as_str())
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
    create.extend(members(&described["TableClassSummary"], &["TableClass"]));
    if let Some(encryption) = described.get("SSEDescription") {
        let specification = json!({
            "Enabled": encryption["Status"] == "ENABLED",
            "SSEType": encryption["SSEType"],
            "KMSMasterKeyId": encryption["KMSMasterKeyArn"],
        });
        create.insert("SSESpecification".to_owned(), specification);
    }
    for kind in [GLOBAL_INDEXES, LOCAL_INDEXES] {
        let Some(indexes) = described[kind].as_array().filter(|list| !list.is_empty()) else {
            continue;
        };
        let indexes = indexes.iter().map(|index| {
            let mut members = members(index, &INDEX_MEMBERS);
            if kind == GLOBAL_INDEXES && !is_on_demand {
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
pub(crate) fn capacity(described: &Value) -> Value {
    let units = |name: &str| described["ProvisionedThroughput"][name].as_i64();
    json!({
        "ReadCapacityUnits": units("ReadCapacityUnits").unwrap_or(1).max(1),
        "WriteCapacityUnits": units("WriteCapacityUnits").unwrap_or(1).max(1),
    })
}
