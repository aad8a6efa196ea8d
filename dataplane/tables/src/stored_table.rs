//! Restores one table from its stored values. A table that cannot be restored affects no other state.

use std::collections::BTreeMap;

use anabranch_state::Values;
use anabranch_wire::versioned_json::{Unreadable, decode};
use bytes::Bytes;
use dynoxide::{Database, ImportOptions, Item};

use crate::definition::Definition;
use crate::error::Refusal;
use crate::stored_keys::{self, StoredKey};

/// The stored values of one table.
#[derive(Default)]
pub(crate) struct StoredTable<'a> {
    definition: Option<&'a Bytes>,
    items: Vec<&'a Bytes>,
    /// The size of the items with their keys.
    pub(crate) bytes: u64,
}

impl<'a> StoredTable<'a> {
    /// All tables in `values`, by name.
    pub(crate) fn all(values: &'a Values) -> BTreeMap<&'a str, Self> {
        let mut tables = BTreeMap::<_, Self>::new();
        for (key, value) in values {
            match stored_keys::parse(key) {
                Some(StoredKey::Definition { table }) => {
                    tables.entry(table).or_default().definition = Some(value);
                }
                Some(StoredKey::Item { table }) => {
                    let table = tables.entry(table).or_default();
                    table.items.push(value);
                    table.bytes += (key.len() + value.len()) as u64;
                }
                Some(StoredKey::Position | StoredKey::PipeEntry { .. }) | None => {}
            }
        }
        tables
    }

    /// Creates the table in `database`. After an error, `database` may have a part of it.
    pub(crate) fn restore(
        &self,
        database: &Database,
        table: &str,
    ) -> Result<Definition, Unreadable> {
        let name = format!("the table {table}");
        let failed = |error: Refusal| Unreadable::content(&name, &error.into_state_error());
        let definition = self
            .definition
            .ok_or_else(|| Unreadable::content(&name, &"it has no definition"))?;
        let definition = serde_json::from_slice(definition)
            .map_err(|error| Unreadable::content(&name, &error))?;
        let definition: Definition = decode(&name, &definition)?;
        definition.restore(database, table).map_err(failed)?;
        let items = self
            .items
            .iter()
            .map(|item| serde_json::from_slice::<Item>(item));
        let items = items
            .collect::<Result<Vec<_>, _>>()
            .map_err(|error| Unreadable::content(&name, &format!("an item: {error}")))?;
        if !items.is_empty() {
            let imported = database.import_items(table, items, ImportOptions::default());
            imported.map_err(|error| failed(error.into()))?;
        }
        Ok(definition)
    }
}
