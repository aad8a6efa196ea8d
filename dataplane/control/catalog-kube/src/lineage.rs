//! Derives the shards of one stream from its `Shard` objects, and keeps them current as single objects change. It does no I/O.
//!
//! Some state is derived and not stored (ADR 2). Which shards accept puts follows from which shards are closed.
//! Therefore the open shards cover all hash keys after every single write, in any order. A split or merge is running
//! once *all* of its children exist. Children with missing siblings are *orphaned*, and are ignored.
//!
//! All of this depends only on the close relatives of a shard, so a change derives only those again.
//! **Invariant:** the result depends on the current objects, and not on the changes that led to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use anabranch_crds::Shard as ShardObject;
use anabranch_crds::data_stream::StreamPhase;
use anabranch_domain::catalog::{RunningOperation, Shard, ShardStatus};
use anabranch_domain::{HashKeyRange, ShardId, Timestamp};
use imbl::OrdMap;

use crate::fields::InvalidObject;
use crate::parsed_shard::{ParsedShard, parse_shard};

#[cfg(test)]
thread_local! {
    /// How often this thread has derived a shard.
    pub(crate) static DERIVATIONS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// The shards of one stream, and how they descend from each other.
#[derive(Debug, Clone, Default)]
pub(crate) struct Lineage {
    /// All valid objects, including orphaned ones.
    members: BTreeMap<ShardId, ParsedShard>,
    /// The members by each of their parents, which may have expired.
    by_parent: Groups<ShardId>,
    /// The members by their epoch, which identifies the operation that created them.
    by_epoch: Groups<u64>,
    orphaned: BTreeSet<ShardId>,
    /// Splits and merges with all of their children, some of which are not open yet. By epoch.
    running: BTreeMap<u64, RunningOperation>,
    /// The members that are not orphaned, as they are once the stream is created. Snapshots share this map.
    shards: OrdMap<ShardId, Arc<Shard>>,
    /// The first object that cannot be parsed.
    invalid: Option<InvalidObject>,
    /// Whether several objects have the same shard ID. The last one counts.
    has_duplicates: bool,
}

/// An invalid or duplicate object is involved, so the lineage must be built again from all objects.
pub(crate) struct Irregular;

impl Lineage {
    pub(crate) fn empty() -> &'static Self {
        static EMPTY: LazyLock<Lineage> = LazyLock::new(Lineage::default);
        &EMPTY
    }

    /// Starts again from all `objects`. Unchanged shards remain shared with earlier snapshots.
    pub(crate) fn rebuild<'a>(&mut self, objects: impl Iterator<Item = &'a ShardObject>) {
        *self = Self {
            shards: self.shards.clone(),
            ..Self::default()
        };
        for object in objects {
            match parse_shard(object) {
                Ok(member) => {
                    self.has_duplicates |= self.remove(member.shard.id).is_some();
                    self.insert(member);
                }
                Err(invalid) => {
                    self.invalid.get_or_insert(invalid);
                }
            }
        }
        let ids = self
            .members
            .keys()
            .chain(self.shards.keys())
            .copied()
            .collect();
        let epochs = self.by_epoch.0.keys().copied().collect();
        self.derive(ids, epochs);
    }

    /// Follows the creation, change or deletion of one object.
    pub(crate) fn update(
        &mut self,
        before: Option<&ShardObject>,
        after: Option<&ShardObject>,
    ) -> Result<(), Irregular> {
        if self.invalid.is_some() || self.has_duplicates {
            return Err(Irregular);
        }
        let old = before.and_then(|object| self.remove(object.spec.shard_id.parse().ok()?));
        let new = after.map(parse_shard).transpose().map_err(|_| Irregular)?;
        let mut ids = BTreeSet::new();
        let mut epochs = BTreeSet::new();
        for ParsedShard { shard, .. } in old.iter().chain(&new) {
            ids.extend(shard.parents().chain([shard.id]));
            // The first shards of a stream share an epoch, but belong to no operation.
            epochs.extend(shard.parent.map(|_| shard.epoch));
            let children = self.by_parent.get(&shard.id);
            epochs.extend(children.map(|child| self.members[&child].shard.epoch));
        }
        if let Some(new) = new {
            if self.members.contains_key(&new.shard.id) {
                return Err(Irregular);
            }
            self.insert(new);
        }
        self.derive(ids, epochs);
        Ok(())
    }

    /// The shards of a stream in this phase. Its first shards open together with the stream.
    pub(crate) fn shards(
        &self,
        phase: StreamPhase,
    ) -> Result<OrdMap<ShardId, Arc<Shard>>, InvalidObject> {
        if let Some(invalid) = &self.invalid {
            return Err(invalid.clone());
        }
        let mut shards = self.shards.clone();
        if phase == StreamPhase::Creating {
            for (id, member) in &self.members {
                if member.shard.parent.is_none() && member.closed.is_none() {
                    shards.insert(*id, Arc::new(member.shard.clone()));
                }
            }
        }
        Ok(shards)
    }

    /// The running splits and merges, with or without a `Reshard` object.
    pub(crate) fn running(&self) -> Vec<RunningOperation> {
        self.running.values().cloned().collect()
    }

    /// Whether its children have replaced the shard.
    pub(crate) fn is_closed(&self, id: ShardId) -> bool {
        self.shards.get(&id).is_some_and(|it| it.status.is_closed())
    }

    pub(crate) fn orphaned(&self) -> &BTreeSet<ShardId> {
        &self.orphaned
    }

    /// The index after those of all objects, including orphaned ones.
    pub(crate) fn next_index(&self) -> u32 {
        let last = self.members.keys().next_back();
        last.map_or(0, |id| id.index() + 1)
    }

    /// The highest epoch of all objects, including orphaned ones.
    pub(crate) fn epoch(&self) -> u64 {
        self.by_epoch.0.keys().next_back().copied().unwrap_or(0)
    }

    fn insert(&mut self, member: ParsedShard) {
        let id = member.shard.id;
        for parent in member.shard.parents() {
            self.by_parent.insert(parent, id);
        }
        self.by_epoch.insert(member.shard.epoch, id);
        self.members.insert(id, member);
    }

    fn remove(&mut self, id: ShardId) -> Option<ParsedShard> {
        let member = self.members.remove(&id)?;
        for parent in member.shard.parents() {
            self.by_parent.remove(&parent, id);
        }
        self.by_epoch.remove(&member.shard.epoch, id);
        self.orphaned.remove(&id);
        Some(member)
    }

    /// Derives the shards `ids` and the operations `epochs` again, and all that depends on them.
    fn derive(&mut self, mut ids: BTreeSet<ShardId>, mut epochs: BTreeSet<u64>) {
        for epoch in &epochs {
            self.mark_orphans(*epoch);
            ids.extend(self.by_epoch.get(epoch));
        }
        // A child waits for its parents, and its operation runs for as long.
        let children: Vec<_> = ids.iter().flat_map(|id| self.by_parent.get(id)).collect();
        epochs.extend(children.iter().map(|id| self.members[id].shard.epoch));
        ids.extend(children);
        // A parent is sealing while a child waits.
        let members = ids.iter().filter_map(|id| self.members.get(id));
        let parents: Vec<_> = members.flat_map(|it| it.shard.parents()).collect();
        ids.extend(parents);

        for epoch in epochs {
            match self.running_operation(epoch) {
                Some(operation) => self.running.insert(epoch, operation),
                None => self.running.remove(&epoch),
            };
        }
        for id in ids {
            let derived = self.visible(id).map(|member| self.derive_shard(member));
            // Even the write of an equal shard would end the sharing with earlier snapshots.
            if derived.as_ref() != self.shards.get(&id).map(Arc::as_ref) {
                match derived {
                    Some(shard) => self.shards.insert(id, Arc::new(shard)),
                    None => self.shards.remove(&id),
                };
            }
        }
    }

    /// Siblings are missing if the operator crashed while it created them.
    fn mark_orphans(&mut self, epoch: u64) {
        for id in self.by_epoch.get(&epoch) {
            self.orphaned.remove(&id);
        }
        let children = self.children_of_operation(epoch);
        if self.parents_covered_by(&children).is_none() {
            let ids: Vec<_> = children.iter().map(|child| child.id).collect();
            self.orphaned.extend(ids);
        }
    }

    fn running_operation(&self, epoch: u64) -> Option<RunningOperation> {
        let children = self.children_of_operation(epoch);
        let parents = self.parents_covered_by(&children)?;
        let is_running = children.iter().any(|child| self.awaits_parents(child));
        is_running.then(|| RunningOperation {
            epoch,
            parents,
            children: children.iter().map(|child| child.id).collect(),
        })
    }

    /// In the order of their hash keys. Without those whose parents have expired, because their operation is complete.
    fn children_of_operation(&self, epoch: u64) -> Vec<&Shard> {
        let has_all_parents = |shard: &&Shard| {
            shard.parent.is_some() && shard.parents().all(|id| self.members.contains_key(&id))
        };
        let shards = self.by_epoch.get(&epoch).map(|id| &self.members[&id].shard);
        let mut children: Vec<_> = shards.filter(has_all_parents).collect();
        children.sort_unstable_by_key(|child| child.range.start());
        children
    }

    /// Returns the parents, if parents and children cover the same hash keys.
    fn parents_covered_by(&self, children: &[&Shard]) -> Option<Vec<ShardId>> {
        let parents: Vec<ShardId> = children.first()?.parents().collect();
        let of_parents = joined(parents.iter().map(|id| self.members[id].shard.range))?;
        let of_children = joined(children.iter().map(|child| child.range))?;
        let are_siblings = children
            .iter()
            .all(|child| child.parents().eq(parents.iter().copied()));
        (of_parents == of_children && are_siblings).then_some(parents)
    }

    /// The member `id`, unless it is orphaned.
    fn visible(&self, id: ShardId) -> Option<&ParsedShard> {
        let member = self.members.get(&id)?;
        (!self.orphaned.contains(&id)).then_some(member)
    }

    /// Whether a parent of the shard is still open. A missing parent was closed and has expired.
    fn awaits_parents(&self, shard: &Shard) -> bool {
        let mut parents = shard.parents().filter_map(|id| self.visible(id));
        parents.any(|parent| parent.closed.is_none())
    }

    fn derive_shard(&self, member: &ParsedShard) -> Shard {
        #[cfg(test)]
        DERIVATIONS.set(DERIVATIONS.get() + 1);
        let status = self.status(member);
        Shard {
            status,
            opened_at: (status != ShardStatus::Creating).then(|| self.opened_at(member)),
            ..member.shard.clone()
        }
    }

    /// The status of a shard follows from whether it, its parents and the other parents of its children are closed.
    fn status(&self, member: &ParsedShard) -> ShardStatus {
        let ids = self.by_parent.get(&member.shard.id);
        let mut children = ids.filter_map(|id| self.visible(id));
        if let Some(closing) = member.closed {
            // In a merge, the parent that closes first remains `Sealing`, and keeps its hash keys, until the other one
            // closes too.
            return if children.any(|child| self.awaits_parents(&child.shard)) {
                ShardStatus::Sealing
            } else {
                closing.status()
            };
        }
        if self.awaits_parents(&member.shard) {
            ShardStatus::Creating
        } else if children.next().is_none() {
            ShardStatus::Open
        } else {
            ShardStatus::Sealing
        }
    }

    /// A child opens when its last parent closes. The stored time applies once the parents have expired.
    fn opened_at(&self, member: &ParsedShard) -> Timestamp {
        let parents = member.shard.parents().filter_map(|id| self.visible(id));
        let closings = parents.filter_map(|parent| Some(parent.closed?.closed_at));
        let known = closings.max().or(member.opened_at);
        known.unwrap_or(member.shard.created)
    }
}

/// Joins adjacent ranges in ascending order. `None` if there is a gap.
fn joined(mut ranges: impl Iterator<Item = HashKeyRange>) -> Option<HashKeyRange> {
    let first = ranges.next()?;
    ranges.try_fold(first, HashKeyRange::join)
}

/// Shards by a key that they share. No group is empty.
#[derive(Debug, Clone)]
struct Groups<K>(BTreeMap<K, BTreeSet<ShardId>>);

impl<K> Default for Groups<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord> Groups<K> {
    fn get(&self, key: &K) -> impl Iterator<Item = ShardId> {
        self.0.get(key).into_iter().flatten().copied()
    }

    fn insert(&mut self, key: K, id: ShardId) {
        self.0.entry(key).or_default().insert(id);
    }

    fn remove(&mut self, key: &K, id: ShardId) {
        if let Some(group) = self.0.get_mut(key) {
            group.remove(&id);
            if group.is_empty() {
                self.0.remove(key);
            }
        }
    }
}
