//! Keeps what reads and audits have found until the object is back, and when each audit is due. Both survive a restart.
//!
//! ```text
//! "unreadable/" ‖ shard uid   for each object: version 1 (1) ‖ log index (8) ‖ name ‖ if damaged, a newline and the reason ‖ 0 (1)
//! "audit/" ‖ shard uid        version 1 (1) ‖ the time at which it is due, in milliseconds (8)
//! ```
//!
//! A shard keeps one missing object, because the end of a finding makes its audit due. Listings show no damage, so it keeps more of those.

use std::collections::{BTreeSet, HashMap};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Duration;

use anabranch_bucket::BucketError;
use anabranch_domain::tiering::Archive;
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_raft::Journal;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, KeyRange, Order, Store, StoreError, WriteSet, commit};
use tokio::time::{Instant, timeout};
use tracing::{debug, error, warn};

use super::audit::OWED;
use super::cold::Boundary;
use super::downloads::PAGE;
use super::{State, Tier, TierError};
use crate::ShardRegistry;

const UNREADABLE_PREFIX: &str = "unreadable/";
const AUDIT_PREFIX: &str = "audit/";
const VERSION: u8 = 1;
/// A store that waits for space must not stop the rechecks.
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);
const RECHECK_INTERVAL: Duration = Duration::from_mins(1);
/// In each interval. One costs a listing, and for a damaged chunk its download.
const RECHECKS_MAX: usize = 4;
/// Of one shard. A read finds the others again.
const FINDINGS_MAX: usize = 16;

/// An entry that the bucket could not serve, and why.
pub(super) type Finding = (u64, BucketError);

/// How a process serves a shard.
#[derive(Clone, Copy, Debug)]
pub enum ServedFrom {
    Log,
    Archive(Archive),
}

impl State {
    /// With what the last process has stored.
    pub(super) fn recalled(store: &dyn Store) -> Self {
        let read = || {
            Ok::<_, StoreError>(Self {
                unreadable: read_all(store, UNREADABLE_PREFIX, decode_findings)?,
                audits: read_all(store, AUDIT_PREFIX, decode_time)?,
                ..Self::default()
            })
        };
        read().unwrap_or_else(|error| {
            warn!(%error, "failed to read the earlier findings about the bucket");
            Self::default()
        })
    }

    pub(super) fn schedule_audit(&mut self, shard: ShardUid, due_at: Timestamp) {
        if self.audits.insert(shard, due_at) != Some(due_at) {
            self.unsaved.insert(shard);
        }
    }

    fn forget_removed(&mut self, served: &HashMap<ShardUid, ServedFrom>) {
        let known = self.unreadable.keys().chain(self.audits.keys());
        let removed = known.filter(|it| !served.contains_key(it));
        for shard in removed.copied().collect::<Vec<_>>() {
            self.unreadable.remove(&shard);
            self.audits.remove(&shard);
            self.unsaved.insert(shard);
        }
    }

    /// The shards take turns. Rounds do not audit archived shards, so that happens here.
    fn take_rechecks(&mut self, served: &HashMap<ShardUid, ServedFrom>) -> Vec<ShardUid> {
        let last = self.last_recheck;
        if last.is_some_and(|(at, _)| at.elapsed() < RECHECK_INTERVAL) {
            return Vec::new();
        }
        let is_archived = |shard| matches!(served.get(shard), Some(ServedFrom::Archive(_)));
        let owed = (self.audits.iter()).filter(|it| *it.1 == OWED && is_archived(it.0));
        let all = self.unreadable.keys().chain(owed.map(|it| it.0));
        let all: BTreeSet<_> = all.copied().collect();
        let mut due: Vec<_> = all.into_iter().collect();
        let passed = due.partition_point(|it| last.is_some_and(|(_, shard)| *it <= shard));
        due.rotate_left(passed);
        due.truncate(RECHECKS_MAX);
        self.last_recheck = due.last().map(|it| (Instant::now(), *it));
        due
    }
}

impl Tier {
    pub(super) fn note_unreadable(&self, shard: ShardUid, index: u64, error: &BucketError) {
        let mut state = self.lock();
        let all = state.unreadable.entry(shard).or_default();
        if all.iter().any(|it| it.1 == *error) {
            return;
        }
        all.retain(|it| !(is_missing(error) && is_missing(&it.1)));
        if all.len() < FINDINGS_MAX {
            // The status has the first, and an earlier finding about the same entry may be outdated.
            let same = all.iter().position(|it| it.0 == index);
            all.insert(same.unwrap_or(all.len()), (index, error.clone()));
            state.unsaved.insert(shard);
            drop(state);
            self.findings_changed.notify_one();
            error!(%shard, index, %error, "records in the bucket are unreadable");
        }
    }

