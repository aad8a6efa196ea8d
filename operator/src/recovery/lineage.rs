//! Rebuilds the shards of a stream from its logs and from the `Shard` objects that are left. It does no I/O.
//!
//! The logs decide which shards exist and which are closed. Objects and catalog entries add the exact times. Without
//! them, a time is an estimate. **Invariant:** an estimate gets into the sequence numbers of records only if the user has
//! accepted that.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, ShardStatus};
use anabranch_domain::retention::CLOCK_SKEW_MAX;
use anabranch_domain::{
    HashKeyRange, PodName, SequenceNumber, ShardId, ShardPhase, ShardUid, Timestamp,
};
use anabranch_shard_api::{CatalogEntry, EntryId, StoredLog};

#[derive(Debug, Clone, Copy)]
pub(super) struct Sources<'a> {
    /// The shards of the `Shard` objects. Each is `Closed` or `Creating`, as its status says.
    pub(super) objects: &'a [Shard],
    /// All replicas that were found, without those of deleted shards.
    pub(super) logs: &'a [&'a StoredLog],
    pub(super) deleted: &'a HashSet<ShardUid>,
    /// Shards that were closed before this time have expired.
    pub(super) horizon: Timestamp,
    /// Whether a shard without an object may come back from less than a majority of its replicas.
    pub(super) accepts_minority: bool,
    /// Earlier sequence numbers that the user has supplied. Each contains the creation time of its shard.
    pub(super) numbers: &'a [SequenceNumber],
    /// Whether records may get sequence numbers with an estimated creation time.
    pub(super) accepts_estimates: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Lineage {
    /// By ID.
    pub(super) shards: Vec<Shard>,
    /// Child shards whose creation time, a part of their sequence numbers, no source has recorded.
    pub(super) estimated: Vec<ShardId>,
}

/// Why the logs do not make a complete stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Gap {
    /// Two different logs have this shard ID.
    Ambiguous(ShardId),
    /// Only a minority of the replicas of this shard exists. They may have been offline when their stream was deleted.
    Minority(ShardId),
    MissingChildren(ShardId),
    MissingHashKeys,
    /// Child shards may have records, but their creation time is unknown. The fields are the first such shard and their
    /// number.
    UnknownTime(ShardId, usize),
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ambiguous(id) => write!(f, "two different logs are {id}"),
            Self::Minority(id) => write!(f, "only a minority of the replicas of {id} is left"),
            Self::MissingChildren(id) => write!(f, "children of {id} are missing"),
            Self::MissingHashKeys => f.write_str("the open shards do not cover all hash keys"),
            Self::UnknownTime(id, count) => write!(
                f,
                "the pods did not store the creation time of {count} child shards, from {id} on, which is part of \
                 their sequence numbers"
            ),
        }
    }
}

/// All that is known about one shard.
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
struct Member<'a> {
    shard: Shard,
    has_object: bool,
    /// The replica that has applied most.
    log: Option<&'a StoredLog>,
    has_majority: bool,
    is_child: bool,
    is_opened: bool,
    /// Whether the logs show that the shard never had a record.
    is_empty: bool,
    /// Whether the creation time never changed, or is from a source that was written after the shard opened.
    is_created_final: bool,
    /// Whether the time is from an attempt to open the shard. An interrupted attempt is repeated with another time.
    is_created_likely: bool,
}

type Members<'a> = BTreeMap<ShardId, Member<'a>>;

impl Member<'_> {
    fn is_log_closed(&self) -> bool {
        self.log
            .is_some_and(|log| log.summary.phase == ShardPhase::Closed)
    }

    fn is_closed(&self) -> bool {
        self.shard.status.is_closed()
    }

    /// When the log was closed.
    fn log_end(&self) -> Option<Timestamp> {
        let closed = self.log.filter(|_| self.is_log_closed());
        closed.map(|log| log.summary.last_arrival)
    }
}

