//! Executes requests on all tables of an account.

use std::collections::{BTreeMap, HashMap};

use anabranch_consumers::{LIST_LEASES, STORE_POSITIONS};
use anabranch_domain::{AccountId, Region, Timestamp};
use anabranch_shard_api::{StateError, StateRequest, StateResponse};
use anabranch_state::{Change, Executed, Restore, StateMachine, Values};
use anabranch_wire::dynamodb::{TableOperation, table_name};
use anabranch_wire::pipe_state::{LIST_PIPE_STATE, UPDATE_PIPE, WRITE_PIPE_STATE};
use anabranch_wire::versioned_json::Unreadable;
use bytes::Bytes;
use dynoxide::{Database, ImportOptions, Item};
use serde::Serialize;
use serde_json::{Value, json};
use tracing::warn;

use crate::definition::{Definition, request, to_value};
use crate::error::{Refusal, parse};
use crate::key_text::key_text;
use crate::stored_keys::{self, StoredKey};
use crate::stored_table::StoredTable;
use crate::{pipe_state, positions};

/// The region and account in the ARNs of the library.
const LIBRARY_ARN: &str = "arn:aws:dynamodb:dynoxide:000000000000:";
/// An item whose expiration time is longer ago was never meant to expire
/// (<https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/howitworks-ttl.html>: five years).
const EXPIRED_SECS_MAX: u64 = 5 * 365 * 24 * 60 * 60;

/// Restores the tables of an account.
#[derive(Debug, Clone)]
pub struct RestoreTables {
    pub account: AccountId,
    pub region: Region,
    /// The size limit of a table, in bytes of JSON.
    pub table_bytes_max: u64,
}

struct Tables {
    settings: RestoreTables,
    database: Database,
    definitions: BTreeMap<String, Definition>,
    /// Sizes of the tables in bytes: keys and items as stored.
    sizes: HashMap<String, u64>,
    /// Tables that could not be restored. Their stored values stay until `DeleteTable`.
    unreadable: BTreeMap<String, Unreadable>,
}

/// The changes of a request, in the database in memory and not yet stored.
type Changed = Result<(Bytes, Vec<Change>), Refusal>;

impl Restore for RestoreTables {
    fn restore(&self, values: &Values) -> Result<Box<dyn StateMachine>, StateError> {
        let tables = Tables::restore(self.clone(), values);
        Ok(Box::new(tables.map_err(Refusal::into_state_error)?))
    }

    fn is_short(&self, request: &StateRequest) -> bool {
        let operation = TableOperation::from_name(&request.operation);
        operation.is_some_and(TableOperation::has_one_item) || request.operation == WRITE_PIPE_STATE
    }
}

impl StateMachine for Tables {
    fn execute(
        &mut self,
        request: &StateRequest,
        values: &Values,
        now: Timestamp,
    ) -> Result<Executed, StateError> {
        match request.operation.as_str() {
            LIST_LEASES => return positions::leases(values),
            STORE_POSITIONS => return positions::store(&request.body, values, now),
            LIST_PIPE_STATE => return pipe_state::list(&request.body, values),
            WRITE_PIPE_STATE => return pipe_state::write(&request.body, values),
            UPDATE_PIPE => return pipe_state::update(&request.body, values),
            _ => {}
        }
        let operation = TableOperation::from_name(&request.operation).ok_or_else(|| {
            StateError::Failed(format!("unknown table operation {}", request.operation))
        })?;
        let (is_ok, body, changes) = match self.run(operation, &request.body, values) {
            Ok((body, changes)) => (true, body, changes),
            Err(Refusal::Client(body)) => (false, body, Vec::new()),
            Err(internal) => return Err(internal.into_state_error()),
        };
        Ok(Executed {
            response: StateResponse { is_ok, body },
            changes,
        })
    }

