//! Keeps the metrics, and the leader and conditions of each `Shard` object, up to date with the latest report.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{HEALTH_WRITES_MAX, ShardHealthUpdate, with_causes};
use anabranch_crds::Time;
use anabranch_crds::condition::{ConditionStatus, ConditionType, ConditionUpdate, find};
use anabranch_crds::shard::ShardStatus;
use anabranch_domain::health::Writes;
use anabranch_domain::{PodName, ShardUid, StreamName};
use anabranch_process::{Clock as _, SystemClock};
use tokio::join;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::conditions::of_shard;
use super::{HealthMetrics, HealthReport, ObservedShard};
use crate::context::Context;
use crate::routine::stretched;

/// Names the work in the text of a failure.
const WORK: &str = "writing the status of a Shard";
const INTERVAL: Duration = Duration::from_secs(1);
/// After this time, the remaining writes are sorted again.
const URGENT_WRITES_TIME_MAX: Duration = Duration::from_secs(5);
/// The restart of one pod changes `Degraded` of thousands of shards twice. This limit leaves half of the time to other
/// work.
const OTHER_WRITES_TIME_MAX: Duration = Duration::from_secs(1);
/// Others can change a status too, so all are compared again after this time for each shard: 30 seconds with 10,000.
const FULL_CHECK_INTERVAL_PER_SHARD: Duration = Duration::from_millis(3);

/// The shards whose status was found to be up to date, each with its health at that time.
struct UpToDate {
    shards: HashMap<ShardUid, ObservedShard>,
    factors: HashMap<StreamName, u32>,
    since: Instant,
}

impl UpToDate {
    fn new(factors: HashMap<StreamName, u32>, since: Instant) -> Self {
        Self {
            shards: HashMap::new(),
            factors,
            since,
        }
    }

    /// Forgets and returns the shards whose status has to be compared with `report`.
    fn take_changed<'a>(
        &mut self,
        report: &'a HealthReport,
        factors: HashMap<StreamName, u32>,
        now: Instant,
    ) -> Vec<&'a ObservedShard> {
        let count = u32::try_from(report.shards.len()).unwrap_or(u32::MAX);
        if factors != self.factors || self.since + FULL_CHECK_INTERVAL_PER_SHARD * count <= now {
            *self = Self::new(factors, now);
        }
        let mut changed = Vec::new();
        for (uid, shard) in &report.shards {
            if self.shards.get(uid) != Some(shard) {
                self.shards.remove(uid);
                changed.push(shard);
            }
        }
        changed
    }
}

pub struct HealthPublisher {
    pub context: Arc<Context>,
    pub metrics: HealthMetrics,
}

impl HealthPublisher {
    /// Runs until dropped. The metrics do not wait for the Kubernetes API.
    pub async fn run(self) {
        let metrics = async {
            let mut shown = Weak::new();
            loop {
                if let Some(report) = self.context.health.latest()
                    && !shown.ptr_eq(&Arc::downgrade(&report))
                {
                    self.update_metrics(&report);
                    shown = Arc::downgrade(&report);
                }
                sleep(INTERVAL).await;
            }
        };
        let statuses = async {
            let mut up_to_date = UpToDate::new(HashMap::new(), Instant::now());
            loop {
                if let Err(failure) = self.write_statuses(&mut up_to_date).await {
                    warn!(%failure, "health not written to the status of a shard, retrying");
                    let error = with_causes(failure.as_ref());
                    let now = Instant::now();
                    self.context
                        .failures
                        .record(None, WORK, &error, now.into_std());
                } else {
                    self.context.failures.end(None, WORK);
                }
                sleep(self.pause(&up_to_date)).await;
            }
        };
        join!(metrics, statuses);
    }

    fn pause(&self, up_to_date: &UpToDate) -> Duration {
        let report = self.context.health.latest();
        if report.is_some_and(|report| up_to_date.shards.len() < report.shards.len()) {
            INTERVAL
        } else {
            stretched(INTERVAL, &self.context.catalog.snapshot())
        }
    }

