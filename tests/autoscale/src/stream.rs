//! A stream's shards as they are split and merged.

use std::collections::{BTreeSet, VecDeque};

use anabranch_domain::quota::SPLIT_CHILDREN_MAX;
use anabranch_domain::{HashKey, HashKeyRange, ShardId};

use crate::consumer::Consumer;
use crate::keys::Keys;
use crate::shard::Shard;

/// How long one generation of splits and merges takes, all shards at once: forming the children's logs, sealing, activating,
/// and the catalog between. More than measured on a real cluster, so that the figures can be trusted.
const GENERATION_SECS: usize = 2;
/// A closed shard stays for the default retention.
const RETENTION_SECS: usize = 86_400;

pub(crate) struct SimulatedStream {
    pub(crate) shards: Vec<Shard>,
    pub(crate) keys: Keys,
    pub(crate) consumer: Consumer,
    /// Whether it has the load meter, and splits into many children at once.
    is_current: bool,
    next: u32,
    /// When the next generation opens, and the first hash keys at the end of the reshard.
    pending: Option<(usize, BTreeSet<HashKey>)>,
    /// When each closed shard was closed.
    closed: VecDeque<usize>,
    pub(crate) reshards: u64,
}

impl SimulatedStream {
    pub(crate) fn new(keys: Keys, shards: usize, is_current: bool) -> Self {
        let mut stream = Self {
            shards: Vec::new(),
            keys,
            consumer: Consumer::default(),
            is_current,
            next: 0,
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

    /// Puts boundaries in and takes others away, beginning after `delay`.
    pub(crate) fn reshard(
        &mut self,
        added: &[HashKey],
        removed: &[HashKey],
        second: usize,
        delay: usize,
    ) {
        let starts = self.shards.iter().map(|it| it.range.start());
        let kept = starts.filter(|it| !removed.contains(it));
        let wanted = kept.chain(added.iter().copied()).collect();
        self.pending = Some((second + delay + GENERATION_SECS, wanted));
        self.reshards += 1;
    }

    /// Opens the next generation of the reshard, if it is due.
    pub(crate) fn advance(&mut self, second: usize) {
        while self
            .closed
            .pop_front_if(|when| second - *when > RETENTION_SECS)
            .is_some()
        {}
        let Some((_, wanted)) = self.pending.take_if(|(when, _)| *when <= second) else {
            return;
        };
        let children_max = if self.is_current {
            SPLIT_CHILDREN_MAX
        } else {
            2
        };
        let mut starts = BTreeSet::new();
        let mut may_merge = false;
        for shard in &self.shards {
            let start = shard.range.start();
            let end = shard.range.end();
            let cuts: Vec<_> = wanted
                .range(start..=end)
                .filter(|it| **it != start)
                .collect();
            let children = children_max.min(cuts.len() + 1);
            starts.extend((1..children).map(|it| cuts[it * (cuts.len() + 1) / children - 1]));
            let is_merged = may_merge && cuts.is_empty() && !wanted.contains(&start);
            starts.extend((!is_merged).then_some(start));
            may_merge = cuts.is_empty() && !is_merged;
        }
        self.cut_at(&starts, second);
        self.pending = (starts != wanted).then_some((second + GENERATION_SECS, wanted));
    }

    fn cut_at(&mut self, starts: &BTreeSet<HashKey>, second: usize) {
        let ends = starts.iter().skip(1).filter_map(|next| next.predecessor());
        let ends: Vec<_> = ends.chain([HashKey::MAX]).collect();
        let ranges: Vec<_> = self.shards.iter().map(|it| (it.range, it.id)).collect();
        let mut before: Vec<_> = self.shards.drain(..).map(Some).collect();
        for (start, end) in starts.iter().zip(ends) {
            let range = HashKeyRange::new(*start, end).expect("starts grow");
            let first = ranges.partition_point(|(it, _)| it.end() < *start);
            let after = ranges.partition_point(|(it, _)| it.start() <= end);
            let kept = before
                .get_mut(first)
                .and_then(|it| it.take_if(|it| it.range == range));
            let shard = kept.unwrap_or_else(|| {
                self.next += 1;
                let id = ShardId::new(self.next).expect("there are fewer");
                let parents = ranges[first..after].iter().map(|(_, id)| *id);
                self.consumer.shard_opened(id, parents.collect());
                Shard::new(
                    id,
                    range,
                    self.keys.background(range),
                    self.is_current,
                    second,
                )
            });
            self.shards.push(shard);
        }
        self.closed.extend(before.iter().flatten().map(|_| second));
    }
}
