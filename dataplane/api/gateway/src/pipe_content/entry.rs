//! Identifies the state entries of a pipe that can contain record data, and defines their encrypted form. It does no I/O.
//!
//! An encrypted entry is the entry without its content, plus the member `sealed` with all of it. So a report can be
//! read without the key, and no worker takes an encrypted window for an empty one.

use anabranch_pipe_api::pipe_state::{
    COLUMNS, DISCARDED, HEALTH, LETTER_PAGES, PipeEntries, REPLAYED, REPLAYS, SHARES,
    StateSentence, WINDOWS, error_without_content,
};
use anabranch_store::entry::{KeyRing, RecordKey};
use anabranch_wire::versioned_json::withheld;
use base64_simd::STANDARD;
use serde_json::Value;

const SEALED: &str = "sealed";

/// An entry in the state of a pipe that can contain data derived from records.
#[derive(Clone, Copy, Debug)]
pub(super) struct ContentEntry<'a> {
    name: &'a str,
    pipe: &'a str,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// The health of a pipe or of a share. Its errors can quote a record, and it names fields.
    Report,
    /// The order of a replay. The error of its result can quote a record.
    Replay,
    /// The state of a window, which a function has made from records.
    Window,
    /// The inferred columns, which have the names of fields, the error of discarded records, or a page of dead letters.
    Content,
}

impl<'a> ContentEntry<'a> {
    /// `None` for entries that have only names, positions and settings.
    pub(super) fn of(name: &'a str) -> Option<Self> {
        let (prefix, rest) = name.split_at(name.find('/')? + 1);
        let kind = match prefix {
            HEALTH | SHARES => Kind::Report,
            REPLAYS => Kind::Replay,
            REPLAYED if rest.ends_with("/order") => Kind::Replay,
            WINDOWS => Kind::Window,
            COLUMNS | DISCARDED | LETTER_PAGES => Kind::Content,
            _ => return None,
        };
        let pipe = rest.split('/').next()?;
        Some(Self { name, pipe, kind })
    }

    /// What the names of a pipe's entries with content begin with. Those of other pipes can match too.
    pub(super) fn prefixes(pipe: &str) -> Vec<String> {
        let single =
            [HEALTH, REPLAYS, COLUMNS, LETTER_PAGES].map(|prefix| format!("{prefix}{pipe}"));
        let several =
            [SHARES, REPLAYED, WINDOWS, DISCARDED].map(|prefix| format!("{prefix}{pipe}/"));
        single.into_iter().chain(several).collect()
    }

    pub(super) fn is_report(self) -> bool {
        self.kind == Kind::Report
    }

    /// The health entry that names the stream, unless this entry does so itself.
    pub(super) fn health_name(self) -> Option<String> {
        matches!(self.kind, Kind::Replay | Kind::Content).then(|| format!("{HEALTH}{}", self.pipe))
    }

    /// The stream that the content comes from. Empty if it is unknown. `health` has the entry of [`Self::health_name`].
    pub(super) fn stream<'b>(self, value: &'b Value, health: &'b PipeEntries) -> &'b str
    where
        'a: 'b,
    {
        let stream = match self.health_name() {
            Some(name) => health
                .get(&name)
                .and_then(|report| report["stream"].as_str()),
            // Its name ends with `ACCOUNT:STREAM:CREATED:SHARD#GENERATION`.
            None if self.kind == Kind::Window => self.name.rsplit(':').nth(2),
            None => value["stream"].as_str(),
        };
        stream.unwrap_or_default()
    }

    /// Also true for a value whose content was replaced.
    pub(super) fn has_content(self, value: &Value) -> bool {
        match self.kind {
            Kind::Report => value["lastError"].is_string() || self.without_content(value) != *value,
            Kind::Replay => value["result"]["error"].is_string(),
            Kind::Window | Kind::Content => !value.is_null(),
        }
    }

