//! Re-encrypts the stored state entries of pipes with the current encryption key of their stream.
//!
//! A worker may never rewrite its inferred columns or an idle window. Without this step, those entries would stay in plain text
//! after an upgrade or after encryption is enabled, or would depend on a retired key forever.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::names::TABLES_STREAM;
use anabranch_pipe_api::pipe_state::{HEALTH, PipeEntries, WritePipeStateInput};
use anabranch_store::entry::KeyFingerprint;
use anabranch_wire::ApiError;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::entry::{ContentEntry, is_stored_with};
use super::{content_key, read_stored, with_content, write_stored};
use crate::services::Services;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A pass also runs without a change of the keys: a gateway with an earlier key may have written since the last one.
const PASS_INTERVAL: Duration = Duration::from_mins(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The key of each stream that has ever been encrypted, by its name. `None` once its encrypted records have expired.
type StreamKeys = BTreeMap<String, Option<KeyFingerprint>>;

/// Keeps the state of pipes encrypted with the present keys, until `stop` is cancelled.
pub async fn reseal_pipe_state(services: Arc<Services>, stop: CancellationToken) {
    let following = async {
        let mut applied = StreamKeys::new();
        let mut next_pass = Instant::now();
        loop {
            sleep(CHECK_INTERVAL).await;
            let keys = stream_keys(&services);
            if keys == applied && Instant::now() < next_pass {
                continue;
            }
            let pause = match reseal_all(&services, &keys).await {
                Ok(()) => PASS_INTERVAL,
                Err(error) => {
                    warn!(%error, "cannot encrypt the state of pipes with the present keys, retrying");
                    RETRY_INTERVAL
                }
            };
            applied = keys;
            next_pass = Instant::now() + pause;
        }
    };
    stop.run_until_cancelled(following).await;
}

fn stream_keys(services: &Services) -> StreamKeys {
    let snapshot = services.snapshot();
    let streams = snapshot.streams.values().filter(|stream| {
        stream.encryption.is_some()
            || !stream.encryption_starts.times().is_empty()
            || !stream.encryption_stops.times().is_empty()
    });
    let keys = streams.map(|stream| {
        let key = content_key(services, stream);
        (stream.name.to_string(), key.map(|key| key.fingerprint()))
    });
    keys.collect()
}

/// Tries all pipes, and returns the last error.
async fn reseal_all(services: &Services, keys: &StreamKeys) -> Result<(), ApiError> {
    // A request would create the stream of the state.
    if keys.is_empty() || !services.snapshot().streams.contains_key(TABLES_STREAM) {
        return Ok(());
    }
    let health = read_stored(services, vec![HEALTH.to_owned()]).await?;
    let mut result = Ok(());
    for (name, report) in &health {
        if let Some(pipe) = name.strip_prefix(HEALTH)
            && report["stream"]
                .as_str()
                .is_some_and(|it| keys.contains_key(it))
        {
            result = reseal(services, pipe, &health).await.and(result);
        }
    }
    result
}

async fn reseal(services: &Services, pipe: &str, health: &PipeEntries) -> Result<(), ApiError> {
    let ring = services.keys.ring();
    let snapshot = services.snapshot();
    for (name, stored) in read_stored(services, ContentEntry::prefixes(pipe)).await? {
        let Some(entry) = ContentEntry::of(&name) else {
            continue;
        };
        // An entry whose key is missing stays, because the key may return.
        let Ok(unsealed) = entry.try_unseal(&stored, &ring) else {
            continue;
        };
        let value = unsealed.unwrap_or_else(|| stored.clone());
        let Some(stream) = snapshot.streams.get(entry.stream(&value, health)) else {
            continue;
        };
        let key = content_key(services, stream);
        if with_content(&name, &value).is_none() || is_stored_with(&stored, key.as_deref()) {
            continue;
        }
        let resealed = match key {
            Some(key) => entry.sealed(&value, &key),
            None => value,
        };
        // If the condition fails, a worker has replaced the entry.
        let input = WritePipeStateInput {
            conditions: PipeEntries::from([(name.clone(), stored)]),
            entries: PipeEntries::from([(name, resealed)]),
        };
        write_stored(services, &input).await?;
    }
    Ok(())
}
