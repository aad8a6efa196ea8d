//! Finds the shards that have permanently lost their Raft quorum, and the next step of their forced recovery. It does no I/O.
//!
//! A shard that has lost all replicas first gets an empty log without a quorum. From then on it is recovered like the others.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::num::NonZeroU32;

use anabranch_crds::Time;
use anabranch_domain::catalog::{ReshardKind, Shard, ShardStatus, Stream};
use anabranch_domain::health::has_logs;
use anabranch_domain::quota::CHANGED_BOUNDARIES_MAX;
use anabranch_domain::{HashKey, PodName, ReplicaId, ShardPhase, ShardUid};
use anabranch_shard_api::{Closing, StoredLog};

use super::volumes::Volumes;

/// The trigger of the reshards that replace recovered shards.
pub const TRIGGER: &str = "ForcedRecovery";
/// A message names this many shards, and counts the others.
const NAMED_MAX: usize = 4;
const TWO: NonZeroU32 = NonZeroU32::new(2).expect("not zero");

/// A shard that can never elect a leader again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LostMajority<'a> {
    pub(super) shard: &'a Shard,
    /// The remaining voter with the longest log.
    pub(super) survivor: &'a StoredLog,
}

/// A shard whose survivor is made the leader without a majority.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ForcedShard<'a> {
    pub(super) lost: LostMajority<'a>,
    /// `Some` if the same write closes the log.
    pub(super) closing: Option<Closing>,
}

