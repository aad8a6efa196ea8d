//! Tags of streams and consumers, and the characters that AWS allows in them.

use std::collections::BTreeMap;

use thiserror::Error;

/// Sorted by key, which is the order of pages.
pub type Tags = BTreeMap<String, String>;

/// The prefix of AWS's own tag keys.
const RESERVED_PREFIX: &str = "aws:";

/// Why a tag is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum IllegalTag {
    #[error("a tag has an invalid character")]
    InvalidCharacter,
    #[error("a tag key begins with '{RESERVED_PREFIX}'")]
    ReservedKey,
}

/// Checks the tags that a request adds.
pub(super) fn check(tags: &Tags) -> Result<(), IllegalTag> {
    check_keys(tags.keys().map(String::as_str))?;
    check_letters(tags.values().map(String::as_str))
}

/// Checks one tag, for a caller that names the tag in its error.
pub fn check_tag(key: &str, value: &str) -> Result<(), IllegalTag> {
    check_keys(std::iter::once(key))?;
    check_letters(std::iter::once(value))
}

/// Checks the tag keys that a request adds or removes.
pub(super) fn check_keys<'a>(
    mut keys: impl Iterator<Item = &'a str> + Clone,
) -> Result<(), IllegalTag> {
    check_letters(keys.clone())?;
    if keys.any(|key| key.starts_with(RESERVED_PREFIX)) {
        return Err(IllegalTag::ReservedKey);
    }
    Ok(())
}

fn check_letters<'a>(mut texts: impl Iterator<Item = &'a str>) -> Result<(), IllegalTag> {
    if texts.all(|text| text.chars().all(is_letter_of_tag)) {
        Ok(())
    } else {
        Err(IllegalTag::InvalidCharacter)
    }
}

/// AWS's documentation has two lists of characters: one includes `:` (`TagResource`), the other `%` (`Tag`). A
/// character of either list is valid. The ranges at the end were recorded from AWS; they add combining marks, which
/// many scripts need.
fn is_letter_of_tag(letter: char) -> bool {
    letter.is_alphanumeric()
        || matches!(letter, '_' | '.' | ':' | '/' | '=' | '+' | '-' | '%' | '@')
        || (letter.is_whitespace() && !letter.is_control())
        || matches!(letter, '\u{c0}'..='\u{1fff}' | '\u{2c00}'..='\u{d7ff}' | '\u{10000}'..)
}
