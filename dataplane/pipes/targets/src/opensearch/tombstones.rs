//! How long an index remembers the version of a deleted document: `index.gc_deletes`. A request that arrives later than that after
//! a delete restores the document, so the life of a request has to be shorter.
//!
//! A third of the time is for sending, counted from a moment at which the worker had its lease. [`SHARD_TIMEOUT`] is at most another
//! third. The rest is for the network and the queues of OpenSearch.
//! Source: <https://docs.opensearch.org/latest/install-and-configure/configuring-opensearch/index-settings/>

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_pipes_records::DeliveryError;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::connection::{HttpEndpoint, HttpResponse};

/// The default of OpenSearch, and the least that the pipe accepts.
pub(super) const LIFETIME_MIN: Duration = Duration::from_mins(1);
/// How long OpenSearch may keep a request for a shard that is unavailable.
pub(super) const SHARD_TIMEOUT: &str = "timeout=20s";
const SETTING: &str = "index.gc_deletes";
const READ_INTERVAL: Duration = Duration::from_secs(10);
const READ_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Tombstones {
    settings: HttpEndpoint,
    last_read: Mutex<Option<Reading>>,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    lifetime: Duration,
    /// When the request for the setting was sent.
    asked: Instant,
}

impl Tombstones {
    /// `bulk` is the Bulk API of one index or alias.
    pub(super) fn new(bulk: &HttpEndpoint) -> Self {
        let path = format!("_settings/{SETTING}?include_defaults=true&flat_settings=true");
        Self {
            settings: bulk.sibling(&path),
            last_read: Mutex::default(),
        }
    }

    /// How long the index keeps a tombstone. Fails if that time is too short.
    pub(super) async fn lifetime(&self) -> Result<Duration, DeliveryError> {
        let mut last_read = self.last_read.lock().await;
        let asked = Instant::now();
        if let Some(recent) = last_read.filter(|reading| reading.asked.elapsed() < READ_INTERVAL) {
            return Ok(recent.lifetime);
        }

        let response = self.settings.get(READ_TIMEOUT).await?;
        let lifetime = lifetime(&response)?;
        // The next request creates a missing index, maybe from a template.
        *last_read = (response.status != 404).then_some(Reading { lifetime, asked });
        Ok(lifetime)
    }
}

/// The shortest lifetime in a response. A service without the setting, such as a serverless collection, counts as one with the default.
fn lifetime(response: &HttpResponse) -> Result<Duration, DeliveryError> {
    match response.status.as_u16() {
        403 => {
            return Err(DeliveryError::Configuration(format!(
                "{}: `deleteWhen` needs the permission indices:monitor/settings/get, to read {SETTING}",
                response.summary()
            )));
        }
        300..=399 | 401 | 429 | 500 | 502..=504 => return Err(response.failure()),
        _ => {}
    }
    let indexes: BTreeMap<String, Value> =
        serde_json::from_slice(&response.body).unwrap_or_default();
    let settings = indexes.iter().filter_map(|(index, all)| {
        let text = ["settings", "defaults"]
            .into_iter()
            .find_map(|section| all[section][SETTING].as_str())?;
        Some((parse(text).unwrap_or_default(), index, text))
    });
    match settings.min() {
        None => Ok(LIFETIME_MIN),
        Some((lifetime, ..)) if lifetime >= LIFETIME_MIN => Ok(lifetime),
        Some((_, index, text)) => Err(DeliveryError::Configuration(format!(
            "{SETTING} of {index} is {text}, so a late request could restore a deleted document: set it to at least 60s"
        ))),
    }
}

/// Parses a time value of OpenSearch. `None` for `-1` and `0`.
fn parse(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at(text.find(|letter: char| !letter.is_ascii_digit())?);
    let unit = match unit.trim().to_ascii_lowercase().as_str() {
        "nanos" => Duration::from_nanos(1),
        "micros" => Duration::from_micros(1),
        "ms" => Duration::from_millis(1),
        "s" => Duration::from_secs(1),
        "m" => Duration::from_mins(1),
        "h" => Duration::from_hours(1),
        "d" => Duration::from_hours(24),
        _ => return None,
    };
    let nanos = unit.as_nanos() * u128::from(digits.parse::<u64>().ok()?);
    Some(Duration::from_nanos(
        u64::try_from(nanos).unwrap_or(u64::MAX),
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_shortest_setting_of_an_alias_counts() {
        for (setting, expected) in [
            ("1h", Some(120)),
            ("90000ms", Some(90)),
            ("59s", None),
            ("-1", None),
            ("0", None),
        ] {
            let body = json!({
                "a": { "settings": { SETTING: setting }, "defaults": {} },
                "b": { "settings": {}, "defaults": { SETTING: "2m" } },
            });
            let found = lifetime(&HttpResponse::of(200, &body.to_string()));
            assert_eq!(found.ok().map(|it| it.as_secs()), expected, "{setting}");
        }
        let missing = HttpResponse::of(
            404,
            r#"{"error":{"type":"index_not_found_exception"},"status":404}"#,
        );
        assert_eq!(lifetime(&missing), Ok(LIFETIME_MIN));
        assert!(lifetime(&HttpResponse::of(403, "")).is_err());
    }
}
