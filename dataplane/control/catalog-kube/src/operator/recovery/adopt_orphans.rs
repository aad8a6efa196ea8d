//! A new `DataStream` adopts the records of a deleted stream with the same name (`deletionPolicy: Retain`).
//!
//! The `Shard` objects, which have no owner, and the logs on the disks of the pods survive the deletion of a
//! `DataStream`. A new object gets the stream UID of the deleted one, if the operator finds all logs on the pods.
//! **Invariant:** a stream never adopts a shard whose log was not found.

use std::collections::BTreeSet;

use anabranch_catalog::CatalogError;
use anabranch_crds::data_stream::{DataStreamStatus, StreamPhase};
use anabranch_crds::{DataStream, Shard as ShardObject, Time};
use anabranch_domain::catalog::{
    Account, Reshard, ReshardKind, ReshardStatus, RunningOperation, Shard, Snapshot, Stream,
    StreamStatus,
};
use anabranch_domain::quota::Limits;
use anabranch_domain::{ShardUid, StreamName, Timestamp};
use kube::ResourceExt as _;
use serde_json::json;
use tracing::info;

use crate::client::{Planned, ignore_conflict};
use crate::fields::{NUMBER_ANNOTATION, is_created_for, stream_name};
use crate::kind::Kind;
use crate::operator::common_writes::add_finalizer;
use crate::operator::recovery::Recovery;
use crate::operator::recovery::retained_settings::retained_settings;
use crate::operator::reshards::outdated_reshards;
use crate::view::View;
use crate::writes::{Verb, Write};
use crate::{parsed_shard, projection, rendering};

/// A shard of a deleted stream.
#[derive(Debug, Clone, PartialEq)]
pub struct RetainedShard {
    /// Name of the deleted `DataStream` object.
    pub object: String,
    pub stream: StreamName,
    pub shard: Shard,
}

/// The shards of a deleted stream that `object` can adopt. The deleted `DataStream` had the same object name, or
/// another object name and the same stream name.
pub(crate) fn retained_shards_of<'a>(view: &'a View, object: &DataStream) -> Vec<&'a ShardObject> {
    let name = object.name_any();
    let stream = stream_name(object);
    let is_retained = |shard: &&ShardObject| {
        if shard.spec.stream == name {
            return !is_created_for(shard, object);
        }
        stream
            .as_ref()
            .is_some_and(|stream| stream.as_str() == shard.spec.stream_name)
            && !view.objects.streams.contains_key(&shard.spec.stream)
    };
    view.objects.shards.values().filter(is_retained).collect()
}

impl Recovery {
    /// The shards of a deleted stream that the `DataStream` object can adopt.
    pub fn retained_shards(&self, object: &str) -> Result<Vec<RetainedShard>, CatalogError> {
        let view = self.shared.view();
        let Some(object) = view.objects.streams.get(object) else {
            return Ok(Vec::new());
        };
        let retained = retained_shards_of(&view, object).into_iter().map(|shard| {
            let unreadable = |text: String| CatalogError::Unavailable(text);
            Ok(RetainedShard {
                object: shard.spec.stream.clone(),
                stream: shard.spec.stream_name.parse().map_err(|_| {
                    unreadable(format!("Shard {}: invalid streamName", shard.name_any()))
                })?,
                shard: parsed_shard::stored_shard(shard)
                    .map_err(|invalid| unreadable(invalid.to_string()))?,
            })
        });
        retained.collect()
    }

    /// Gives the `DataStream` object the stream UID, the shards and the counters of the deleted stream. `seen` contains
    /// the shards whose logs were found on the pods. The adoption fails if it differs from the current shards.
    /// `created` is the creation time of the stream, if the volumes know it.
    pub async fn adopt(
        &self,
        name: &str,
        seen: &BTreeSet<ShardUid>,
        created: Option<Timestamp>,
    ) -> Result<(), CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let planned = {
            let view = self.shared.view();
            let Some(object) = view.objects.streams.get(name) else {
                return Ok(());
            };
            let account = Account::clone(&self.shared.newest.load().account);
            let writes = adoption(&view, object, seen, created, &account)
                .map_err(CatalogError::Unavailable)?;
            Planned::on(&view.objects, writes)
        };
        ignore_conflict(self.shared.execute(planned).await)?;
        info!(
            object = name,
            shards = seen.len(),
            "adopted the records on the volumes"
        );
        Ok(())
    }
}

