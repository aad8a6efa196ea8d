//! Tracks the stored size of each table. Every change of an item goes through [`Sizes::add`].

use std::collections::{BTreeMap, BTreeSet};

use anabranch_state::{Change, Values};
use bytes::Bytes;

use crate::operation::SHORT_BYTES_MAX;
use crate::stored_keys::{self, StoredKey};

/// A table and its indexes together may be this many times as large as the table alone may be. Each index counts as a copy.
pub(crate) const COPIES_MAX: usize = 4;

/// The size limit of a table with this many indexes. `setting` is the limit of a table without indexes.
pub(crate) fn table_bytes_max(setting: u64, indexes: usize) -> usize {
    let alone = usize::try_from(setting).unwrap_or(usize::MAX);
    alone.min(alone.saturating_mul(COPIES_MAX) / (indexes + 1))
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TableSize {
    /// Keys and values.
    pub bytes: usize,
    pub items: usize,
    /// The size in bytes of the largest item since the table was last empty or restored.
    pub item_bytes_max: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Sizes {
    tables: BTreeMap<String, TableSize>,
    /// The tables whose largest item has more than [`SHORT_BYTES_MAX`].
    with_large_items: BTreeSet<String>,
}

impl Sizes {
    pub(crate) fn of(values: &Values) -> Self {
        let mut sizes = Self::default();
        for (key, value) in values {
            sizes.replace(key, None, Some(value));
        }
        sizes
    }

    pub(crate) fn get(&self, table: &str) -> TableSize {
        self.tables.get(table).copied().unwrap_or_default()
    }

    pub(crate) fn has_large_items(&self) -> bool {
        !self.with_large_items.is_empty()
    }

    /// `values` are those before the changes.
    pub(crate) fn add(&mut self, changes: &[Change], values: &Values) {
        for Change { key, value } in changes {
            self.replace(key, values.get(key), value.as_ref());
        }
    }

    /// A table that the changes would make larger, and larger than its `bytes_max`.
    pub(crate) fn overfull(
        &self,
        changes: &[Change],
        values: &Values,
        bytes_max: impl Fn(&str) -> usize,
    ) -> Option<String> {
        let tables = changes.iter().filter_map(|change| table_of(&change.key));
        let sizes = tables.map(|table| (table.to_owned(), self.get(table)));
        let mut after = Self {
            tables: sizes.collect(),
            ..Self::default()
        };
        after.add(changes, values);
        let mut sizes = after.tables.into_iter();
        let overfull =
            sizes.find(|(table, size)| size.bytes > bytes_max(table).max(self.get(table).bytes));
        overfull.map(|(table, _)| table)
    }

    fn replace(&mut self, key: &[u8], before: Option<&Bytes>, after: Option<&Bytes>) {
        let Some(table) = table_of(key) else {
            return;
        };
        let bytes = |value: Option<&Bytes>| value.map_or(0, |value| key.len() + value.len());
        let size = self.tables.entry(table.to_owned()).or_default();
        size.bytes = (size.bytes + bytes(after)).saturating_sub(bytes(before));
        size.items =
            (size.items + usize::from(after.is_some())).saturating_sub(before.is_some().into());
        size.item_bytes_max = size.item_bytes_max.max(bytes(after));
        if size.items == 0 {
            self.tables.remove(table);
            self.with_large_items.remove(table);
        } else if bytes(after) > SHORT_BYTES_MAX {
            self.with_large_items.insert(table.to_owned());
        }
    }
}

fn table_of(key: &[u8]) -> Option<&str> {
    match stored_keys::parse(key)? {
        StoredKey::Item { table } => Some(table),
        StoredKey::Definition { .. } | StoredKey::Position | StoredKey::PipeEntry { .. } => None,
    }
}
