//! The leases and positions of pipes, for their workers, and the commands of users.

use anabranch_consumers::PIPE_POSITIONS;
use anabranch_shard_api::{StateError, StateResponse};
use anabranch_state::{Change, Executed, Values};
use anabranch_wire::pipe_state::{
    FILES, LEASES, ListPipeStateInput, ListPipeStateOutput, PAUSED, PipeLease, SKIPPED,
    UpdatePipeInput, UpdatePipeOutput, WINDOWS, WritePipeStateInput, WritePipeStateOutput,
};
use anabranch_wire::versioned_json::decode;
use bytes::Bytes;
use serde::Serialize;
use serde_json::Value;

use crate::stored_keys;

/// The maximum size of an entry, in bytes of JSON. A window of a function has up to 1 MB of state.
const ENTRY_BYTES_MAX: usize = 2 << 20;

pub(crate) fn list(body: &[u8], values: &Values) -> Result<Executed, StateError> {
    let input: ListPipeStateInput = match serde_json::from_slice(body) {
        Ok(input) => input,
        Err(error) => return Ok(refused(&error.to_string())),
    };
    let entries = input.prefixes.iter();
    let entries = entries.flat_map(|prefix| stored(prefix, values));
    let entries = entries.filter_map(|(key, value)| {
        let name = std::str::from_utf8(&key[1..]).ok()?;
        Some((name.to_owned(), entry(value)))
    });
    let entries = entries.collect();
    executed(&ListPipeStateOutput { entries }, Vec::new())
}

pub(crate) fn write(body: &[u8], values: &Values) -> Result<Executed, StateError> {
    let input: WritePipeStateInput = match serde_json::from_slice(body) {
        Ok(input) => input,
        Err(error) => return Ok(refused(&error.to_string())),
    };
    let stored = |name: &str| {
        let value = values.get(&stored_keys::pipe_entry(name));
        value.map_or(Value::Null, |value| entry(value))
    };
    let mut conditions = input.conditions.iter();
    if conditions.any(|(name, expected)| stored(name) != *expected) {
        return executed(&WritePipeStateOutput { is_written: false }, Vec::new());
    }
    let mut changes = Vec::new();
    for (name, value) in input.entries {
        let value = match value {
            Value::Null => None,
            value => Some(Bytes::from(value.to_string())),
        };
        let bytes = value.as_ref().map_or(0, Bytes::len);
        if bytes > ENTRY_BYTES_MAX {
            return Ok(refused(&format!(
                "the entry {name} has {bytes} bytes: the maximum is {ENTRY_BYTES_MAX}"
            )));
        }
        changes.push(Change {
            key: stored_keys::pipe_entry(&name),
            value,
        });
    }
    executed(&WritePipeStateOutput { is_written: true }, changes)
}

/// Pauses, moves or unblocks a pipe. Its worker notices the new lease.
pub(crate) fn update(body: &[u8], values: &Values) -> Result<Executed, StateError> {
    let input: UpdatePipeInput = match serde_json::from_slice(body) {
        Ok(input) => input,
        Err(error) => return Ok(refused(&error.to_string())),
    };
    let pipe = &input.pipe_name;
    let lease_name = format!("{LEASES}{pipe}");
    let Some(lease) = values.get(&stored_keys::pipe_entry(&lease_name)) else {
        let known = stored(LEASES, values);
        let known = known.map(|(key, _)| String::from_utf8_lossy(&key[1 + LEASES.len()..]));
        let known: Vec<_> = known.collect();
        let known = if known.is_empty() {
            "none has ever run".to_owned()
        } else {
            format!("use one of {}", known.join(", "))
        };
        return Ok(refused(&format!("no pipe {pipe}: {known}")));
    };
    let lease: PipeLease = match decode(&lease_name, &entry(lease)) {
        Ok(lease) => lease,
        Err(error) => return Ok(refused(&error.to_string())),
    };
    let mut changes = Vec::new();
    let mut set = |prefix: &str, value: Value| {
        changes.push(Change {
            key: stored_keys::pipe_entry(&format!("{prefix}{pipe}")),
            value: (!value.is_null()).then(|| value.to_string().into()),
        });
    };
    if let Some(is_paused) = input.is_paused {
        set(PAUSED, if is_paused { true.into() } else { Value::Null });
    }
    if let Some(record) = input.skip_record {
        set(SKIPPED, record.sequence_number.into());
    }
    if let Some(start) = input.start {
        let moved = PipeLease {
            epoch: lease.epoch + 1,
            generation: lease.generation + 1,
            start,
            ..lease
        };
        set(LEASES, serde_json::json!(moved));
        set(FILES, Value::Null);
        let progress = [PIPE_POSITIONS, WINDOWS];
        let progress = progress.map(|prefix| format!("{prefix}{pipe}/"));
        let progress = progress.iter().flat_map(|prefix| stored(prefix, values));
        changes.extend(progress.map(|(key, _)| Change {
            key: key.clone(),
            value: None,
        }));
    }
    executed(&UpdatePipeOutput {}, changes)
}

/// The value of an entry. Bytes that are not JSON become a string, so that no worker takes the entry for absent.
fn entry(stored: &[u8]) -> Value {
    serde_json::from_slice(stored).unwrap_or_else(|_| String::from_utf8_lossy(stored).into())
}

/// The entries whose names begin with `prefix`.
fn stored<'a>(
    prefix: &str,
    values: &'a Values,
) -> impl Iterator<Item = (&'a Bytes, &'a Bytes)> + use<'a> {
    let prefix = stored_keys::pipe_entry(prefix);
    let stored = values.range(prefix.clone()..);
    stored.take_while(move |(key, _)| key.starts_with(&prefix))
}

