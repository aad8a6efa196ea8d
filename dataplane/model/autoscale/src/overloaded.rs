//! Corrects a plan while the processes of a stream throttle puts because they are overloaded.
//!
//! Such puts never reach the load meter of a shard, so they cause no split. But the measured load is then too low for a merge.

use crate::plan::{Hold, Limit, Overloaded, Plan};

impl Plan {
    /// Drops the changes that an overload makes pointless or unsafe. The changes for the minimum and maximum stay, and in a
    /// cluster also the changes for full shards.
    #[must_use]
    pub fn while_overloaded(mut self, what: Overloaded) -> Self {
        if matches!(self.hold, Some(Hold::Paused | Hold::Resharding)) {
            return self;
        }
        let is_server = what == Overloaded::Server;
        if self.is_for_low_load() || is_server && !self.is_for_shard_count() {
            self.splits = Vec::new();
            self.merges = Vec::new();
            self.moves = Vec::new();
            self.desired_shards = self.open_shards;
        }
        if is_server {
            self.limited_by = Some(Limit::Server);
        }
        if self.is_empty() {
            self.hold = Some(Hold::Overloaded(what));
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use anabranch_domain::{HashKey, ShardId};

    use super::*;
    use crate::{Merge, MergeReason, Minimum, Split, SplitReason};

    fn shard() -> ShardId {
        "shardId-000000000000".parse().expect("an ID")
    }

    fn split(why: SplitReason) -> Plan {
        let shard = shard();
        let at = vec![HashKey::new(7)];
        Plan {
            splits: vec![Split { shard, at, why }],
            ..Plan::default()
        }
    }

    fn merge(why: MergeReason) -> Plan {
        let shards = vec![shard(), shard()];
        let at = vec![HashKey::new(7)];
        Plan {
            merges: vec![Merge { shards, at, why }],
            ..Plan::default()
        }
    }

    #[test]
    fn a_full_shard_is_split_on_a_full_pod_but_not_on_a_full_server() {
        let pod = Overloaded::Pod("pool-0".parse().expect("a name"));
        let peak = 2.0;
        let slow = 0.5;
        let sum = 0.1;
        let quiet_secs = 9;
        let window = None;
        let idle = MergeReason::Idle {
            sum,
            peak,
            quiet_secs,
        };
        let minimum = SplitReason::Floor(Minimum { shards: 2, window });
        for (plan, on_pod, on_server) in [
            (split(SplitReason::Bursts { peak, slow }), true, false),
            (split(minimum), true, true),
            (merge(idle), false, false),
            (merge(MergeReason::AboveMaximum { maximum: 1 }), true, true),
            (Plan::default(), false, false),
        ] {
            for (what, is_kept) in [(pod.clone(), on_pod), (Overloaded::Server, on_server)] {
                let after = plan.clone().while_overloaded(what.clone());
                assert_eq!(!after.is_empty(), is_kept, "{what:?}: {plan:?}");
                assert_eq!(after.limited_by.is_some(), what == Overloaded::Server);
                assert_eq!(after.hold, (!is_kept).then_some(Hold::Overloaded(what)));
            }
        }
    }
}