    fn expire(&mut self, now: Timestamp) -> Vec<Change> {
        let expiring = self.definitions.iter();
        let expiring = expiring.filter_map(|(table, definition)| {
            Some((table.clone(), definition.time_to_live.clone()?))
        });
        let mut changes = Vec::new();
        for (table, attribute) in expiring.collect::<Vec<_>>() {
            match self.expire_items(&table, &attribute, now) {
                Ok(expired) => changes.extend(expired),
                Err(error) => {
                    let error = error.into_state_error();
                    warn!(table, %error, "failed to remove expired items");
                }
            }
        }
        changes
    }
}

impl Tables {
    fn restore(settings: RestoreTables, values: &Values) -> Result<Self, Refusal> {
        let mut tables = Self {
            settings,
            database: Database::memory()?,
            definitions: BTreeMap::new(),
            sizes: HashMap::new(),
            unreadable: BTreeMap::new(),
        };
        for (table, stored) in StoredTable::all(values) {
            match stored.restore(&tables.database, table) {
                Ok(definition) => {
                    tables.definitions.insert(table.to_owned(), definition);
                    tables.sizes.insert(table.to_owned(), stored.bytes);
                }
                Err(error) => {
                    warn!(table, %error, "table not restored");
                    tables.unreadable.insert(table.to_owned(), error);
                }
            }
        }
        Ok(tables)
    }

    /// Answers a request that names an unreadable table. `None` for all other requests.
    fn run_on_unreadable(
        &mut self,
        operation: TableOperation,
        body: &[u8],
        values: &Values,
    ) -> Option<Changed> {
        if self.unreadable.is_empty() {
            return None;
        }
        let named = operation.tables(&serde_json::from_slice(body).ok()?);
        let table = named
            .into_iter()
            .find(|table| self.unreadable.contains_key(table))?;
        if operation == TableOperation::DeleteTable {
            return Some(self.delete_unreadable(&table, body, values));
        }
        let message = format!("{}, or delete the table", self.unreadable[&table]);
        Some(Err(Refusal::new("ValidationException", &message)))
    }

    fn delete_unreadable(&mut self, table: &str, body: &[u8], values: &Values) -> Changed {
        // The database has the table if its definition was readable, and then enforces its deletion protection.
        if self.database.describe_table(parse(body)?).is_ok() {
            self.database.delete_table(parse(body)?)?;
        }
        self.unreadable.remove(table);
        let output =
            json!({ "TableDescription": { "TableName": table, "TableStatus": "DELETING" } });
        Ok((output.to_string().into(), deleted(table, values)))
    }

    fn run(&mut self, operation: TableOperation, body: &[u8], values: &Values) -> Changed {
        use TableOperation as Op;
        if let Some(changed) = self.run_on_unreadable(operation, body, values) {
            return changed;
        }
        let database = &self.database;
        match operation {
            Op::GetItem => read(&database.get_item(parse(body)?)?),
            Op::BatchGetItem => read(&database.batch_get_item(parse(body)?)?),
            Op::TransactGetItems => read(&database.transact_get_items(parse(body)?)?),
            Op::Query => read(&database.query(parse(body)?)?),
            Op::Scan => read(&database.scan(parse(body)?)?),
            Op::ListTables => read(&database.list_tables(parse(body)?)?),
            Op::ListTagsOfResource => read(&database.list_tags_of_resource(parse(body)?)?),
            Op::DescribeTimeToLive => read(&database.describe_time_to_live(parse(body)?)?),
            Op::DescribeTable => {
                let described = database.describe_table(parse(body)?)?;
                read(&self.with_identity(to_value(&described)?))
            }
            Op::DescribeContinuousBackups => {
                let table = self.existing_table(operation, body)?;
                read(&self.continuous_backups(&table))
            }
            Op::PutItem
            | Op::UpdateItem
            | Op::DeleteItem
            | Op::BatchWriteItem
            | Op::TransactWriteItems => self.write_items(operation, body, values),
            Op::CreateTable
            | Op::UpdateTable
            | Op::DeleteTable
            | Op::UpdateTimeToLive
            | Op::TagResource
            | Op::UntagResource
            | Op::UpdateContinuousBackups => self.change_table(operation, body, values),
        }
    }

