//! Selects the shards whose replicas need a step, and runs the steps of each shard at its own pace.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_catalog::{Catalog as _, StreamChange, stream_changes};
use anabranch_catalog_kube::with_causes;
use anabranch_domain::PodName;
use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::health::{ReportIndex, has_logs};
use anabranch_net::LogLimit;
use anabranch_shard_api::{LogsError, ShardTarget};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{MissedTickBehavior, interval};
use tracing::warn;

use super::controller::ReplicaController;
use super::observe::{
    Leadership, is_single_and_in_place, lagging_voters, leadership, reported_disks,
};
use super::plan::{Group, ReplicaAction};
use super::voters::voters_with_disk;
use super::work_queue::{StepOutcome, Work, WorkQueue};
use crate::health::HealthReport;
use crate::routine::stretched;

/// Names the work in the text of a failure.
const WORK: &str = "changing replicas";
/// Changes of the catalog within this time are checked together.
const TICK: Duration = Duration::from_millis(200);
/// Interval between checks of all shards. A check makes no call.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The same while replicas are changing.
const BUSY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What the earlier checks have covered.
struct Checked {
    catalog: Arc<Snapshot>,
    /// When all shards were last checked.
    all_at: Option<Instant>,
    /// Whether a shard has needed a step since then.
    is_busy: bool,
}

impl ReplicaController {
    /// Runs until dropped.
    pub async fn run(self) {
        tokio::join!(self.run_steps(), self.voters.run());
    }

