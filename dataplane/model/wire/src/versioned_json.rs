//! Decodes the JSON objects of the replicated state, which other releases may have written.
//!
//! An object without the member `version` has version 1, and version 1 is written without it. A new member needs no new version:
//! decoding ignores it.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const VERSION: u64 = 1;
const WITHHELD: &str = "withheld";

/// A stored value that this release cannot use. Callers must not take it for absent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error(
        "{name} has version {found}, and this release reads version {VERSION}: run the release that wrote it"
    )]
    Version { name: String, found: String },
    #[error("{name} cannot be read ({detail}): run the release that wrote it")]
    Content { name: String, detail: String },
    #[error("{name} cannot be read: {reason}")]
    Withheld { name: String, reason: String },
}

impl Unreadable {
    pub fn content(name: &str, detail: &dyn std::fmt::Display) -> Self {
        Self::Content {
            name: name.to_owned(),
            detail: detail.to_string(),
        }
    }
}

/// Takes the place of an object that the server cannot or may not show. Readers reject it by its version.
pub fn withheld(reason: &str) -> Value {
    json!({ "version": 2, WITHHELD: reason })
}

/// Decodes a stored object. `name` names it in the error.
pub fn decode<T: DeserializeOwned>(name: &str, stored: &Value) -> Result<T, Unreadable> {
    let Some(members) = stored.as_object() else {
        return Err(Unreadable::content(name, &"it is not a JSON object"));
    };
    if let Some(Value::String(reason)) = members.get(WITHHELD) {
        return Err(Unreadable::Withheld {
            name: name.to_owned(),
            reason: reason.clone(),
        });
    }
    match members.get("version") {
        Some(found) if *found != VERSION => Err(Unreadable::Version {
            name: name.to_owned(),
            found: found.to_string(),
        }),
        _ => T::deserialize(stored).map_err(|error| Unreadable::content(name, &error)),
    }
}
