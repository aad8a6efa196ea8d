//! Adds `WarmThroughput` to the description of a table. The AWS provider of Terraform waits until it is active.

use serde_json::{Value, json};

/// What DynamoDB reports for a new on-demand table, in read and write units a second. Capacity has no effect here.
const ON_DEMAND_UNITS: (u64, u64) = (12_000, 4_000);

/// Adds it to a table and to its global indexes.
pub(crate) fn describe(table: &mut Value) {
    add(table);
    let indexes = table.get_mut("GlobalSecondaryIndexes");
    for index in indexes.and_then(Value::as_array_mut).into_iter().flatten() {
        add(index);
    }
}

fn add(described: &mut Value) {
    let provisioned = |name: &str| {
        let units = described["ProvisionedThroughput"][name].as_u64();
        units.filter(|&units| units > 0)
    };
    let units = provisioned("ReadCapacityUnits").zip(provisioned("WriteCapacityUnits"));
    let (read, write) = units.unwrap_or(ON_DEMAND_UNITS);
    described["WarmThroughput"] =
        json!({ "ReadUnitsPerSecond": read, "WriteUnitsPerSecond": write, "Status": "ACTIVE" });
}
