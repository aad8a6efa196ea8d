//! Periodically deletes expired records.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::Catalog;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::retention::CLOCK_SKEW_MAX;
use anabranch_domain::{InitialState, ShardUid, StreamUid, Timestamp};
use anabranch_process::{Clock, ClockDoubt};
use anabranch_shard::{RetentionTarget, ShardRegistry, StoreMetrics, Sweeper};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// The pause after a round that did not finish. Short, so that the backlog shrinks, but long enough for puts to use the
/// disk in between.
const BACKLOG_PAUSE: Duration = Duration::from_millis(100);

/// Trims the local shards at once, every `interval`, and when a retention period changes, until `stop` is cancelled.
/// `is_local` selects the shards of this process.
///
/// `clock` decides which records have expired. Pass a guarded clock, because a jump of the system clock must not delete
/// records too early.
pub(super) async fn trim_periodically(
    catalog: Arc<dyn Catalog>,
    shards: Arc<ShardRegistry>,
    is_local: impl Fn(ShardUid) -> bool + Send + Sync,
    clock: Arc<dyn Clock>,
    metrics: StoreMetrics,
    interval: Duration,
    stop: CancellationToken,
) {
    let sweeper = Sweeper::new(Arc::clone(&shards));
    let mut versions = catalog.subscribe();
    let mut horizons = Horizons::default();
    while !stop.is_cancelled() {
        versions.mark_unchanged();
        let snapshot = catalog.snapshot();
        shards
            .retention()
            .set_periods(retentions(&snapshot, &is_local));
        let Targets {
            mut expired,
            withheld,
        } = horizons.targets(&snapshot, &is_local, &*clock);
        let is_waiting = !withheld.is_empty();
        if is_waiting {
            shards.retention().withhold(withheld);
        }

        let mut swept = sweeper.sweep_future(&expired).await;
        expired.extend(internal_targets(&snapshot, &shards, &is_local).await);
        swept.merge(sweeper.sweep(&expired).await);
        // Withholding ends only after the sweep, so that withheld records do not reappear before they are trimmed.
        if !is_waiting && !swept.has_more {
            shards.retention().withhold(HashMap::new());
        }
        if swept.entries > 0 {
            info!(
                shards = swept.shards,
                entries = swept.entries,
                bytes = swept.bytes,
                "trimmed expired records"
            );
        }
        metrics.expired_bytes.inc_by(swept.bytes);

        let pause = if swept.has_more {
            BACKLOG_PAUSE
        } else {
            interval
        };
        let changed = retention_changed(&*catalog, &mut versions, &snapshot);
        stop.run_until_cancelled(timeout(pause, changed)).await;
    }
}

/// The retention period of each local shard, except those of internal streams.
fn retentions(
    snapshot: &Snapshot,
    is_local: impl Fn(ShardUid) -> bool,
) -> HashMap<ShardUid, Duration> {
    let mut retentions = HashMap::new();
    for stream in snapshot
        .streams
        .values()
        .filter(|stream| !stream.name.is_internal())
    {
        let retention = Duration::from_hours(stream.retention_hours.into());
        let uids = stream.shards.values().map(|shard| shard.uid);
        retentions.extend(
            uids.filter(|uid| is_local(*uid))
                .map(|uid| (uid, retention)),
        );
    }
    retentions
}

/// Waits until a stream has another retention period than in `before`, or drops records for its maximum size.
async fn retention_changed(
    catalog: &dyn Catalog,
    versions: &mut watch::Receiver<u64>,
    before: &Snapshot,
) {
    while versions.changed().await.is_ok() {
        let is_changed = |stream: &Arc<Stream>| match before.streams.get(&stream.name) {
            Some(older) => {
                older.retention_hours != stream.retention_hours
                    || older.dropped_before() != stream.dropped_before()
            }
            None => stream.dropped_before() != Timestamp::EPOCH,
        };
        if catalog.snapshot().streams.values().any(is_changed) {
            return;
        }
        // Each comparison visits all streams.
        sleep(BACKLOG_PAUSE).await;
    }
    std::future::pending::<()>().await;
}

