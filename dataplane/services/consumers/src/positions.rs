//! Measures the positions of applications and pipes as times, for the mirrors of other sites.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::Snapshot;
use anabranch_pipe_api::failover::{
    ConsumerDetail, ConsumerPosition, PIPE_ROLES, PositionKind, ROLES, Role, WayBack,
};
use anabranch_pipe_api::pipe_state::{
    HEALTH, LIST_PIPE_STATE, ListPipeStateOutput, PAUSED, PipeEntries, PipePhase, StoredPipeHealth,
};
use anabranch_process::Clock;
use anabranch_shard_api::{ShardClient, StateClient, StateError};
use anabranch_wire::versioned_json::decode;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::aggregates::CheckpointedRecords;
use crate::application::Kind;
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
    /// The roles of all consumers, and the health and the pauses of pipes.
    pub entries: PipeEntries,
    lags: Vec<ConsumerLag>,
}

impl SiteConsumers {
    /// Reads the consumers without their positions.
    pub async fn list(
        snapshot: &Snapshot,
        states: &dyn StateClient,
        time: Timestamp,
    ) -> Result<Self, StateError> {
        let input = json!({ "Prefixes": [HEALTH, PAUSED, PIPE_ROLES, ROLES] }).to_string();
        let listed: Option<ListPipeStateOutput> =
            ask_tables(snapshot, states, LIST_PIPE_STATE, input.into()).await?;
        Ok(Self {
            time,
            entries: listed.map(|output| output.entries).unwrap_or_default(),
            leases: leases(snapshot, states).await?,
            lags: Vec::new(),
        })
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
            kind: PositionKind::Application,
            name: lag.consumer.clone(),
            processed_until: self.processed_until(lag),
            role: self.role(PositionKind::Application, stream, &lag.consumer),
            detail: match lag.stream {
                None => ConsumerDetail::IsAmbiguous,
                Some(_) if self.has_own_leases(&lag.consumer) => ConsumerDetail::HasOwnLeases,
                Some(_) => ConsumerDetail::Ordinary,
            },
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
            let has_pause = self.entries.contains_key(&format!("{PAUSED}{name}"));
            // For some seconds after a failover, the phase of a pipe is still that of its standby.
            ConsumerPosition {
                kind: PositionKind::Pipe,
                name: name.to_owned(),
                processed_until: (self.lags.iter().find(is_own))
                    .and_then(|lag| self.processed_until(lag)),
                role,
                detail: if Role::is_standby(role, health.has_standby) {
                    ConsumerDetail::IsStandby
                } else if has_pause || (role.is_none() && health.phase == Some(PipePhase::Paused)) {
                    ConsumerDetail::IsPaused
                } else {
                    ConsumerDetail::Ordinary
                },
            }
        };
        readers.map(position).collect()
    }

    /// The progress of the mirror that copies the stream with `origin_id` into `stream`.
    pub fn way_back(&self, stream: &str, origin_id: i64) -> Option<WayBack> {
        let mut mirrors = self.pipes_of(stream).filter_map(|(_, it)| it.mirror);
        let mirror = mirrors.find(|it| it.source_origin_id == Some(origin_id))?;
        Some(WayBack {
            copied_until: mirror.copied_until,
        })
    }

    /// The time of the measurement, if no mirror can copy the stream with this origin ID into `stream`. A mirror that has not reached
    /// its source yet does not know the ID.
    pub fn without_way_back_at(&self, stream: &str, origin_id: i64) -> Option<i64> {
        let mut mirrors = self.pipes_of(stream).filter_map(|(_, it)| it.mirror);
        let may_exist = mirrors.any(|it| it.source_origin_id.is_none_or(|id| id == origin_id));
        (!may_exist).then(|| self.time.as_millis().cast_signed())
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

    fn processed_until(&self, measured: &ConsumerLag) -> Option<i64> {
        let lag = measured.total()?;
        // The age of the oldest record is rounded down.
        let age = Duration::from_secs(lag.seconds + u64::from(lag.records > 0));
        Some(self.time.minus(age).as_millis().cast_signed())
    }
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
