//! Limits the work of a condition expression before dynoxide evaluates it, because each mention of an attribute copies its
//! values.

use std::collections::HashMap;

use anabranch_wire::dynamodb::expression::tokens;

use super::error::Refusal;
use super::item;

/// The most values that the conditions of a request may read. A value counts once for each mention of its attribute.
const READ_VALUES_MAX: usize = 1_000_000;
/// An item is not decoded and measured if its bytes times the number of mentions are below this. Even a hundred such actions stay
/// near the limit.
const MEASURED_BYTES_MIN: usize = 64 << 10;

/// The words of a condition or filter that can name an attribute.
pub(crate) struct Condition<'a>(Vec<&'a str>);

impl<'a> Condition<'a> {
    pub(crate) fn new(
        expression: Option<&'a str>,
        names: Option<&'a HashMap<String, String>>,
    ) -> Self {
        let is_name = |token: &&str| {
            token.starts_with(|first: char| {
                first.is_ascii_alphabetic() || first == '#' || first == '_'
            })
        };
        let words = tokens(expression.unwrap_or_default())
            .filter(is_name)
            .map(|word| {
                let name = names.and_then(|names| names.get(word));
                name.map_or(word, String::as_str)
            });
        Self(words.collect())
    }

    /// Whether the condition can pass the limit with one item of this size. A stored value has at least three bytes.
    pub(crate) fn can_exceed_with(&self, item_bytes: usize) -> bool {
        item_bytes * self.0.len() > 3 * READ_VALUES_MAX
    }

    /// The values that the condition reads of a stored item. Zero if they are few.
    pub(crate) fn reads(&self, stored: &[u8]) -> Result<usize, Refusal> {
        if stored.len() * self.0.len() < MEASURED_BYTES_MIN {
            return Ok(0);
        }
        let item = item::decode(stored)?;
        let reads = item.iter().map(|(name, value)| {
            let mentions = self.0.iter().filter(|word| **word == name.as_str());
            mentions.count() * value.size(1).weight
        });
        Ok(reads.sum())
    }
}

pub(crate) fn check_reads(values: usize) -> Result<(), Refusal> {
    if values <= READ_VALUES_MAX {
        return Ok(());
    }
    Err(Refusal::invalid(&format!(
        "The condition reads more than {READ_VALUES_MAX} stored values: mention large lists, maps and sets less often"
    )))
}
