//! Lists the logs that no `DataStream` uses in the status of their pool, and deletes those that its annotation names.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use anabranch_catalog_kube::ShardOrigin;
use anabranch_crds::shard_pool::OrphanedLogs;
use anabranch_crds::{ShardPool, Time, labels};
use anabranch_domain::{PodName, ShardUid, StreamName};
use anabranch_shard_api::StoredLog;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::incarnations::{Incarnation, incarnations};
use super::observe::Volumes;
use super::reconcile::RecoveryController;

const LISTED_MAX: usize = 100;

/// The logs that are not `in_use`, by stream. Pure.
pub(super) fn orphans<'a>(
    volumes: &'a Volumes,
    in_use: &HashSet<ShardUid>,
    origins: &BTreeMap<String, Vec<ShardOrigin>>,
) -> Vec<(&'a StreamName, Incarnation<'a>)> {
    let mut by_name = BTreeMap::<&StreamName, Vec<&StoredLog>>::new();
    for log in volumes.logs().filter(|log| !in_use.contains(&log.uid)) {
        by_name.entry(&log.stream).or_default().push(log);
    }
    let mut all = Vec::new();
    for (name, logs) in by_name {
        let origins = origins.get(name.as_str()).map_or(&[][..], Vec::as_slice);
        all.extend(incarnations(logs, origins).into_iter().map(|it| (name, it)));
    }
    all
}

/// Keeps the `previous` entries of pods that do not answer. A full list prefers the names of existing `streams`, whose conditions
/// ask for a deletion. Pure.
pub(super) fn listing(
    orphans: &[(&StreamName, Incarnation<'_>)],
    previous: &[OrphanedLogs],
    silent: &BTreeSet<PodName>,
    streams: &BTreeSet<String>,
) -> Vec<OrphanedLogs> {
    let is_silent = |pod: &String| silent.iter().any(|it| it.as_str() == pod);
    let kept = previous.iter().filter(|it| it.pods.iter().any(is_silent));
    let mut all: Vec<_> = kept.cloned().collect();
    for (name, found) in orphans {
        let id = found.uid.to_string();
        let shards: BTreeSet<_> = found.logs.iter().map(|log| log.uid).collect();
        let pods: BTreeSet<_> = found.logs.iter().map(|log| &log.holder.pod).collect();
        if all.iter().all(|it| it.id != id) {
            all.push(OrphanedLogs {
                id,
                stream_name: name.to_string(),
                shards: u32::try_from(shards.len()).unwrap_or(u32::MAX),
                pods: pods.into_iter().map(ToString::to_string).collect(),
                checksums: checksums(found),
                last_write: last_write(found),
            });
        }
    }
    all.sort_by(|one, other| (&one.stream_name, &one.id).cmp(&(&other.stream_name, &other.id)));
    if all.len() > LISTED_MAX {
        all.sort_by_key(|it| !streams.contains(&it.stream_name));
        all.truncate(LISTED_MAX);
    }
    all
}

/// By pod, so that they can be compared while some pods do not answer. Shard UIDs are random.
fn checksums(found: &Incarnation<'_>) -> BTreeMap<String, String> {
    let mut sums = BTreeMap::<String, u128>::new();
    for log in &found.logs {
        let sum = sums.entry(log.holder.pod.to_string()).or_default();
        *sum = sum.wrapping_add(log.uid.to_bits());
    }
    sums.into_iter()
        .map(|(pod, sum)| (pod, format!("{sum:032x}")))
        .collect()
}

fn last_write(found: &Incarnation<'_>) -> Option<Time> {
    Time::from_millis(found.last_write()?.as_millis()).ok()
}

/// Whether the status shows all logs and writes of `found`. The annotation can be older than they are: it waits for silent pods, and
/// backups have it. The stream can have lost its `DataStream` meanwhile, so that all its logs are orphaned now. Pure.
pub(super) fn is_shown(found: &Incarnation<'_>, listed: &[OrphanedLogs]) -> bool {
    let entry = listed.iter().find(|it| it.id == found.uid.to_string());
    entry.is_some_and(|entry| {
        let is_listed = |(pod, sum)| entry.checksums.get(&pod) == Some(&sum);
        last_write(found) <= entry.last_write && checksums(found).into_iter().all(is_listed)
    })
}

impl RecoveryController {
    /// `silent` are the pods with a volume whose logs `orphans` lacks.
    pub(super) async fn list_orphans(
        &self,
        pool: &ShardPool,
        orphans: &[(&StreamName, Incarnation<'_>)],
        silent: &BTreeSet<PodName>,
    ) -> anyhow::Result<()> {
        let previous = pool
            .status
            .as_ref()
            .and_then(|it| it.orphaned_logs.as_ref());
        if previous.is_none() && !silent.is_empty() {
            return Ok(());
        }
        let streams = self.catalog.data_streams().into_iter();
        let streams = streams.filter_map(|it| it.spec.stream_name.or(it.metadata.name));
        let listed = previous.map_or(&[][..], Vec::as_slice);
        let current = listing(orphans, listed, silent, &streams.collect());
        if previous != Some(&current) {
            let patch = Patch::Merge(json!({ "status": { "orphanedLogs": current } }));
            let pools = self.api::<ShardPool>();
            let params = PatchParams::default();
            pools
                .patch_status(&pool.name_any(), &params, &patch)
                .await?;
        }
        Ok(())
    }

    /// The annotation stays until the pods of all listed logs have answered.
    pub(super) async fn delete_orphans(
        &self,
        pool: &ShardPool,
        id: &str,
        orphans: &[(&StreamName, Incarnation<'_>)],
        silent: &BTreeSet<PodName>,
    ) -> anyhow::Result<()> {
        let status = pool.status.as_ref();
        let listed = status.and_then(|it| it.orphaned_logs.as_deref());
        let listed = listed.unwrap_or_default();
        let named = orphans.iter().find(|(_, it)| it.uid.to_string() == id);
        if named.is_some_and(|(_, found)| !is_shown(found, listed)) {
            let text = format!(
                "nothing deleted: the logs of {id} are not those that status.orphanedLogs showed. Read it again, and repeat the command"
            );
            self.report(pool, "LogsNotFound", text);
            return Ok(self.remove_annotation(pool, labels::DELETE_LOGS).await?);
        }
        if let Some((stream, found)) = named {
            for log in &found.logs {
                self.remote.delete_log(log).await?;
            }
            self.catalog.delete_retained_shards(found.uid).await?;
            let text = format!(
                "deleted {} orphaned logs of stream {stream}",
                found.logs.len()
            );
            self.report(pool, "LogsDeleted", text);
        }
        let pods: Vec<_> = listed
            .iter()
            .filter(|it| it.id == id)
            .flat_map(|it| &it.pods)
            .collect();
        if named.is_none() && pods.is_empty() {
            let text = format!("nothing deleted: {id} is no id of status.orphanedLogs");
            self.report(pool, "LogsNotFound", text);
        }
        if !silent
            .iter()
            .any(|pod| pods.iter().any(|it| *it == pod.as_str()))
        {
            self.remove_annotation(pool, labels::DELETE_LOGS).await?;
        }
        Ok(())
    }
}
