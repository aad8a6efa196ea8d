//! Finds handovers in the logs of the pods, for a gateway whose catalog lacks the children or their pods.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_domain::catalog::{Handover, Shard, ShardStatus, Snapshot, Stream};
use anabranch_domain::{PodName, ShardId, ShardPhase, StreamName};
use anabranch_shard_api::{RemoteVolumes, StoredLog};
use futures_util::future::BoxFuture;
use tracing::debug;

/// Lists the logs on the shard pods.
pub trait PodLogs: Send + Sync + 'static {
    /// One request for each pod. A pod that fails has no logs.
    fn list(&self) -> Vec<BoxFuture<'_, Vec<StoredLog>>>;
}

impl PodLogs for RemoteVolumes {
    fn list(&self) -> Vec<BoxFuture<'_, Vec<StoredLog>>> {
        let requests = self.pods_with_address().into_iter().map(|pod| {
            Box::pin(async move {
                self.stored_logs(&pod)
                    .await
                    .inspect_err(|failure| debug!(%failure, "logs not listed"))
                    .unwrap_or_default()
                    .logs
            }) as BoxFuture<'_, _>
        });
        requests.collect()
    }
}

/// The listed replicas of the shards of one stream name.
type Replicas = BTreeMap<ShardId, Vec<StoredLog>>;

/// The replicas that pods have listed. They include those of deleted streams with the same name.
#[derive(Default)]
pub(super) struct Listing(BTreeMap<StreamName, Replicas>);

impl Listing {
    pub(super) fn add(&mut self, logs: Vec<StoredLog>) {
        for log in logs {
            let of_stream = self.0.entry(log.stream.clone()).or_default();
            of_stream.entry(log.id).or_default().push(log);
        }
    }

    /// The handovers from shards that `snapshot` routes puts to, although their logs are closed.
    pub(super) fn handovers(&self, snapshot: &Snapshot) -> Vec<Handover> {
        let mut found = Vec::new();
        for (name, replicas) in &self.0 {
            let Some(stream) = snapshot.streams.get(name) else {
                continue;
            };
            let open = stream.open_shards.ids().iter();
            let handovers = open.filter_map(|id| handover_from(stream, *id, replicas));
            found.extend(handovers);
        }
        // The parents of a merge are neighbours.
        found.dedup();
        found
    }

    /// Whether most replicas of each open shard of `stream` are listed, and none of them is closed.
    pub(super) fn confirms_open_shards(&self, stream: &Stream) -> bool {
        let mut open = stream.shards.values().filter(|it| it.status.is_routable());
        open.all(|shard| {
            let listed = self
                .0
                .get(&stream.name)
                .and_then(|replicas| replicas.get(&shard.id));
            let mut logs = listed
                .into_iter()
                .flatten()
                .filter(|log| log.uid == shard.uid);
            let is_majority = logs.clone().count() * 2 > shard.replicas.len();
            is_majority && logs.all(|log| log.summary.phase != ShardPhase::Closed)
        })
    }
}

/// The handover that has closed the shard `id`. `None` if the listed replicas do not show all of it.
fn handover_from(stream: &Stream, id: ShardId, replicas: &Replicas) -> Option<Handover> {
    let parent = stream.shards.get(&id)?;
    let closed = replicas
        .get(&id)?
        .iter()
        .find(|log| log.uid == parent.uid && log.summary.phase == ShardPhase::Closed)?;
    let child_logs: Vec<_> = closed
        .summary
        .children
        .iter()
        .map(|child| log_of_child(stream, parent, replicas.get(child)?))
        .collect::<Option<_>>()?;

    // The parents are the open shards that have the hash keys of the children.
    let mut parent_ids = vec![
        stream
            .open_shards
            .shard_of(child_logs.first()?.range.start())?,
        stream
            .open_shards
            .shard_of(child_logs.last()?.range.end())?,
    ];
    parent_ids.dedup();
    let ranges: Vec<_> = child_logs.iter().map(|log| (log.range, log.id)).collect();
    let replaced = stream
        .open_shards
        .with_replaced_shards(&parent_ids, &ranges);
    if replaced.is_err() || !parent_ids.contains(&id) {
        return None;
    }
    let child = |log: &StoredLog| Shard {
        id: log.id,
        uid: log.uid,
        created: log.created,
        opened_at: None,
        range: log.range,
        parent: parent_ids.first().copied(),
        adjacent_parent: parent_ids.get(1).copied(),
        status: ShardStatus::Creating,
        epoch: closed.summary.epoch,
        replicas: pods_of(log),
        archive: None,
    };
    let children: Vec<_> = child_logs.into_iter().map(child).map(Arc::new).collect();
    if !children.iter().all(|it| it.has_final_creation_time()) {
        return None;
    }
    let parents = parent_ids.iter().map(|id| stream.shards.get(id).cloned());
    Some(Handover {
        stream: stream.name.clone(),
        stream_uid: stream.uid,
        epoch: closed.summary.epoch,
        parents: parents.collect::<Option<_>>()?,
        children,
    })
}

/// The newest of the `replicas` with the ID of a child. `None` if they belong to several shards that could be the child.
fn log_of_child<'a>(
    stream: &Stream,
    parent: &Shard,
    replicas: &'a [StoredLog],
) -> Option<&'a StoredLog> {
    let possible = replicas.iter().filter(|log| {
        let mut entry = log.entry.iter();
        log.created > parent.created
            && entry.all(|entry| entry.stream_uid == stream.uid && entry.created == log.created)
    });
    let newest = possible.clone().max_by_key(|log| log.last_entry)?;
    let mut uids = possible.map(|log| log.uid);
    uids.all(|uid| uid == newest.uid).then_some(newest)
}

fn pods_of(log: &StoredLog) -> Vec<PodName> {
    if log.voters.is_empty() {
        return vec![log.holder.pod.clone()];
    }
    log.voters.iter().map(|it| it.pod.clone()).collect()
}