    fn write_items(&mut self, operation: TableOperation, body: &[u8], values: &Values) -> Changed {
        use TableOperation as Op;
        let database = &self.database;
        let document: Value = parse(body)?;
        let output = match operation {
            Op::PutItem => to_value(&database.put_item(parse(body)?)?),
            Op::UpdateItem => to_value(&database.update_item(parse(body)?)?),
            Op::DeleteItem => to_value(&database.delete_item(parse(body)?)?),
            Op::BatchWriteItem => to_value(&database.batch_write_item(parse(body)?)?),
            _ => to_value(&database.transact_write_items(parse(body)?)?),
        }?;
        let mut changes = Vec::new();
        for (table, key) in written_items(operation, &document) {
            changes.push(self.stored_item(&table, key)?);
        }
        self.check_sizes(&changes, values)?;
        Ok((output.to_string().into(), changes))
    }

    /// The item with the key in `attributes`, as it is now in the database.
    fn stored_item(&self, table: &str, attributes: &Value) -> Result<Change, Refusal> {
        let key_schema = self.definitions.get(table);
        let key_schema = key_schema.and_then(|it| it.create["KeySchema"].as_array());
        let key_schema = key_schema.ok_or_else(|| internal(&"a written table is unknown"))?;
        let names = key_schema
            .iter()
            .filter_map(|it| it["AttributeName"].as_str());
        let key: Value = names
            .map(|name| (name.to_owned(), attributes[name].clone()))
            .collect::<serde_json::Map<_, _>>()
            .into();
        let parsed: Item = request(&key)?;
        // The hash key is first in every key schema.
        let mut texts = key_schema
            .iter()
            .map(|element| key_text(parsed.get(element["AttributeName"].as_str()?)?));
        let mut text = || texts.next().flatten().unwrap_or_default();
        let (partition_key, sort_key) = (text(), text());
        let get = json!({ "TableName": table, "Key": key });
        let item = self.database.get_item(request(&get)?)?.item;
        let item = item.map(|item| to_value(&item)).transpose()?;
        Ok(Change {
            key: stored_keys::item(table, &partition_key, &sort_key),
            value: item.map(|item| item.to_string().into()),
        })
    }

    /// Undoes the changes if a table grew beyond its limit.
    fn check_sizes(&mut self, changes: &[Change], values: &Values) -> Result<(), Refusal> {
        let size = |key: &Bytes, value: &Bytes| (key.len() + value.len()) as u64;
        let mut grown = HashMap::<String, (u64, u64)>::new();
        for Change { key, value } in changes {
            let Some(StoredKey::Item { table }) = stored_keys::parse(key) else {
                continue;
            };
            let (added, removed) = grown.entry(table.to_owned()).or_default();
            *added += value.as_ref().map_or(0, |value| size(key, value));
            *removed += values.get(key).map_or(0, |value| size(key, value));
        }
        let limit = self.settings.table_bytes_max;
        let current = |table: &String| self.sizes.get(table).copied().unwrap_or(0);
        let full = grown.iter().find(|(table, (added, removed))| {
            added > removed && current(table) + added - removed > limit
        });
        if let Some((table, _)) = full {
            let message = format!(
                "Table {table} is limited to {} MiB. Anabranch keeps leases and other small state of stream applications. \
                 Store application data in a DynamoDB table: set AWS_ENDPOINT_URL_DYNAMODB for that client.",
                limit >> 20
            );
            self.undo(changes, values)?;
            return Err(Refusal::new("LimitExceededException", &message));
        }
        for (table, (added, removed)) in grown {
            let size = self.sizes.entry(table).or_default();
            *size = (*size + added).saturating_sub(removed);
        }
        Ok(())
    }

    fn undo(&self, changes: &[Change], values: &Values) -> Result<(), Refusal> {
        for Change { key, value } in changes {
            let Some(StoredKey::Item { table }) = stored_keys::parse(key) else {
                continue;
            };
            if let Some(before) = values.get(key) {
                let item: Item = parse(before)?;
                let options = ImportOptions::default();
                self.database.import_items(table, vec![item], options)?;
            } else if let Some(value) = value {
                self.delete_item(table, &parse(value)?)?;
            }
        }
        Ok(())
    }

