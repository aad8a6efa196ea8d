//! The autoscaler of a standalone server: measures every few seconds, decides and reshards through its own catalog.
//!
//! It scales on-demand streams, and provisioned streams with an `autoscaling` section in their manifest. It persists
//! the histories in a file of the data directory.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_autoscale::{Overloaded, PersistedHistory, Plan, Reading, WriteLimits};
use anabranch_domain::catalog::{SetShardBoundaries, Shard, Snapshot, Stream};
use anabranch_domain::health::OVERLOADED_AFTER;
use anabranch_domain::load_meter::LoadReport;
use anabranch_domain::{HashKey, StreamUid, Timestamp};
use anabranch_process::{Clock, StateCache};
use anabranch_shard_api::ShardTuning;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{
    ConsumerLags, PersistSchedule, ScalingAction, ScalingDecision, ScalingMetrics, ScalingReport,
    ScalingSettings, ScalingTarget, StreamAutoscaler, headroom,
};
use crate::manifests::StreamSettings;
use crate::shard_limits::effective_limits;
use crate::{Catalog, LocalStatus, StatusSource as _};

/// As short as a frequent Prometheus scrape interval.
const DECISION_INTERVAL: Duration = Duration::from_secs(5);
const PERSIST_INTERVAL: Duration = Duration::from_mins(1);
/// The file in the data directory with the histories of all streams.
const HISTORY_FILE: &str = "autoscaling.json";

/// Scales the streams of a standalone server.
pub struct Autoscaler {
    catalog: Arc<dyn Catalog>,
    /// Takes the reports for users, and has the manifest directory.
    status: Arc<LocalStatus>,
    clock: Arc<dyn Clock>,
    state_cache: StateCache,
    persist_schedule: PersistSchedule,
    shards: Arc<dyn ShardTuning>,
    lags: Arc<ConsumerLags>,
    /// Returns for how long the server has been overloaded.
    overloaded_for: Box<dyn Fn() -> Duration + Send + Sync>,
    is_overloaded: bool,
    metrics: ScalingMetrics,
    streams: HashMap<StreamUid, StreamAutoscaler>,
    /// Streams with a hot key that is already logged.
    logged_hot_keys: HashSet<StreamUid>,
    /// The change that was last logged for each stream in dry-run mode.
    logged_dry_runs: HashMap<StreamUid, BoundaryChange>,
}

/// The hash keys at which a reshard splits and merges.
#[derive(PartialEq, Eq)]
struct BoundaryChange {
    added: Vec<HashKey>,
    removed: Vec<HashKey>,
}

impl Autoscaler {
    /// Loads the histories that the previous process persisted.
    pub fn new(
        catalog: Arc<dyn Catalog>,
        status: Arc<LocalStatus>,
        shards: Arc<dyn ShardTuning>,
        clock: Arc<dyn Clock>,
        state_cache: StateCache,
        metrics: ScalingMetrics,
    ) -> Self {
        let now = clock.now();
        let persisted: HashMap<String, PersistedHistory> =
            state_cache.load(HISTORY_FILE).unwrap_or_default();
        let streams = persisted.into_iter().filter_map(|(stream, persisted)| {
            Some((stream.parse().ok()?, StreamAutoscaler::resume(persisted)))
        });
        Self {
            catalog,
            status,
            clock,
            state_cache,
            persist_schedule: PersistSchedule::new(PERSIST_INTERVAL, now),
            shards,
            lags: Arc::default(),
            overloaded_for: Box::new(|| Duration::ZERO),
            is_overloaded: false,
            metrics,
            streams: streams.collect(),
            logged_hot_keys: HashSet::new(),
            logged_dry_runs: HashMap::new(),
        }
    }

    /// Merges no shards while one of these lags grows.
    #[must_use]
    pub fn with_lags(self, lags: Arc<ConsumerLags>) -> Self {
        Self { lags, ..self }
    }

    /// Splits no shards for their load while the server is overloaded. `duration` says for how long it has been.
    #[must_use]
    pub fn with_overload(self, duration: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self {
            overloaded_for: Box::new(duration),
            ..self
        }
    }