    pub(super) fn note_readable(&self, shard: ShardUid, indexes: Range<u64>) {
        self.end_findings(shard, |it| indexes.contains(&it.0));
    }

    /// A listing shows that a missing object is back, but not that a damaged one is.
    pub(super) fn note_listed(&self, shard: ShardUid, indexes: Range<u64>) {
        self.end_findings(shard, |it| indexes.contains(&it.0) && is_missing(&it.1));
    }

    fn end_findings(&self, shard: ShardUid, is_over: impl Fn(&Finding) -> bool) {
        let mut state = self.lock();
        let all = state.unreadable.get_mut(&shard);
        let Some(all) = all.filter(|all| all.iter().any(&is_over)) else {
            return;
        };
        all.retain(|it| !is_over(it));
        if all.is_empty() {
            state.unreadable.remove(&shard);
        }
        state.audits.insert(shard, OWED);
        state.unsaved.insert(shard);
        self.findings_changed.notify_one();
    }

    /// The first of each shard, without those whose entries are known to have expired.
    pub(super) fn findings(&self, registry: &ShardRegistry) -> HashMap<ShardUid, Finding> {
        let all = self.lock().unreadable.clone();
        let first = all.into_iter().filter_map(|(shard, findings)| {
            let served = (registry.archives.get(shard)).or_else(|| registry.get(shard));
            let loaded = served.and_then(|it| it.journal().with(|state| state.cold));
            let is_needed = |(index, _): &Finding| {
                loaded.is_none_or(|cold| cold.is_some_and(|it| it.start_index <= *index))
            };
            Some((shard, findings.into_iter().find(is_needed)?))
        });
        first.collect()
    }

    /// Returns when [`Self::review_findings`] should not wait.
    pub async fn findings_changed(&self) {
        self.findings_changed.notified().await;
    }

    /// Stores the changes, and looks whether objects are back. `served` is `None` while the catalog may lack shards. Calls must not
    /// overlap.
    pub async fn review_findings(
        &self,
        registry: &ShardRegistry,
        served: Option<&HashMap<ShardUid, ServedFrom>>,
    ) {
        if let Some(served) = served {
            self.lock().forget_removed(served);
        }
        self.save_findings(&**registry.store()).await;
        Box::pin(self.downloads.retry_refused()).await;
        let Some(served) = served else {
            return;
        };
        let due = self.lock().take_rechecks(served);
        for shard in due {
            if let Some(from) = served.get(&shard)
                && let Err(error) = Box::pin(self.recheck(registry, shard, *from)).await
            {
                debug!(%shard, %error, "records in the bucket are still unreadable");
            }
        }
    }

    async fn recheck(
        &self,
        registry: &ShardRegistry,
        uid: ShardUid,
        from: ServedFrom,
    ) -> Result<(), TierError> {
        let archive = match from {
            ServedFrom::Archive(archive) => archive,
            ServedFrom::Log => {
                // The next round opens and loads it.
                let Some(shard) = registry.get(uid) else {
                    return Ok(());
                };
                return self.recheck_finding(shard.journal()).await;
            }
        };
        let shard = Box::pin(registry.open_archive(uid, archive, Timestamp::EPOCH)).await?;
        self.recheck_finding(shard.journal()).await?;
        if !self.lock().unreadable.contains_key(&uid) {
            self.check_whole_listing(shard.journal()).await?;
            let mut state = self.lock();
            state.audits.remove(&uid);
            state.unsaved.insert(uid);
        }
        Ok(())
    }

