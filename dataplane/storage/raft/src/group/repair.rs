//! Repairs a log whose entries are damaged or missing on disk: it copies them from another replica, or from the bucket.
//!
//! Raft sends a follower only the entries after the end of its log, so it never repairs one in the middle. Say entry 70 of 100 fails
//! its checksum. Cutting the log at 70 would forget 30 intact entries that this replica has confirmed. Instead, the reader that found
//! the damage fetches entry 70 alone, writes it in place, and reads again. If no copy exists, the read fails. Damage at the very end
//! keeps the log from loading, and has its own path: [`LogRepair::repair_log_end`].
//!
//! **Invariant:** only committed entries are copied, because Raft commits one entry at each index. A received entry must pass the
//! same checksums as one on disk. A readable entry is never replaced.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anabranch_domain::{PodName, ReplicaId};
use anabranch_store::entry::{Entry, Envelope};
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, LogError, WriteSet, commit};
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use crate::core::log_state::LogState;
use crate::journal::recovery;
use crate::values::proto::request::Call;
use crate::values::proto::response::Answer;
use crate::values::{messages, proto as pb};
use crate::{Journal, Peers};

/// Another replica reads one entry and sends it: a few megabytes at most.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// How many damaged entries in a row are replaced at the end of a log.
const DAMAGED_END_ENTRIES_MAX: u64 = 4_096;

/// The result of checking one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairOutcome {
    /// The entry is readable.
    Intact,
    /// The entry was damaged and is now replaced.
    Replaced,
    /// The entry is damaged, and no other replica sent a copy.
    Lost,
    /// The log does not contain this entry, or has not committed it yet.
    NoEntry,
}

/// Finds a committed entry of a log in the bucket.
type Archive = dyn Fn(Arc<Journal>, u64) -> BoxFuture<'static, Option<Entry>> + Send + Sync;

/// Counts damaged entries since the process started.
#[derive(Default)]
pub struct Damage {
    found: AtomicU64,
    replaced: AtomicU64,
    on_replaced: OnceLock<Box<dyn Fn(LogKey) + Send + Sync>>,
    archive: OnceLock<Box<Archive>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DamageCounts {
    /// The reads that found a damaged entry.
    pub found: u64,
    /// The entries that were replaced by an intact copy.
    pub replaced: u64,
}

impl fmt::Debug for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Damage").field(&self.counts()).finish()
    }
}

impl Damage {
    /// Calls `listener` with each entry that was replaced. Only the first listener counts.
    pub fn on_replaced(&self, listener: impl Fn(LogKey) + Send + Sync + 'static) {
        self.on_replaced.get_or_init(|| Box::new(listener));
    }

    /// Sets the source of an entry that no other replica has. Only the first one counts.
    pub fn set_archive(&self, archive: Box<Archive>) {
        self.archive.get_or_init(|| archive);
    }

    pub fn counts(&self) -> DamageCounts {
        DamageCounts {
            found: self.found.load(Ordering::Relaxed),
            replaced: self.replaced.load(Ordering::Relaxed),
        }
    }
}

/// Repairs one shard's log.
#[derive(Clone)]
pub struct LogRepair {
    journal: Arc<Journal>,
    peers: Option<Arc<Peers>>,
    damage: Arc<Damage>,
    /// Serializes repairs, because several readers may find the same damage at the same time.
    one_at_a_time: Arc<tokio::sync::Mutex<()>>,
}

/// The entry that a reader last found damaged. Stops it from retrying the same entry endlessly.
#[derive(Debug, Default)]
pub struct RepairAttempts(Option<u64>);

impl LogRepair {
    pub(crate) fn new(
        journal: Arc<Journal>,
        peers: Option<Arc<Peers>>,
        damage: Arc<Damage>,
    ) -> Self {
        Self {
            journal,
            peers,
            damage,
            one_at_a_time: Arc::default(),
        }
    }

    /// Whether this process can never have other replicas.
    pub fn is_single_server(&self) -> bool {
        self.peers.is_none()
    }

    /// Reads entry `index` from disk, and repairs nothing. `None` if it is known to be outside of the log.
    pub async fn read_entry(&self, index: u64) -> Result<Option<Entry>, LogError> {
        let is_outside = || {
            let indexes = self
                .journal
                .with(|state| state.first_index()..state.next_index());
            indexes.is_some_and(|indexes| !indexes.contains(&index))
        };
        if is_outside() {
            return Ok(None);
        }
        let journal = self.journal.clone();
        let read = self
            .journal
            .read_blocking(move || read_from_disk(&journal, index))
            .await;
        // A trim may have deleted the entry during the read.
        if is_outside() {
            return Ok(None);
        }
        read.map(Some)
    }

