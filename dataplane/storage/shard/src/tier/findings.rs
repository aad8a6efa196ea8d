//! Tracks findings: chunks that a read or an audit found missing or damaged. Rechecks them until they are back, and tracks when
//! each audit is due. Findings and audit times survive a restart.
//!
//! ```text
//! "unreadable/" ‖ shard uid   for each object: version 1 (1) ‖ log index (8) ‖ name ‖ if damaged, a newline and the reason ‖ 0 (1)
//! "audit/" ‖ shard uid        version 1 (1) ‖ the time at which it is due, in milliseconds (8)
//! ```
//!
//! A shard keeps only one finding of a missing object: when a finding ends, an audit runs and finds the next one. An audit sees
//! no damage, because it reads only listings, so a shard keeps several findings of damaged objects.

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
use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout};
use tracing::{debug, error, warn};

use super::audit::AuditDue;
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
/// The shards that are checked again in each interval. A check costs a listing, and for a damaged chunk a download.
const RECHECKS_MAX: usize = 4;
/// The findings that one shard keeps. Reads find the others again.
const FINDINGS_MAX: usize = 16;

/// An entry that the bucket could not serve, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub index: u64,
    pub error: BucketError,
}

/// When findings were last checked again, and the last shard of that check.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastRecheck {
    at: Instant,
    shard: ShardUid,
}

/// How a process serves a shard.
#[derive(Clone, Copy, Debug)]
pub enum ServedFrom {
    Log,
    Archive(Archive),
}

impl State {
    /// The state with the findings and audit times that the last process has stored. Blocks.
    pub(super) fn recalled(store: &dyn Store) -> Self {
        let read = || {
            Ok::<_, StoreError>(Self {
                unreadable: read_all(store, UNREADABLE_PREFIX, decode_findings)?,
                audits: read_all(store, AUDIT_PREFIX, |bytes| {
                    decode_time(bytes).map(AuditDue::at)
                })?,
                ..Self::default()
            })
        };
        read().unwrap_or_else(|error| {
            warn!(%error, "failed to read the earlier findings about the bucket");
            Self::default()
        })
    }

    pub(super) fn schedule_audit(&mut self, shard: ShardUid, due: AuditDue) {
        if self.audits.insert(shard, due) != Some(due) {
            self.unsaved.insert(shard);
        }
    }

    /// Forgets the shards that this process no longer serves.
    fn forget_removed(&mut self, served: &HashMap<ShardUid, ServedFrom>) {
        let known = self.unreadable.keys().chain(self.audits.keys());
        let removed = known.filter(|it| !served.contains_key(it));
        for shard in removed.copied().collect::<Vec<_>>() {
            self.unreadable.remove(&shard);
            self.audits.remove(&shard);
            self.unsaved.insert(shard);
        }
    }

    /// The shards whose findings are checked now. Each call continues after the last shard of the previous one.
    ///
    /// Rounds do not audit archived shards, so the result includes the archived shards whose audit is due.
    fn take_rechecks(&mut self, served: &HashMap<ShardUid, ServedFrom>) -> Vec<ShardUid> {
        let last = self.last_recheck;
        if last.is_some_and(|last| last.at.elapsed() < RECHECK_INTERVAL) {
            return Vec::new();
        }

        let mut candidates: BTreeSet<ShardUid> = self.unreadable.keys().copied().collect();
        for (shard, due) in &self.audits {
            let is_archived = matches!(served.get(shard), Some(ServedFrom::Archive(_)));
            if is_archived && *due == AuditDue::Immediately {
                candidates.insert(*shard);
            }
        }

        let mut shards = Vec::from_iter(candidates);
        let passed = last.map_or(0, |last| {
            shards.partition_point(|shard| *shard <= last.shard)
        });
        shards.rotate_left(passed);
        shards.truncate(RECHECKS_MAX);

        self.last_recheck = shards.last().map(|shard| LastRecheck {
            at: Instant::now(),
            shard: *shard,
        });
        shards
    }
}

impl Tier {
    /// Adds the finding that the bucket cannot serve entry `index`, unless the shard has the same finding or too many.
    pub(super) fn note_unreadable(&self, shard: ShardUid, index: u64, error: &BucketError) {
        let mut state = self.state.lock();
        let findings = state.unreadable.entry(shard).or_default();
        if findings.iter().any(|known| known.error == *error) {
            return;
        }
        if is_missing(error) {
            findings.retain(|known| !is_missing(&known.error));
        }
        if findings.len() >= FINDINGS_MAX {
            return;
        }

        // The status shows the first finding. An earlier one about the same entry may be outdated, so the new one goes before it.
        let same_entry = findings.iter().position(|known| known.index == index);
        let finding = Finding {
            index,
            error: error.clone(),
        };
        findings.insert(same_entry.unwrap_or(findings.len()), finding);
        state.unsaved.insert(shard);
        drop(state);

        self.findings_changed.notify_one();
        error!(%shard, index, %error, "records in the bucket are unreadable");
    }

    /// Ends the findings about the entries `indexes`, which were read or have expired.
    pub(super) fn note_readable(&self, shard: ShardUid, indexes: Range<u64>) {
        self.end_findings(shard, |finding| indexes.contains(&finding.index));
    }

    /// Ends the findings that the entries `indexes` are missing. A listing does not show that a damaged object is repaired.
    pub(super) fn note_listed(&self, shard: ShardUid, indexes: Range<u64>) {
        self.end_findings(shard, |finding| {
            indexes.contains(&finding.index) && is_missing(&finding.error)
        });
    }

