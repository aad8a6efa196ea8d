//! Replaces shards by successors with almost the same hash keys, which their pool can open on other pods. That moves
//! their load without a copy of their records (ADR 39). It does no I/O.

use std::collections::HashSet;

use anabranch_autoscale::{Policy, SelectPolicy, Strategy};
use anabranch_domain::ShardUid;
use anabranch_domain::catalog::{SetShardBoundaries, Stream};
use anabranch_domain::quota::CHANGED_BOUNDARIES_MAX;

/// Whether the user has left the boundaries of the stream to the autoscaler, and each shard has one that can move.
pub(super) fn may_renew(stream: &Stream, policy: &Policy) -> bool {
    !policy.is_paused
        && policy.strategy == Strategy::Load
        && policy.min_shards < policy.max_shards
        && policy.scale_up.select != SelectPolicy::Disabled
        && policy.scale_down.select != SelectPolicy::Disabled
        && stream.open_shard_count() > 1
        && stream.open_shards.iter().all(|(range, _)| range.span() > 0)
}

/// The reshard that replaces `shards`. The Kinesis API has only splits and merges, so it moves a boundary of each by one
/// hash key. That replaces the neighbour too, and leaves the number of shards as it is.
pub(super) fn renewal(stream: &Stream, shards: &HashSet<ShardUid>) -> Option<SetShardBoundaries> {
    let is_due = |id| {
        let shard = stream.shards.get(&id);
        shard.is_some_and(|shard| shards.contains(&shard.uid))
    };
    let mut added = Vec::new();
    let mut removed = Vec::new();
    let mut open = stream.open_shards.iter().peekable();
    while let Some((left, left_id)) = open.next()
        && let Some(&(right, right_id)) = open.peek()
        && added.len() < CHANGED_BOUNDARIES_MAX / 2
    {
        if is_due(left_id) || is_due(right_id) {
            added.push(left.end());
            removed.push(right.start());
            open.next();
        }
    }

    let count = 2 * added.len();
    (count > 0).then(|| SetShardBoundaries {
        stream: stream.name.clone(),
        added,
        removed,
        decided_on: Some(stream.epoch),
        reason: format!(
            "Rebalance: replacing {count} shards, so that pods with less load take their writes"
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pools::stream_fixture::{apply, name, step, with_shards};

    #[test]
    fn any_shards_are_replaced_and_the_stream_keeps_its_shape() {
        for bits in 1..32_u32 {
            let mut snapshot = with_shards(5);
            let chosen = (1..=5).filter(|uid| bits >> (uid - 1) & 1 == 1);
            let due: HashSet<_> = chosen.map(ShardUid::from_bits).collect();
            let before = snapshot.streams[&name()].clone();
            let mut uids = (1_000..).map(ShardUid::from_bits);
            while let Some(change) = renewal(&snapshot.streams[&name()], &due) {
                apply(&mut snapshot, change);
                while step(&mut snapshot, &mut uids) {}
            }

            let after = &snapshot.streams[&name()];
            assert_eq!(after.open_shard_count(), 5);
            for ((old, _), (new, id)) in before.open_shards.iter().zip(after.open_shards.iter()) {
                assert!(!due.contains(&after.shards[&id].uid));
                assert!(old.start().value() - new.start().value() <= 1);
            }
        }
    }

    #[test]
    fn a_stream_with_a_fixed_number_of_shards_keeps_them() {
        let may = |shards, policy| may_renew(&with_shards(shards).streams[&name()], &policy);
        assert!(may(2, Policy::new(1, 8)));
        assert!(!may(2, Policy::new(2, 2)));
        assert!(!may(1, Policy::new(1, 8)), "it has no boundary");
    }
}
