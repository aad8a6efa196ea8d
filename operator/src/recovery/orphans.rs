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

use super::controller::RecoveryController;
use super::incarnations::{Incarnation, incarnations};
use super::volumes::Volumes;

/// The number of entries in `status.orphanedLogs`.
const LISTED_MAX: usize = 100;

/// The logs of one stream that no `DataStream` uses.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Orphan<'a> {
    pub(super) stream: &'a StreamName,
    pub(super) incarnation: Incarnation<'a>,
}

/// The logs that are not `in_use`, by stream. It does no I/O.
pub(super) fn orphans<'a>(
    volumes: &'a Volumes,
    in_use: &HashSet<ShardUid>,
    origins: &BTreeMap<String, Vec<ShardOrigin>>,
) -> Vec<Orphan<'a>> {
    let mut by_name = BTreeMap::<&StreamName, Vec<&StoredLog>>::new();
    for log in volumes.logs().filter(|log| !in_use.contains(&log.uid)) {
        by_name.entry(&log.stream).or_default().push(log);
    }
    let mut all = Vec::new();
    for (name, logs) in by_name {
        let origins = origins.get(name.as_str()).map_or(&[][..], Vec::as_slice);
        all.extend(
            incarnations(logs, origins)
                .into_iter()
                .map(|incarnation| Orphan {
                    stream: name,
                    incarnation,
                }),
        );
    }
    all
}

/// Builds `status.orphanedLogs`. It keeps the `previous` entries of pods that do not answer. If the list is full, it
/// prefers the names of existing `streams`, because their conditions ask for a deletion. It does no I/O.
pub(super) fn listing(
    orphans: &[Orphan<'_>],
    previous: &[OrphanedLogs],
    silent: &BTreeSet<PodName>,
    streams: &BTreeSet<String>,
) -> Vec<OrphanedLogs> {
    let is_silent = |pod: &String| silent.iter().any(|silent_pod| silent_pod.as_str() == pod);
    let kept = previous
        .iter()
        .filter(|entry| entry.pods.iter().any(is_silent));
    let mut all: Vec<_> = kept.cloned().collect();
    for Orphan {
        stream,
        incarnation: found,
    } in orphans
    {
        let id = found.uid.to_string();
        let shards: BTreeSet<_> = found.logs.iter().map(|log| log.uid).collect();
        let pods: BTreeSet<_> = found.logs.iter().map(|log| &log.holder.pod).collect();
        if all.iter().all(|entry| entry.id != id) {
            all.push(OrphanedLogs {
                id,
                stream_name: stream.to_string(),
                shards: u32::try_from(shards.len()).unwrap_or(u32::MAX),
                pods: pods.into_iter().map(ToString::to_string).collect(),
                checksums: checksums(found),
                last_write: last_write(found),
            });
        }
    }

    all.sort_by(|one, other| (&one.stream_name, &one.id).cmp(&(&other.stream_name, &other.id)));
    if all.len() > LISTED_MAX {
        all.sort_by_key(|entry| !streams.contains(&entry.stream_name));
        all.truncate(LISTED_MAX);
    }
    all
}

/// The sum of the shard UIDs on each pod. The UIDs are random, so a sum identifies a set of logs. The sums are by pod,
/// so that they can be compared while some pods do not answer.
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

/// Whether the status shows all logs and writes of `found`. The annotation that asks for a deletion can be older than
/// they are, because it waits for unreachable pods and is part of backups. The stream can have lost its `DataStream`
/// meanwhile, so that all its logs are orphaned now. It does no I/O.
pub(super) fn is_shown(found: &Incarnation<'_>, listed: &[OrphanedLogs]) -> bool {
    let entry = listed
        .iter()
        .find(|entry| entry.id == found.uid.to_string());
    entry.is_some_and(|entry| {
        let is_listed = |(pod, sum)| entry.checksums.get(&pod) == Some(&sum);
        last_write(found) <= entry.last_write && checksums(found).into_iter().all(is_listed)
    })
}

impl RecoveryController {
    /// Writes `status.orphanedLogs` of `pool`. `silent` are the pods whose volumes could not be read for `orphans`.
    pub(super) async fn list_orphans(
        &self,
        pool: &ShardPool,
        orphans: &[Orphan<'_>],
        silent: &BTreeSet<PodName>,
    ) -> anyhow::Result<()> {
        let previous = pool
            .status
            .as_ref()
            .and_then(|status| status.orphaned_logs.as_ref());
        if previous.is_none() && !silent.is_empty() {
            return Ok(());
        }

        let streams = self
            .context
            .catalog
            .data_streams()
            .into_iter()
            .filter_map(|object| object.spec.stream_name.or(object.metadata.name));
        let listed = previous.map_or(&[][..], Vec::as_slice);
        let current = listing(orphans, listed, silent, &streams.collect());
        if previous != Some(&current) {
            let patch = Patch::Merge(json!({ "status": { "orphanedLogs": current } }));
            let pools = self.context.api::<ShardPool>();
            let params = PatchParams::default();
            pools
                .patch_status(&pool.name_any(), &params, &patch)
                .await?;
        }
        Ok(())
    }

    /// Deletes the orphaned logs with the ID `id`. The annotation that asks for it stays until the pods of all listed
    /// logs have answered.
    pub(super) async fn delete_orphans(
        &self,
        pool: &ShardPool,
        id: &str,
        orphans: &[Orphan<'_>],
        silent: &BTreeSet<PodName>,
    ) -> anyhow::Result<()> {
        let listed = pool
            .status
            .as_ref()
            .and_then(|status| status.orphaned_logs.as_deref())
            .unwrap_or_default();
        let named = orphans
            .iter()
            .find(|orphan| orphan.incarnation.uid.to_string() == id);
        if named.is_some_and(|orphan| !is_shown(&orphan.incarnation, listed)) {
            let text = format!(
                "nothing deleted: the logs of {id} are not those that status.orphanedLogs showed. Read it again, and repeat the command"
            );
            self.report(pool, "LogsNotFound", text);
            return Ok(self.remove_annotation(pool, labels::DELETE_LOGS).await?);
        }

        if let Some(Orphan {
            stream,
            incarnation: found,
        }) = named
        {
            for log in &found.logs {
                self.volumes.delete_log(log).await?;
            }
            self.context
                .catalog
                .recovery()
                .delete_retained_shards(found.uid)
                .await?;
            let text = format!(
                "deleted {} orphaned logs of stream {stream}",
                found.logs.len()
            );
            self.report(pool, "LogsDeleted", text);
        }

        let pods: Vec<_> = listed
            .iter()
            .filter(|entry| entry.id == id)
            .flat_map(|entry| &entry.pods)
            .collect();
        if named.is_none() && pods.is_empty() {
            let text = format!("nothing deleted: {id} is no id of status.orphanedLogs");
            self.report(pool, "LogsNotFound", text);
        }
        if !silent
            .iter()
            .any(|pod| pods.iter().any(|listed| *listed == pod.as_str()))
        {
            self.remove_annotation(pool, labels::DELETE_LOGS).await?;
        }
        Ok(())
    }
}
