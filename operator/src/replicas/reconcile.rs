//! Reconciles the replicas of all shards.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{VoterReport, with_causes};
use anabranch_domain::PodName;
use anabranch_domain::catalog::{Shard, ShardStatus, Stream};
use anabranch_net::LogLimit;
use anabranch_shard_api::{Disk, Roles, ShardTarget};
use futures_util::stream::{self, StreamExt as _};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::{instrument, warn};

use super::apply::voters_with_disk;
use super::controller::{ReplicaController, WORK};
use super::plan::next_action;
const CONCURRENT_SHARDS: usize = 8;
const RECONCILE_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between reconciles while replicas are changing.
const BUSY_INTERVAL: Duration = Duration::from_millis(300);
/// Changes within this time are reconciled together.
const DEBOUNCE: Duration = Duration::from_millis(250);
/// A reconcile asks the leader of every shard. So while no replica is changing, the debounce grows with the number of
/// shards.
const DEBOUNCE_PER_SHARD: Duration = Duration::from_millis(3);

impl ReplicaController {
    /// Runs until dropped. A change of the catalog starts a reconcile at once.
    pub async fn run(self) {
        let mut versions = self.context.catalog.subscribe();
        loop {
            versions.mark_unchanged();
            let (interval, debounce) = if self.reconcile_all().await {
                (BUSY_INTERVAL, DEBOUNCE)
            } else {
                let snapshot = self.context.catalog.snapshot();
                let shards = snapshot
                    .streams
                    .values()
                    .map(|stream| stream.shards.len())
                    .sum::<usize>();
                let round_cost = DEBOUNCE_PER_SHARD * u32::try_from(shards).unwrap_or(u32::MAX);
                let debounce = round_cost.clamp(DEBOUNCE, RECONCILE_INTERVAL);
                (RECONCILE_INTERVAL.saturating_sub(debounce), debounce)
            };
            let _ = timeout(interval, versions.changed()).await;
            // Limits the rate of reconciles when the catalog changes often.
            tokio::time::sleep(debounce).await;
        }
    }

    /// Returns whether any replica is changing.
    async fn reconcile_all(&self) -> bool {
        let start = Instant::now();
        let disk_report = self.context.disks.refresh().await;
        let snapshot = self.context.catalog.snapshot();
        self.transfer_cooldown
            .lock()
            .start_round(&disk_report.disks, Instant::now());

        let mut members = Vec::new();
        for stream in snapshot.streams.values() {
            if !stream.is_serving() {
                continue;
            }
            let known_voters = self
                .context
                .catalog
                .replicas()
                .reported_voters(&stream.name);
            for shard in stream.shards.values() {
                // The catalog's `Reconciler` creates the replicas of new shards.
                if shard.status != ShardStatus::Creating && !shard.replicas.is_empty() {
                    let known_voters = known_voters.get(&shard.id).cloned().unwrap_or_default();
                    members.push((Arc::clone(stream), Arc::clone(shard), known_voters));
                }
            }
        }

        let disks = &disk_report.disks;
        // The writes run beside the changes, so the repair of hundreds of shards does not wait for each of them.
        let (reports, to_write) = mpsc::channel(members.len().max(1));
        let change_all = async move {
            let reports = &reports;
            let reconciles = members
                .into_iter()
                .map(|(stream, shard, known_voters)| async move {
                    self.reconcile_shard(&stream, &shard, &known_voters, disks, reports)
                        .await
                });
            stream::iter(reconciles)
                .buffer_unordered(CONCURRENT_SHARDS)
                .collect::<Vec<bool>>()
                .await
        };
        let (has_changed, ()) = tokio::join!(change_all, self.write_voters(to_write));
        self.context.failures.end_round(WORK, start);
        has_changed.into_iter().any(|has_changed| has_changed)
    }

    /// Takes the next step for one shard, and sends its voters to `reports`. Returns whether its replicas are changing.
    #[instrument(skip_all, fields(namespace = self.context.namespace, stream = %stream.name, shard = %shard.id))]
    async fn reconcile_shard(
        &self,
        stream: &Stream,
        shard: &Shard,
        known_voters: &[PodName],
        disks: &BTreeMap<PodName, Disk>,
        reports: &mpsc::Sender<VoterReport>,
    ) -> bool {
        let target = ShardTarget::of(stream, shard);
        let report = |leader: Option<&PodName>, voters: Vec<PodName>| {
            let report = VoterReport {
                stream: target.stream.clone(),
                shard: shard.id,
                leader: leader.cloned(),
                voters,
            };
            if self.context.catalog.replicas().has_new_voters(&report) {
                // The channel has a place for each shard of the round.
                let _ = reports.try_send(report);
            }
        };

        // The only replica is on its assigned pod and no other pod has a log: no request to the leader is needed. If
        // its disk is lost, the stream's condition `DataLost` reports it.
        let is_single_and_in_place = match shard.replicas.as_slice() {
            [pod] => {
                let mut other_disks = disks
                    .iter()
                    .filter(|(other, _)| *other != pod)
                    .map(|(_, disk)| disk);
                known_voters.iter().all(|voter| voter == pod)
                    && !other_disks.any(|disk| disk.shards.contains(&shard.uid))
            }
            _ => false,
        };
        if is_single_and_in_place {
            let pods = &shard.replicas;
            let has_log = |pod: &&PodName| {
                disks
                    .get(*pod)
                    .is_some_and(|disk| disk.shards.contains(&shard.uid))
            };
            report(pods.iter().find(has_log), pods.clone());
            return false;
        }

        let holders: Vec<_> = disks
            .iter()
            .filter(|(_, disk)| disk.shards.contains(&shard.uid))
            .map(|(pod, _)| pod.clone())
            .collect();
        let has_changed = match self.remote.roles(target, &holders).await {
            Ok(Some(Roles {
                leader,
                voters,
                awaits_activation,
            })) => {
                let may_lead =
                    |pod: &PodName| self.transfer_cooldown.lock().may_lead(shard.uid, pod);

                let action = next_action(
                    shard.uid,
                    &shard.replicas,
                    &leader,
                    &voters,
                    disks,
                    may_lead,
                );
                report(Some(&leader), voters_with_disk(&voters, disks));
                let applied = self.apply(target, action).await;
                if awaits_activation {
                    self.remote.activate_late(stream, shard).await.and(applied)
                } else {
                    applied
                }
            }
            Ok(None) => Ok(false),
            Err(failure) => Err(failure),
        };
        has_changed.unwrap_or_else(|failure| {
            // A pod that is down fails all its shards.
            static FAILURES: LogLimit = LogLimit::every(Duration::from_secs(1));
            if let Some(unlogged) = FAILURES.count() {
                warn!(stream = %target.stream, shard = %shard.id, %failure, unlogged, "reconcile of replicas failed, retrying");
            }
            let stream = Some(target.stream.as_str());
            self.context.failures.record(stream, WORK, &with_causes(&failure), Instant::now());
            false
        })
    }
}
