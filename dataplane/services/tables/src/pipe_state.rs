//! A map of JSON values with conditional writes. The workers of pipes keep their leases and positions in it, and users
//! control the pipes through it. `anabranch_pipe_api::pipe_state` lists the entries.
//!
//! The gateways also store console sign-outs here, under `sign-out/USER`. This module treats them like any other entry.

use std::collections::BTreeMap;

use anabranch_pipe_api::pipe_limits::{
    self, ENTRY_BYTES_MAX, LISTED_BYTES_MAX, NAME_BYTES_MAX, PREFIXES_MAX, STATE_BYTES_MAX,
};
use anabranch_pipe_api::pipe_state::{
    FILES, IDENTITIES, LEASES, ListPipeStateInput, PAUSED, PIPE_POSITIONS, PipeLease, SKIPPED,
    UpdatePipeInput, UpdatePipeOutput, WINDOWS, WritePipeStateInput, WritePipeStateOutput,
};
use anabranch_state::{ATOMIC_BYTES_MAX, Change, Executed, Values};
use anabranch_wire::versioned_json::decode;
use bytes::Bytes;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

use crate::operation::PipeOperation;
use crate::output::{Output, rejected};
use crate::stored_keys::{self, StoredKey};

/// The result of a request on the entries. The error is the message that tells the client why its request is invalid.
type Outcome = Result<Output, String>;

/// The prefix of the keys that a restore leaves out. A restore creates the pipes again, with other UIDs. A worker
/// that found the old UID would take the pipe for a new one, and remove its position.
pub fn pipe_identities() -> Bytes {
    stored_keys::pipe_entry(IDENTITIES)
}

/// Executes the requests on the entries, and bounds their size.
#[derive(Debug)]
pub(crate) struct PipeState {
    /// The size of the keys and values of all entries.
    bytes: usize,
}

impl PipeState {
    pub(crate) fn of(values: &Values) -> Self {
        let sizes = stored("", values).map(|(key, value)| entry_bytes(key, Some(value)));
        Self { bytes: sizes.sum() }
    }

    pub(crate) fn execute(
        &mut self,
        operation: PipeOperation,
        body: &[u8],
        values: &Values,
    ) -> Executed {
        let executed = match operation {
            PipeOperation::List => list(body, values),
            PipeOperation::Write => self.write(body, values),
            PipeOperation::Update => update(body, values),
        };
        self.bytes = self.bytes_after(&executed.changes, values);
        executed
    }

    fn write(&self, body: &[u8], values: &Values) -> Executed {
        parse_and_run(body, |input| {
            let output = write_entries(input, values)?;
            // A state that is too large already may still shrink.
            if self.bytes_after(&output.changes, values) > STATE_BYTES_MAX.max(self.bytes) {
                return Err(format!(
                    "the entries of all pipes may have {STATE_BYTES_MAX} bytes"
                ));
            }
            Ok(output)
        })
    }

    /// `values` are those before the changes.
    fn bytes_after(&self, changes: &[Change], values: &Values) -> usize {
        let mut bytes = self.bytes;
        for Change { key, value } in changes {
            bytes += entry_bytes(key, value.as_ref());
            bytes = bytes.saturating_sub(entry_bytes(key, values.get(key)));
        }
        bytes
    }
}

/// Zero if there is no value, or if the key is not that of an entry.
fn entry_bytes(key: &[u8], value: Option<&Bytes>) -> usize {
    match (stored_keys::parse(key), value) {
        (Some(StoredKey::PipeEntry { .. }), Some(value)) => key.len() + value.len(),
        _ => 0,
    }
}

fn list(body: &[u8], values: &Values) -> Executed {
    parse_and_run(body, |input| list_entries(&input, values))
}

fn update(body: &[u8], values: &Values) -> Executed {
    parse_and_run(body, |input| update_pipe(input, values))
}

