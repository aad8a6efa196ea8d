//! Replicas do not pass a leadership around while the conditions stay the same.

use std::collections::BTreeMap;

use anabranch_domain::ShardUid;
use anabranch_store::entry::Position;

use crate::trace;

/// The newest leader of each shard that has written an entry to any disk.
#[derive(Default)]
pub(crate) struct LeadersStay {
    shards: BTreeMap<ShardUid, Newest>,
    changes_max: Option<u32>,
}

struct Newest {
    term: u64,
    leader: u64,
    changes: u32,
}

impl LeadersStay {
    /// From now on, each shard may change its leader `changes_max` times. `None` removes the limit.
    pub(crate) fn limit(&mut self, changes_max: Option<u32>) {
        self.changes_max = changes_max;
        for newest in self.shards.values_mut() {
            newest.changes = 0;
        }
    }

    /// Whether `shard` has changed its leader since the limit was set.
    pub(crate) fn has_changed(&self, shard: ShardUid) -> bool {
        self.shards.get(&shard).is_some_and(|it| it.changes > 0)
    }

    pub(crate) fn entry(&mut self, shard: ShardUid, position: &Position) {
        let Position { term, leader, .. } = *position;
        // No leader has written the initial state of a log.
        if term == 0 {
            return;
        }
        let newest = self.shards.entry(shard).or_insert(Newest {
            term,
            leader,
            changes: 0,
        });
        if (term, leader) <= (newest.term, newest.leader) {
            return;
        }
        newest.term = term;
        if leader == newest.leader {
            return;
        }
        newest.leader = leader;
        newest.changes += 1;
        trace::note(|| format!("leader: disk {leader:016x} leads shard {shard}"));
        if self.changes_max.is_some_and(|max| newest.changes > max) {
            let what = format!(
                "shard {shard} has change of leader number {}",
                newest.changes
            );
            trace::violated("leaders stay", &what);
        }
    }
}