/// Derives all shards of a stream, with their parents, status and times.
pub(super) fn rebuild(sources: Sources<'_>) -> Result<Lineage, Gap> {
    let mut members = members(sources)?;
    link_parents(&mut members);
    // An interrupted split leaves empty children that nothing refers to.
    let closed: BTreeSet<_> = members
        .values()
        .filter(|member| member.is_log_closed())
        .map(|member| member.shard.id)
        .collect();
    members.retain(|_, member| {
        member.is_opened
            || member.has_object
            || member.shard.parents().any(|id| closed.contains(&id))
    });

    let estimated = set_creation_times(&mut members, sources.numbers);
    close_parents(&mut members)?;

    let is_leftover = |member: &Member<'_>| {
        !(member.has_object || member.has_majority || sources.accepts_minority)
    };
    members.retain(|_, member| {
        let Some(closed_at) = member.shard.closed_at() else {
            return true;
        };
        // Only the pods let the records of an archived shard expire.
        let is_old = closed_at < sources.horizon && member.shard.archive.is_none();
        let has_expired = is_old || sources.deleted.contains(&member.shard.uid);
        !(is_leftover(member) || (member.log.is_none() && has_expired))
    });
    if let Some(member) = members.values().find(|member| is_leftover(member)) {
        return Err(Gap::Minority(member.shard.id));
    }

    check_coverage(&members)?;

    let estimated: Vec<_> = estimated
        .into_iter()
        .filter(|id| members.contains_key(id))
        .collect();
    let renumbered: Vec<_> = estimated
        .iter()
        .filter(|id| !members[*id].is_empty)
        .collect();
    if let Some(first) = renumbered.first().filter(|_| !sources.accepts_estimates) {
        return Err(Gap::UnknownTime(**first, renumbered.len()));
    }

    let shards = members.into_values().map(
        |Member {
             mut shard,
             is_opened,
             ..
         }| {
            if is_opened {
                shard.opened_at.get_or_insert(second_before(shard.created));
                if !shard.status.is_closed() {
                    shard.status = ShardStatus::Open;
                }
            }
            shard
        },
    );
    Ok(Lineage {
        shards: shards.collect(),
        estimated,
    })
}

/// A child is created in the second after its parents have closed.
fn second_before(created: Timestamp) -> Timestamp {
    created.minus(Duration::from_secs(1))
}

/// The object and the logs with one shard UID.
#[derive(Default)]
struct ShardSources<'a> {
    object: Option<&'a Shard>,
    logs: Vec<&'a StoredLog>,
}

