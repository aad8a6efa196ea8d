//! Measures the positions of applications and pipes as times, for the mirrors of other sites.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_pipe_api::failover::{
    ConsumerDetail, ConsumerPosition, LocalTime, PIPE_ROLES, PositionKind, ROLES, Role, WayBack,
    Work,
};
use anabranch_pipe_api::pipe_state::{
    HANDLED, HEALTH, LEASES, LIST_PIPE_STATE, ListPipeStateOutput, PAUSED, PipeEntries, PipeLease,
    PipePhase, StoredPipeHealth,
};
use anabranch_process::Clock;
use anabranch_shard_api::{ShardClient, StateClient, StateError};
use anabranch_wire::versioned_json::decode;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::aggregates::CheckpointedRecords;
use crate::application::{Kind, applications, start_time};
use crate::dead_letters::WaitingLetters;
use crate::lag::{ConsumerLag, measure_with};
use crate::lease::{LeaseKey, ListedLease, ask_tables, leases};

/// The shortest time for which a measurement is reused.
const CACHED_MIN: Duration = Duration::from_secs(1);
/// A measurement is reused for this multiple of its duration, so a large installation spends a bounded share of its time on it.
const CACHED_FACTOR: u32 = 5;

/// The applications and pipes of all streams.
#[derive(Debug)]
pub struct SiteConsumers {
    /// Everything else was read after this time.
    time: Timestamp,
    pub leases: Vec<ListedLease>,
    /// The roles of all consumers, and the health, the leases and the pauses of pipes.
    pub entries: PipeEntries,
    /// The number of dead letters that wait, by pipe.
    dead_letters: HashMap<String, u64>,
    lags: Vec<ConsumerLag>,
}

impl SiteConsumers {
    /// Reads the consumers without their positions.
    async fn list(
        snapshot: &Snapshot,
        states: &dyn StateClient,
        time: Timestamp,
    ) -> Result<Self, StateError> {
        let prefixes = [HANDLED, HEALTH, LEASES, PAUSED, PIPE_ROLES, ROLES];
        let input = json!({ "Prefixes": prefixes }).to_string();
        let listed: Option<ListPipeStateOutput> =
            ask_tables(snapshot, states, LIST_PIPE_STATE, input.into()).await?;
        let entries = listed.map(|output| output.entries).unwrap_or_default();
        let letters = WaitingLetters::all(&entries, snapshot, time).into_iter();
        Ok(Self {
            time,
            dead_letters: (letters.map(|(pipe, it)| (pipe.to_owned(), it.count))).collect(),
            entries,
            leases: leases(snapshot, states).await?,
            lags: Vec::new(),
        })
    }

    /// Reads all consumers, and measures the positions of those that may read `stream`.
    pub async fn of_stream(
        stream: &Stream,
        snapshot: &Snapshot,
        shards: &dyn ShardClient,
        states: &dyn StateClient,
        clock: &dyn Clock,
    ) -> Result<Self, StateError> {
        let mut site = Self::list(snapshot, states, clock.now()).await?;
        let readers = applications(snapshot, &site.leases).into_iter();
        let readers = readers.filter(|reader| reader.streams.iter().any(|it| it.uid == stream.uid));
        let names: HashSet<_> = readers.map(|reader| reader.name).collect();
        let leases = site.leases.iter();
        let leases = leases.filter(|it| names.contains(it.lease.application.as_str()));
        let leases: Vec<_> = leases.cloned().collect();
        let health = shards.health(snapshot, clock.now()).await;
        site.lags = measure_with(snapshot, shards, &health, &leases, clock.now()).await;
        Ok(site)
    }

    /// The health of a pipe that has run here.
    pub fn health(&self, pipe: &str) -> Option<StoredPipeHealth> {
        let key = format!("{HEALTH}{pipe}");
        decode(&key, self.entries.get(&key)?).ok()
    }

    fn lease(&self, pipe: &str) -> Option<PipeLease> {
        let key = format!("{LEASES}{pipe}");
        decode(&key, self.entries.get(&key)?).ok()
    }

