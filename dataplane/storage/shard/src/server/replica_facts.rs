//! Reports the state of this pod's replicas and their Raft groups, as `Facts` messages.

use std::collections::BTreeSet;

use anabranch_shard_api::proto::facts_response::Outcome;
use anabranch_shard_api::proto::refused::Reason;
use anabranch_shard_api::{ReadError, ShardSummary, messages, proto as pb, refused};

use crate::{ShardHandle, ShardRegistry};

/// The facts that are in memory: all but `has_records`.
pub(super) fn facts_of(shard: &ShardHandle, summary: &ShardSummary) -> pb::Facts {
    let roles = shard.group().leadership().roles();
    pb::Facts {
        leader: roles.leader.map(|pod| pod.to_string()).unwrap_or_default(),
        voters: roles.voters.iter().map(messages::replica_to).collect(),
        has_lost_entries: shard.has_lost_entries(),
        ..messages::facts_to(summary)
    }
}

/// Loads the log and returns all facts. See `FactsRequest` for `needs_leader`.
pub(super) async fn facts_from_disk(shard: &ShardHandle, needs_leader: bool) -> Outcome {
    let summary = match shard.summary().await {
        Ok(summary) => summary,
        Err(gone @ ReadError::Gone) => return Outcome::Refused(refused(Reason::NoReplica, gone)),
        Err(failed) => return Outcome::Refused(refused(Reason::Failed, failed)),
    };

    if needs_leader && let Err(failed) = shard.group().replace_missing_first_member().await {
        return Outcome::Refused(refused(Reason::Failed, failed));
    }
    let has_records = shard.has_records().await;
    Outcome::Facts(pb::Facts {
        // If damage makes the check fail, report no records: deleting the log may be the only way to free its disk space.
        has_records: has_records
            .unwrap_or_else(|error| !matches!(error, ReadError::Log(error) if error.is_damage())),
        ..facts_of(shard, &summary)
    })
}

/// Neither reads the disk nor starts a group. A pod loads every log after its start, and keeps its state in memory.
pub(super) fn facts_in_memory(registry: &ShardRegistry, shard: &pb::Shard) -> pb::FactsResponse {
    let handle = messages::uid_from(&shard.uid)
        .ok()
        .and_then(|uid| registry.get(uid));
    let facts = handle.as_ref().and_then(|handle| {
        if handle.journal().broken_invariant().is_some() {
            return Some(Outcome::Refused(refused(
                Reason::Failed,
                "an invariant was broken",
            )));
        }
        let summary = handle.journal().with_shard(ShardSummary::of)?;
        Some(Outcome::Facts(facts_of(handle, &summary)))
    });
    let reason = if handle.is_some_and(|it| it.has_load_failed()) {
        Reason::Failed
    } else {
        Reason::RetryLater
    };
    let not_loaded = || Outcome::Refused(refused(reason, "the log is not loaded"));
    pb::FactsResponse {
        outcome: Some(facts.unwrap_or_else(not_loaded)),
    }
}

/// The voters of `replicas` that do not answer this pod. A group that never ran monitors no pod by itself.
pub(super) fn silent_peers(
    registry: &ShardRegistry,
    replicas: &[pb::FactsResponse],
) -> Vec<String> {
    let Some(peers) = registry.peers() else {
        return Vec::new();
    };
    let voters = replicas.iter().flat_map(|replica| match &replica.outcome {
        Some(Outcome::Facts(facts)) => facts.voters.as_slice(),
        _ => &[],
    });
    let mut pods: BTreeSet<&str> = voters.map(|voter| voter.pod.as_str()).collect();
    pods.retain(|pod| pod.parse().is_ok_and(|pod| !peers.is_answering(&pod)));
    pods.into_iter().map(str::to_owned).collect()
}