    /// If a finding ends, the audit of the shard is due immediately.
    fn end_findings(&self, shard: ShardUid, has_ended: impl Fn(&Finding) -> bool) {
        let mut state = self.state.lock();
        let Some(findings) = state.unreadable.get_mut(&shard) else {
            return;
        };
        if !findings.iter().any(&has_ended) {
            return;
        }

        findings.retain(|finding| !has_ended(finding));
        if findings.is_empty() {
            state.unreadable.remove(&shard);
        }
        state.audits.insert(shard, AuditDue::Immediately);
        state.unsaved.insert(shard);
        self.findings_changed.notify_one();
    }

    /// The first finding of each shard whose entry is not known to have expired.
    pub(super) fn findings(&self, registry: &ShardRegistry) -> HashMap<ShardUid, Finding> {
        let unreadable = self.state.lock().unreadable.clone();
        let mut first_findings = HashMap::new();
        for (shard, findings) in unreadable {
            let handle = registry
                .archives()
                .get(shard)
                .or_else(|| registry.get(shard));
            let cold_range = handle.and_then(|handle| handle.journal().with(|state| state.cold));
            let is_needed = |finding: &Finding| match cold_range {
                // The log is not loaded, so nothing is known to have expired.
                None => true,
                Some(None) => false,
                Some(Some(cold)) => cold.start_index <= finding.index,
            };
            if let Some(first) = findings.into_iter().find(is_needed) {
                first_findings.insert(shard, first);
            }
        }
        first_findings
    }

    /// Resolves when a finding was added or has ended, so that [`Self::review_findings`] should run soon.
    pub async fn findings_changed(&self) {
        self.findings_changed.notified().await;
    }

    /// Stores the changed findings, and checks whether their objects are back. Calls must not overlap.
    ///
    /// `served` has all shards of this process. It is `None` while the catalog may be incomplete.
    pub fn review_findings<'a>(
        &'a self,
        registry: &'a ShardRegistry,
        served: Option<&'a HashMap<ShardUid, ServedFrom>>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Some(served) = served {
                self.state.lock().forget_removed(served);
            }
            self.save_findings(&**registry.store()).await;
            Box::pin(self.downloads.retry_refused()).await;
            let Some(served) = served else {
                return;
            };
            let due = self.state.lock().take_rechecks(served);
            for shard in due {
                if let Some(from) = served.get(&shard)
                    && let Err(error) = Box::pin(self.recheck(registry, shard, *from)).await
                {
                    debug!(%shard, %error, "records in the bucket are still unreadable");
                }
            }
        })
    }

    /// Checks the first finding of a shard again. An archived shard without findings is then audited.
    async fn recheck(
        &self,
        registry: &ShardRegistry,
        uid: ShardUid,
        from: ServedFrom,
    ) -> Result<(), TierError> {
        let archive = match from {
            ServedFrom::Archive(archive) => archive,
            ServedFrom::Log => {
                // If the shard is not open yet, the next round opens and loads it.
                let Some(shard) = registry.get(uid) else {
                    return Ok(());
                };
                return self.recheck_finding(shard.journal()).await;
            }
        };
        let shard = Box::pin(registry.archives().open(uid, archive, Timestamp::EPOCH)).await?;
        self.recheck_finding(shard.journal()).await?;
        if !self.state.lock().unreadable.contains_key(&uid) {
            self.check_whole_listing(shard.journal()).await?;
            let mut state = self.state.lock();
            state.audits.remove(&uid);
            state.unsaved.insert(uid);
        }
        Ok(())
    }

    /// Ends the first finding of the shard if its entry has expired, or if the bucket has the object again.
    async fn recheck_finding(&self, journal: &Arc<Journal>) -> Result<(), TierError> {
        let shard = journal.shard();
        let first = self
            .state
            .lock()
            .unreadable
            .get(&shard)
            .and_then(|findings| findings.first().cloned());
        let Some(Finding { index, error }) = first else {
            return Ok(());
        };

        let boundary = Boundary::of(journal).await?;
        let cold_start = boundary.map(|boundary| boundary.range.start_index);
        if cold_start.is_none_or(|start| index < start) {
            self.note_readable(shard, 0..cold_start.unwrap_or(u64::MAX));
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

    /// Stores the findings and audit times that have changed. After a failure, the next call tries again.
    pub(crate) async fn save_findings(&self, store: &dyn Store) {
        let mut set = WriteSet::new();
        let unsaved = {
            let mut state = self.state.lock();
            for shard in &state.unsaved {
                let findings = state
                    .unreadable
                    .get(shard)
                    .map(|findings| findings.iter().flat_map(encode_finding).collect());
                let due_at = state.audits.get(shard).map(|due| encode_time(due.time()));
                for (prefix, value) in [(UNREADABLE_PREFIX, findings), (AUDIT_PREFIX, due_at)] {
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
            self.state.lock().unsaved.extend(unsaved);
        }
    }
}

fn is_missing(error: &BucketError) -> bool {
    matches!(error, BucketError::Missing { .. })
}

/// Reads the value of each shard under `prefix`, and ignores the values of another version. Blocks.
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
            let name = str::from_utf8(&key[prefix.len()..]).ok();
            let shard = name.and_then(|name| name.parse::<ShardUid>().ok());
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
    let (millis, _) = decode(bytes)?;
    Some(Timestamp::from_millis(millis))
}

fn encode_finding(Finding { index, error }: &Finding) -> Vec<u8> {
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
    // The text follows the version and the index, which may contain zero bytes themselves.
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
    Some(Finding { index, error })
}

#[cfg(test)]
#[path = "findings_test.rs"]
mod tests;