    /// Whether a command has paused the pipe.
    pub fn has_pause(&self, pipe: &str) -> bool {
        self.entries.contains_key(&format!("{PAUSED}{pipe}"))
    }

    /// The number of a pipe's dead letters that are neither replayed, discarded nor expired.
    pub fn dead_letters(&self, pipe: &str) -> u64 {
        self.dead_letters.get(pipe).copied().unwrap_or(0)
    }

    pub fn role(&self, kind: PositionKind, stream: &str, name: &str) -> Option<Role> {
        Role::stored(&self.entries, &Role::key(kind, stream, name))
    }

    /// The applications that read `stream`, or may read it.
    pub fn applications(&self, stream: &str) -> Vec<ConsumerPosition> {
        let reads_stream = |lag: &&ConsumerLag| {
            let mut streams = lag.stream.iter().chain(&lag.possible_streams);
            lag.kind == Kind::LeaseTable && streams.any(|name| name.as_str() == stream)
        };
        let position = |lag: &ConsumerLag| ConsumerPosition {
            role: self.role(PositionKind::Application, stream, &lag.consumer),
            detail: match lag.stream {
                None => ConsumerDetail::IsAmbiguous,
                Some(_) if self.has_own_leases(&lag.consumer) => ConsumerDetail::HasOwnLeases,
                Some(_) => ConsumerDetail::Ordinary,
            },
            ..self.position(PositionKind::Application, lag)
        };
        self.lags
            .iter()
            .filter(reads_stream)
            .map(position)
            .collect()
    }

    /// A lease of the port to Go has no counter.
    fn has_own_leases(&self, application: &str) -> bool {
        let of_tables = self.leases.iter().filter(|it| it.pipe_start.is_none());
        of_tables
            .map(|listed| &listed.lease)
            .filter(|lease| lease.application == application && !lease.is_fan_out)
            .filter_map(|lease| Some((LeaseKey::of(lease)?, &lease.renewal)))
            .any(|(key, renewal)| key.stream.is_some() || renewal.parse::<u64>().is_err())
    }

    /// The pipes that read `stream`.
    pub fn pipes(&self, stream: &str) -> Vec<ConsumerPosition> {
        let readers = self.pipes_of(stream).filter(|(_, it)| it.mirror.is_none());
        let position = |(name, health): (&str, StoredPipeHealth)| {
            let role = self.role(PositionKind::Pipe, stream, name);
            let is_own = |lag: &&ConsumerLag| lag.kind == Kind::Pipe && lag.consumer == name;
            let has_pause = self.has_pause(name);
            let position = match self.lags.iter().find(is_own) {
                Some(lag) => self.position(PositionKind::Pipe, lag),
                None => self.position_at_start(name),
            };
            // For some seconds after a failover, the phase of a pipe is still that of its standby.
            ConsumerPosition {
                generation: self.lease(name).map(|lease| lease.generation),
                role,
                detail: if Role::is_standby(role, health.has_standby) {
                    ConsumerDetail::IsStandby
                } else if has_pause || (role.is_none() && health.phase == Some(PipePhase::Paused)) {
                    ConsumerDetail::IsPaused
                } else {
                    ConsumerDetail::Ordinary
                },
                ..position
            }
        };
        readers.map(position).collect()
    }

    fn position(&self, kind: PositionKind, lag: &ConsumerLag) -> ConsumerPosition {
        ConsumerPosition {
            processed_until: self.processed_until(lag).map(local),
            began: lag.began.map(local),
            work: lag.worked_until.map(local).into(),
            ..ConsumerPosition::new(kind, &lag.consumer)
        }
    }

    /// The position of a pipe that has not read since it was created or moved.
    fn position_at_start(&self, pipe: &str) -> ConsumerPosition {
        let start = self
            .lease(pipe)
            .and_then(|lease| start_time(&lease.start))
            .map(local);
        ConsumerPosition {
            processed_until: start,
            began: start,
            work: Work::None,
            ..ConsumerPosition::new(PositionKind::Pipe, pipe)
        }
    }

