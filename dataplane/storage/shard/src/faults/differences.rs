//! Reports replicas whose log differs from that of the others.

use std::collections::BTreeSet;

use anabranch_domain::ShardUid;
use anabranch_raft::Divergence;
use anabranch_shard_api::ServerProblem;

use super::Faults;
use crate::{ShardHandle, ShardRegistry};

/// What the scrub has found.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Difference {
    pub index: u64,
    /// As [`Journal::rewinds`](anabranch_raft::Journal::rewinds) before the comparison.
    pub rewinds: u64,
}

impl Faults {
    pub(crate) fn note_difference(&self, shard: ShardUid, difference: Difference) {
        self.lock().differences.insert(shard, difference);
    }

    /// A round of the scrub has found differences only in `shards`.
    pub(crate) fn keep_differences(&self, shards: &BTreeSet<ShardUid>) {
        let differences = &mut self.lock().differences;
        differences.retain(|shard, _| shards.contains(shard));
    }
}

impl ShardRegistry {
    pub(super) fn differing_replicas(&self) -> Vec<ServerProblem> {
        let scrubbed = self.faults().lock().differences.clone();
        let problem = |shard: &ShardHandle| match shard.journal().divergence() {
            Some(divergence) => Some(of_divergence(divergence)),
            None => of_scrub(shard, *scrubbed.get(&shard.uid())?),
        };
        let shards = self.handles().into_iter();
        let problems = shards.filter_map(|shard| Some(problem(&shard)?.in_shard(shard.uid())));
        problems.collect()
    }
}

fn of_divergence(divergence: Divergence) -> ServerProblem {
    let place = match divergence {
        Divergence::At(index) => format!("at entry {index}"),
        Divergence::InContent => "in content".to_owned(),
    };
    ServerProblem::error(
        format!(
            "This replica differs from its leader {place}, so it serves no reads and stores no puts."
        ),
        "A volume was rolled back, or has lost writes. If this lasts, the replica keeps acknowledged records that may have no other \
         copy. See \"Replicas that differ\" on the manual's page \"Repair\".",
    )
}

/// `None` once the entry is replaced or trimmed.
fn of_scrub(shard: &ShardHandle, difference: Difference) -> Option<ServerProblem> {
    let journal = shard.journal();
    let index = difference.index;
    let is_left = journal.rewinds() == difference.rewinds && journal.visible()?.start <= index;
    is_left.then(|| {
        ServerProblem::error(
            format!("This replica has other records than the others, at entry {index} or before it."),
            "Its readers get other records. See \"Replicas that differ\" on the manual's page \"Repair\".",
        )
    })
}