/// The writes of an adoption, or the reason why it is not possible.
fn adoption(
    view: &View,
    object: &DataStream,
    seen: &BTreeSet<ShardUid>,
    created: Option<Timestamp>,
    account: &Account,
) -> Result<Vec<Write>, String> {
    let name = object.name_any();
    let members: Vec<_> = view.objects.shards_of(&name).collect();
    let read = members
        .iter()
        .map(|object| parsed_shard::shard(object))
        .collect::<Result<Vec<_>, _>>()
        .map_err(|unreadable| unreadable.to_string())?;
    if read.iter().map(|shard| shard.uid).collect::<BTreeSet<_>>() != *seen {
        return Err("the shards changed during the check".to_owned());
    }
    let uids: BTreeSet<_> = members.iter().map(|it| &it.spec.stream_uid).collect();
    let [uid] = Vec::from_iter(uids)[..] else {
        return Err("the shards belong to different streams".to_owned());
    };
    let created = created
        .or(read.iter().map(|shard| shard.created).min())
        .unwrap_or(Timestamp::EPOCH);
    let mut known = object.clone();
    known.status = Some(DataStreamStatus {
        stream_uid: Some(uid.clone()),
        stream_creation_timestamp: Time::from_millis(created.as_millis()).ok(),
        phase: StreamPhase::Active,
        ..object.status.clone().unwrap_or_default()
    });
    let mut stream = projection::stream_of(&view.objects, &known).map_err(|it| it.to_string())?;
    let running_operations = view.objects.shards.lineage(&name).running();
    stream.status = if running_operations.is_empty() {
        StreamStatus::Active
    } else {
        StreamStatus::Updating
    };
    let key = stream.name.clone();
    let checked = Snapshot::new(account.clone(), Limits::unlimited())
        .with_stream(stream)
        .map_err(|gap| format!("the shards do not cover all hash keys: {gap}"))?;
    let stream = &checked.streams[&key];

    let mut writes: Vec<_> = add_finalizer(object).into_iter().collect();
    writes.extend(outdated_reshards(view, object));
    if !running_operations.is_empty() {
        writes.extend(resumed_reshard(stream, &name, running_operations));
    }
    let mut status = rendering::stream_status(stream, account);
    if !view.is_initialized(&name) {
        // The adopted shards stay, unless `spec.shards` is known to have changed since the deletion.
        let applied = retained_settings(view, &name).applied_shards;
        status["appliedShards"] = json!(applied.or(object.spec.shards));
    }
    writes.push(Write {
        kind: Kind::Stream,
        name: name.clone(),
        stream: name,
        verb: Verb::PatchStatus(json!({ "status": status })),
    });
    Ok(writes)
}

/// A new `Reshard` for the splits and merges that were running when the stream was deleted. The original `Reshard` was
/// deleted with the stream.
fn resumed_reshard(
    stream: &Stream,
    object: &str,
    running_operations: Vec<RunningOperation>,
) -> [Write; 2] {
    let first = &running_operations[0];
    let children = first.children.iter().filter_map(|id| stream.shards.get(id));
    let cuts: Vec<_> = children.skip(1).map(|it| it.range.start()).collect();
    let kind = match (&first.parents[..], &cuts[..]) {
        ([left, right], _) => ReshardKind::Merge {
            shard: *left,
            adjacent: *right,
        },
        ([shard], [cut]) => ReshardKind::Split {
            shard: *shard,
            new_starting_hash_key: *cut,
        },
        _ => ReshardKind::Boundaries {
            added: cuts,
            removed: Vec::new(),
        },
    };
    let reshard = Reshard {
        id: stream.next_reshard,
        kind,
        reason: "Adopted: it was in progress when the stream was deleted".to_owned(),
        created: stream.created,
        status: ReshardStatus::Running,
        shard_count_before: stream.open_shard_count(),
        running: running_operations,
        operations_done: 0,
    };
    let number = reshard.id.number();
    let write = |verb| Write {
        kind: Kind::Reshard,
        name: format!("{object}-{number}"),
        stream: object.to_owned(),
        verb,
    };
    [
        write(Verb::Create(json!({
            "metadata": { "annotations": { NUMBER_ANNOTATION: number.to_string() } },
            "spec": rendering::reshard_spec(&reshard, object),
        }))),
        write(Verb::PatchStatus(
            json!({ "status": rendering::reshard_status(&reshard) }),
        )),
    ]
}

#[cfg(test)]
#[path = "adopt_orphans_test.rs"]
mod tests;