    /// The progress of the mirror that copies the stream with `origin_id` into `stream`.
    pub fn way_back(&self, stream: &str, origin_id: i64) -> Option<WayBack<LocalTime>> {
        self.pipes_of(stream).find_map(|(name, health)| {
            let mirror =
                (health.mirror.as_ref()).filter(|it| it.source_origin_id == Some(origin_id))?;
            Some(WayBack {
                copied_since: mirror.copied_since.map(LocalTime),
                copied_until: mirror.copied_until.map(LocalTime),
                has_dead_letters: self.dead_letters(name) > 0,
                has_dropped_records: health.filtered_records() + health.lost_records() > 0,
            })
        })
    }

    /// The time of the measurement, if no mirror can copy the stream with this origin ID into `stream`. A mirror that has not reached
    /// its source yet does not know the ID.
    pub fn without_way_back_at(&self, stream: &str, origin_id: i64) -> Option<LocalTime> {
        let mut mirrors = self.pipes_of(stream).filter_map(|(_, it)| it.mirror);
        let may_exist = mirrors.any(|it| it.source_origin_id.is_none_or(|id| id == origin_id));
        (!may_exist).then(|| local(self.time))
    }

    /// The pipes that read `stream`, and the mirrors that write it.
    fn pipes_of<'a>(
        &'a self,
        stream: &'a str,
    ) -> impl Iterator<Item = (&'a str, StoredPipeHealth)> {
        let entries = self.entries.iter();
        entries
            .filter(move |(_, value)| value["stream"] == stream)
            .filter_map(|(key, value)| Some((key.strip_prefix(HEALTH)?, decode(key, value).ok()?)))
    }

    fn processed_until(&self, measured: &ConsumerLag) -> Option<Timestamp> {
        let lag = measured.total()?;
        // The age of the oldest record is rounded down.
        let age = Duration::from_secs(lag.seconds + u64::from(lag.records > 0));
        Some(self.time.minus(age))
    }
}

const fn local(time: Timestamp) -> LocalTime {
    LocalTime::from_millis(time.as_millis())
}

/// The last measurement, which the mirrors of all streams share.
#[derive(Debug, Default)]
pub struct PositionCache(Mutex<Option<Cached>>);

#[derive(Debug)]
struct Cached {
    consumers: Arc<SiteConsumers>,
    expires_at: Instant,
    records: CheckpointedRecords,
}

impl PositionCache {
    /// Makes the next caller measure again.
    pub async fn expire(&self) {
        if let Some(cached) = &mut *self.0.lock().await {
            cached.expires_at = Instant::now();
        }
    }

    /// The consumers with their positions. Concurrent callers share one measurement.
    pub async fn get(
        &self,
        snapshot: &Snapshot,
        shards: &dyn ShardClient,
        states: &dyn StateClient,
        clock: &dyn Clock,
    ) -> Result<Arc<SiteConsumers>, StateError> {
        let mut last = self.0.lock().await;
        let started = Instant::now();
        if let Some(cached) = last.as_ref().filter(|it| started < it.expires_at) {
            return Ok(Arc::clone(&cached.consumers));
        }

        let health = shards.health(snapshot, clock.now()).await;
        if let Some(tables) = health.tables_if_down(snapshot) {
            return Err(StateError::Unavailable(tables.describe_faults()));
        }
        let mut consumers = SiteConsumers::list(snapshot, states, clock.now()).await?;
        let leases = &consumers.leases;
        let now = clock.now();
        let mut lags = measure_with(snapshot, shards, &health, leases, now).await;
        let mut records = last.take().map(|it| it.records).unwrap_or_default();
        records
            .add_to_lags(&mut lags, leases, snapshot, shards, now)
            .await;
        consumers.lags = lags;

        let consumers = Arc::new(consumers);
        *last = Some(Cached {
            consumers: Arc::clone(&consumers),
            records,
            expires_at: Instant::now() + CACHED_MIN.max(started.elapsed() * CACHED_FACTOR),
        });
        Ok(consumers)
    }
}
