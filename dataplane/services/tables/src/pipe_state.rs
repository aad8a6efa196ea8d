//! The leases and positions of pipes, for their workers, and the commands of users.

use std::collections::BTreeMap;

use anabranch_consumers::PIPE_POSITIONS;
use anabranch_shard_api::StateResponse;
use anabranch_state::{ATOMIC_BYTES_MAX, Change, Executed, Values};
use anabranch_wire::pipe_limits::{
    self, ENTRY_BYTES_MAX, LISTED_BYTES_MAX, NAME_BYTES_MAX, PREFIXES_MAX, STATE_BYTES_MAX,
};
use anabranch_wire::pipe_state::{
    FILES, IDENTITIES, LEASES, ListPipeStateInput, PAUSED, PipeLease, SKIPPED, UpdatePipeInput,
    UpdatePipeOutput, WINDOWS, WritePipeStateInput, WritePipeStateOutput,
};
use anabranch_wire::versioned_json::decode;
use bytes::Bytes;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

use crate::sizes::Sizes;
use crate::stored_keys;

/// The output and the changes of a request, or why it is invalid.
type Changed = Result<(Bytes, Vec<Change>), String>;

/// The prefix of the keys that a restore leaves out. It creates the pipes again, with other UIDs. A worker that found the old UID
/// would take the pipe for a new one, and remove its position.
pub fn pipe_identities() -> Bytes {
    stored_keys::pipe_entry(IDENTITIES)
}

pub(crate) fn list(body: &[u8], values: &Values) -> Executed {
    executed(body, |input| listed(&input, values))
}

pub(crate) fn write(body: &[u8], values: &Values, sizes: &Sizes) -> Executed {
    executed(body, |input| written(input, values, sizes))
}

/// Pauses, moves or unblocks a pipe. Its worker notices the new lease.
pub(crate) fn update(body: &[u8], values: &Values) -> Executed {
    executed(body, |input| updated(input, values))
}

/// Writes a `ListPipeStateOutput` without decoding the entries.
fn listed(input: &ListPipeStateInput, values: &Values) -> Changed {
    if input.prefixes.len() > PREFIXES_MAX {
        return Err(format!("a request may have {PREFIXES_MAX} prefixes"));
    }
    let mut entries = BTreeMap::new();
    let mut bytes = 0;
    for (key, value) in input.prefixes.iter().flat_map(|it| stored(it, values)) {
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
    Ok((output.into(), Vec::new()))
}

fn written(input: WritePipeStateInput, values: &Values, sizes: &Sizes) -> Changed {
    let output = |is_written| {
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
        return Ok((output(false), Vec::new()));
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
    if sizes
        .overfull(&changes, values, |_| STATE_BYTES_MAX)
        .is_some()
    {
        return Err(format!(
            "the entries of all pipes may have {STATE_BYTES_MAX} bytes"
        ));
    }
    Ok((output(true), changes))
}

fn check_length(what: &str, text: &str) -> Result<(), String> {
    if text.len() > NAME_BYTES_MAX {
        return Err(format!("{what} may have {NAME_BYTES_MAX} bytes"));
    }
    Ok(())
}

fn updated(input: UpdatePipeInput, values: &Values) -> Changed {
    let pipe = &input.pipe_name;
    check_length("PipeName", pipe)?;
    check_length("Start", input.start.as_deref().unwrap_or_default())?;
    if let Some(record) = &input.skip_record {
        check_length("SequenceNumber", &record.sequence_number)?;
    }
    let lease_name = format!("{LEASES}{pipe}");
    let Some(lease) = values.get(&stored_keys::pipe_entry(&lease_name)) else {
        // The message names no other pipes, because the caller may not be allowed to see them.
        return Err(format!(
            "no pipe {pipe} has run: `anabranch pipe list` lists the pipes"
        ));
    };
    let lease: PipeLease = decode(&lease_name, &entry(lease)).map_err(|error| error.to_string())?;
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
        let progress = [PIPE_POSITIONS, WINDOWS];
        let progress = progress.map(|prefix| format!("{prefix}{pipe}/"));
        let progress = progress.iter().flat_map(|prefix| stored(prefix, values));
        changes.extend(progress.map(|(key, _)| Change {
            key: key.clone(),
            value: None,
        }));
    }
    Ok((json!(UpdatePipeOutput {}).to_string().into(), changes))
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

fn executed<T: DeserializeOwned>(body: &[u8], execute: impl FnOnce(T) -> Changed) -> Executed {
    let input = pipe_limits::check(body)
        .and_then(|()| serde_json::from_slice(body).map_err(|error| error.to_string()));
    let outcome = input.and_then(execute);
    let is_ok = outcome.is_ok();
    let (body, changes) = outcome.unwrap_or_else(|message| {
        let error = json!({ "__type": "ValidationException", "message": message });
        (error.to_string().into(), Vec::new())
    });
    let response = StateResponse { is_ok, body };
    Executed { response, changes }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(body: &[u8], values: &Values) -> Executed {
        super::write(body, values, &Sizes::of(values))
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