    /// Runs until `stop` is cancelled, then persists the histories.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut ticks = interval(DECISION_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let rounds = async {
            loop {
                ticks.tick().await;
                self.scale_all().await;
            }
        };
        stop.run_until_cancelled(rounds).await;
        self.persist();
    }

    /// Notes whether the server is overloaded, and logs when that changes.
    fn observe_overload(&mut self) {
        let was_overloaded = self.is_overloaded;
        self.is_overloaded = (self.overloaded_for)() >= OVERLOADED_AFTER;
        match (was_overloaded, self.is_overloaded) {
            (false, true) => warn!("server overloaded: puts are throttled, and no shard is split"),
            (true, false) => info!("server no longer overloaded"),
            _ => {}
        }
    }

    /// One round: decides on each autoscaled stream, reports the decision and carries it out.
    async fn scale_all(&mut self) {
        self.observe_overload();

        let snapshot = self.catalog.snapshot();
        let mut account = snapshot.shards_left();
        let mut targets: Vec<_> = snapshot
            .streams
            .values()
            .filter(|stream| stream.is_serving())
            .filter_map(|stream| self.target(&snapshot, stream, account))
            .collect();
        self.retain(&targets);
        self.observe_lags(&targets);
        let mut has_change = false;
        for target in &mut targets {
            let now = self.clock.now();
            target.headroom.account = Some(account);
            let decision = self.decide(target, now);
            self.metrics
                .show(target.stream.name.as_str(), &decision.plan);
            self.log_hot_keys(target.stream, &decision.plan);
            let before = self.status.scaling(target.stream);
            let stored = self.status.files().settings(target.stream);
            let windows = self.settings(target.stream, &stored).windows(now);
            let report = ScalingReport::of(target, &decision, windows, before.as_ref(), now);
            self.status
                .report_scaling(&self.catalog.snapshot(), target.stream, report);
            has_change |= decision.action.is_reshard() || decision.has_observed_change;
            match decision.action {
                ScalingAction::None => {}
                ScalingAction::DryRun(change) => self.log_dry_run(target.stream, change),
                ScalingAction::Reshard(change) => {
                    self.reshard(change).await;
                    account = self.catalog.snapshot().shards_left();
                }
            }
        }
        if self
            .persist_schedule
            .should_persist(has_change, self.clock.now())
        {
            self.persist();
        }
    }

    fn observe_lags(&mut self, targets: &[ScalingTarget<'_>]) {
        let Some(mut lags) = self.lags.take_new() else {
            return;
        };
        for target in targets {
            let of_stream = lags.remove(&target.stream.name).unwrap_or_default();
            let autoscaler = self.streams.entry(target.stream.uid).or_default();
            autoscaler.observe_lags(of_stream, self.clock.now());
        }
    }

    fn decide(&mut self, target: &ScalingTarget<'_>, now: Timestamp) -> ScalingDecision {
        let autoscaler = self.streams.entry(target.stream.uid).or_default();
        let reading = |shard: &Shard| {
            let report = self.shards.report(shard.uid);
            Reading::new(now, report.unwrap_or(LoadReport::IDLE)).ok()
        };
        let observation = autoscaler.observe(target, reading, now);
        let sketches = observation
            .shards_to_sketch
            .iter()
            .filter_map(|id| {
                let shard = target.stream.shards.get(id)?;
                Some((*id, self.shards.sketch(shard.uid)?))
            })
            .collect();
        autoscaler.decide(target, observation, &sketches, now)
    }

    fn settings<'a>(&self, stream: &Stream, stored: &'a StreamSettings) -> ScalingSettings<'a> {
        ScalingSettings {
            autoscaling: stored.autoscaling.as_ref(),
            is_paused: stored.is_autoscaling_paused,
            warm_throughput_mibps: self.status.files().warm_throughput_mibps(stream),
        }
    }

    /// `None` for a stream that is not autoscaled. This also clears its report.
    fn target<'a>(
        &self,
        snapshot: &Snapshot,
        stream: &'a Stream,
        account: u32,
    ) -> Option<ScalingTarget<'a>> {
        let stored = self.status.files().settings(stream);
        let defaults = self.shards.default_limits();
        let limits = WriteLimits::of(&effective_limits(stored.shard_limits, defaults));
        let settings = self.settings(stream, &stored);
        let Some(policy) = settings.policy(stream, &limits, self.clock.now()) else {
            self.status.clear_scaling(stream);
            return None;
        };
        Some(ScalingTarget {
            stream,
            policy,
            limits,
            headroom: headroom(snapshot, stream, account, None),
            overloaded: self.is_overloaded.then_some(Overloaded::Server),
            is_dry_run: settings.is_dry_run(),
        })
    }

    /// Drops the state of all streams that are not scaled any more.
    fn retain(&mut self, targets: &[ScalingTarget<'_>]) {
        let streams: HashSet<_> = targets.iter().map(|target| target.stream.uid).collect();
        let names = targets.iter().map(|target| target.stream.name.to_string());
        self.metrics.retain(&names.collect());
        self.streams.retain(|stream, _| streams.contains(stream));
        self.logged_hot_keys
            .retain(|stream| streams.contains(stream));
        self.logged_dry_runs
            .retain(|stream, _| streams.contains(stream));
    }

    fn persist(&self) {
        let streams = self.streams.iter();
        let persisted: HashMap<String, PersistedHistory> = streams
            .map(|(stream, autoscaler)| (stream.to_string(), autoscaler.persisted()))
            .collect();
        self.state_cache.save(HISTORY_FILE, &persisted);
    }

    /// Logs hot keys when they appear, not in each round.
    fn log_hot_keys(&mut self, stream: &Stream, plan: &Plan) {
        if plan.hot_keys.is_empty() {
            self.logged_hot_keys.remove(&stream.uid);
        } else if self.logged_hot_keys.insert(stream.uid) {
            for hot in &plan.hot_keys {
                warn!(stream = %stream.name, %hot, "hot key");
            }
        }
    }

    /// Logs a dry run when its boundaries change. Its reason has numbers that change in each round.
    fn log_dry_run(&mut self, stream: &Stream, change: SetShardBoundaries) {
        let boundaries = BoundaryChange {
            added: change.added,
            removed: change.removed,
        };
        if self.logged_dry_runs.get(&stream.uid) != Some(&boundaries) {
            info!(stream = %stream.name, reason = change.reason, "would reshard, but autoscaling.dryRun is set");
            self.logged_dry_runs.insert(stream.uid, boundaries);
        }
    }

    async fn reshard(&self, change: SetShardBoundaries) {
        let stream = change.stream.clone();
        let reason = change.reason.clone();
        match self.catalog.commit(change.into()).await {
            Ok(_) => {
                self.metrics.resharded(stream.as_str());
                info!(%stream, reason, "resharding");
            }
            Err(failure) => warn!(%stream, %failure, reason, "reshard failed, retrying"),
        }
    }
}
