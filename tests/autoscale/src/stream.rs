//! A stream's shards as they are split and merged.

use std::collections::{BTreeSet, VecDeque};

use anabranch_domain::quota::SPLIT_CHILDREN_MAX;
use anabranch_domain::{HashKey, HashKeyRange, ShardId};

use crate::consumer::Consumer;
use crate::keys::Keys;
use crate::shard::{Release, Shard};

/// How long one generation of splits and merges takes, all shards at once: forming the children's logs, sealing, activating,
/// and the catalog between. More than measured on a real cluster, so that the figures can be trusted.
const GENERATION_SECS: usize = 2;
/// A closed shard stays for the default retention.
const RETENTION_SECS: usize = 86_400;

pub(crate) struct SimulatedStream {
    pub(crate) shards: Vec<Shard>,
    pub(crate) keys: Keys,
    pub(crate) consumer: Consumer,
    release: Release,
    /// The index of the newest shard.
    last_index: u32,
    pending: Option<PendingReshard>,
    /// When each closed shard was closed.
    closed: VecDeque<usize>,
    pub(crate) reshards: u64,
}

struct PendingReshard {
    /// The second in which the next generation of shards opens.
    due_at: usize,
    /// The first hash keys of the shards at the end of the reshard.
    wanted: BTreeSet<HashKey>,
}

impl SimulatedStream {
    pub(crate) fn new(keys: Keys, shards: usize, release: Release) -> Self {
        let mut stream = Self {
            shards: Vec::new(),
            keys,
            consumer: Consumer::default(),
            release,
            last_index: 0,
            pending: None,
            closed: VecDeque::new(),
            reshards: 0,
        };
        let count = std::num::NonZeroU32::new(u32::try_from(shards.max(1)).unwrap_or(1));
        let ranges = count.and_then(|count| HashKeyRange::ALL.even_split(count));
        let starts = ranges
            .unwrap_or_default()
            .into_iter()
            .map(HashKeyRange::start);
        stream.cut_at(&starts.collect(), 0);
        stream
    }

    pub(crate) fn is_resharding(&self) -> bool {
        self.pending.is_some()
    }

    pub(crate) fn closed_shards(&self) -> usize {
        self.closed.len()
    }

    /// Starts a reshard that adds and removes boundaries, after `delay` seconds.
    pub(crate) fn reshard(
        &mut self,
        added: &[HashKey],
        removed: &[HashKey],
        second: usize,
        delay: usize,
    ) {
        let starts = self.shards.iter().map(|shard| shard.range.start());
        let kept = starts.filter(|start| !removed.contains(start));
        let wanted = kept.chain(added.iter().copied()).collect();
        self.pending = Some(PendingReshard {
            due_at: second + delay + GENERATION_SECS,
            wanted,
        });
        self.reshards += 1;
    }

    /// Opens the next generation of the reshard, if it is due.
    pub(crate) fn advance(&mut self, second: usize) {
        while self
            .closed
            .pop_front_if(|when| second - *when > RETENTION_SECS)
            .is_some()
        {}
        let Some(PendingReshard { wanted, .. }) =
            self.pending.take_if(|pending| pending.due_at <= second)
        else {
            return;
        };

        let children_max = match self.release {
            Release::Current => SPLIT_CHILDREN_MAX,
            Release::Basic => 2,
        };
        let mut starts = BTreeSet::new();
        let mut may_merge = false;
        for shard in &self.shards {
            let start = shard.range.start();
            let end = shard.range.end();
            let cuts: Vec<_> = wanted
                .range(start..=end)
                .filter(|key| **key != start)
                .collect();
            let children = children_max.min(cuts.len() + 1);
            starts.extend((1..children).map(|child| cuts[child * (cuts.len() + 1) / children - 1]));
            let is_merged = may_merge && cuts.is_empty() && !wanted.contains(&start);
            starts.extend((!is_merged).then_some(start));
            may_merge = cuts.is_empty() && !is_merged;
        }
        self.cut_at(&starts, second);
        self.pending = (starts != wanted).then_some(PendingReshard {
            due_at: second + GENERATION_SECS,
            wanted,
        });
    }

    /// Replaces the shards by those that begin at `starts`. A shard whose range does not change stays open.
    fn cut_at(&mut self, starts: &BTreeSet<HashKey>, second: usize) {
        let ends = starts
            .iter()
            .skip(1)
            .filter_map(|next| next.predecessor())
            .chain([HashKey::MAX]);
        let ranges: Vec<_> = self
            .shards
            .iter()
            .map(|shard| (shard.range, shard.id))
            .collect();
        let mut before: Vec<_> = self.shards.drain(..).map(Some).collect();
        for (start, end) in starts.iter().zip(ends) {
            let range = HashKeyRange::new(*start, end).expect("starts grow");
            let first = ranges.partition_point(|(old, _)| old.end() < *start);
            let after = ranges.partition_point(|(old, _)| old.start() <= end);
            let kept = before
                .get_mut(first)
                .and_then(|slot| slot.take_if(|shard| shard.range == range));
            let shard = kept.unwrap_or_else(|| {
                self.last_index += 1;
                let id = ShardId::new(self.last_index).expect("there are fewer");
                let parents = ranges[first..after].iter().map(|(_, id)| *id);
                self.consumer.shard_opened(id, parents.collect());
                Shard::new(id, range, self.keys.background(range), self.release, second)
            });
            self.shards.push(shard);
        }
        self.closed.extend(before.iter().flatten().map(|_| second));
    }
}
