//! Parents and children of shards, and the order in which to read them.
//!
//! A split or merge closes the parent shards and sends the records of their partition keys to the child shards. To see
//! the records of a partition key in order, a reader finishes all parents of a shard before it starts the shard.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use anabranch_wire::shapes::{ChildShard, HashKeyRange, Shard};

/// The parents of a shard that are in `known`: one after a split, two after a merge, none if they have expired.
pub(crate) fn parents<'a>(shard: &'a Shard, known: &BTreeSet<&str>) -> Vec<&'a str> {
    [&shard.parent_shard_id, &shard.adjacent_parent_shard_id]
        .into_iter()
        .filter_map(Option::as_deref)
        .filter(|parent| known.contains(parent))
        .collect()
}

/// Whether a shard still accepts records.
pub fn is_open(shard: &Shard) -> bool {
    shard.sequence_number_range.ending_sequence_number.is_none()
}

/// Tells a reader of a whole stream which shards it may read now.
///
/// Call [`ReadOrder::start`] once with all shards, and [`ReadOrder::finish`] for each shard that has been read to its
/// end. Both return the shards to start with next. Every shard is returned once, after all of its parents are finished.
#[derive(Debug, Default)]
pub struct ReadOrder {
    /// Shards that were returned to the reader.
    started: BTreeSet<String>,
    /// Shards that have been read to their end.
    finished: BTreeSet<String>,
    /// Shards that wait for their parents, with these parents.
    waiting: BTreeMap<String, BTreeSet<String>>,
    /// The hash keys of the shards that are started or wait, and are not finished.
    unfinished: BTreeMap<String, RangeInclusive<u128>>,
}

impl ReadOrder {
    /// Adds the shards of the stream. Returns the shards that have no parent among them.
    pub fn start(&mut self, shards: &[Shard]) -> Vec<String> {
        let known: BTreeSet<&str> = shards.iter().map(|shard| shard.shard_id.as_str()).collect();
        for shard in shards {
            let parents = parents(shard, &known)
                .into_iter()
                .map(str::to_owned)
                .collect();
            self.add(&shard.shard_id, parents, &shard.hash_key_range);
        }
        self.take_ready()
    }

    /// Records that `shard` has been read to its end and adds its children. Returns the shards that can be read now.
    pub fn finish(&mut self, shard: &str, children: &[ChildShard]) -> Vec<String> {
        self.finished.insert(shard.to_owned());
        self.unfinished.remove(shard);
        for child in children {
            let parents = child.parent_shards.iter().cloned().collect();
            self.add(&child.shard_id, parents, &child.hash_key_range);
        }
        self.take_ready()
    }

    fn contains(&self, shard: &str) -> bool {
        self.started.contains(shard) || self.waiting.contains_key(shard)
    }

    fn add(&mut self, shard: &str, parents: BTreeSet<String>, keys: &HashKeyRange) {
        if self.started.contains(shard) {
            return;
        }
        self.waiting.insert(shard.to_owned(), parents);
        if let Ok(first) = keys.starting_hash_key.parse()
            && let Ok(last) = keys.ending_hash_key.parse()
        {
            self.unfinished.insert(shard.to_owned(), first..=last);
        }
    }

    /// Whether no parent of `shard` is still to be read.
    ///
    /// A parent may be unknown because it has expired, because this reader does not read it, or because it is the child of an
    /// unfinished shard. Only the last case must wait. It shows as an older unfinished shard with some of the same hash keys.
    fn is_ready(&self, shard: &str, parents: &BTreeSet<String>) -> bool {
        let mut left = parents.difference(&self.finished).peekable();
        if left.peek().is_none() {
            return true;
        }
        if left.any(|parent| self.contains(parent)) {
            return false;
        }
        self.unfinished.get(shard).is_none_or(|keys| {
            let unfinished = self.unfinished.iter();
            let mut older = unfinished.take_while(|(other, _)| other.as_str() < shard);
            older.all(|(_, other)| other.end() < keys.start() || keys.end() < other.start())
        })
    }

    fn take_ready(&mut self) -> Vec<String> {
        let ready: Vec<String> = self
            .waiting
            .iter()
            .filter(|(shard, parents)| self.is_ready(shard, parents))
            .map(|(shard, _)| shard.clone())
            .collect();
        for shard in &ready {
            self.waiting.remove(shard);
            self.started.insert(shard.clone());
        }
        ready
    }
}

/// One line of the lineage tree.
#[derive(Debug, PartialEq)]
pub struct TreeLine<'a> {
    /// The branch characters before the shard ID: `│  └─ `.
    pub branch: String,
    pub shard: &'a Shard,
    /// Whether an earlier line already shows this shard, under its other parent.
    pub repeated: bool,
}

/// The shards as a tree, the oldest first. A merged shard appears under both parents, and its children only under the
/// first.
pub fn lineage_tree(shards: &[Shard]) -> Vec<TreeLine<'_>> {
    let known: BTreeSet<&str> = shards.iter().map(|shard| shard.shard_id.as_str()).collect();
    let mut children: BTreeMap<&str, Vec<&Shard>> = BTreeMap::new();
    let mut roots = Vec::new();
    for shard in shards {
        let parents = parents(shard, &known);
        if parents.is_empty() {
            roots.push(shard);
        }
        for parent in parents {
            children.entry(parent).or_default().push(shard);
        }
    }
    let mut tree = Tree {
        children,
        shown: BTreeSet::new(),
        lines: Vec::new(),
    };
    for root in roots {
        tree.show(root, String::new(), "");
    }
    tree.lines
}

struct Tree<'a> {
    children: BTreeMap<&'a str, Vec<&'a Shard>>,
    shown: BTreeSet<&'a str>,
    lines: Vec<TreeLine<'a>>,
}

impl<'a> Tree<'a> {
    fn show(&mut self, shard: &'a Shard, branch: String, indent: &str) {
        let repeated = !self.shown.insert(&shard.shard_id);
        self.lines.push(TreeLine {
            branch,
            shard,
            repeated,
        });
        if repeated {
            return;
        }
        let children = self
            .children
            .get(shard.shard_id.as_str())
            .cloned()
            .unwrap_or_default();
        for (index, child) in children.iter().enumerate() {
            let is_last = index + 1 == children.len();
            let (branch, below) = if is_last {
                ("└─ ", "   ")
            } else {
                ("├─ ", "│  ")
            };
            self.show(
                child,
                format!("{indent}{branch}"),
                &format!("{indent}{below}"),
            );
        }
    }
}

#[cfg(test)]
#[path = "lineage_test.rs"]
mod tests;
