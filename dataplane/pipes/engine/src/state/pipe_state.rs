//! Reads and writes the state of pipes on the server. [`anabranch_pipe_api::pipe_state`] lists the entries.
//!
//! An entry that cannot be read is an error, because a pipe without positions starts again.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::SystemTime;

use anabranch_client::{CallError, Kinesis, Operation, timestamp};
use anabranch_crds::DesiredPipe;
use anabranch_pipe_api::dead_letters::{HANDLED_BEFORE, Handled};
use anabranch_pipe_api::failover::{PIPE_ROLES, Role, SOURCE_CONSUMERS};
pub(crate) use anabranch_pipe_api::pipe_state::TOTALS;
use anabranch_pipe_api::pipe_state::{
    COLUMNS, DISCARDED, FILES, HANDLED, HEALTH, IDENTITIES, LEASES, LETTER_PAGES, LETTER_QUERIES,
    ListPipeStateInput, ListPipeStateOutput, ORIGINS, PAUSED, PIPE_POSITIONS, PipeEntries,
    PipeLease, REPLAYS, SHARES, SKIPPED, WINDOWS, WORKERS, WritePipeStateInput,
    WritePipeStateOutput,
};
use anabranch_pipes_targets::{DOCUMENTS, VERSIONS};
use anabranch_wire::shapes::Shard;
use anabranch_wire::versioned_json::{Unreadable, decode};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::model::assignment::Workers;
use crate::model::spread::Layout;
use crate::model::witnesses::Witnesses;
use crate::state::replay_history::{self, History};
use crate::state::stored::{
    Identity, Plan, ReplayOrder, ShareReport, StoredPosition, TotalsByShare,
};

/// `revision/PIPE` for the owner, and `revision/PIPE/SHARE` for the other workers: a random number that each write of their
/// progress replaces.
pub(crate) const REVISIONS: &str = "revision/";
/// `witnesses/PIPE`: the [`Witnesses`] of a mirror.
pub(crate) const WITNESSES: &str = "witnesses/";

/// `layout/PIPE`: a [`Layout`].
const LAYOUTS: &str = "layout/";
/// `level/GROUP/WORKER`: the feature level of a worker. Each supported release stores it with the heartbeat, and reads it.
const LEVELS: &str = "level/";
/// The feature level of this release, which has layouts, and checkpoints inside records.
const LEVEL: u32 = 1;

/// A worker whose heartbeat is older than this, in milliseconds, does not keep a user from deleting its pipe.
const STALE_AFTER_MILLIS: i64 = 15_000;

/// How often [`PipeState::update`] tries to write. Each failure is the success of another writer.
const CONFLICTS_MAX: usize = 20;

/// A map with conditional writes.
#[async_trait]
pub(crate) trait StateStore: Debug + Send + Sync {
    async fn list(&self, prefixes: Vec<String>) -> Result<PipeEntries, CallError>;

    /// Returns false if a condition fails. After an error, the write may still happen.
    async fn write(&self, conditions: PipeEntries, entries: PipeEntries)
    -> Result<bool, CallError>;

    /// The time of the server in milliseconds since 1970, as far as its responses have shown it.
    fn now(&self) -> i64 {
        timestamp(SystemTime::now()).as_millis()
    }
}

#[async_trait]
impl StateStore for Kinesis {
    fn now(&self) -> i64 {
        self.server_now().as_millis()
    }

    async fn list(&self, prefixes: Vec<String>) -> Result<PipeEntries, CallError> {
        let input = ListPipeStateInput { prefixes };
        let listed: ListPipeStateOutput = self.call(Operation::LIST_PIPE_STATE, &input).await?;
        Ok(listed.entries)
    }

    async fn write(
        &self,
        conditions: PipeEntries,
        entries: PipeEntries,
    ) -> Result<bool, CallError> {
        let input = WritePipeStateInput {
            conditions,
            entries,
        };
        let written: WritePipeStateOutput = self.call(Operation::WRITE_PIPE_STATE, &input).await?;
        Ok(written.is_written)
    }
}