/// The local shards that replicate internal state. Their records expire when the state no longer needs them.
async fn internal_targets(
    snapshot: &Snapshot,
    registry: &ShardRegistry,
    is_local: impl Fn(ShardUid) -> bool,
) -> Vec<RetentionTarget> {
    let shards = snapshot
        .streams
        .values()
        .filter(|stream| stream.name.is_internal())
        .flat_map(|stream| stream.shards.values());
    let mut targets = Vec::new();
    for shard in shards.filter(|shard| is_local(shard.uid)) {
        let initial_state = InitialState::of(shard);
        let handle = registry.shard(shard.uid, initial_state);
        match anabranch_state::needed_since(&handle).await {
            Ok(None) => {}
            Ok(Some(horizon)) => targets.push(RetentionTarget {
                shard: shard.uid,
                initial_state,
                horizon,
            }),
            Err(error) => warn!(shard = %shard.uid, %error, "internal shard not trimmed"),
        }
    }
    targets
}

/// A trim horizon, with the retention period from which it was computed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Horizon {
    pub(crate) time: Timestamp,
    pub(crate) retention: Duration,
}

/// The work of one round.
#[derive(Default)]
struct Targets {
    /// The local shards that may contain expired records.
    expired: Vec<RetentionTarget>,
    /// The horizons that will apply once the last stop of the server counts. Readers already see no earlier records.
    withheld: HashMap<ShardUid, Timestamp>,
}

/// Computes the trim horizon of each stream.
#[derive(Default)]
struct Horizons {
    /// The latest horizon by the system clock, while the last stop does not count yet. It is kept so that a longer retention
    /// period does not bring back records that readers have seen expire.
    pending: HashMap<StreamUid, Horizon>,
}

impl Horizons {
    fn targets(
        &mut self,
        snapshot: &Snapshot,
        is_local: impl Fn(ShardUid) -> bool,
        clock: &dyn Clock,
    ) -> Targets {
        let is_waiting = matches!(clock.doubt(), Some(ClockDoubt::Stopped(_)));
        let now = clock.now();
        let previous_round = std::mem::take(&mut self.pending);
        let mut targets = Targets::default();

        let streams = snapshot.streams.values();
        for stream in streams.filter(|stream| !stream.name.is_internal()) {
            let retention = Duration::from_hours(u64::from(stream.retention_hours));
            let local = || stream.shards.values().filter(|shard| is_local(shard.uid));
            let mut horizon = clock.horizon(retention);
            let earlier = previous_round.get(&stream.uid).copied();
            if is_waiting {
                let current = Horizon {
                    time: now.minus(retention),
                    retention,
                };
                let pending = earlier.map_or(current, |earlier| earlier.max(current));
                self.pending.insert(stream.uid, pending);
                targets
                    .withheld
                    .extend(local().map(|shard| (shard.uid, pending.time)));
            } else if let Some(pending) = earlier
                && pending.time <= clock.horizon(pending.retention)
                && pending.time > horizon
            {
                // The clock has confirmed the pending horizon, and the retention period has grown since.
                self.pending.insert(stream.uid, pending);
                horizon = pending.time;
            }

            // A shard younger than the retention period contains nothing to trim, unless a wrong clock made it so young.
            let young = horizon..=now.plus(CLOCK_SKEW_MAX);
            let drops = stream.dropped_before() > horizon;
            let old_enough = local().filter(|shard| drops || !young.contains(&shard.created));
            let horizon = horizon.max(stream.dropped_before());
            targets
                .expired
                .extend(old_enough.map(|shard| RetentionTarget {
                    shard: shard.uid,
                    initial_state: InitialState::of(shard),
                    horizon,
                }));
        }
        targets
    }
}
