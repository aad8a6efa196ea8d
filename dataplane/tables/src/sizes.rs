//! The sizes of the tables and of the pipes' state, as stored. Every change passes [`Sizes::add`].

use std::collections::BTreeMap;

use anabranch_state::{Change, Values};
use bytes::Bytes;

use crate::stored_keys::{self, StoredKey};

/// The name under which the entries of all pipes count. No table can have it.
const PIPES: &str = "";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TableSize {
    /// Keys and values.
    pub bytes: usize,
    pub items: usize,
    /// The largest item since the table was last empty or restored.
    pub item_bytes_max: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Sizes(BTreeMap<String, TableSize>);

impl Sizes {
    pub(crate) fn of(values: &Values) -> Self {
        let mut sizes = Self::default();
        for (key, value) in values {
            sizes.replace(key, None, Some(value));
        }
        sizes
    }

    pub(crate) fn get(&self, table: &str) -> TableSize {
        self.0.get(table).copied().unwrap_or_default()
    }

    /// The largest item of any table.
    pub(crate) fn item_bytes_max(&self) -> usize {
        let tables = self.0.iter().filter(|(table, _)| *table != PIPES);
        tables.map(|(_, it)| it.item_bytes_max).max().unwrap_or(0)
    }

    /// `values` are those before the changes.
    pub(crate) fn add(&mut self, changes: &[Change], values: &Values) {
        for Change { key, value } in changes {
            self.replace(key, values.get(key), value.as_ref());
        }
    }

    /// A table that the changes would make larger, and larger than `bytes_max`.
    pub(crate) fn overfull(
        &self,
        changes: &[Change],
        values: &Values,
        bytes_max: usize,
    ) -> Option<String> {
        let tables = changes.iter().filter_map(|change| table_of(&change.key));
        let sizes = tables.map(|table| (table.to_owned(), self.get(table)));
        let mut after = Self(sizes.collect());
        after.add(changes, values);
        let mut sizes = after.0.into_iter();
        let overfull =
            sizes.find(|(table, size)| size.bytes > bytes_max.max(self.get(table).bytes));
        overfull.map(|(table, _)| table)
    }

    fn replace(&mut self, key: &[u8], before: Option<&Bytes>, after: Option<&Bytes>) {
        let Some(table) = table_of(key) else {
            return;
        };
        let bytes = |value: Option<&Bytes>| value.map_or(0, |value| key.len() + value.len());
        let size = self.0.entry(table.to_owned()).or_default();
        size.bytes = (size.bytes + bytes(after)).saturating_sub(bytes(before));
        size.items =
            (size.items + usize::from(after.is_some())).saturating_sub(before.is_some().into());
        size.item_bytes_max = size.item_bytes_max.max(bytes(after));
        if size.items == 0 {
            self.0.remove(table);
        }
    }
}

fn table_of(key: &[u8]) -> Option<&str> {
    match stored_keys::parse(key)? {
        StoredKey::Item { table } => Some(table),
        StoredKey::PipeEntry { .. } => Some(PIPES),
        StoredKey::Definition { .. } | StoredKey::Position => None,
    }
}
