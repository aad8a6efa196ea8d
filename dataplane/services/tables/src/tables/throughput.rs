//! Stores the throughput settings that dynoxide does not keep. They have no effect, but the AWS provider of Terraform compares
//! them, and waits until `WarmThroughput` is active.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::definition::{Definition, GLOBAL_INDEXES, capacity, elements, index_name};

const WARM: [&str; 2] = ["ReadUnitsPerSecond", "WriteUnitsPerSecond"];
const ON_DEMAND: [&str; 2] = ["MaxReadRequestUnits", "MaxWriteRequestUnits"];
/// What DynamoDB reports as the warm throughput of a new on-demand table.
const WARM_ON_DEMAND: [u64; 2] = [12_000, 4_000];

/// Takes the settings of an accepted `CreateTable` or `UpdateTable`.
pub(crate) fn update(definition: &mut Definition, request: &Value) {
    let updates = elements(&request["GlobalSecondaryIndexUpdates"])
        .flat_map(|update| [&update["Create"], &update["Update"]]);
    let requested: Vec<_> = elements(&request[GLOBAL_INDEXES]).chain(updates).collect();
    let mut before = std::mem::take(&mut definition.throughput);
    let mut of_table = before.remove("").unwrap_or_default();
    take(&mut of_table, &request["WarmThroughput"], WARM);
    definition.throughput.insert(String::new(), of_table);
    let indexes = definition.create.get_mut(GLOBAL_INDEXES);
    for index in indexes.and_then(Value::as_array_mut).into_iter().flatten() {
        let name = index_name(index).to_owned();
        let mut units = before.remove(&name).unwrap_or_default();
        for settings in requested
            .iter()
            .filter(|settings| index_name(settings) == name)
        {
            take(&mut units, &settings["WarmThroughput"], WARM);
            take(&mut units, &settings["OnDemandThroughput"], ON_DEMAND);
            let has_capacity = |index: &Value| index["ProvisionedThroughput"].is_object();
            if has_capacity(index) && has_capacity(settings) {
                index["ProvisionedThroughput"] = capacity(settings);
            }
        }
        definition.throughput.insert(name, units);
    }
    definition.throughput.retain(|_, units| !units.is_empty());
}

/// Copies the requested `members` into `units`. The value -1 removes a setting.
fn take(units: &mut BTreeMap<String, u64>, requested: &Value, members: [&str; 2]) {
    for member in members {
        if let Some(number) = requested[member].as_u64() {
            units.insert(member.to_owned(), number);
        } else if requested[member] == -1 {
            units.remove(member);
        }
    }
}

/// Adds the settings to the description of a table and of its global indexes.
pub(crate) fn describe(definition: &Definition, table: &mut Value) {
    add(definition, table);
    let indexes = table.get_mut(GLOBAL_INDEXES);
    for index in indexes.and_then(Value::as_array_mut).into_iter().flatten() {
        add(definition, index);
    }
}

fn add(definition: &Definition, described: &mut Value) {
    let units = definition.throughput.get(index_name(described));
    let requested = |member: &str| units?.get(member).copied();
    let provisioned = ["ReadCapacityUnits", "WriteCapacityUnits"]
        .map(|name| described["ProvisionedThroughput"][name].as_u64());
    described["WarmThroughput"] = json!({ "Status": "ACTIVE" });
    for (side, provisioned) in provisioned.into_iter().enumerate() {
        let warm = requested(WARM[side]).or(provisioned.filter(|&units| units > 0));
        described["WarmThroughput"][WARM[side]] = warm.unwrap_or(WARM_ON_DEMAND[side]).into();
        if let Some(most) = requested(ON_DEMAND[side]) {
            described["OnDemandThroughput"][ON_DEMAND[side]] = most.into();
        }
    }
}