/// Chooses one member for each shard ID. An interrupted reshard can leave several UIDs with the same ID.
fn members(sources: Sources<'_>) -> Result<Members<'_>, Gap> {
    let mut by_uid = BTreeMap::<ShardUid, ShardSources<'_>>::new();
    for object in sources.objects {
        by_uid.entry(object.uid).or_default().object = Some(object);
    }
    for log in sources.logs {
        let ShardSources { object, logs } = by_uid.entry(log.uid).or_default();
        // What is left of the logs of an archived shard is about to be deleted.
        if object.is_none_or(|object| object.archive.is_none()) {
            logs.push(log);
        }
    }

    let mut members = Members::new();
    for new in by_uid
        .values()
        .filter_map(|found| member(found.object, &found.logs))
    {
        // An opened shard wins, then one with an object, then the newer one.
        let rank =
            |member: &Member<'_>| (member.is_opened, member.has_object, member.shard.created);
        match members.get(&new.shard.id) {
            Some(other) if other.is_opened && new.is_opened => {
                return Err(Gap::Ambiguous(new.shard.id));
            }
            Some(other) if rank(other) > rank(&new) => {}
            _ => {
                members.insert(new.shard.id, new);
            }
        }
    }
    Ok(members)
}

/// Combines what the object and the logs of one shard say about it.
fn member<'a>(object: Option<&Shard>, logs: &[&'a StoredLog]) -> Option<Member<'a>> {
    let progress = |log: &&StoredLog| (log.summary.phase.code(), log.summary.next_ordinal);
    let log = logs.iter().copied().max_by_key(progress);
    let entries = logs.iter().filter_map(|log| log.entry.as_ref());
    // Releases differ in what they know of expired parents.
    let entry = entries.max_by_key(|entry| (entry.created, entry.parents.len()));
    let mut shard = match object {
        Some(object) => object.clone(),
        None => shard_of(log?, entry),
    };

    // Replicas are added only to shards that have opened.
    let joined = logs.iter().filter(|log| log.has_joined);
    let closed = shard.status.is_closed().then_some(shard.created);
    let recorded = closed
        .or(entry.map(|entry| entry.created))
        .or(joined.map(|log| log.created).max());
    shard.created = recorded.unwrap_or(shard.created);
    let was_always_final = Shard::is_final_time_of_child(shard.created)
        && logs.iter().all(|log| log.created == shard.created);
    shard.opened_at = shard.opened_at.or(entry.map(|entry| entry.opened_at));

    let with_voters = logs.iter().filter(|log| !log.voters.is_empty());
    let newest = with_voters.max_by_key(|log| log.last_entry);
    let has_majority = match newest {
        Some(newest) => {
            let present = logs
                .iter()
                .filter(|log| newest.voters.contains(&log.holder));
            present.count() * 2 > newest.voters.len()
        }
        // A log of format 1 does not name the pod of an only voter.
        None => logs.iter().any(|log| !log.has_joined),
    };

    let is_held = |pod: &PodName| logs.iter().any(|log| log.holder.pod == *pod);
    if !logs.is_empty() && !shard.replicas.iter().any(is_held) {
        shard.replicas = match newest {
            Some(newest) => newest
                .voters
                .iter()
                .map(|voter| voter.pod.clone())
                .collect(),
            None => logs.iter().map(|log| log.holder.pod.clone()).collect(),
        };
        shard.replicas.sort_by_key(PodName::ordinal);
        shard.replicas.dedup();
        // The first pod leads.
        let first = shard.id.index() as usize % shard.replicas.len();
        shard.replicas.rotate_left(first);
    }

    let is_child = shard.parent.is_some() || logs.iter().any(|log| log.is_child);
    let is_active = log.is_some_and(|log| log.summary.phase != ShardPhase::AwaitingActivation);
    // A damaged log has no last entry.
    let is_empty =
        |log: &&StoredLog| log.summary.next_ordinal == 0 && log.last_entry != EntryId::default();
    Some(Member {
        has_object: object.is_some(),
        is_empty: has_majority && logs.iter().all(is_empty),
        is_created_final: !is_child || recorded.is_some() || was_always_final,
        is_created_likely: shard.opened_at.is_some()
            || logs.iter().any(|log| log.created != shard.created),
        is_opened: !is_child || is_active || shard.opened_at.is_some(),
        log,
        has_majority,
        is_child,
        shard,
    })
}

/// The shard for a log that has no object.
fn shard_of(log: &StoredLog, entry: Option<&CatalogEntry>) -> Shard {
    let parents = entry.map_or(&[][..], |entry| &entry.parents);
    Shard {
        id: log.id,
        uid: log.uid,
        created: log.created,
        opened_at: None,
        range: log.range,
        parent: parents.first().copied(),
        adjacent_parent: parents.get(1).copied(),
        status: ShardStatus::Creating,
        epoch: entry.map_or(log.summary.epoch, |entry| entry.epoch),
        replicas: Vec::new(),
        archive: None,
    }
}

/// Finds the parents that no source names: a closed log lists its children.
fn link_parents(members: &mut Members<'_>) {
    let mut listed_by = BTreeMap::new();
    for parent in members.values().filter(|member| member.is_log_closed()) {
        if let Some(log) = parent.log {
            let named = (parent.shard.id, parent.shard.range, log.summary.epoch);
            listed_by.extend(log.summary.children.iter().map(|child| (*child, named)));
        }
    }
    for (id, (parent, range, epoch)) in listed_by {
        let unlinked = |member: &&Member<'_>| !member.has_object && member.shard.parent.is_none();
        let Some(child) = members.get(&id).filter(unlinked) else {
            continue;
        };

        let whole = child.shard.range;
        let parents = if range.contains(whole.start()) && range.contains(whole.end()) {
            Some((parent, None))
        } else {
            // The child is from a merge. Its other parent may not be closed yet.
            members.range(..id).rev().find_map(|(other, candidate)| {
                if candidate.shard.range.join(range) == Some(whole) {
                    Some((*other, Some(parent)))
                } else if range.join(candidate.shard.range) == Some(whole) {
                    Some((parent, Some(*other)))
                } else {
                    None
                }
            })
        };
        if let (Some(child), Some((first, second))) = (members.get_mut(&id), parents) {
            child.shard.parent = Some(first);
            child.shard.adjacent_parent = second;
            child.shard.epoch = epoch;
        }
    }
}