/// A shard of which no volume has a log, and the log that it gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NewLog<'a> {
    /// An ordinary log.
    Empty(&'a Shard),
    /// The shard may have had records, and consumers may have positions in them. It gets a log without a majority, so it is
    /// closed and replaced like any other lost shard, and no record gets the ordinal of a lost one.
    Lost { shard: &'a Shard, holder: ReplicaId },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step<'a> {
    Force(Vec<ForcedShard<'a>>),
    /// Create the logs of lost shards, or of children. Their reshard does not, because their parent cannot prove that it was
    /// never closed.
    CreateLogs(Vec<NewLog<'a>>),
    /// Start a reshard that adds and removes these boundaries.
    Reshard {
        added: Vec<HashKey>,
        removed: Vec<HashKey>,
    },
    /// A reshard is running.
    Wait,
    /// These pods do not answer, so nobody knows whether their volumes are lost.
    WaitForPods(BTreeSet<&'a PodName>),
    Done,
}

/// The shards of `stream` that have lost their majority. A voter is lost only if its pod answers without its log.
/// Nothing is decided while the pod of a voter does not answer, because it may have records that the others lack.
pub(super) fn lost_majorities<'a>(
    stream: &'a Stream,
    volumes: &'a Volumes,
) -> Vec<LostMajority<'a>> {
    let mut replicas = BTreeMap::<ShardUid, Vec<&StoredLog>>::new();
    for log in volumes.logs_of(&stream.name) {
        replicas.entry(log.uid).or_default().push(log);
    }

    let lost = stream.shards.values().filter_map(|shard| {
        let logs = replicas
            .get(&shard.uid)
            .filter(|_| shard.archive.is_none())?;
        let voting = logs.iter().filter(|log| log.voters.contains(&log.holder));
        let survivor = *voting.max_by_key(|log| log.last_entry)?;
        let answers = |voter: &ReplicaId| volumes.by_pod.contains_key(&voter.pod);
        let left = logs
            .iter()
            .filter(|log| survivor.voters.contains(&log.holder));
        // The reshard creates such a log again by itself.
        let is_unused = shard.status == ShardStatus::Creating
            && survivor.summary.phase == ShardPhase::AwaitingActivation;
        let is_lost =
            left.count() * 2 <= survivor.voters.len() && survivor.voters.iter().all(answers);
        (is_lost && !is_unused).then_some(LostMajority { shard, survivor })
    });
    lost.collect()
}

/// The logs for the shards of `stream` whose pods all answer without a replica.
fn logs_of_lost_shards<'a>(stream: &'a Stream, volumes: &Volumes) -> Vec<NewLog<'a>> {
    // The last voter may have asked a new disk for an empty log, and was lost before it could fill it.
    let is_unfilled = |log: &StoredLog| {
        log.has_joined && log.summary.next_ordinal == 0 && !log.voters.contains(&log.holder)
    };
    let replicas = || {
        volumes
            .logs_of(&stream.name)
            .filter(|log| !is_unfilled(log))
    };
    let found: HashSet<_> = replicas().map(|log| log.uid).collect();
    let closed: HashSet<_> = replicas()
        .filter(|log| log.summary.phase == ShardPhase::Closed)
        .map(|log| log.uid)
        .collect();
    // A log closes only when its children have logs. In a reshard of the recovery, their pods may have answered just before that.
    let is_other_reshard = stream
        .running_reshard()
        .is_some_and(|reshard| reshard.trigger() != Some(TRIGGER));
    let had_log = |shard: &Shard| {
        let mut parents = shard.parents().filter_map(|id| stream.shards.get(&id));
        has_logs(shard) || (is_other_reshard && parents.any(|it| closed.contains(&it.uid)))
    };

    let shards = stream.shards.values().map(|shard| &**shard);
    shards
        .filter(|shard| had_log(shard) && shard.archive.is_none())
        .filter(|shard| !found.contains(&shard.uid) && !volumes.deleted.contains(&shard.uid))
        .filter_map(|shard| {
            let holder = holder_of(shard, volumes)?;
            Some(NewLog::Lost { shard, holder })
        })
        .collect()
}

/// The next step of a forced recovery. An open shard is split first, so that its log can be closed in the same write
/// that makes its survivor the leader. Its children are then merged again.
///
/// The shards of `stream` must not have changed while `volumes` were read, or a new or moved log would count as lost.
pub(super) fn next_step<'a>(stream: &'a Stream, volumes: &'a Volumes) -> Step<'a> {
    let logs = logs_of_lost_shards(stream, volumes);
    if !logs.is_empty() {
        return Step::CreateLogs(logs);
    }

    let mut forced = Vec::new();
    let mut open = Vec::new();
    let mut children = Vec::new();
    for lost in lost_majorities(stream, volumes) {
        let missing = children_without_log(stream, lost.shard, volumes);
        match lost.shard.status {
            // No client has a position in the shards of an internal stream.
            _ if stream.name.is_internal() => forced.push(ForcedShard {
                lost,
                closing: None,
            }),
            // Gateways may have issued positions in this shard. It is split like any open shard, once the catalog has
            // opened it.
            ShardStatus::Creating if lost.shard.has_final_creation_time() => {}
            ShardStatus::Creating => forced.push(ForcedShard {
                lost,
                closing: None,
            }),
            // After the parent is closed, a missing log would count as lost.
            ShardStatus::Sealing if !missing.is_empty() => children.extend(missing),
            ShardStatus::Open => open.push(lost.shard),
            ShardStatus::Sealing | ShardStatus::Closed { .. } => {
                let closing = Some(closing(stream, lost.shard));
                forced.push(ForcedShard { lost, closing });
            }
        }
    }

    if !forced.is_empty() {
        return Step::Force(forced);
    }
    // The parents of a merge have the same child.
    children.sort_unstable_by_key(|child| child.id);
    children.dedup();
    let logs: Vec<_> = children
        .into_iter()
        .filter_map(|child| new_log(stream, child, volumes))
        .collect();
    if !logs.is_empty() {
        return Step::CreateLogs(logs);
    }
    if stream.running_reshard().is_some() {
        return Step::Wait;
    }
    if let Some(added) = boundaries_added_by_recovery(stream) {
        // Merge the halves again.
        return Step::Reshard {
            added: Vec::new(),
            removed: added.to_vec(),
        };
    }

    let mut added = Vec::new();
    let mut removed = Vec::new();
    for shard in open.iter().take(CHANGED_BOUNDARIES_MAX) {
        match shard.range.even_split(TWO) {
            Some(halves) => added.push(halves[1].start()),
            // A shard with one hash key can only be merged.
            None => removed.push(shard.range.end().successor().unwrap_or(shard.range.start())),
        }
    }

    let pods = stream.shards.values().flat_map(|shard| &shard.replicas);
    let silent: BTreeSet<_> = pods
        .filter(|pod| !volumes.by_pod.contains_key(*pod))
        .collect();
    if !open.is_empty() {
        Step::Reshard { added, removed }
    } else if silent.is_empty() {
        Step::Done
    } else {
        Step::WaitForPods(silent)
    }
}

/// The children of `parent` that gateways may open, and of which no volume has a log.
fn children_without_log<'a>(
    stream: &'a Stream,
    parent: &Shard,
    volumes: &Volumes,
) -> Vec<&'a Shard> {
    let children = stream
        .shards
        .values()
        .filter(|shard| shard.parents().any(|id| id == parent.id));
    let missing = children.filter(|child| {
        let mut logs = volumes.logs_of(&stream.name);
        child.has_final_creation_time() && !logs.any(|log| log.uid == child.uid)
    });
    missing.map(|child| &**child).collect()
}

