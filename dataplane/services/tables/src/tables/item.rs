//! The stored form of an item: DynamoDB's JSON, with members in the order of their names.
//!
//! The item type of dynoxide needs twenty times the memory while it is decoded.

use std::collections::BTreeMap;

use anabranch_wire::dynamodb::limits::{Size, binary_bytes, number_bytes};
use serde::{Deserialize, Serialize};

use super::error::Refusal;

pub(crate) type StoredItem = BTreeMap<String, Attribute>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Attribute {
    #[serde(rename = "S")]
    Text(String),
    #[serde(rename = "N")]
    Number(String),
    /// In Base64.
    #[serde(rename = "B")]
    Binary(String),
    #[serde(rename = "BOOL")]
    Flag(bool),
    #[serde(rename = "NULL")]
    Null(bool),
    #[serde(rename = "SS")]
    Texts(Vec<String>),
    #[serde(rename = "NS")]
    Numbers(Vec<String>),
    #[serde(rename = "BS")]
    Binaries(Vec<String>),
    #[serde(rename = "L")]
    List(Vec<Attribute>),
    #[serde(rename = "M")]
    Map(StoredItem),
}

pub(crate) fn decode(stored: &[u8]) -> Result<StoredItem, Refusal> {
    serde_json::from_slice(stored).map_err(|error| Refusal::Internal(format!("an item: {error}")))
}

/// The size of an item, or of the entries of a map whose values have this level.
pub(crate) fn size(attributes: &StoredItem, level: usize) -> Size {
    let mut size = Size::default();
    for (name, value) in attributes {
        size += Size::of_bytes(name.len());
        size += value.size(level);
    }
    size
}

impl Attribute {
    /// The size of this value at a level. An attribute of an item has level 1.
    pub(crate) fn size(&self, level: usize) -> Size {
        let mut size = Size::of_value(0, level);
        let mut add_set = |members: &[String], bytes: fn(&str) -> usize| {
            for member in members {
                size += Size::of_value(bytes(member), level);
            }
        };
        match self {
            Self::Texts(members) => add_set(members, str::len),
            Self::Numbers(members) => add_set(members, number_bytes),
            Self::Binaries(members) => add_set(members, binary_bytes),
            Self::Text(text) => size.bytes = text.len(),
            Self::Number(text) => size.bytes = number_bytes(text),
            Self::Binary(text) => size.bytes = binary_bytes(text),
            Self::Flag(_) | Self::Null(_) => size.bytes = 1,
            Self::List(elements) => {
                size.bytes = 3 + elements.len();
                for element in elements {
                    size += element.size(level + 1);
                }
            }
            Self::Map(entries) => {
                size.bytes = 3 + entries.len();
                size += self::size(entries, level + 1);
            }
        }
        size
    }

    /// The type of key that this value can be: `S`, `N` or `B`.
    pub(crate) fn key_type(&self) -> Option<&'static str> {
        match self {
            Self::Text(text) if !text.is_empty() => Some("S"),
            Self::Number(_) => Some("N"),
            Self::Binary(text) if !text.is_empty() => Some("B"),
            _ => None,
        }
    }

    /// Zero unless this is a set.
    pub(crate) fn set_members(&self) -> usize {
        match self {
            Self::Texts(members) | Self::Numbers(members) | Self::Binaries(members) => {
                members.len()
            }
            _ => 0,
        }
    }

    /// An entry of a map, or an element of a list by its index.
    pub(crate) fn child(&self, step: &str) -> Option<&Self> {
        match self {
            Self::Map(entries) => entries.get(step),
            Self::List(elements) => elements.get(step.parse::<usize>().ok()?),
            _ => None,
        }
    }
}