/// A child without a final creation time got another one when it opened. Returns the shards for which that time is unknown.
fn set_creation_times(members: &mut Members<'_>, numbers: &[SequenceNumber]) -> Vec<ShardId> {
    // The catalog opens siblings together, after the last of them is activated, and gives them one time.
    let operation = |shard: &Shard| shard.parent.unwrap_or(shard.id);
    // These maps are by group of siblings: the latest activation, an exact creation time, and a likely one.
    let mut activations = BTreeMap::new();
    let mut known = BTreeMap::new();
    let mut likely = BTreeMap::new();
    let mut unknown = Vec::new();
    for member in members.values().filter(|member| member.is_child) {
        let shard = &member.shard;
        let siblings = member.shard.parent.ok_or(member.shard.id);
        let last = activations.entry(operation(shard)).or_insert(None);
        *last = member.log.and_then(|log| log.activated_at).max(*last);
        if member.is_created_final || is_open_by_status(members, member) {
            known.insert(siblings, shard.created);
            continue;
        }
        unknown.extend(member.is_opened.then_some(shard.id));
        if let Some(time) = given_time(member, numbers) {
            known.entry(siblings).or_insert(time);
        }
        if member.is_created_likely {
            likely.entry(siblings).or_insert(shard.created);
        }
    }

    // A child without an exact or a likely time gets the second after its parents closed and its siblings were
    // activated.
    let mut estimated = Vec::new();
    for id in unknown {
        let shard = &members[&id].shard;
        let parents = shard.parents().filter_map(|id| members.get(&id));
        let ends =
            parents.flat_map(|parent| parent.log_end().into_iter().chain([parent.shard.created]));
        let end = ends.chain(activations[&operation(shard)]).max();
        let after = end.map(|end| Timestamp::from_secs(end.as_secs() + 1));
        let earliest = after.map_or(shard.created, |after| after.max(shard.created));
        let siblings = shard.parent.ok_or(id);
        let exact = known.get(&siblings);
        estimated.extend(exact.is_none().then_some(id));
        if let Some(child) = members.get_mut(&id) {
            child.shard.created = *exact.or(likely.get(&siblings)).unwrap_or(&earliest);
        }
    }
    estimated
}

/// Whether the objects show that `child` has opened. The catalog closes the parents last. Until then, the time in the
/// child's object can change, whatever its status says.
fn is_open_by_status(members: &Members<'_>, child: &Member<'_>) -> bool {
    let mut parents = child.shard.parents().filter_map(|id| members.get(&id));
    let has_expired = |parent: &Member<'_>| !parent.has_object && !parent.has_majority;
    child.shard.opened_at.is_some()
        && parents.all(|parent| parent.is_closed() || has_expired(parent))
}

/// The children that the objects show as part of a running split or merge, although the logs are further.
pub(super) fn outdated_children(objects: &[Shard], logs: &[&StoredLog]) -> Vec<ShardId> {
    let by_id: BTreeMap<_, _> = objects.iter().map(|object| (object.id, object)).collect();
    let uids = |is_chosen: fn(&StoredLog) -> bool| -> HashSet<_> {
        let chosen = logs.iter().filter(|log| is_chosen(log));
        chosen.map(|log| log.uid).collect()
    };
    let found = uids(|_| true);
    let closed = uids(|log| log.summary.phase == ShardPhase::Closed);

    // Records alone prove nothing about a child that gateways may open. Only the catalog gives a log its entry.
    let used = uids(|log| {
        log.entry.is_some()
            || (log.summary.next_ordinal > 0 && !Shard::is_final_time_of_child(log.created))
    });

    let is_outdated = |child: &&Shard| {
        let parents = || child.parents().filter_map(|id| by_id.get(&id));
        // A parent is closed only when its children have pods and logs.
        let has_lost_pods = child.replicas.is_empty()
            && found.contains(&child.uid)
            && parents().any(|parent| closed.contains(&parent.uid));
        parents().any(|parent| !parent.status.is_closed())
            && (used.contains(&child.uid) || closed.contains(&child.uid) || has_lost_pods)
    };
    objects
        .iter()
        .filter(is_outdated)
        .map(|child| child.id)
        .collect()
}