/// Writes a `ListPipeStateOutput` without decoding the entries.
fn list_entries(input: &ListPipeStateInput, values: &Values) -> Outcome {
    if input.prefixes.len() > PREFIXES_MAX {
        return Err(format!("a request may have {PREFIXES_MAX} prefixes"));
    }
    let mut entries = BTreeMap::new();
    let mut bytes = 0;
    for (key, value) in input
        .prefixes
        .iter()
        .flat_map(|prefix| stored(prefix, values))
    {
        if entries.insert(key, value).is_none() {
            bytes += key.len() + value.len();
        }
        if bytes > LISTED_BYTES_MAX {
            return Err(format!(
                "the listed entries may have {LISTED_BYTES_MAX} bytes: use longer prefixes"
            ));
        }
    }

    let mut output = br#"{"Entries":{"#.to_vec();
    for (position, (key, value)) in entries.into_iter().enumerate() {
        let separator = if position == 0 { "" } else { "," };
        let name = json!(String::from_utf8_lossy(&key[1..]));
        output.extend_from_slice(format!("{separator}{name}:").as_bytes());
        if serde_json::from_slice::<IgnoredAny>(value).is_ok() {
            output.extend_from_slice(value);
        } else {
            output.extend_from_slice(entry(value).to_string().as_bytes());
        }
    }
    output.extend_from_slice(b"}}");
    Ok(Output::without_changes(output.into()))
}

/// Replaces entries, unless one of the conditions fails.
fn write_entries(input: WritePipeStateInput, values: &Values) -> Outcome {
    let body = |is_written| {
        json!(WritePipeStateOutput { is_written })
            .to_string()
            .into()
    };
    let stored = |name: &str| {
        let value = values.get(&stored_keys::pipe_entry(name));
        value.map_or(Value::Null, |value| entry(value))
    };
    let mut conditions = input.conditions.iter();
    if conditions.any(|(name, expected)| stored(name) != *expected) {
        return Ok(Output::without_changes(body(false)));
    }

    let mut changes = Vec::new();
    for (name, value) in input.entries {
        let value = match value {
            Value::Null => None,
            value => {
                check_length("the name of an entry", &name)?;
                Some(Bytes::from(value.to_string()))
            }
        };
        let bytes = value.as_ref().map_or(0, Bytes::len);
        if bytes > ENTRY_BYTES_MAX {
            return Err(format!(
                "the entry {name} has {bytes} bytes: the maximum is {ENTRY_BYTES_MAX}"
            ));
        }
        changes.push(Change {
            key: stored_keys::pipe_entry(&name),
            value,
        });
    }
    if changes.iter().map(Change::stored_len).sum::<u64>() > ATOMIC_BYTES_MAX {
        return Err(format!(
            "the entries of a request may have {ATOMIC_BYTES_MAX} bytes"
        ));
    }
    Ok(Output {
        body: body(true),
        changes,
    })
}

fn check_length(what: &str, text: &str) -> Result<(), String> {
    if text.len() > NAME_BYTES_MAX {
        return Err(format!("{what} may have {NAME_BYTES_MAX} bytes"));
    }
    Ok(())
}

/// Pauses, moves or unblocks a pipe. Its worker notices the new lease.
fn update_pipe(input: UpdatePipeInput, values: &Values) -> Outcome {
    let pipe = &input.pipe_name;
    check_length("PipeName", pipe)?;
    check_length("Start", input.start.as_deref().unwrap_or_default())?;
    if let Some(record) = &input.skip_record {
        check_length("SequenceNumber", &record.sequence_number)?;
    }

    let lease_name = format!("{LEASES}{pipe}");
    let Some(stored_lease) = values.get(&stored_keys::pipe_entry(&lease_name)) else {
        // The message names no other pipes, because the caller may not be allowed to see them.
        return Err(format!(
            "no pipe {pipe} has run: `anabranch pipe list` lists the pipes"
        ));
    };
    let lease: PipeLease =
        decode(&lease_name, &entry(stored_lease)).map_err(|error| error.to_string())?;

    let pause = values.get(&stored_keys::pipe_entry(&format!("{PAUSED}{pipe}")));
    let is_unchanged = input.is_paused == Some(pause.is_some())
        && input.start.is_none()
        && input.skip_record.is_none();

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
            epoch: lease.epoch.wrapping_add(1),
            generation: lease.generation.wrapping_add(1),
            start,
            ..lease
        };
        set(LEASES, json!(moved));
        set(FILES, Value::Null);
        for prefix in [PIPE_POSITIONS, WINDOWS] {
            let progress = stored(&format!("{prefix}{pipe}/"), values);
            changes.extend(progress.map(|(key, _)| Change {
                key: key.clone(),
                value: None,
            }));
        }
    }
    Ok(Output {
        body: json!(UpdatePipeOutput { is_unchanged }).to_string().into(),
        changes,
    })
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
    stored_keys::with_prefix(values, stored_keys::pipe_entry(prefix))
}