/// The state of all pipes.
#[derive(Clone, Debug)]
pub struct PipeState {
    pub(crate) store: Arc<dyn StateStore>,
}

/// The entries that all workers read regularly, and base their decisions on.
#[derive(Debug, Default)]
pub(crate) struct SharedState {
    /// The last heartbeat of each worker, by its own clock. The keys are `GROUP/WORKER`.
    pub workers: BTreeMap<String, Value>,
    /// The keys of the workers that report a feature level.
    pub levels: BTreeSet<String>,
    pub leases: BTreeMap<String, PipeLease>,
    /// The leases as they are stored. Another release may encode the same lease differently.
    pub stored_leases: BTreeMap<String, Value>,
    /// The leases that are missing in `leases`, because this release cannot read them.
    pub unreadable: BTreeMap<String, Unreadable>,
    /// The pipes that were paused by command, and those that [stand by](Self::pause_standby).
    pub paused: BTreeSet<String>,
    /// What the last failover of a pipe means for this site.
    roles: BTreeMap<String, Role>,
    /// The sequence numbers of records to skip, by pipe.
    pub skipped: BTreeMap<String, String>,
    /// The replays without a result, by pipe.
    pub replays: BTreeMap<String, ReplayOrder>,
    /// The end of the last replay of each pipe, with a result or without.
    pub replay_ends: BTreeMap<String, i64>,
    /// The time before which all dead letters of each pipe are handled.
    pub handled_before: BTreeMap<String, i64>,
    /// The gateways' queries for dead letters, by pipe.
    pub letter_queries: BTreeMap<String, Value>,
    /// The layouts that belong to the current leases, by pipe.
    pub layouts: BTreeMap<String, Layout>,
    /// The reports of the workers that share a pipe, by pipe and worker. A report is `None` if this release cannot read it.
    pub shares: BTreeMap<String, BTreeMap<String, Option<ShareReport>>>,
    /// The UIDs of the objects that the leases were taken for.
    pub uids: BTreeMap<String, String>,
    pub health: BTreeMap<String, Value>,
    /// The counts that are stored with the positions, by pipe.
    totals: BTreeMap<String, TotalsByShare>,
}

/// What a worker stores when it takes a lease.
pub(crate) struct Takeover<'a> {
    pub before: Option<StoredLease<'a>>,
    pub lease: &'a PipeLease,
    pub layout: Option<Layout>,
    pub uid: Option<&'a str>,
    pub health: Value,
    /// Whether the worker will not start the pipe.
    pub is_paused: bool,
    /// Milliseconds since 1970.
    pub now: i64,
}

/// A lease, and the value that stores it.
#[derive(Clone, Copy)]
pub(crate) struct StoredLease<'a> {
    pub lease: &'a PipeLease,
    pub stored: &'a Value,
}

/// How an attempt to take a lease has ended.
pub(crate) enum TakeOutcome {
    /// The worker has the lease. A pipe on one worker has no layout.
    Taken(Option<Layout>),
    /// The lease has changed since it was read, or the pipe was paused.
    Conflict,
}