    async fn run_steps(&self) {
        let mut queue = WorkQueue::default();
        let mut steps = FuturesUnordered::new();
        let mut checked = Checked {
            catalog: self.context.catalog.snapshot(),
            all_at: None,
            is_busy: false,
        };
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            for mut work in queue.start_due(Instant::now()) {
                steps.push(async move {
                    let result = self.step(&mut work).await;
                    (work, result)
                });
            }
            tokio::select! {
                _ = ticks.tick() => {
                    self.disks.forget_old_answers();
                    self.check(&mut checked, &mut queue);
                }
                Some((work, result)) = steps.next() => self.finish(work, result, &mut queue),
            }
        }
    }

    fn finish(&self, work: Work, result: Result<StepOutcome, LogsError>, queue: &mut WorkQueue) {
        let now = Instant::now();
        let outcome = result.unwrap_or_else(|failure| {
            // A pod that is down fails all its shards.
            static FAILURES: LogLimit = LogLimit::every(Duration::from_secs(1));
            if let Some(unlogged) = FAILURES.count() {
                let namespace = &self.context.namespace;
                warn!(namespace, stream = %work.stream, shard = %work.shard.id, %failure, unlogged, "reconcile of replicas failed, retrying");
            }
            let stream = Some(work.stream.as_str());
            self.context.failures.record(stream, WORK, &with_causes(&failure), now);
            StepOutcome::Failed
        });
        self.context.health.request_report();
        queue.finish(work, outcome, now);
    }

    /// Checks all streams if that is due, and otherwise those that have changed.
    fn check(&self, checked: &mut Checked, queue: &mut WorkQueue) {
        let Some(report) = self.context.health.latest() else {
            return;
        };
        let now = Instant::now();
        let catalog = self.context.catalog.snapshot();
        checked.is_busy |= !queue.is_empty();
        let interval = if checked.is_busy {
            stretched(BUSY_CHECK_INTERVAL, &catalog)
        } else {
            stretched(CHECK_INTERVAL, &catalog)
        };
        if checked.all_at.is_none_or(|at| at + interval <= now) {
            checked.all_at = Some(now);
            self.check_all(&catalog, &report, queue, now);
            checked.is_busy = !queue.is_empty();
        } else {
            let changes = stream_changes(&checked.catalog, &catalog).into_iter();
            let streams = changes.filter_map(|change| match change {
                StreamChange::Created(after) | StreamChange::Updated { after, .. } => Some(after),
                StreamChange::Deleted(_) => None,
            });
            self.check_streams(&streams.collect::<Vec<_>>(), &report, queue);
        }
        checked.catalog = catalog;
    }

    fn check_all(
        &self,
        catalog: &Snapshot,
        report: &HealthReport,
        queue: &mut WorkQueue,
        now: Instant,
    ) {
        let nodes = report.pods.iter().map(|(pod, answer)| (pod, answer.node));
        self.transfer_cooldown.lock().start_round(nodes, now);
        queue.note_report(report.observed_since);
        let streams: Vec<_> = catalog.streams.values().collect();
        self.check_streams(&streams, report, queue);
        let failing_since = queue.oldest_failure().unwrap_or(now);
        self.context.failures.end_round(WORK, failing_since);

        let mut unconfirmed = self.unconfirmed.lock();
        if !unconfirmed.is_empty() {
            let shards = streams.iter().flat_map(|stream| stream.shards.values());
            let existing: HashSet<_> = shards.map(|shard| shard.uid).collect();
            unconfirmed.retain(|uid| existing.contains(uid));
        }
    }

    fn check_streams(
        &self,
        streams: &[&Arc<Stream>],
        report: &HealthReport,
        queue: &mut WorkQueue,
    ) {
        if streams.is_empty() {
            return;
        }
        let replicas = self.context.catalog.replicas();
        *self.factors.lock() = replicas.replication_factors();
        let index = report.index();
        for stream in streams.iter().filter(|stream| stream.is_serving()) {
            let known_voters = replicas.reported_voters(&stream.name);
            // The catalog's `Reconciler` creates the replicas of new shards.
            for shard in stream.shards.values().filter(|shard| has_logs(shard)) {
                let known_voters = known_voters.get(&shard.id).map_or(&[][..], Vec::as_slice);
                if queue.accepts(shard)
                    && let Some(work) = self.select(stream, shard, known_voters, report, &index)
                {
                    queue.push(work);
                }
            }
        }
    }

    /// The work for `shard`, if it needs a call. `known_voters` are those in its status.
    pub(super) fn select(
        &self,
        stream: &Stream,
        shard: &Arc<Shard>,
        known_voters: &[PodName],
        report: &HealthReport,
        index: &ReportIndex<'_>,
    ) -> Option<Work> {
        // The report is older than the shard. An expired shard has no health either, but may still have to move.
        if shard.status.is_routable() && !report.shards.contains_key(&shard.uid) {
            return None;
        }
        let target = ShardTarget::of(stream, shard);
        let disks = reported_disks(shard, known_voters, index);
        if is_single_and_in_place(shard, known_voters, &disks)
            && !self.unconfirmed.lock().contains(&shard.uid)
        {
            if known_voters.is_empty() {
                let leader = index.logs_of(shard.uid).first().map(|log| log.pod);
                self.voters.report(target, leader, shard.replicas.clone());
            }
            return None;
        }

        let work_on = |pod: &PodName| {
            let pods = disks.keys().chain(known_voters).cloned().collect();
            Work::new(
                stream.name.clone(),
                Arc::clone(shard),
                pod.clone(),
                pods,
                Instant::now(),
            )
        };
        let (leader, voters) = match leadership(shard.uid, index) {
            Leadership::Known { leader, voters } => (leader, voters),
            Leadership::Unclear { holder } => return Some(work_on(holder)),
            Leadership::Vacant => return None,
        };
        // Rollouts and reshards rely on this too.
        self.remote.presume_leader(shard, leader);

        let group = Group {
            leader,
            voters,
            lagging: &lagging_voters(shard.uid, report),
            disks: &disks,
        };
        let needs_step = match self.plan(&stream.name, shard, &group) {
            ReplicaAction::None => {
                let voters = voters_with_disk(voters, &disks);
                (voters != known_voters && self.voters.needs_report(target, voters))
                    || (shard.status.is_routable() && report.awaiting.contains(&shard.uid))
            }
            ReplicaAction::TransferLeadership(successor) => {
                self.transfer_cooldown.lock().admit(leader, &successor.pod)
            }
            ReplicaAction::ChangeReplicas { .. } | ReplicaAction::RemoveLogs { .. } => true,
        };
        needs_step.then(|| work_on(leader))
    }
}