    /// Repairs the damaged entry that caused `error`. Returns whether the caller should retry the failed read.
    pub async fn repair_after(&self, error: &LogError, attempts: &mut RepairAttempts) -> bool {
        let Some(entry) = error.damaged_entry() else {
            return false;
        };
        match self.repair_entry(entry.index).await {
            Ok(RepairOutcome::Replaced) => true,
            // Another reader replaced it first. If the same entry fails again, the disk is not the cause.
            Ok(RepairOutcome::Intact) => attempts.0.replace(entry.index) != Some(entry.index),
            _ => false,
        }
    }

    /// Reads entry `index` from disk, and replaces it by another replica's copy if it is damaged. Fails if the disk
    /// does.
    pub async fn repair_entry(&self, index: u64) -> Result<RepairOutcome, LogError> {
        let _one_at_a_time = self.one_at_a_time.lock().await;
        self.journal.load().await?;
        if !self.is_committed(index) {
            return Ok(RepairOutcome::NoEntry);
        }
        let damage = match self.read_entry(index).await {
            Ok(Some(_)) => return Ok(RepairOutcome::Intact),
            Ok(None) => return Ok(RepairOutcome::NoEntry),
            Err(error) if error.is_damage() => error,
            Err(error) => return Err(error),
        };
        self.damage.found.fetch_add(1, Ordering::Relaxed);
        let copy = self.fetch_from_any(&self.hosts(), index).await;
        let copy = match (copy, self.damage.archive.get()) {
            (None, Some(archive)) => archive(self.journal.clone(), index)
                .await
                .map(|it| (it, None)),
            (copy, _) => copy.map(|(entry, pod)| (entry, Some(pod))),
        };
        if let Some((entry, pod)) = copy {
            // If the entry was trimmed meanwhile, a copy would lie before the first entry of the log.
            if !self.is_committed(index) {
                return Ok(RepairOutcome::NoEntry);
            }
            self.replace(&entry, &damage, pod.as_ref()).await?;
            return Ok(RepairOutcome::Replaced);
        }
        let shard = self.journal.shard();
        tracing::error!(%shard, index, %damage, "log entry damaged, no replica has an intact copy");
        Ok(RepairOutcome::Lost)
    }

    /// Repairs the end of a log that cannot be loaded because entry `index` is damaged. Returns whether it was
    /// replaced; `false` at once if another repair is running.
    pub async fn repair_log_end(&self, index: u64) -> bool {
        let Ok(_one_at_a_time) = self.one_at_a_time.try_lock() else {
            return false;
        };
        matches!(
            self.replace_log_end(index).await,
            Ok(RepairOutcome::Replaced)
        )
    }

    /// Replaces entry `index` and the damaged entries right before it.
    ///
    /// The commit index is unknown while the log is not loaded. So the entries come from replicas that have committed
    /// them, and only if such a replica also has the last intact entry before them: if two logs share an entry, they
    /// are equal up to it (Raft's log matching property).
    async fn replace_log_end(&self, index: u64) -> Result<RepairOutcome, LogError> {
        let Some(peers) = &self.peers else {
            return Ok(RepairOutcome::Lost);
        };
        let journal = self.journal.clone();
        let read = self.journal.read_blocking(move || {
            let hosts = recovery::hosts(&**journal.store(), journal.shard())?;
            Ok::<_, LogError>((damaged_up_to(&journal, index)?, hosts))
        });
        let (log_end, mut hosts) = read.await?;
        let Some(DamagedEnd {
            last_intact,
            damaged,
        }) = log_end
        else {
            return Ok(RepairOutcome::Lost);
        };
        if damaged.is_empty() {
            return Ok(RepairOutcome::Intact);
        }
        hosts.extend(peers.known());
        for host in &hosts {
            peers.watch(&host.pod);
        }
        let is_committed_elsewhere = async {
            for ReplicaId { node, pod } in &hosts {
                let copy = self.fetch(*node, pod, last_intact.key().index).await;
                if copy.is_some_and(|copy| copy.header() == last_intact.header()) {
                    return true;
                }
            }
            false
        };
        if !is_committed_elsewhere.await {
            return Ok(RepairOutcome::Lost);
        }
        // In log order: each entry then follows a committed one. A replica that has one may still lack the next.
        for (index, damage) in damaged.iter().rev() {
            let Some((entry, pod)) = self.fetch_from_any(&hosts, *index).await else {
                return Ok(RepairOutcome::Lost);
            };
            self.damage.found.fetch_add(1, Ordering::Relaxed);
            self.replace(&entry, damage, Some(&pod)).await?;
        }
        Ok(RepairOutcome::Replaced)
    }

    async fn replace(
        &self,
        entry: &Entry,
        damage: &LogError,
        pod: Option<&PodName>,
    ) -> Result<(), LogError> {
        let LogKey { shard, index } = entry.key();
        let mut set = WriteSet::new();
        set.delete_range(Family::Log, LogKey::between(shard, index, index + 1));
        set.put_critical(Family::Log, entry.key().encode(), entry.to_bytes());
        commit(&**self.journal.store(), set).await?;
        self.damage.replaced.fetch_add(1, Ordering::Relaxed);
        if let Some(listener) = self.damage.on_replaced.get() {
            listener(entry.key());
        }
        if let Some(pod) = pod {
            tracing::warn!(%shard, index, %damage, %pod, "damaged log entry replaced by another replica's copy");
        } else {
            tracing::warn!(%shard, index, %damage, "damaged log entry replaced by the bucket's copy");
        }
        Ok(())
    }

