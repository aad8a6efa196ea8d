//! Finds the members of an aggregate in a mirror's source that the KPL sends again after a split. Pure.
//!
//! Until the KPL learns of a split, its aggregates land in one child with members of the others. Every version of the KPL resends
//! those members. Since 0.15.12, it need not resend the members that fit the child, so these stay.

use std::ops::RangeInclusive;
use std::sync::Arc;

use anabranch_wire::Aggregate;
use anabranch_wire::shapes::{Record, Shard};

use crate::model::spread::{open_shards, parents};
use crate::status::report::SkippedRecords;

/// The KPL gives this partition key to all aggregates. Other libraries take that of the first member, and resend nothing.
const KPL_KEY: Option<&str> = Some("a");

pub(super) type HashKeys = RangeInclusive<u128>;

pub(super) fn hash_keys(shard: &Shard) -> Option<HashKeys> {
    let range = &shard.hash_key_range;
    Some(range.starting_hash_key.parse().ok()?..=range.ending_hash_key.parse().ok()?)
}

/// The hash keys of each closed shard.
pub(crate) fn closed_ranges(listed: &[Shard]) -> Arc<[HashKeys]> {
    let open = open_shards(listed);
    let closed = listed.iter().filter(|it| !open.contains(&*it.shard_id));
    closed.filter_map(hash_keys).collect()
}

/// What one shard needs to find resent members.
pub(crate) struct ResentMembers {
    own: HashKeys,
    closed: Arc<[HashKeys]>,
}

impl ResentMembers {
    /// `None` for a shard that no reshard has made.
    pub(crate) fn of(shard: &Shard, closed: Arc<[HashKeys]>) -> Option<Self> {
        parents(shard).next()?;
        let own = hash_keys(shard)?;
        Some(Self { own, closed })
    }

    /// Removes and counts the members of other shards, if the KPL has built `record` for a closed shard.
    pub(crate) fn remove(&self, record: &mut Record, skipped: &SkippedRecords) -> Option<()> {
        if record.partition_key.as_deref() != KPL_KEY {
            return None;
        }
        let aggregate = Aggregate::parse(&record.data)?;
        let keys: Vec<u128> = aggregate.hash_keys().collect::<Option<_>>()?;
        let foreign = keys.iter().filter(|key| !self.own.contains(*key)).count();
        let has_all = |range: &HashKeys| keys.iter().all(|key| range.contains(key));
        let is_misrouted = foreign > 0
            && self.own.contains(keys.first()?)
            && aggregate.partition_keys().next()? != KPL_KEY
            && self.closed.iter().any(has_all);
        is_misrouted.then(|| {
            let mut fits = keys.iter().map(|key| self.own.contains(key));
            let rest = aggregate.filter_map(|data| fits.next()?.then_some(data));
            record.data = rest.to_blob();
            skipped.misrouted.add(foreign as u64);
        })
    }
}