    fn delete_item(&self, table: &str, item: &Value) -> Result<(), Refusal> {
        let key_schema = &self.definitions[table].create["KeySchema"];
        let names = key_schema.as_array().into_iter().flatten();
        let names = names.filter_map(|element| element["AttributeName"].as_str());
        let key: serde_json::Map<_, _> = names
            .map(|name| (name.to_owned(), item[name].clone()))
            .collect();
        let delete = json!({ "TableName": table, "Key": key });
        self.database.delete_item(request(&delete)?)?;
        Ok(())
    }

    fn change_table(&mut self, operation: TableOperation, body: &[u8], values: &Values) -> Changed {
        use TableOperation as Op;
        let document: Value = parse(body)?;
        if document["StreamSpecification"]["StreamEnabled"] == true {
            return Err(Refusal::new(
                "ValidationException",
                "Anabranch does not support DynamoDB Streams: remove StreamSpecification, or put the changes into a Kinesis stream.",
            ));
        }
        let table = operation.tables(&document).pop_first().unwrap_or_default();
        let before = self.definitions.get(&table).cloned();
        let database = &self.database;
        let output = match operation {
            Op::CreateTable => to_value(&database.create_table(parse(body)?)?),
            Op::UpdateTable => to_value(&database.update_table(parse(body)?)?),
            Op::DeleteTable => to_value(&database.delete_table(parse(body)?)?),
            Op::UpdateTimeToLive => to_value(&database.update_time_to_live(parse(body)?)?),
            Op::TagResource => to_value(&database.tag_resource(parse(body)?)?),
            Op::UntagResource => to_value(&database.untag_resource(parse(body)?)?),
            _ => {
                self.existing_table(operation, body)?;
                Ok(Value::Null)
            }
        }?;
        if operation == Op::DeleteTable {
            let output = self.with_identity(output);
            self.definitions.remove(&table);
            self.sizes.remove(&table);
            return Ok((output.to_string().into(), deleted(&table, values)));
        }
        let mut definition = Definition::read(&self.database, &table, before.as_ref())?;
        if operation == Op::UpdateContinuousBackups {
            let requested = &document["PointInTimeRecoverySpecification"];
            definition.point_in_time_recovery = requested["PointInTimeRecoveryEnabled"] == true;
        }
        let change = Change {
            key: stored_keys::definition(&table),
            value: Some(to_value(&definition)?.to_string().into()),
        };
        self.definitions.insert(table.clone(), definition);
        let output = if operation == Op::UpdateContinuousBackups {
            self.continuous_backups(&table)
        } else {
            self.with_identity(output)
        };
        Ok((output.to_string().into(), vec![change]))
    }

    fn existing_table(&self, operation: TableOperation, body: &[u8]) -> Result<String, Refusal> {
        let table = operation.tables(&parse(body)?).pop_first();
        let table = table.unwrap_or_default();
        if self.definitions.contains_key(&table) {
            return Ok(table);
        }
        let message = format!("Table not found: {table}");
        Err(Refusal::new("TableNotFoundException", &message))
    }

    fn continuous_backups(&self, table: &str) -> Value {
        let is_on = self.definitions[table].point_in_time_recovery;
        let status = if is_on { "ENABLED" } else { "DISABLED" };
        json!({
            "ContinuousBackupsDescription": {
                "ContinuousBackupsStatus": "ENABLED",
                "PointInTimeRecoveryDescription": { "PointInTimeRecoveryStatus": status },
            }
        })
    }

    /// Sets the ARNs, the ID and the creation time of the table that `output` describes. Those of the library change
    /// with each restart.
    fn with_identity(&self, mut output: Value) -> Value {
        for member in ["Table", "TableDescription"] {
            let Some(described) = output.get_mut(member) else {
                continue;
            };
            let table = described["TableName"].as_str().unwrap_or_default();
            if let Some(definition) = self.definitions.get(table) {
                described["TableId"] = definition.table_id.clone();
                described["CreationDateTime"] = definition.created.clone();
            }
            self.replace_arns(described);
            crate::warm_throughput::describe(described);
        }
        output
    }