/// The creation time in one of the supplied sequence `numbers` of this shard. A number from another stream usually has
/// a time that the log rules out.
fn given_time(member: &Member<'_>, numbers: &[SequenceNumber]) -> Option<Timestamp> {
    let shard = &member.shard;
    let log = member.log?;
    let latest = shard.created.max(log.summary.last_arrival);
    let possible = shard.created..=latest.plus(CLOCK_SKEW_MAX);
    let own = numbers.iter().filter(|number| number.shard() == shard.id);
    let mut times = own.map(|number| Timestamp::from_secs(number.shard_created_secs()));
    times.find(|time| possible.contains(time))
}

fn children_by_parent<'a>(members: &'a Members<'a>) -> BTreeMap<ShardId, Vec<&'a Member<'a>>> {
    let mut children = BTreeMap::<_, Vec<_>>::new();
    for member in members.values() {
        for parent in member.shard.parents() {
            children.entry(parent).or_default().push(member);
        }
    }
    children
}

/// Closes the shards that others have replaced. The other parents are those of a reshard that has to continue.
fn close_parents(members: &mut Members<'_>) -> Result<(), Gap> {
    let children = children_by_parent(members);
    let mut closings = Vec::new();
    for (id, member) in members.iter().filter(|(_, member)| !member.is_closed()) {
        if member.has_majority && !member.is_log_closed() {
            continue;
        }

        let successors: Vec<&Member<'_>> = match children.get(id) {
            Some(children) if children.iter().all(|child| child.is_opened) => children.clone(),
            Some(_) => continue,
            // Its children have expired too.
            None => {
                let own = member.shard.range;
                let later = members.range(*id..).skip(1);
                let overlaps =
                    |range: HashKeyRange| range.start() <= own.end() && own.start() <= range.end();
                let later = later.map(|(_, later)| later);
                later
                    .filter(|later| later.is_opened && overlaps(later.shard.range))
                    .collect()
            }
        };
        let openings = successors.iter().map(|successor| {
            let recorded = successor.shard.opened_at.or(member.log_end());
            recorded.unwrap_or(second_before(successor.shard.created))
        });
        match openings.min() {
            Some(closed_at) => closings.push((*id, closed_at)),
            None if member.is_log_closed() => return Err(Gap::MissingChildren(*id)),
            None => {}
        }
    }

    for (id, closed_at) in closings {
        if let Some(Member { shard, .. }) = members.get_mut(&id) {
            let ending = SequenceNumber::ending(shard.created, id, closed_at);
            shard.status = ShardStatus::Closed { ending, closed_at };
        }
    }
    Ok(())
}

/// Checks that children cover their parents, and that the open shards cover all hash keys. The catalog would reject a
/// stream with a gap, and delete children whose siblings are missing.
fn check_coverage(members: &Members<'_>) -> Result<(), Gap> {
    let children = children_by_parent(members);
    let awaits_parents = |member: &Member<'_>| {
        let mut parents = member.shard.parents().filter_map(|id| members.get(&id));
        parents.any(|parent| !parent.is_closed())
    };
    let mut routable = Vec::new();
    for (id, member) in members {
        let mut children = children.get(id).cloned().unwrap_or_default();
        children.sort_by_key(|child| child.shard.range.start());
        let mut ranges = children.iter().map(|child| child.shard.range);
        let joined = ranges
            .next()
            .and_then(|first| ranges.try_fold(first, HashKeyRange::join));
        let own = member.shard.range;
        let is_covered =
            joined.is_some_and(|joined| joined.contains(own.start()) && joined.contains(own.end()));
        let has_begun = member.is_log_closed() || children.iter().any(|child| child.is_opened);
        if has_begun && !children.is_empty() && !is_covered {
            return Err(Gap::MissingChildren(*id));
        }

        let is_routable = if member.is_closed() {
            children.iter().any(|child| awaits_parents(child))
        } else {
            !awaits_parents(member)
        };
        routable.extend(is_routable.then_some(own));
    }

    routable.sort_by_key(|range| range.start());
    if HashKeyRange::cover_all_keys(routable) {
        Ok(())
    } else {
        Err(Gap::MissingHashKeys)
    }
}
