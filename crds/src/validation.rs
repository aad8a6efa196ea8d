//! The error for an invalid spec, and the checks that several kinds share.

use std::collections::BTreeMap;

use crate::refusal;

/// An invalid field of a spec.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {refusal}")]
pub struct InvalidSpec {
    /// Path of the field from the root of the document.
    pub path: &'static str,
    /// The broken rule and the correction.
    pub refusal: &'static str,
}

pub(crate) fn invalid(path: &'static str, refusal: &'static str) -> InvalidSpec {
    InvalidSpec { path, refusal }
}

/// Rejects the field at `path` with the message `refusal`, unless the rule `holds`.
pub(crate) fn check(
    holds: bool,
    path: &'static str,
    refusal: &'static str,
) -> Result<(), InvalidSpec> {
    if holds {
        Ok(())
    } else {
        Err(invalid(path, refusal))
    }
}

/// Whether the Kinesis API accepts the name for a stream or a queue.
pub(crate) fn is_api_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    (1..=128).contains(&name.len()) && name.bytes().all(allowed)
}

pub(crate) fn check_tags(tags: &BTreeMap<String, String>) -> Result<(), InvalidSpec> {
    let is_key = |key: &str| (1..=128).contains(&key.chars().count()) && !key.starts_with("aws:");
    let are_valid = tags
        .iter()
        .all(|(key, value)| is_key(key) && value.chars().count() <= 256);
    check(tags.len() <= 50 && are_valid, "spec.tags", refusal::TAGS)
}
