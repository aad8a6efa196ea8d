//! Prometheus metrics of a pair of sites: the roles of the consumers, and how much a failover would know about them.

use std::sync::Arc;

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::Snapshot;
use anabranch_pipe_api::failover::{CarriedPositions, LocalTime, PositionKind};
use anabranch_pipe_api::pipe_state::{HEALTH, PipeEntries, StoredPipeHealth};
use anabranch_wire::versioned_json::decode;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts, Registry};

use crate::application::Kind;
use crate::lag::ConsumerLag;
use crate::roles::{POSITIONS_AGE_MAX_MILLIS, Roles, SiteRole};

#[derive(Clone, Debug)]
pub(crate) struct SiteMetrics {
    active: IntGaugeVec,
    positions_age: IntGaugeVec,
    unknown_positions: IntGaugeVec,
    /// Keeps a scrape from seeing the series while they are replaced.
    lock: Arc<Mutex<()>>,
}

impl Collector for SiteMetrics {
    fn desc(&self) -> Vec<&Desc> {
        self.gauges()
            .into_iter()
            .flat_map(Collector::desc)
            .collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let _replacing = self.lock.lock();
        let gauges = self.gauges().into_iter();
        gauges.flat_map(Collector::collect).collect()
    }
}

impl SiteMetrics {
    pub(crate) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let metrics = Self {
            active: IntGaugeVec::new(
                Opts::new(
                    "anabranch_consumer_active",
                    "1 if an application, a pipe or a queue is active at this site, and 0 if it stands by. Only for streams with a second site",
                ),
                &["stream", "kind", "consumer"],
            )?,
            positions_age: IntGaugeVec::new(
                Opts::new(
                    "anabranch_mirror_positions_age_seconds",
                    "Time since the source of a mirror last told the positions of its consumers, or since the mirror started",
                ),
                &["stream", "pipe"],
            )?,
            unknown_positions: IntGaugeVec::new(
                Opts::new(
                    "anabranch_mirror_unknown_positions",
                    "Consumers at the source of a mirror whose positions are unknown, or have been for a minute",
                ),
                &["stream", "pipe"],
            )?,
            lock: Arc::default(),
        };
        registry.register(Box::new(metrics.clone()))?;
        Ok(metrics)
    }

    const fn gauges(&self) -> [&IntGaugeVec; 3] {
        [&self.active, &self.positions_age, &self.unknown_positions]
    }

    /// Replaces all series. `entries` has those with the [`Roles::PREFIXES`].
    pub(crate) fn show(
        &self,
        entries: &PipeEntries,
        lags: &[ConsumerLag],
        snapshot: &Snapshot,
        now: Timestamp,
    ) {
        let roles = Roles::of(entries, now);
        let _replacing = self.lock.lock();
        self.gauges().into_iter().for_each(IntGaugeVec::reset);
        let show_role = |kind: PositionKind, stream: &str, name: &str| {
            if let Some(role) = roles.get(kind, stream, name, None) {
                let labels = [stream, &kind.to_string(), name];
                let is_active = !SiteRole::is_standby(role);
                self.active.with_label_values(&labels).set(is_active.into());
            }
        };

        for lag in lags.iter().filter(|lag| lag.kind == Kind::LeaseTable) {
            if let Some(stream) = &lag.stream {
                show_role(PositionKind::Application, stream.as_str(), &lag.consumer);
            }
        }
        for (stream, queue) in snapshot.queues() {
            let stream = stream.name.as_str();
            show_role(PositionKind::Queue, stream, queue.name.as_str());
        }
        for (key, value) in entries {
            if let Some(pipe) = key.strip_prefix(HEALTH)
                && let Ok(health) = decode::<StoredPipeHealth>(key, value)
            {
                if health.mirror.is_some() {
                    self.show_positions(pipe, &health, entries, now);
                } else {
                    show_role(PositionKind::Pipe, &health.stream, pipe);
                }
            }
        }
    }

    fn show_positions(
        &self,
        pipe: &str,
        health: &StoredPipeHealth,
        entries: &PipeEntries,
        now: Timestamp,
    ) {
        let now = LocalTime::from_millis(now.as_millis());
        let labels = [&health.stream, pipe];
        let carried = CarriedPositions::stored(entries, pipe);
        let of_anabranch = (health.mirror.as_ref()).filter(|it| it.source_origin_id.is_some());
        let started_at = of_anabranch.and_then(|it| it.started_at).map(LocalTime);
        if let Some(since) = carried.as_ref().map(|it| it.asked_at).or(started_at) {
            let seconds = now.millis_since(since).saturating_abs() / 1_000;
            self.positions_age.with_label_values(&labels).set(seconds);
        }
        if let Some(carried) = carried {
            let since = carried.asked_at.minus(POSITIONS_AGE_MAX_MILLIS);
            let count = i64::try_from(carried.unknown_since(since).count());
            let gauge = self.unknown_positions.with_label_values(&labels);
            gauge.set(count.unwrap_or(i64::MAX));
        }
    }
}