    /// The value for someone who may not read the stream.
    pub(super) fn without_content(self, value: &Value) -> Value {
        if matches!(self.kind, Kind::Window | Kind::Content) {
            return withheld("it needs the permission to read its stream");
        }
        let summary = value["summary"].as_str();
        let mut value = value.clone();
        if let Some(Value::String(state)) = value.get_mut("state") {
            *state = StateSentence::new(state, summary).without_content();
        }
        if let Some(Value::String(error)) = value.get_mut("lastError") {
            *error = error_without_content(error);
        }
        if let Some(Value::String(error)) = value.pointer_mut("/result/error") {
            "the error needs the permission to read the stream, and its encryption key"
                .clone_into(error);
        }
        if let Some(members) = value.as_object_mut() {
            members.retain(|name, value| name != "unmapped" || value.is_null());
        }
        value
    }

    /// The form in which the entry of an encrypted stream is stored.
    pub(super) fn sealed(self, value: &Value, key: &RecordKey) -> Value {
        let mut stored = match self.kind {
            Kind::Report | Kind::Replay => self.without_content(value),
            Kind::Window | Kind::Content => withheld("it is encrypted"),
        };
        let sealed = key.seal(self.name, value.to_string().as_bytes());
        stored[SEALED] = STANDARD.encode_to_string(sealed).into();
        stored
    }

    /// The value that a worker has written. Without the key, a report or a replay lacks its content, and other entries say why
    /// they cannot be read.
    pub(super) fn unsealed(self, mut stored: Value, ring: &KeyRing) -> Value {
        match self.try_unseal(&stored, ring) {
            Ok(Some(value)) => value,
            Ok(None) => stored,
            Err(reason) if matches!(self.kind, Kind::Window | Kind::Content) => withheld(&reason),
            Err(_) => {
                if let Some(members) = stored.as_object_mut() {
                    members.remove(SEALED);
                }
                stored
            }
        }
    }

    /// `None` if `stored` is plain text.
    pub(super) fn try_unseal(
        self,
        stored: &Value,
        ring: &KeyRing,
    ) -> Result<Option<Value>, String> {
        let Some(sealed) = sealed_bytes(stored) else {
            return Ok(None);
        };
        let content = ring
            .unseal(self.name, &sealed)
            .map_err(|error| error.to_string())?;
        let value = serde_json::from_slice(&content);
        value.map(Some).map_err(|error| error.to_string())
    }

    /// Whether a caller may have got `listed` for the stored value.
    pub(super) fn is_listed_as(self, stored: &Value, listed: &Value, ring: &KeyRing) -> bool {
        let value = self.unsealed(stored.clone(), ring);
        value == *listed || (self.kind == Kind::Replay && self.without_content(&value) == *listed)
    }
}

/// Whether `stored` is encrypted with `key`, or is plain text if there is none.
pub(super) fn is_stored_with(stored: &Value, key: Option<&RecordKey>) -> bool {
    match (sealed_bytes(stored), key) {
        (Some(sealed), Some(key)) => key.has_sealed(&sealed),
        (sealed, key) => sealed.is_none() && key.is_none(),
    }
}