fn executed<T: Serialize>(output: &T, changes: Vec<Change>) -> Result<Executed, StateError> {
    let body = serde_json::to_vec(output).map_err(|error| StateError::Failed(error.to_string()))?;
    Ok(Executed {
        response: StateResponse {
            is_ok: true,
            body: body.into(),
        },
        changes,
    })
}

fn refused(message: &str) -> Executed {
    let body = serde_json::json!({ "__type": "ValidationException", "message": message });
    Executed {
        response: StateResponse {
            is_ok: false,
            body: body.to_string().into(),
        },
        changes: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn write_to(values: &mut Values, body: &Value) -> Value {
        change(values, write, body)
    }

    fn change(
        values: &mut Values,
        operation: fn(&[u8], &Values) -> Result<Executed, StateError>,
        body: &Value,
    ) -> Value {
        let executed = operation(body.to_string().as_bytes(), values).expect("executed");
        for Change { key, value } in executed.changes {
            match value {
                Some(value) => values.insert(key, value),
                None => values.remove(&key),
            };
        }
        serde_json::from_slice(&executed.response.body).expect("JSON")
    }

    #[test]
    fn a_write_needs_the_values_that_the_worker_has_seen() {
        let mut values = Values::new();
        let written = json!({ "IsWritten": true });
        let first =
            json!({ "Conditions": { "lease/a": null }, "Entries": { "lease/a": { "epoch": 1 } } });
        assert_eq!(write_to(&mut values, &first), written);
        assert_eq!(write_to(&mut values, &first), json!({ "IsWritten": false }));
        let second = json!({
            "Conditions": { "lease/a": { "epoch": 1 } },
            "Entries": { "lease/a": null, "position/a/1": { "at": "5" }, "position/b/1": { "at": "6" } },
        });
        assert_eq!(write_to(&mut values, &second), written);
        let listed = list(br#"{"Prefixes":["position/a/","lease/"]}"#, &values).expect("listed");
        let listed: Value = serde_json::from_slice(&listed.response.body).expect("JSON");
        assert_eq!(
            listed,
            json!({ "Entries": { "position/a/1": { "at": "5" } } })
        );
    }

    #[test]
    fn a_moved_pipe_has_a_new_lease_and_no_positions() {
        let mut values = Values::new();
        let lease = |epoch: u64, start: &str| json!({ "owner": "w", "epoch": epoch, "from": "Latest", "start": start, "generation": epoch });
        let before = json!({ "Entries": {
            "lease/a": lease(1, "x"), "position/a/1": 1, "window/a/1": 1, "file/a": 1, "position/ab/1": 1,
        } });
        write_to(&mut values, &before);
        let moved = json!({ "PipeName": "a", "Start": "TrimHorizon", "IsPaused": true });
        assert_eq!(change(&mut values, update, &moved), json!({}));
        let listed = |values: &Values| {
            let listed = list(br#"{"Prefixes":[""]}"#, values).expect("listed");
            serde_json::from_slice::<Value>(&listed.response.body).expect("JSON")["Entries"].take()
        };
        let expected =
            json!({ "lease/a": lease(2, "TrimHorizon"), "paused/a": true, "position/ab/1": 1 });
        assert_eq!(listed(&values), expected);
        let resumed = json!({ "PipeName": "a", "IsPaused": false });
        change(&mut values, update, &resumed);
        assert_eq!(listed(&values)["paused/a"], Value::Null);
        let unknown = change(&mut values, update, &json!({ "PipeName": "b" }));
        assert_eq!(unknown["message"], "no pipe b: use one of a");
    }

    #[test]
    fn an_invalid_request_is_refused() {
        let refused = write(b"{}", &Values::new()).expect("executed");
        assert!(!refused.response.is_ok);
    }

    #[test]
    fn a_command_keeps_new_members_of_a_lease_and_names_a_newer_version() {
        let mut values = Values::new();
        let lease =
            json!({ "owner": null, "epoch": 1, "from": "Latest", "start": "x", "zone": "z" });
        write_to(
            &mut values,
            &json!({ "Entries": { "lease/a": lease, "lease/b": { "version": 2 }, "position/b/1": 1 } }),
        );
        let moved = |pipe: &str| json!({ "PipeName": pipe, "Start": "TrimHorizon" });
        assert_eq!(change(&mut values, update, &moved("a")), json!({}));
        let lease = entry(&values[&stored_keys::pipe_entry("lease/a")]);
        assert_eq!((&lease["epoch"], &lease["zone"]), (&json!(2), &json!("z")));
        let before = values.clone();
        let refused = change(&mut values, update, &moved("b"));
        let message = refused["message"].as_str().expect("a message");
        assert!(message.starts_with("lease/b has version 2"), "{message}");
        assert_eq!(values, before);
    }

    #[test]
    fn an_entry_that_is_not_json_is_not_absent() {
        let mut values =
            Values::from([(stored_keys::pipe_entry("lease/a"), Bytes::from("\u{2}x"))]);
        let listed = change(&mut values, list, &json!({ "Prefixes": ["lease/"] }));
        assert_eq!(listed, json!({ "Entries": { "lease/a": "\u{2}x" } }));
        let create = json!({ "Conditions": { "lease/a": null }, "Entries": { "lease/a": 1 } });
        assert_eq!(
            write_to(&mut values, &create),
            json!({ "IsWritten": false })
        );
    }

    #[test]
    fn an_unknown_member_of_a_request_is_rejected_by_name() {
        let mut values = Values::new();
        let refused = write_to(
            &mut values,
            &json!({ "Entries": { "lease/a": 1 }, "IfRevision": 3 }),
        );
        let message = refused["message"].as_str().expect("a message");
        assert!(
            message.contains("IfRevision") && values.is_empty(),
            "{message}"
        );
    }
}
