//! The `Shard` objects, with what follows from them for each stream.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use anabranch_crds::Shard;

use crate::lineage::Lineage;
use crate::objects::{Change, Members};
use crate::parsed_shard::differs_only_in_health;
use crate::placed_shards::PlacedShards;

#[derive(Debug, Clone, Default)]
pub(crate) struct IndexedShards {
    pub members: Members<Shard>,
    /// By `DataStream` object, which may be deleted. Each entry has a member.
    by_stream: BTreeMap<String, Derived>,
}

#[derive(Debug, Clone, Default)]
struct Derived {
    lineage: Lineage,
    /// Parsed on the first use after a change, because only the operator needs it.
    placed: OnceLock<PlacedShards>,
}

impl IndexedShards {
    /// Returns the `DataStream` objects whose shards may have changed. The health of a shard changes none.
    pub(crate) fn apply(&mut self, change: Change<Shard>) -> BTreeSet<String> {
        let name = change.name();
        let before = name.as_ref().and_then(|name| self.members.shared(name));
        let touched = self.members.apply(change, |shard| &shard.spec.stream);
        let after = name.as_ref().and_then(|name| self.members.get(name));
        let versions = before.as_deref().zip(after);
        let is_only_health = versions.is_some_and(|(old, new)| differs_only_in_health(old, new));
        for stream in &touched {
            if self.members.of(stream).next().is_none() {
                self.by_stream.remove(stream);
                continue;
            }
            let derived = self.by_stream.entry(stream.clone()).or_default();
            derived.placed = OnceLock::new();
            if is_only_health {
                return BTreeSet::new();
            }
            let old = before.as_deref().filter(|it| it.spec.stream == *stream);
            let new = after.filter(|it| it.spec.stream == *stream);
            let is_list = name.is_none();
            if is_list || derived.lineage.update(old, new).is_err() {
                derived.lineage.rebuild(self.members.of(stream));
            }
        }
        touched
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Shard> {
        self.members.get(name)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Shard> {
        self.members.values()
    }

    /// The names of the `DataStream` objects that have shards, including deleted ones.
    pub(crate) fn streams(&self) -> impl Iterator<Item = &str> {
        self.by_stream.keys().map(String::as_str)
    }

    pub(crate) fn lineage(&self, stream: &str) -> &Lineage {
        let derived = self.by_stream.get(stream);
        derived.map_or(Lineage::empty(), |it| &it.lineage)
    }

    /// `None` if the stream has no shard.
    pub(crate) fn placed(&self, stream: &str) -> Option<&PlacedShards> {
        let placed = &self.by_stream.get(stream)?.placed;
        Some(placed.get_or_init(|| PlacedShards::of(self.members.of(stream))))
    }
}