/// Text that is not base64 counts as damaged bytes.
fn sealed_bytes(stored: &Value) -> Option<Vec<u8>> {
    let text = stored[SEALED].as_str()?;
    Some(STANDARD.decode_to_vec(text).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use anabranch_pipe_api::pipe_state::StoredPipeHealth;
    use anabranch_wire::versioned_json::decode;
    use serde_json::json;

    use super::*;

    /// This value is on disks: it never changes.
    const GOLDEN: &str = "rrUpt1Y+3fsy93jzlQn48AABAgMEBQYHCAkKCwwNDg9fxv+4XZ5ePvmj7h2guISdppZBZgYb8sLNTY9LELHYuCWXFiFqlgwqqE060A2uXJ7NZA==";
    const WINDOW: &str = "window/p/000000000000:orders:1:shardId-000000000000#0";

    fn key(byte: u8) -> RecordKey {
        RecordKey::new([byte; 32])
    }

    fn ring(byte: u8) -> KeyRing {
        let mut ring = KeyRing::new();
        ring.add(Arc::new(key(byte)));
        ring
    }

    fn entry(name: &str) -> ContentEntry<'_> {
        ContentEntry::of(name).expect("an entry with content")
    }

    fn report() -> Value {
        json!({
            "stream": "orders", "target": "s3", "isReady": false, "unmapped": "1 value had no column: private",
            "state": "waiting for the target since T: private", "lastError": "T: private",
        })
    }

    fn examples() -> PipeEntries {
        let replay = json!({ "id": 7, "result": { "delivered": 3, "error": "private: private" } });
        let entries = [
            ("health/p", report()),
            ("share/p/w", report()),
            (
                "share/p/x",
                json!({ "stream": "orders", "state": "stuck: private", "summary": "stuck" }),
            ),
            ("replay/p", replay.clone()),
            ("replayed/p/7/order", replay),
            (WINDOW, json!({ "start": 1, "state": { "private": 1 } })),
            ("discarded/p/5-0", json!({ "error": "private" })),
            ("columns/p", json!({ "columns": [["private", "bigint"]] })),
        ];
        entries.map(|(name, value)| (name.to_owned(), value)).into()
    }

    #[test]
    fn content_needs_the_key_and_the_permission() {
        let entries = examples();
        for (name, value) in &entries {
            let entry = entry(name);
            assert!(entry.has_content(value), "{name}");
            assert!(!entry.has_content(&Value::Null), "{name}");
            assert_eq!(entry.stream(value, &entries), "orders", "{name}");
            let prefixes = ContentEntry::prefixes("p");
            assert!(prefixes.iter().any(|it| name.starts_with(it)), "{name}");
            let stored = entry.sealed(value, &key(1));
            assert_eq!(entry.unsealed(stored.clone(), &ring(1)), *value);
            assert_eq!(entry.unsealed(value.clone(), &ring(1)), *value);
            let without_key = entry.unsealed(stored.clone(), &ring(2));
            for shown in [stored, without_key, entry.without_content(value)] {
                assert!(!shown.to_string().contains("private"), "{shown}");
            }
        }
    }

    #[test]
    fn a_report_without_an_error_is_not_encrypted() {
        let running =
            json!({ "stream": "orders", "state": "running", "lastError": null, "unmapped": null });
        assert!(!entry("share/p/w").has_content(&running));
    }

    #[test]
    fn a_report_is_readable_without_its_key_and_a_window_is_not() {
        let stored = entry("health/p").sealed(&report(), &key(1));
        let health: StoredPipeHealth = decode("health/p", &stored).expect("version 1");
        assert!(health.state.starts_with("waiting for the target since T: "));

        let stored = entry(WINDOW).sealed(&examples()[WINDOW], &key(1));
        // A reader that does not decrypt it rejects it by its version.
        assert_eq!(stored["version"], 2);
        let listed = entry(WINDOW).unsealed(stored, &ring(2));
        let error = decode::<Value>(WINDOW, &listed).expect_err("no key");
        let fingerprint = key(1).fingerprint().to_string();
        assert!(error.to_string().contains(&fingerprint), "{error}");
    }

    #[test]
    fn content_cannot_move_to_the_entry_of_another_pipe() {
        let stored = entry("columns/p").sealed(&examples()["columns/p"], &key(1));
        assert!(entry("columns/q").try_unseal(&stored, &ring(1)).is_err());
    }

    #[test]
    fn a_condition_matches_what_a_list_has_shown() {
        for (name, value) in &examples() {
            let entry = entry(name);
            let stored = entry.sealed(value, &key(1));
            assert!(entry.is_listed_as(&stored, value, &ring(1)), "{name}");
            assert!(!entry.is_listed_as(&stored, &json!({}), &ring(1)), "{name}");
            let hidden = entry.without_content(value);
            let matches = entry.is_listed_as(&stored, &hidden, &ring(1));
            assert_eq!(matches, name.starts_with("replay"), "{name}");
        }
    }

    #[test]
    fn an_encrypted_entry_has_golden_bytes() {
        let stored = json!({ "version": 2, "withheld": "it is encrypted", "sealed": GOLDEN });
        let value = entry("columns/p").unsealed(stored.clone(), &ring(1));
        assert_eq!(value, examples()["columns/p"]);
        assert!(is_stored_with(&stored, Some(&key(1))));
        assert!(!is_stored_with(&stored, Some(&key(2))));
        assert!(!is_stored_with(&stored, None));
        assert!(!is_stored_with(&value, Some(&key(1))));
    }
}