    fn update_metrics(&self, report: &HealthReport) {
        let links = i64::try_from(report.broken_links.len()).unwrap_or(i64::MAX);
        self.metrics.broken_links.set(links);
        let factors = self.context.catalog.replicas().replication_factors();
        let shards = report.shards.values();
        self.metrics.update(
            shards.filter_map(|shard| Some(shard.with_factor(*factors.get(&shard.stream)?))),
        );
    }

    /// The statuses that differ from the latest report, the worst first. `None` without a report.
    fn outdated(&self, up_to_date: &mut UpToDate) -> Option<Vec<OutdatedStatus>> {
        let report = self.context.health.latest()?;
        let factors = self.context.catalog.replicas().replication_factors();
        let changed = up_to_date.take_changed(&report, factors, Instant::now());
        let statuses = self.context.catalog.health();
        let mut outdated = Vec::new();
        for (shard, update) in self.updates(changed.into_iter()) {
            let compare = |status: &ShardStatus| difference(status, &update);
            match statuses.with_shard_status(&update.stream, update.shard, compare) {
                Some(Some(difference)) => outdated.push(OutdatedStatus { difference, shard }),
                Some(None) => {
                    up_to_date
                        .shards
                        .insert(shard, report.shards[&shard].clone());
                }
                None => {}
            }
        }
        outdated.sort_unstable();
        Some(outdated)
    }

    /// Writes the outdated statuses. A failed write does not keep the others from being made.
    async fn write_statuses(&self, up_to_date: &mut UpToDate) -> anyhow::Result<()> {
        let Some(outdated) = self.outdated(up_to_date) else {
            return Ok(());
        };

        let start = Instant::now();
        let mut result = Ok(());
        for batch in outdated.chunks(HEALTH_WRITES_MAX) {
            let time_max = match batch[0].difference {
                Difference::Outage | Difference::Availability => URGENT_WRITES_TIME_MAX,
                Difference::Details => OTHER_WRITES_TIME_MAX,
            };
            if start.elapsed() > time_max {
                break;
            }
            let now = Time::from_millis(SystemClock.now().as_millis())?;
            let written = self
                .context
                .catalog
                .health()
                .report_shard_health(|| self.latest_updates(batch), now);
            result = result.and(written.await);
        }

        result = result.and(
            self.context
                .catalog
                .health()
                .clear_health_of_retained_shards()
                .await,
        );
        result = result.and(
            self.context
                .catalog
                .health()
                .report_sealing_shards(SystemClock.now())
                .await,
        );
        Ok(result?)
    }

    /// The updates for `batch` by the newest report, which may be newer than the batch.
    fn latest_updates(&self, batch: &[OutdatedStatus]) -> Vec<ShardHealthUpdate> {
        let Some(report) = self.context.health.latest() else {
            return Vec::new();
        };
        let shards = batch
            .iter()
            .filter_map(|outdated| report.shards.get(&outdated.shard));
        self.updates(shards)
            .into_iter()
            .map(|(_, update)| update)
            .collect()
    }

    fn updates<'a>(
        &self,
        shards: impl Iterator<Item = &'a ObservedShard>,
    ) -> Vec<(ShardUid, ShardHealthUpdate)> {
        let factors = self.context.catalog.replicas().replication_factors();
        let updates = shards.filter_map(|observed| {
            Some((
                observed.shard.uid,
                update(observed, *factors.get(&observed.stream)?)?,
            ))
        });
        updates.collect()
    }
}

/// The status for `shard`. `None` during an election, so that a change of the leader takes one write.
fn update(shard: &ObservedShard, factor: u32) -> Option<ShardHealthUpdate> {
    let is_settled = shard.health.writes < Writes::NoLeader || shard.is_unavailable();
    let voters = shard.health.voters.iter().map(|voter| voter.pod.clone());
    let are_observed = shard.health.leader.is_some() && shard.health.is_fully_replicated();
    is_settled.then(|| ShardHealthUpdate {
        stream: shard.stream.clone(),
        shard: shard.shard.id,
        leader: shard.health.leader.clone(),
        voters: voters.filter(|_| are_observed).collect(),
        conditions: of_shard(shard, factor),
    })
}