/// Why it is not known how far a pipe is.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("{0}, or move the pipe with `anabranch pipe move`")]
    Unreadable(#[from] Unreadable),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// Why an entry was not updated.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UpdateError {
    #[error("other writers keep changing {0}")]
    Contended(String),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// Why a pipe was not deleted.
#[derive(Debug, thiserror::Error)]
pub enum DeleteError {
    #[error("no pipe {0}: `anabranch status` lists the pipes")]
    Unknown(String),
    #[error("the worker {worker} runs {pipe}: remove the manifest or stop the process first")]
    Running { pipe: String, worker: String },
    #[error(transparent)]
    Call(#[from] CallError),
}

/// What the last owner of a pipe has left.
#[derive(Debug, Default)]
pub(crate) struct StoredProgress {
    pub positions: Vec<StoredPosition>,
    pub plan: Option<Plan>,
}

impl PipeState {
    pub fn new(kinesis: Arc<Kinesis>) -> Self {
        Self { store: kinesis }
    }

    pub(crate) async fn shared(&self) -> Result<SharedState, CallError> {
        let prefixes = [
            WORKERS,
            LEVELS,
            LEASES,
            PAUSED,
            PIPE_ROLES,
            SKIPPED,
            REPLAYS,
            LAYOUTS,
            SHARES,
            IDENTITIES,
            HEALTH,
            TOTALS,
            HANDLED_BEFORE,
            LETTER_QUERIES,
        ];
        let entries = self.store.list(prefixes.map(str::to_owned).into()).await?;
        Ok(SharedState::of(entries))
    }

    /// Stores the heartbeat of a worker, together with `entries`. `now` is in milliseconds since 1970, and `None` removes the worker.
    pub(crate) async fn heartbeat(
        &self,
        group: &str,
        worker: &str,
        now: Option<i64>,
        mut entries: PipeEntries,
    ) -> Result<(), CallError> {
        entries.insert(format!("{WORKERS}{group}/{worker}"), json!(now));
        entries.insert(
            format!("{LEVELS}{group}/{worker}"),
            json!(now.and(Some(LEVEL))),
        );
        self.store
            .write(PipeEntries::new(), entries)
            .await
            .map(drop)
    }

    /// Removes the worker with the key `GROUP/WORKER`, unless it has stored a later heartbeat.
    pub(crate) async fn forget_worker(&self, key: &str, heartbeat: Value) -> Result<(), CallError> {
        let conditions = PipeEntries::from([(format!("{WORKERS}{key}"), heartbeat)]);
        let entries = [WORKERS, LEVELS].map(|prefix| (format!("{prefix}{key}"), Value::Null));
        self.store.write(conditions, entries.into()).await.map(drop)
    }

    /// Replaces one entry. Returns false if it is no longer `before`.
    pub(crate) async fn replace(
        &self,
        key: String,
        before: Value,
        after: Value,
    ) -> Result<bool, CallError> {
        let conditions = PipeEntries::from([(key.clone(), before)]);
        let entries = PipeEntries::from([(key, after)]);
        self.store.write(conditions, entries).await
    }

    /// Reads an entry and replaces it, until no other write comes between. `change` returns the new value, if any, and the result.
    pub(crate) async fn update<T>(
        &self,
        key: &str,
        mut change: impl FnMut(&Value) -> (Option<Value>, T),
    ) -> Result<T, UpdateError> {
        for _ in 0..CONFLICTS_MAX {
            let before = self.entry(key).await?.unwrap_or_default();
            let (after, result) = change(&before);
            let Some(after) = after else {
                return Ok(result);
            };
            if self.replace(key.to_owned(), before, after).await? {
                return Ok(result);
            }
        }
        Err(UpdateError::Contended(key.to_owned()))
    }

    /// Takes a lease, and stores the layout with it if the pipe has no unfinished files.
    pub(crate) async fn take(
        &self,
        pipe: &str,
        takeover: Takeover<'_>,
    ) -> Result<TakeOutcome, CallError> {
        let Takeover {
            before,
            lease,
            layout,
            uid,
            health,
            is_paused,
            now,
        } = takeover;
        let key = |prefix: &str| format!("{prefix}{pipe}");
        let mut expected = json!(before.map(|before| before.stored));
        let mut entries = PipeEntries::new();

        if let Some(before) = before.filter(|before| before.lease.generation != lease.generation) {
            // The pipe moves. The lease is freed first, or its workers could add a position after the positions were listed.
            let Some(free) = self.release(pipe, before.lease, before.stored).await? else {
                return Ok(TakeOutcome::Conflict);
            };
            expected = free;
            entries = self.without_progress(pipe).await?;
        }

        if before.is_none() {
            // The state may still have the counts, the discarded records and the witnesses of a removed pipe with this name.
            entries.extend(self.without(pipe, &[TOTALS, DISCARDED]).await?);
            entries.insert(key(WITNESSES), Value::Null);
            entries.extend(Handled::of_new_pipe(now).entries(pipe));
        }

        let identity = uid.map(|uid| Identity {
            uid: uid.to_owned(),
            epoch: lease.epoch,
            generation: lease.generation,
        });
        entries.extend([
            (key(LEASES), json!(lease)),
            (key(LAYOUTS), Value::Null),
            (key(IDENTITIES), json!(identity)),
            (key(HEALTH), json!(health)),
        ]);

        let mut conditions = PipeEntries::from([(key(LEASES), expected)]);
        if !is_paused {
            // `pipe pause` does not wait for a pipe without a worker.
            conditions.insert(key(PAUSED), Value::Null);
        }
        if layout.is_some() {
            // The shards of unfinished files have to stay together.
            let mut conditions = conditions.clone();
            let mut entries = entries.clone();
            conditions.insert(key(FILES), Value::Null);
            entries.insert(key(LAYOUTS), json!(layout));
            if self.store.write(conditions, entries).await? {
                return Ok(TakeOutcome::Taken(layout));
            }
        }
        if self.store.write(conditions, entries).await? {
            Ok(TakeOutcome::Taken(None))
        } else {
            Ok(TakeOutcome::Conflict)
        }
    }

    /// Frees a lease, and returns it. `None` if it is no longer `stored`.
    pub(crate) async fn release(
        &self,
        pipe: &str,
        lease: &PipeLease,
        stored: &Value,
    ) -> Result<Option<Value>, CallError> {
        let free = json!(PipeLease {
            owner: None,
            ..lease.clone()
        });
        let key = format!("{LEASES}{pipe}");
        let conditions = PipeEntries::from([(key.clone(), stored.clone())]);
        let entries = [
            (key, free.clone()),
            (format!("{LAYOUTS}{pipe}"), Value::Null),
        ];
        let is_written = self.store.write(conditions, entries.into()).await?;
        Ok(is_written.then_some(free))
    }

    /// Asks the workers that share a pipe under `lease` to stop. They can still store their positions.
    pub(crate) async fn end_layout(&self, pipe: &str, lease: &Value) -> Result<(), CallError> {
        let conditions = PipeEntries::from([(format!("{LEASES}{pipe}"), lease.clone())]);
        let entries = PipeEntries::from([(format!("{LAYOUTS}{pipe}"), Value::Null)]);
        self.store.write(conditions, entries).await.map(drop)
    }

    /// Gives each of the listed shards a worker, and returns the layout. `None` if the layout has ended.
    pub(crate) async fn extend_layout(
        &self,
        pipe: &str,
        lease: &PipeLease,
        stream: &str,
        listed: &[Shard],
    ) -> Result<Option<Layout>, UpdateError> {
        let key = format!("{LAYOUTS}{pipe}");
        let is_of_stream =
            |layout: &Layout| layout.stream.as_ref().is_none_or(|name| name == stream);
        let layout = self
            .update(&key, |stored| {
                let before = decode::<Layout>(&key, stored)
                    .ok()
                    .filter(|layout| layout.belongs_to(lease));
                let mut layout = before.clone();
                if let Some(layout) = layout.as_mut().filter(|layout| is_of_stream(layout)) {
                    layout.extend(stream, listed);
                }
                ((layout != before).then(|| json!(layout)), layout)
            })
            .await?;
        if layout.as_ref().is_some_and(|layout| !is_of_stream(layout)) {
            // The stream was created again.
            self.end_layout(pipe, &json!(lease)).await?;
            return Ok(None);
        }
        Ok(layout)
    }

    /// The pipes that have a lease, each with the UID of its object if that is known.
    pub async fn uids(&self) -> Result<BTreeMap<String, Option<String>>, CallError> {
        let prefixes = [LEASES, IDENTITIES].map(str::to_owned);
        let SharedState {
            leases, mut uids, ..
        } = SharedState::of(self.store.list(prefixes.into()).await?);
        let pipes = leases.into_keys().map(|pipe| {
            let uid = uids.remove(&pipe);
            (pipe, uid)
        });
        Ok(pipes.collect())
    }

    /// Removes everything about a deleted pipe, unless the entries are those of another object than `uid`.
    pub async fn remove_pipe(&self, pipe: &str, uid: Option<&str>) -> Result<(), CallError> {
        let [lease, identity] = [LEASES, IDENTITIES].map(|prefix| format!("{prefix}{pipe}"));
        let entries = self.store.list(vec![lease, identity.clone()]).await?;
        let stored = json!(entries.get(&identity));
        let known = SharedState::of(entries).uids.remove(pipe);
        if known.is_some_and(|known| Some(known.as_str()) != uid) {
            return Ok(());
        }
        self.remove(pipe, [(identity, stored)].into()).await
    }

    async fn remove(&self, pipe: &str, conditions: PipeEntries) -> Result<(), CallError> {
        let others = [
            LEASES,
            PAUSED,
            PIPE_ROLES,
            SKIPPED,
            HEALTH,
            REVISIONS,
            COLUMNS,
            REPLAYS,
            LAYOUTS,
            IDENTITIES,
            DOCUMENTS,
            VERSIONS,
            ORIGINS,
            WITNESSES,
            SOURCE_CONSUMERS,
            HANDLED,
            HANDLED_BEFORE,
            LETTER_QUERIES,
            LETTER_PAGES,
        ];
        let mut entries = self.without_progress(pipe).await?;
        entries.extend(others.map(|prefix| (format!("{prefix}{pipe}"), Value::Null)));
        let replayed = self.store.list(vec![replay_history::prefix(pipe)]).await?;
        entries.extend(replayed.into_keys().map(|key| (key, Value::Null)));

        if !self.store.write(conditions, entries).await? {
            return Ok(());
        }

        // Its workers may have added a position since the list. Without a lease, they add no more.
        let no_lease = PipeEntries::from([(format!("{LEASES}{pipe}"), Value::Null)]);
        let mut left = self.without_progress(pipe).await?;
        left.extend(self.without(pipe, &[TOTALS, DISCARDED]).await?);
        self.store.write(no_lease, left).await.map(drop)
    }

    /// Removes a pipe that no worker runs.
    pub async fn delete_pipe(&self, pipe: &str) -> Result<(), DeleteError> {
        let state = self.shared().await?;
        let lease = state.leases.get(pipe);
        let is_known = lease.is_some()
            || state.unreadable.contains_key(pipe)
            || self.entry(&format!("{HEALTH}{pipe}")).await?.is_some();
        if !is_known {
            return Err(DeleteError::Unknown(pipe.to_owned()));
        }

        if let Some(worker) = state.recent_owner(pipe, self.store.now()) {
            let pipe = pipe.to_owned();
            let worker = worker.to_owned();
            return Err(DeleteError::Running { pipe, worker });
        }
        Ok(self.remove(pipe, PipeEntries::new()).await?)
    }

    /// The write that removes all entries with the progress of a pipe.
    async fn without_progress(&self, pipe: &str) -> Result<PipeEntries, CallError> {
        let prefixes = [PIPE_POSITIONS, WINDOWS, REVISIONS, SHARES];
        let mut entries = self.without(pipe, &prefixes).await?;
        entries.insert(format!("{FILES}{pipe}"), Value::Null);
        Ok(entries)
    }

    /// The write that removes all entries `PREFIX/PIPE/…`.
    async fn without(&self, pipe: &str, prefixes: &[&str]) -> Result<PipeEntries, CallError> {
        let below_pipe = prefixes.iter().map(|prefix| format!("{prefix}{pipe}/"));
        let listed = self.store.list(below_pipe.collect()).await?;
        Ok(listed.into_keys().map(|key| (key, Value::Null)).collect())
    }

    /// Reads the positions and the plan in one request, so that they are consistent.
    pub(crate) async fn progress(&self, pipe: &str) -> Result<StoredProgress, ReadError> {
        let positions = format!("{PIPE_POSITIONS}{pipe}/");
        let plan = format!("{FILES}{pipe}");
        let listed = self.store.list(vec![positions.clone(), plan.clone()]);
        let mut progress = StoredProgress::default();
        for (key, stored) in &listed.await? {
            if *key == plan {
                progress.plan = Some(decode(key, stored)?);
            } else if key.starts_with(&positions) {
                let position = StoredPosition::decode(key, stored)?;
                progress.positions.push(position);
            }
        }
        Ok(progress)
    }

    /// The witnesses of a mirror, unless it was moved since they were stored.
    pub(crate) async fn witnesses(
        &self,
        pipe: &str,
        generation: u64,
    ) -> Result<Option<Witnesses>, ReadError> {
        let key = format!("{WITNESSES}{pipe}");
        let stored = self.entry(&key).await?;
        let current = stored.filter(|entry| entry["generation"] == generation);
        Ok(current.map(|entry| decode(&key, &entry)).transpose()?)
    }

    pub(crate) async fn totals(&self, pipe: &str) -> Result<TotalsByShare, CallError> {
        let entries = self.store.list(vec![format!("{TOTALS}{pipe}/")]).await?;
        let mut state = SharedState::of(entries);
        Ok(state.totals.remove(pipe).unwrap_or_default())
    }

    /// The marks of the dead letters that are replayed or discarded.
    pub(crate) async fn handled(&self, pipe: &str) -> Result<Handled, String> {
        let listing = self.store.list(vec![format!("{HANDLED}{pipe}")]);
        let entries = listing.await.map_err(|error| error.to_string())?;
        Handled::of(pipe, &entries).map_err(|error| error.to_string())
    }

    pub(crate) async fn replay_history(&self, pipe: &str) -> Result<History, CallError> {
        let entries = self.store.list(vec![replay_history::prefix(pipe)]).await?;
        Ok(History::of(pipe, &entries))
    }

    pub(crate) async fn entry(&self, key: &str) -> Result<Option<Value>, CallError> {
        Ok(self.store.list(vec![key.to_owned()]).await?.remove(key))
    }
}

impl SharedState {
    fn of(entries: PipeEntries) -> Self {
        let mut state = Self::default();
        let mut identities = Vec::new();
        for (key, value) in entries {
            let (prefix, name) = key.split_at(key.find('/').map_or(0, |slash| slash + 1));
            let name = name.to_owned();
            match prefix {
                WORKERS => state.workers.extend([(name, value)]),
                LEVELS => state.levels.extend([name]),
                HEALTH => state.health.extend([(name, value)]),
                HANDLED_BEFORE => {
                    if let Some(before) = value.as_i64() {
                        state.handled_before.insert(name, before);
                    }
                }
                LETTER_QUERIES => state.letter_queries.extend([(name, value)]),
                PAUSED => state.paused.extend([name]),
                PIPE_ROLES => {
                    let role = decode(&key, &value).ok();
                    state.roles.extend(role.map(|role| (name, role)));
                }
                SKIPPED => {
                    if let Some(sequence_number) = value.as_str() {
                        state.skipped.insert(name, sequence_number.to_owned());
                    }
                }
                REPLAYS => {
                    if let Ok(order) = decode::<ReplayOrder>(&key, &value) {
                        state.replay_ends.insert(name.clone(), order.until);
                        if order.result.is_none() {
                            state.replays.insert(name, order);
                        }
                    }
                }
                LAYOUTS => {
                    if let Ok(layout) = decode(&key, &value) {
                        state.layouts.insert(name, layout);
                    }
                }
                IDENTITIES => {
                    if let Ok(identity) = decode::<Identity>(&key, &value) {
                        identities.push((name, identity));
                    }
                }
                SHARES => {
                    let (pipe, worker) = name.split_once('/').unwrap_or_default();
                    let shares = state.shares.entry(pipe.to_owned()).or_default();
                    shares.insert(worker.to_owned(), decode(&key, &value).ok());
                }
                TOTALS => state.add_totals(&name, &value),
                LEASES => match decode(&key, &value) {
                    Ok(lease) => {
                        state.leases.insert(name.clone(), lease);
                        state.stored_leases.insert(name, value);
                    }
                    Err(error) => state.unreadable.extend([(name, error)]),
                },
                _ => {}
            }
        }
        // A layout or an identity of an earlier lease does not count.
        let leases = &state.leases;
        state.layouts.retain(|pipe, layout| {
            leases
                .get(pipe)
                .is_some_and(|lease| layout.belongs_to(lease))
        });
        state.uids = identities
            .into_iter()
            .filter(|(pipe, identity)| {
                leases
                    .get(pipe)
                    .is_some_and(|lease| identity.belongs_to(lease))
            })
            .map(|(pipe, identity)| (pipe, identity.uid))
            .collect();
        state
    }

    /// Counts the pipes that wait for a failover as paused.
    pub(crate) fn pause_standby<'a>(&mut self, pipes: impl Iterator<Item = &'a DesiredPipe>) {
        for pipe in pipes {
            let role = self.roles.get(&pipe.name).copied();
            if Role::is_standby(role, pipe.has_standby) {
                self.paused.insert(pipe.name.clone());
            }
        }
    }

    /// Takes an entry with counts, whose `name` begins with `PIPE/SHARE`. An entry that cannot be read counts nothing.
    fn add_totals(&mut self, name: &str, value: &Value) {
        let mut parts = name.split('/');
        if let Some(pipe) = parts.next()
            && let Some(share) = parts.next().and_then(|share| share.parse::<usize>().ok())
            && let Ok(totals) = decode(name, value)
        {
            let shares = self.totals.entry(pipe.to_owned()).or_default();
            shares.entry(share).or_default().raise_to(&totals);
        }
    }

    /// The stored counts of a pipe. Without a lease, they are those of an earlier pipe with its name.
    pub(crate) fn totals(&self, pipe: &str) -> TotalsByShare {
        let totals = self.totals.get(pipe);
        let current = totals.filter(|_| self.leases.contains_key(pipe));
        current.cloned().unwrap_or_default()
    }

    /// Whether the owner of a pipe runs.
    pub(crate) fn has_owner(&self, pipe: &str, workers: &Workers) -> bool {
        let owner = self.leases.get(pipe).and_then(|lease| lease.owner.as_ref());
        owner.is_some_and(|owner| workers.all.contains(owner))
    }

    /// What a worker reports about its shards under the current lease.
    fn share(&self, pipe: &str, worker: &str) -> Option<&ShareReport> {
        let share = self.shares.get(pipe)?.get(worker)?.as_ref()?;
        (share.epoch == self.leases.get(pipe)?.epoch).then_some(share)
    }

    /// Whether a worker other than the owner still works under the lease of a pipe.
    pub(crate) fn is_shared(&self, pipe: &str, workers: &Workers) -> bool {
        workers
            .all
            .iter()
            .any(|worker| self.share(pipe, worker).is_some())
    }

    /// The workers of a pipe's layout without the owner, each with its report.
    pub(crate) fn other_shares(&self, pipe: &str) -> Vec<(&str, Option<&ShareReport>)> {
        self.layouts
            .get(pipe)
            .into_iter()
            .flat_map(|layout| &layout.shares[1..])
            .map(|share| (share.worker.as_str(), self.share(pipe, &share.worker)))
            .collect()
    }

    /// The owner of a pipe, if its last heartbeat is recent. Only commands use this, because workers do not compare clocks.
    pub(crate) fn recent_owner(&self, pipe: &str, now: i64) -> Option<&str> {
        let owner = self.leases.get(pipe)?.owner.as_deref()?;
        let is_recent = self.workers.iter().any(|(key, heartbeat)| {
            key.split_once('/').is_some_and(|(_, id)| id == owner)
                && heartbeat
                    .as_i64()
                    .is_some_and(|at| now.saturating_sub(at) < STALE_AFTER_MILLIS)
        });
        is_recent.then_some(owner)
    }
}
