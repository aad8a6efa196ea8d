//! Wraps the in-memory database of dynoxide, the library that executes DynamoDB requests, and loads stored values into it.
//!
//! Definitions are written directly, and not as requests: `CreateTable` rejects some that `UpdateTable` can produce.

use std::collections::BTreeMap;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use dynoxide::actions::vector_lifecycle::VectorIndexLifecycle;
use dynoxide::actions::{TableDescription, delete_item, describe_table, import_items};
use dynoxide::storage::{CreateTableMetadata, Storage};
use dynoxide::{ImportOptions, Item};
use serde_json::Value;

use super::definition::{Definition, GLOBAL_INDEXES, LOCAL_INDEXES, index_name, request, to_value};
use super::error::Refusal;
use super::item;
use super::item_key::ItemKey;

/// The items that are decoded at a time, in bytes of JSON.
const IMPORT_BYTES: usize = 1 << 20;

pub(crate) struct Database {
    pub storage: Storage,
    /// Always empty. Some actions of the library take it.
    pub vector_indexes: VectorIndexLifecycle,
}

/// Runs an async action of dynoxide synchronously. With `SQLite`, no action ever waits.
pub(crate) fn run<T>(action: impl Future<Output = dynoxide::Result<T>>) -> Result<T, Refusal> {
    match pin!(action).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Ok(output?),
        Poll::Pending => Err(Refusal::Internal("the database waits".to_owned())),
    }
}

impl Database {
    pub(crate) fn new() -> Result<Self, Refusal> {
        Ok(Self {
            storage: Storage::memory()?,
            vector_indexes: VectorIndexLifecycle::new(),
        })
    }

    pub(crate) fn describe(&self, table: &str) -> Result<TableDescription, Refusal> {
        let table_name = table.to_owned();
        let request = describe_table::DescribeTableRequest { table_name };
        let described = describe_table::execute(&self.storage, request, &self.vector_indexes);
        Ok(run(described)?.table)
    }

    /// Reads the definition of a table. `before` is its earlier definition.
    pub(crate) fn definition(
        &self,
        table: &str,
        before: Option<&Definition>,
    ) -> Result<Definition, Refusal> {
        let described = to_value(&self.describe(table)?)?;
        let metadata = self.storage.get_table_metadata(table)?;
        let time_to_live = metadata.and_then(|metadata| metadata.ttl_attribute);
        let tags = self
            .storage
            .get_tags(table)?
            .iter()
            .map(to_value)
            .collect::<Result<_, _>>()?;
        Ok(Definition::of(&described, time_to_live, tags, before))
    }

    /// Whether `SQLite` takes the name for a new table. `SQLite` ignores case, and reserves some names, as does the library.
    pub(crate) fn is_name_free(&self, table: &str) -> Result<bool, Refusal> {
        let is_free = self.storage.create_data_table(table).is_ok();
        if is_free {
            self.storage.drop_data_table(table)?;
        }
        Ok(is_free)
    }

    /// Creates an empty table.
    pub(crate) fn create(&self, table: &str, definition: &Definition) -> Result<(), Refusal> {
        self.storage.create_data_table(table)?;
        self.define(table, definition)?;
        for index in definition.indexes(GLOBAL_INDEXES) {
            self.storage.create_gsi_table(table, index_name(index))?;
        }
        for index in definition.indexes(LOCAL_INDEXES) {
            self.storage.create_lsi_table(table, index_name(index))?;
        }
        Ok(())
    }

    /// Replaces all that the database knows about a table, except its items.
    pub(crate) fn define(&self, table: &str, definition: &Definition) -> Result<(), Refusal> {
        let create = &definition.create;
        let json = |member: &str| create.get(member).map(Value::to_string);
        self.storage.delete_table_metadata(table)?;
        self.storage.insert_table_metadata(&CreateTableMetadata {
            table_name: table,
            key_schema: &create["KeySchema"].to_string(),
            attribute_definitions: &create["AttributeDefinitions"].to_string(),
            gsi_definitions: json(GLOBAL_INDEXES).as_deref(),
            lsi_definitions: json(LOCAL_INDEXES).as_deref(),
            provisioned_throughput: definition.capacity().as_deref(),
            sse_specification: json("SSESpecification").as_deref(),
            table_class: create["TableClass"].as_str(),
            deletion_protection_enabled: create["DeletionProtectionEnabled"] == true,
            billing_mode: Some(create["BillingMode"].as_str().unwrap_or("PROVISIONED")),
            on_demand_throughput: json("OnDemandThroughput").as_deref(),
            ..CreateTableMetadata::default()
        })?;
        let tags: Vec<_> = request(&definition.tags.clone().into())?;
        self.storage.set_tags(table, &tags)?;
        let expiry = definition.time_to_live.as_deref();
        self.storage
            .update_ttl_config(table, expiry, expiry.is_some())?;
        Ok(())
    }

