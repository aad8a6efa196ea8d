//! The stored form of applied pipes and their Secrets. `docs/internals/formats.md` lists it.

use std::collections::BTreeMap;

use anabranch_crds::Pipe;
use anabranch_crds::manifest::parse_pipe;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const FORMAT: u32 = 1;

pub(super) type SecretEntries = BTreeMap<String, String>;

/// Why this release cannot read a stored value. The value stays stored.
pub(super) type Unreadable = String;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct StoredPipe {
    pub uid: String,
    pub generation: i64,
    /// When `from` became `Latest`, in milliseconds since 1970.
    pub latest_at: Option<i64>,
    /// A pipe with an unreadable manifest keeps its UID, so that a corrected manifest keeps the position.
    pub manifest: Result<Pipe, Unreadable>,
}

pub(super) fn encode_pipe(stored: &StoredPipe, manifest: &Pipe) -> Vec<u8> {
    let mut object =
        json!({ "generation": stored.generation, "manifest": manifest, "uid": stored.uid });
    if let Some(time) = stored.latest_at {
        object["latestAt"] = time.into();
    }
    encode(&object)
}

pub(super) fn decode_pipe(bytes: &[u8]) -> Result<StoredPipe, Unreadable> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Members {
        uid: String,
        generation: i64,
        latest_at: Option<i64>,
        manifest: Value,
    }
    let members: Members = decode(bytes)?;
    Ok(StoredPipe {
        uid: members.uid,
        generation: members.generation,
        latest_at: members.latest_at,
        manifest: parse_pipe(&members.manifest).map_err(|error| error.to_string()),
    })
}

pub(super) fn encode_secret(entries: &SecretEntries) -> Vec<u8> {
    encode(&json!({ "entries": entries }))
}

pub(super) fn decode_secret(bytes: &[u8]) -> Result<SecretEntries, Unreadable> {
    #[derive(Deserialize)]
    struct Members {
        entries: SecretEntries,
    }
    decode(bytes).map(|members: Members| members.entries)
}

fn encode(object: &Value) -> Vec<u8> {
    let stored = json!({ "format": FORMAT, "object": object });
    stored.to_string().into_bytes()
}

/// The error quotes no value, which can be a password.
fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Unreadable> {
    let mut stored: Value = serde_json::from_slice(bytes).map_err(|_| "it is not JSON")?;
    if stored["format"] != FORMAT {
        let format = &stored["format"];
        return Err(format!("it has format {format}, not {FORMAT}"));
    }
    let object = serde_json::from_value(stored["object"].take());
    object.map_err(|_| format!("it lacks members of format {FORMAT}"))
}