fn parse_and_run<T: DeserializeOwned>(body: &[u8], execute: impl FnOnce(T) -> Outcome) -> Executed {
    let input = pipe_limits::check(body)
        .map_err(|error| error.to_string())
        .and_then(|()| serde_json::from_slice(body).map_err(|error| error.to_string()));
    match input.and_then(execute) {
        Ok(output) => output.into(),
        Err(message) => {
            let error = json!({ "__type": "ValidationException", "message": message });
            rejected(error.to_string().into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(body: &[u8], values: &Values) -> Executed {
        PipeState::of(values).write(body, values)
    }

    fn write_to(values: &mut Values, body: &Value) -> Value {
        change(values, write, body)
    }

    fn change(
        values: &mut Values,
        operation: fn(&[u8], &Values) -> Executed,
        body: &Value,
    ) -> Value {
        let executed = operation(body.to_string().as_bytes(), values);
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
        let listed = list(br#"{"Prefixes":["position/a/","lease/"]}"#, &values);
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
            let listed = list(br#"{"Prefixes":[""]}"#, values);
            serde_json::from_slice::<Value>(&listed.response.body).expect("JSON")["Entries"].take()
        };
        let expected =
            json!({ "lease/a": lease(2, "TrimHorizon"), "paused/a": true, "position/ab/1": 1 });
        assert_eq!(listed(&values), expected);
        let resumed = json!({ "PipeName": "a", "IsPaused": false });
        change(&mut values, update, &resumed);
        assert_eq!(listed(&values)["paused/a"], Value::Null);
        let unknown = change(&mut values, update, &json!({ "PipeName": "b" }));
        assert_eq!(
            unknown["message"],
            "no pipe b has run: `anabranch pipe list` lists the pipes"
        );
    }

    #[test]
    fn an_invalid_request_is_refused() {
        let refused = write(b"{}", &Values::new());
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

    #[test]
    fn each_limit_is_exact() {
        type Request = fn(usize) -> Value;
        fn entry(value: Value) -> Value {
            json!({ "Entries": std::iter::once(("a", value)).collect::<Value>() })
        }
        let cases: [(Request, usize, &str); 5] = [
            (
                |n| entry("x".repeat(n).into()),
                ENTRY_BYTES_MAX - 2,
                "2097152",
            ),
            (|n| entry(vec![0; n].into()), 599_998, "600000 JSON values"),
            (
                |n| entry(vec![json!({}); n].into()),
                199_998,
                "200000 may be objects",
            ),
            (
                |n| entry((0..n).fold(json!(1), |it, _| json!([it]))),
                125,
                "recursion limit",
            ),
            (
                |n| json!({ "Entries": { "x".repeat(n): 1 } }),
                NAME_BYTES_MAX,
                "name of an entry",
            ),
        ];
        for (request, most, message) in cases {
            let mut values = Values::new();
            let refused = write_to(&mut values, &request(most + 1)).to_string();
            assert!(refused.contains(message) && values.is_empty(), "{refused}");
            let within = request(most);
            assert_eq!(write_to(&mut values, &within), json!({ "IsWritten": true }));
            let listed = change(
                &mut values,
                list,
                &json!({ "Prefixes": vec![""; PREFIXES_MAX] }),
            );
            assert!(listed == within, "{message}");
        }
    }

    #[test]
    fn the_state_and_its_listing_are_bounded() {
        let large = Bytes::from(vec![b'1'; ENTRY_BYTES_MAX]);
        let names = (0..128).map(|number| stored_keys::pipe_entry(&number.to_string()));
        let mut values = names.map(|key| (key, large.clone())).collect();
        let refused = change(&mut values, list, &json!({ "Prefixes": [""] }));
        assert!(refused.to_string().contains("use longer prefixes"));
        let refused = write_to(&mut values, &json!({ "Entries": { "new": 1 } }));
        assert!(refused.to_string().contains("entries of all pipes"));
        let smaller = write_to(&mut values, &json!({ "Entries": { "new": 1, "0": null } }));
        assert_eq!(smaller, json!({ "IsWritten": true }));
    }
}
