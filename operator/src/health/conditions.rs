//! Turns the health of shards into the conditions `Ready` and `Degraded` of a shard, a stream or a pool. It does no I/O.

use std::collections::BTreeSet;

use anabranch_crds::Time;
use anabranch_crds::condition::{
    Condition, ConditionStatus, ConditionType, ConditionUpdate, Reason, find, record,
};
use anabranch_domain::health::{BrokenLink, VoterState, Writes};

use super::{HealthReport, ObservedShard, ShardWithFactor};

/// Shards or pods named in a message. More are counted.
const NAMED_MAX: usize = 20;

/// `Ready=False`, if one of `shards` has refused writes for a while. The message names the shards with the worst cause.
pub(crate) fn not_ready(shards: &[&ObservedShard]) -> Option<ConditionUpdate> {
    // A closed shard takes no puts anyway, and a full disk does not keep it from being read.
    let matters = |observed: &&ObservedShard| {
        observed.is_unavailable() || observed.shard.status.is_routable()
    };
    let shards = shards.iter().copied().filter(matters);
    let causes = shards.clone().map(|shard| shard.lasting_writes);
    let worst = causes.filter(|writes| *writes != Writes::Accepted).max()?;
    let affected: Vec<_> = shards
        .filter(|shard| shard.lasting_writes == worst)
        .collect();
    let names = shard_names(&affected);
    let faults = faults(&affected);

    let (reason, text) = match worst {
        Writes::Accepted => return None,
        Writes::StorageLow => (
            Reason::BelowReserve,
            format!(
                "too few replicas of {names} have free disk space: puts to these shards are throttled"
            ),
        ),
        Writes::RolledBack => (
            Reason::DiskLost,
            format!(
                "the volumes of {names} are older than the bucket, so puts to these shards fail: see the condition DataLost of the stream"
            ),
        ),
        Writes::NoLeader => (
            Reason::NoLeader,
            format!(
                "no leader is elected for {names}: puts to these shards fail. Check the network between the shard pods"
            ),
        ),
        Writes::NoMajority => (
            Reason::NoLeader,
            format!(
                "no majority of the replicas is reachable for {names} ({faults}): puts to these shards fail"
            ),
        ),
        Writes::MajorityLost | Writes::Lost => (
            Reason::DiskLost,
            format!(
                "too many volumes are lost for {names} ({faults}): see the condition DataLost of the stream"
            ),
        ),
    };
    Some(ConditionUpdate::does_not_hold(
        ConditionType::Ready,
        reason,
        text,
    ))
}

/// Sets a condition between two reconciles. Its generation stays, because a newer spec is not applied yet.
pub(crate) fn amend(conditions: &mut Vec<Condition>, update: ConditionUpdate, now: Time) {
    let generation = find(conditions, update.kind).and_then(|stored| stored.observed_generation);
    record(conditions, update, generation, now);
}

/// Describes why `shards` do not have all their replicas caught up. `None` if they do.
pub(crate) fn under_replication<'a>(
    shards: impl Iterator<Item = ShardWithFactor<'a>>,
) -> Option<String> {
    let affected: Vec<_> = shards
        .filter(|ShardWithFactor { shard, factor }| shard.is_under_replicated(*factor))
        .collect();
    let counts = affected.iter().map(|ShardWithFactor { shard, factor }| {
        let wanted = shard.health.voters.len().max(*factor as usize);
        format!(
            "{} has {} of {wanted}",
            shard.name(),
            shard.health.caught_up()
        )
    });
    let counts = list(counts);
    let affected: Vec<_> = affected.iter().map(|affected| affected.shard).collect();
    let cause = match faults(&affected) {
        _ if affected.is_empty() => return None,
        faults if faults.is_empty() => "more are added if the pool has enough pods".to_owned(),
        faults => faults,
    };
    Some(format!(
        "too few replicas are reachable and caught up: {counts} ({cause}). Keep the other pods and their volumes until this ends"
    ))
}

/// Describes the broken links of the pods of `shards`. `None` if there is none.
pub(crate) fn broken_links<'a>(
    shards: impl Iterator<Item = &'a ObservedShard>,
    report: &HealthReport,
) -> Option<String> {
    if report.broken_links.is_empty() {
        return None;
    }
    let pods = shards
        .flat_map(|observed| &observed.shard.replicas)
        .collect();
    let links = report.broken_links.iter().filter(|it| it.is_among(&pods));
    BrokenLink::describe_all(links)
}

/// Adds the result of [`broken_links`] to the condition `Degraded`. Another fault keeps its reason.
pub(crate) fn with_links(degraded: ConditionUpdate, links: Option<&str>) -> ConditionUpdate {
    let Some(links) = links else {
        return degraded;
    };
    if degraded.status == ConditionStatus::True {
        let text = format!("{links}; {}", degraded.message);
        ConditionUpdate::holds(degraded.kind, degraded.reason, text)
    } else {
        let text = format!("{links}: check the network between their nodes");
        ConditionUpdate::holds(degraded.kind, Reason::BrokenLink, text)
    }
}

/// The conditions of a `Shard` object. `Degraded` is left out while a voter has a fault that has not lasted yet.
pub(super) fn of_shard(shard: &ObservedShard, factor: u32) -> Vec<ConditionUpdate> {
    let ready = not_ready(&[shard]).unwrap_or_else(|| {
        let text = "a majority of the replicas is reachable";
        ConditionUpdate::holds(ConditionType::Ready, Reason::AsExpected, text)
    });
    let kind = ConditionType::Degraded;
    let degraded = match under_replication([shard.with_factor(factor)].into_iter()) {
        Some(text) => ConditionUpdate::holds(kind, Reason::ReplicasMissing, text),
        None if !shard.health.is_fully_replicated() => return vec![ready],
        None => {
            ConditionUpdate::does_not_hold(kind, Reason::NotDetected, "every replica is caught up")
        }
    };
    vec![ready, degraded]
}

fn shard_names(shards: &[&ObservedShard]) -> String {
    list(shards.iter().map(|shard| shard.name()))
}

/// Lists each faulty voter of `shards` once.
fn faults(shards: &[&ObservedShard]) -> String {
    let voters = shards.iter().flat_map(|shard| &shard.health.voters);
    let faulty = voters.filter(|voter| voter.state != VoterState::CaughtUp);
    list(faulty.map(ToString::to_string))
}

/// Joins `names` into a sorted list without repetitions. Above [`NAMED_MAX`], the rest is only counted.
pub(crate) fn list(names: impl Iterator<Item = String>) -> String {
    let all: BTreeSet<String> = names.collect();
    let more = all.len().saturating_sub(NAMED_MAX);
    let mut shown: Vec<_> = all.into_iter().take(NAMED_MAX).collect();
    if more > 0 {
        shown.push(format!("{more} more"));
    }
    shown.join(", ")
}
