//! Identifies an item in the database and among the stored values.

use bytes::Bytes;
use dynoxide::Item;

use super::definition::Definition;
use super::key_text::{key_text, key_value};
use crate::stored_keys;

#[derive(Debug)]
pub(crate) struct ItemKey {
    pub table: String,
    /// The partition key and the sort key.
    pub attributes: Item,
    pub stored: Bytes,
    /// Both keys as the database has them. A table without a sort key has an empty one.
    pub row: [String; 2],
}

impl ItemKey {
    /// The key in an item. `None` if it has none.
    pub(crate) fn of_item(table: &str, definition: &Definition, item: &Item) -> Option<Self> {
        let mut attributes = Item::new();
        let mut texts = <[String; 2]>::default();
        let mut row = <[String; 2]>::default();
        for (position, name) in definition.key_names().enumerate() {
            let value = item.get(name)?;
            *texts.get_mut(position)? = key_text(value)?;
            row[position] = value.to_key_string()?;
            attributes.insert(name.to_owned(), value.clone());
        }
        Some(Self {
            table: table.to_owned(),
            attributes,
            stored: stored_keys::item(table, &texts[0], &texts[1]),
            row,
        })
    }

    pub(crate) fn of_stored(table: &str, definition: &Definition, stored: &[u8]) -> Option<Self> {
        let texts = stored_keys::key_texts(table, stored)?;
        let attributes = definition
            .key_names()
            .zip(texts)
            .map(|(name, text)| Some((name.to_owned(), key_value(text)?)));
        Self::of_item(table, definition, &attributes.collect::<Option<_>>()?)
    }
}