    async fn recheck_finding(&self, journal: &Arc<Journal>) -> Result<(), TierError> {
        let shard = journal.shard();
        let first = (self.lock().unreadable.get(&shard)).and_then(|it| it.first().cloned());
        let Some((index, error)) = first else {
            return Ok(());
        };
        let start = Boundary::of(journal).await?.map(|it| it.range.start_index);
        if start.is_none_or(|it| index < it) {
            self.note_readable(shard, 0..start.unwrap_or(u64::MAX));
        } else if is_missing(&error) {
            self.check_listing(journal, index).await?;
        } else {
            let chunks = self.bucket.whole_chunks(shard, index, PAGE).await?;
            for chunk in chunks.into_iter().filter(|it| it.contains(index)) {
                if self.verify(journal, chunk).await.is_ok() {
                    self.note_readable(shard, chunk.first_index..chunk.end_index);
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn save_findings(&self, store: &dyn Store) {
        let mut set = WriteSet::new();
        let unsaved = {
            let mut state = self.lock();
            for shard in &state.unsaved {
                let finding = (state.unreadable.get(shard))
                    .map(|it| it.iter().flat_map(encode_finding).collect());
                let due_at = state.audits.get(shard).copied().map(encode_time);
                for (prefix, value) in [(UNREADABLE_PREFIX, finding), (AUDIT_PREFIX, due_at)] {
                    let key = CatalogKey::Installation(format!("{prefix}{shard}")).encode();
                    match value {
                        Some(value) => set.put_critical(Family::Catalog, key, value),
                        None => set.delete(Family::Catalog, key),
                    };
                }
            }
            std::mem::take(&mut state.unsaved)
        };
        // After a timeout, the write stays in the queue.
        if !unsaved.is_empty()
            && let Ok(Err(error)) = timeout(SAVE_TIMEOUT, commit(store, set)).await
        {
            warn!(%error, "failed to store the findings about the bucket, retrying");
            self.lock().unsaved.extend(unsaved);
        }
    }
}

impl ShardRegistry {
    /// Why a read or the audit has not found unexpired records in the bucket.
    pub fn unreadable_in_bucket(&self) -> Option<String> {
        let findings = self.tier()?.findings(self).into_values();
        findings.map(|(_, error)| error.to_string()).min()
    }
}

fn is_missing(error: &BucketError) -> bool {
    matches!(error, BucketError::Missing { .. })
}

/// Ignores the values of another version. Blocks.
fn read_all<T>(
    store: &dyn Store,
    prefix: &str,
    decode: fn(&[u8]) -> Option<T>,
) -> Result<HashMap<ShardUid, T>, StoreError> {
    let prefix = CatalogKey::Installation(prefix.to_owned()).encode();
    let range = KeyRange::prefix(prefix.clone());
    let mut all = HashMap::new();
    store.scan(
        Family::Catalog,
        &range,
        Order::Forward,
        &mut |key, value| {
            let shard = str::from_utf8(&key[prefix.len()..]).ok();
            let shard = shard.and_then(|it| it.parse::<ShardUid>().ok());
            all.extend(shard.zip(decode(&value)));
            ControlFlow::Continue(())
        },
    )?;
    Ok(all)
}

fn encode(number: u64, text: &str) -> Vec<u8> {
    [&[VERSION][..], &number.to_be_bytes(), text.as_bytes()].concat()
}

fn decode(bytes: &[u8]) -> Option<(u64, &str)> {
    let (number, text) = bytes.strip_prefix(&[VERSION])?.split_first_chunk()?;
    Some((u64::from_be_bytes(*number), str::from_utf8(text).ok()?))
}

fn encode_time(time: Timestamp) -> Vec<u8> {
    encode(time.as_millis(), "")
}

fn decode_time(bytes: &[u8]) -> Option<Timestamp> {
    Some(Timestamp::from_millis(decode(bytes)?.0))
}

fn encode_finding((index, error): &Finding) -> Vec<u8> {
    let text = match error {
        BucketError::Missing { name } => name.clone(),
        BucketError::Damaged { name, reason } => format!("{name}\n{reason}"),
        BucketError::UnknownVersion { name, version } => {
            format!("{name}\nit has the unknown version {version}")
        }
        other => format!("with entry {index}\n{other}"),
    };
    encode(*index, &(text.replace('\0', "") + "\0"))
}

fn decode_findings(mut bytes: &[u8]) -> Option<Vec<Finding>> {
    const TEXT_START: usize = 9;
    let mut all = Vec::new();
    while all.is_empty() || !bytes.is_empty() {
        let end = TEXT_START + bytes.get(TEXT_START..)?.iter().position(|it| *it == 0)?;
        all.push(decode_finding(&bytes[..end])?);
        bytes = &bytes[end + 1..];
    }
    Some(all)
}

fn decode_finding(bytes: &[u8]) -> Option<Finding> {
    let (index, text) = decode(bytes)?;
    let error = match text.split_once('\n') {
        Some((name, reason)) => BucketError::damaged(name, reason),
        None => BucketError::Missing {
            name: text.to_owned(),
        },
    };
    Some((index, error))
}

#[cfg(test)]
#[path = "findings_test.rs"]
mod tests;