    /// Removes whatever exists of a table, also if it is protected.
    pub(crate) fn remove(&self, table: &str) -> Result<(), Refusal> {
        // Rolls back a transaction that a panic has left open. Usually there is none, so the error is ignored.
        let _ = self.storage.rollback();
        if !self.storage.table_exists(table)? {
            return Ok(());
        }
        let described = self.describe(table)?;
        for index in described.global_secondary_indexes.iter().flatten() {
            self.storage.drop_gsi_table(table, &index.index_name)?;
        }
        for index in described.local_secondary_indexes.iter().flatten() {
            self.storage.drop_lsi_table(table, &index.index_name)?;
        }
        self.storage.drop_data_table(table)?;
        self.storage.delete_table_metadata(table)?;
        Ok(())
    }

    /// Adds stored items, by their stored keys, that the table does not have.
    pub(crate) fn import<'a>(
        &self,
        table: &str,
        definition: &Definition,
        items: impl IntoIterator<Item = (&'a Bytes, &'a Bytes)>,
    ) -> Result<(), Refusal> {
        let mut by_violated = BTreeMap::<_, Vec<_>>::new();
        let mut bytes = 0;
        let mut items = items.into_iter().peekable();
        while let Some((key, value)) = items.next() {
            let violated = definition.violated_indexes(&item::decode(value)?);
            let item = keyed_item(table, definition, key, value)?;
            by_violated.entry(violated).or_default().push(item);
            bytes += value.len();
            if bytes >= IMPORT_BYTES || items.peek().is_none() {
                bytes = 0;
                while let Some((violated, items)) = by_violated.pop_first() {
                    self.import_outside(table, definition, &violated, items)?;
                }
            }
        }
        Ok(())
    }

    /// Imports items while `indexes` are hidden from dynoxide, which rejects an item that violates the key schema of an index.
    fn import_outside(
        &self,
        table: &str,
        definition: &Definition,
        indexes: &[&str],
        items: Vec<Item>,
    ) -> Result<(), Refusal> {
        let options = ImportOptions::default();
        let import = || run(import_items::execute(&self.storage, table, items, &options));
        if indexes.is_empty() {
            return import().map(drop);
        }
        let others = definition
            .indexes(GLOBAL_INDEXES)
            .filter(|index| !indexes.contains(&index_name(index)))
            .cloned()
            .collect::<Value>()
            .to_string();
        let attributes = definition.create["AttributeDefinitions"].to_string();
        self.storage
            .update_table_metadata(table, &attributes, Some(&others))?;
        import()?;
        self.define(table, definition)
    }

    /// The item as JSON.
    pub(crate) fn get(&self, key: &ItemKey) -> Result<Option<String>, Refusal> {
        let [partition, sort] = &key.row;
        Ok(self.storage.get_item(&key.table, partition, sort)?)
    }

    pub(crate) fn delete(&self, key: &ItemKey) -> Result<(), Refusal> {
        let request = delete_item::DeleteItemRequest {
            table_name: key.table.clone(),
            key: key.attributes.clone(),
            ..Default::default()
        };
        run(delete_item::execute(&self.storage, request)).map(drop)
    }

    /// Takes an item out of global indexes. The library adds every string, number and binary value, whatever type the key has.
    pub(crate) fn leave_out(&self, key: &ItemKey, indexes: &[&str]) -> Result<(), Refusal> {
        let [partition, sort] = &key.row;
        for index in indexes {
            self.storage
                .delete_gsi_item(&key.table, index, partition, sort)?;
        }
        Ok(())
    }
}

/// Decodes a stored item. Its key attributes may be changed or missing: the stored key restores them.
fn keyed_item(
    table: &str,
    definition: &Definition,
    stored_key: &Bytes,
    value: &[u8],
) -> Result<Item, Refusal> {
    let unreadable = |text: &str| Refusal::Internal(format!("an item: {text}"));
    let mut item: Item =
        serde_json::from_slice(value).map_err(|error| unreadable(&error.to_string()))?;
    let key = ItemKey::of_item(table, definition, &item);
    if key.is_none_or(|key| key.stored != stored_key) {
        let key = ItemKey::of_stored(table, definition, stored_key);
        item.extend(key.ok_or_else(|| unreadable("unknown key"))?.attributes);
    }
    Ok(item)
}