    fn hosts(&self) -> Vec<ReplicaId> {
        let hosts = self.journal.with(|state| {
            state
                .hosts()
                .filter_map(|(node, host)| host.replica(node))
                .collect()
        });
        hosts.unwrap_or_default()
    }

    /// The header of entry `index` from each living replica that has committed it.
    pub(crate) async fn headers_of_others(&self, index: u64) -> Vec<Envelope> {
        let key = LogKey::new(self.journal.shard(), index);
        let read = pb::ReadEntry {
            index,
            is_header_enough: true,
        };
        let mut headers = Vec::new();
        for ReplicaId { node, pod } in self.hosts() {
            if self
                .peers
                .as_ref()
                .is_some_and(|it| it.is_working(&pod, node))
                && let Some(stored) = self.ask(node, &pod, read).await
            {
                headers.extend(Envelope::decode(key, &stored.header).ok());
            }
        }
        headers
    }

    fn is_committed(&self, index: u64) -> bool {
        let visible = self.journal.visible();
        visible.is_some_and(|visible| visible.contains(&index))
    }

    /// Entry `index` from the first of `hosts` that has committed it, and the pod that sent it.
    async fn fetch_from_any(&self, hosts: &[ReplicaId], index: u64) -> Option<(Entry, PodName)> {
        for ReplicaId { node, pod } in hosts {
            if let Some(entry) = self.fetch(*node, pod, index).await {
                return Some((entry, pod.clone()));
            }
        }
        None
    }

    /// Entry `index` from the replica `node` on `pod`, if that replica has committed it.
    async fn fetch(&self, node: u64, pod: &PodName, index: u64) -> Option<Entry> {
        let read = pb::ReadEntry {
            index,
            is_header_enough: false,
        };
        let stored = self.ask(node, pod, read).await?;
        let key = LogKey::new(self.journal.shard(), index);
        Entry::from_parts(key, &stored.header, stored.payload).ok()
    }

    async fn ask(&self, node: u64, pod: &PodName, read: pb::ReadEntry) -> Option<pb::Stored> {
        let peers = self.peers.as_ref().filter(|peers| node != peers.node())?;
        let request = messages::request(self.journal.shard(), node, Call::ReadEntry(read));
        match timeout(ANSWER_TIMEOUT, peers.link(pod).call(request)).await {
            Ok(Ok(Answer::Entry(stored))) => Some(stored),
            _ => None,
        }
    }

    /// Entry `index` for a replica whose own copy is damaged. Fails if the entry is not committed here.
    pub(crate) async fn committed_entry(&self, index: u64) -> Result<pb::Stored, String> {
        let text = |error: LogError| error.to_string();
        self.journal.load().await.map_err(text)?;
        let is_committed = self
            .journal
            .with(|state| index < LogState::visible_end(state) && state.divergence.is_none());
        if is_committed != Some(true) {
            return Err(format!("entry {index} is not committed on this replica"));
        }
        let journal = self.journal.clone();
        let read = self
            .journal
            .read_blocking(move || read_from_disk(&journal, index))
            .await;
        let entry = read.map_err(text)?;
        Ok(messages::stored_to_proto(&entry))
    }
}

impl fmt::Debug for LogRepair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LogRepair")
            .field(&self.journal.shard())
            .finish()
    }
}

/// Reads entry `index` and checks it. Blocks.
fn read_from_disk(journal: &Journal, index: u64) -> Result<Entry, LogError> {
    let key = LogKey::new(journal.shard(), index);
    let bytes = journal
        .store()
        .get(Family::Log, &key.encode())?
        .ok_or_else(|| recovery::missing(key.shard, index))?;
    Ok(Entry::decode(key, &bytes)?)
}

/// The damaged entries at the end of a log.
struct DamagedEnd {
    /// The entry right before the damaged ones.
    last_intact: Entry,
    /// The error of each entry by its index, the last entry first.
    damaged: Vec<(u64, LogError)>,
}

/// The damaged entries from `index` downwards, and the first intact entry below them. `None` if there is no intact
/// entry. Blocks.
fn damaged_up_to(journal: &Journal, index: u64) -> Result<Option<DamagedEnd>, LogError> {
    let mut damaged = Vec::new();
    for index in (index.saturating_sub(DAMAGED_END_ENTRIES_MAX)..=index).rev() {
        match read_from_disk(journal, index) {
            Ok(last_intact) => {
                return Ok(Some(DamagedEnd {
                    last_intact,
                    damaged,
                }));
            }
            Err(error) if error.is_damage() => damaged.push((index, error)),
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}