/// What is outdated in the status of a shard, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Difference {
    /// The status does not say that the shard refuses writes.
    Outage,
    /// The leader, or the end of an outage.
    Availability,
    Details,
}

/// A shard whose status needs a write. The worst difference sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct OutdatedStatus {
    difference: Difference,
    shard: ShardUid,
}

fn difference(status: &ShardStatus, update: &ShardHealthUpdate) -> Option<Difference> {
    let written = |wanted: &ConditionUpdate| find(&status.conditions, wanted.kind);
    let ready = update
        .conditions
        .iter()
        .find(|condition| condition.kind == ConditionType::Ready)?;
    let was_ready = written(ready).map_or(ConditionStatus::True, |stored| stored.status);
    let is_written = |update: &ConditionUpdate| {
        written(update).is_some_and(|stored| {
            stored.status == update.status && stored.message == update.message
        })
    };
    let leader = update.leader.as_ref().map(PodName::as_str);
    if was_ready == ConditionStatus::True && ready.status != was_ready {
        Some(Difference::Outage)
    } else if status.conditions.is_empty() && update.conditions.len() == 1 {
        // A replica of a new shard is late. Within seconds it has caught up, or its fault has lasted.
        None
    } else if was_ready != ready.status || status.leader.as_deref() != leader {
        Some(Difference::Availability)
    } else {
        (!update.conditions.iter().all(is_written)).then_some(Difference::Details)
    }
}

#[cfg(test)]
mod tests {
    use anabranch_crds::condition::record;

    use super::*;
    use crate::health::fixture::{Observer, SHARD, pod};

    fn update_after(observer: &mut Observer, rounds: usize) -> ShardHealthUpdate {
        update(&observer.rounds(rounds).shards[&SHARD], 3).expect("no election")
    }

    #[test]
    fn a_status_is_compared_again_after_a_change_or_for_a_full_check() {
        let mut observer = Observer::new();
        let healthy = observer.rounds(1);
        let unchanged = observer.rounds(1);
        observer.pods.remove(&pod(2));
        let degraded = observer.rounds(1);
        let start = Instant::now();
        let factors = |factor| HashMap::from([(observer.stream().name.clone(), factor)]);
        for (report, factor, elapsed, expected) in [
            (&unchanged, 3, Duration::ZERO, 0),
            (&degraded, 3, Duration::ZERO, 1),
            (&unchanged, 5, Duration::ZERO, 1),
            (&unchanged, 3, FULL_CHECK_INTERVAL_PER_SHARD, 1),
        ] {
            let mut up_to_date = UpToDate::new(factors(3), start);
            up_to_date.shards.extend(healthy.shards.clone());
            let changed = up_to_date.take_changed(report, factors(factor), start + elapsed);
            assert_eq!(changed.len(), expected);
            assert_eq!(up_to_date.shards.len(), 1 - expected);
        }
    }

    #[test]
    fn a_shard_does_not_say_that_a_silent_replica_is_caught_up() {
        let mut observer = Observer::new();
        assert_eq!(update_after(&mut observer, 1).conditions.len(), 2);
        observer.pods.remove(&pod(2));
        let conditions = update_after(&mut observer, 1).conditions;
        let kinds: Vec<_> = conditions.iter().map(|it| it.kind).collect();
        assert_eq!(kinds, [ConditionType::Ready]);
    }

    #[test]
    fn an_outage_is_written_before_a_new_leader_and_details() {
        let mut observer = Observer::new();
        let mut status = ShardStatus::default();
        let healthy = update_after(&mut observer, 1);
        let now = Time::from_millis(1_000).expect("a time");
        for condition in &healthy.conditions {
            record(&mut status.conditions, condition.clone(), None, now);
        }
        let new_leader = difference(&status, &healthy);
        status.leader = Some(pod(0).to_string());
        assert_eq!(difference(&status, &healthy), None);
        observer.pods.remove(&pod(2));
        let degraded = difference(&status, &update_after(&mut observer, 3));
        observer.pods.remove(&pod(1));
        let outage = difference(&status, &update_after(&mut observer, 3));
        assert!(None < outage && outage < new_leader && new_leader < degraded);
    }
}