/// `None` unless the last reshard, running or complete, is the split of a forced recovery.
fn boundaries_added_by_recovery(stream: &Stream) -> Option<&[HashKey]> {
    let (_, last) = stream.reshards.get_max()?;
    let ReshardKind::Boundaries { added, .. } = &last.kind else {
        return None;
    };
    (last.trigger() == Some(TRIGGER) && !added.is_empty()).then_some(added.as_slice())
}

/// The disk for a log without a majority. `None` if the shard has no pods, or while one does not answer and may have the log.
fn holder_of(shard: &Shard, volumes: &Volumes) -> Option<ReplicaId> {
    let mut disks = Vec::new();
    for pod in &shard.replicas {
        disks.push(ReplicaId {
            node: volumes.by_pod.get(pod)?.node,
            pod: pod.clone(),
        });
    }
    disks.pop()
}

/// `None` if the child must wait for its pods.
fn new_log<'a>(stream: &Stream, child: &'a Shard, volumes: &Volumes) -> Option<NewLog<'a>> {
    let holder = holder_of(child, volumes)?;
    let is_closed = |parent: ShardUid| {
        let mut logs = volumes.logs_of(&stream.name);
        logs.any(|log| log.uid == parent && log.summary.phase == ShardPhase::Closed)
    };
    let mut parents = child.parents().filter_map(|id| stream.shards.get(&id));
    let has_closed_parent = parents.any(|parent| is_closed(parent.uid));
    // The survivor may have missed the close of a parent. But a shard that the recovery splits had no majority to close it.
    let may_have_had_records = has_closed_parent || boundaries_added_by_recovery(stream).is_none();
    Some(if may_have_had_records {
        NewLog::Lost {
            shard: child,
            holder,
        }
    } else {
        NewLog::Empty(child)
    })
}

fn closing(stream: &Stream, parent: &Shard) -> Closing {
    let children: Vec<_> = stream
        .shards
        .values()
        .filter(|shard| shard.parents().any(|id| id == parent.id))
        .collect();
    Closing {
        epoch: children.first().map_or(stream.epoch, |child| child.epoch),
        children: children.iter().map(|child| child.id).collect(),
    }
}

/// Describes what a forced recovery keeps. A closed log lacks no record, so the other logs come first, starting with
/// the one that ends earliest.
pub(super) fn describe(lost: &[LostMajority<'_>]) -> String {
    // Gateways may have put records into the children of a shard that the catalog is still closing.
    let is_complete = |lost: &LostMajority<'_>| {
        lost.survivor.summary.phase == ShardPhase::Closed
            && lost.shard.status != ShardStatus::Sealing
    };
    let end = |lost: &LostMajority<'_>| match lost.survivor.summary.next_ordinal {
        0 => lost.shard.opened_at.unwrap_or(lost.shard.created),
        _ => lost.survivor.summary.last_arrival,
    };

    let mut sorted = lost.to_vec();
    sorted.sort_by_key(|lost| (is_complete(lost), end(lost)));
    let named = sorted.iter().take(NAMED_MAX).map(|lost| {
        let id = lost.shard.id;
        let pod = &lost.survivor.holder.pod;
        let summary = &lost.survivor.summary;
        let count = summary.next_ordinal;
        match Time::from_millis(summary.last_arrival.as_millis()) {
            Ok(time) if count > 0 => {
                format!("{pod} has the first {count} records of {id}, up to {time}")
            }
            _ => format!("{pod} has no record of {id}"),
        }
    });
    let mut parts: Vec<_> = named.collect();
    if lost.len() > NAMED_MAX {
        parts.push(format!("{} more shards", lost.len() - NAMED_MAX));
    }

    let earliest = sorted.first().filter(|first| !is_complete(first)).map(end);
    let warning = match earliest.and_then(|end| Time::from_millis(end.as_millis()).ok()) {
        Some(time) => format!("Records from {time} on may be lost, also acknowledged ones"),
        None => "These logs are closed and complete".to_owned(),
    };
    format!("{}. {warning}", parts.join("; "))
}