    fn replace_arns(&self, value: &mut Value) {
        match value {
            Value::String(text) => {
                if let Some(resource) = text.strip_prefix(LIBRARY_ARN) {
                    let RestoreTables {
                        account, region, ..
                    } = &self.settings;
                    *text = format!("arn:aws:dynamodb:{region}:{account}:{resource}");
                }
            }
            Value::Array(values) => values.iter_mut().for_each(|it| self.replace_arns(it)),
            Value::Object(members) => members.values_mut().for_each(|it| self.replace_arns(it)),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    fn expire_items(
        &mut self,
        table: &str,
        attribute: &str,
        now: Timestamp,
    ) -> Result<Vec<Change>, Refusal> {
        let now = now.as_secs();
        let mut scan = json!({
            "TableName": table,
            "FilterExpression": "attribute_type(#t, :number) AND #t BETWEEN :first AND :now",
            "ExpressionAttributeNames": { "#t": attribute },
            "ExpressionAttributeValues": {
                ":number": { "S": "N" },
                ":first": { "N": now.saturating_sub(EXPIRED_SECS_MAX).to_string() },
                ":now": { "N": now.to_string() },
            },
        });
        let mut changes = Vec::new();
        loop {
            let page = to_value(&self.database.scan(request(&scan)?)?)?;
            for item in page["Items"].as_array().into_iter().flatten() {
                self.delete_item(table, item)?;
                changes.push(self.stored_item(table, item)?);
            }
            match page.get("LastEvaluatedKey") {
                Some(last) => scan["ExclusiveStartKey"] = last.clone(),
                None => return Ok(changes),
            }
        }
    }
}

fn internal(error: &dyn std::fmt::Display) -> Refusal {
    Refusal::Internal(error.to_string())
}

fn read(output: &impl Serialize) -> Changed {
    let body = serde_json::to_vec(output).map_err(|error| internal(&error))?;
    Ok((body.into(), Vec::new()))
}

/// The items that a successful request has written: their tables, and objects that contain their keys.
fn written_items(operation: TableOperation, request: &Value) -> Vec<(String, &Value)> {
    match operation {
        TableOperation::BatchWriteItem => {
            let tables = request["RequestItems"].as_object().into_iter().flatten();
            let writes = tables.flat_map(|(table, writes)| {
                let writes = writes.as_array().into_iter().flatten();
                writes.map(move |write| (table, write))
            });
            let actions = writes.flat_map(|(table, write)| {
                let actions = write.as_object().into_iter().flatten();
                actions.map(move |(_, action)| (table, action))
            });
            actions
                .filter_map(|(table, action)| Some((table_name(table), key(action)?)))
                .collect()
        }
        TableOperation::TransactWriteItems => {
            let items = request["TransactItems"].as_array().into_iter().flatten();
            let actions = items.filter_map(Value::as_object).flatten();
            let writes = actions.filter(|(kind, _)| *kind != "ConditionCheck");
            writes
                .filter_map(|(_, action)| Some((named_table(action), key(action)?)))
                .collect()
        }
        _ => key(request)
            .map(|key| (named_table(request), key))
            .into_iter()
            .collect(),
    }
}

/// The item or the key in a write.
fn key(action: &Value) -> Option<&Value> {
    action.get("Item").or_else(|| action.get("Key"))
}

fn named_table(action: &Value) -> String {
    table_name(action["TableName"].as_str().unwrap_or_default())
}

/// Deletes the definition and all items of a table.
fn deleted(table: &str, values: &Values) -> Vec<Change> {
    let items = stored_keys::items(table);
    let keys = values.range(items.clone()..).map(|(key, _)| key);
    let keys = keys.take_while(|key| key.starts_with(&items)).cloned();
    let keys = std::iter::once(stored_keys::definition(table)).chain(keys);
    keys.map(|key| Change { key, value: None }).collect()
}
