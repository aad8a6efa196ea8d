//! Reports replicas whose log differs from that of the others.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::ShardUid;
use anabranch_raft::{Divergence, Journal};
use anabranch_shard_api::ServerProblem;

use super::Faults;

/// An entry that differs from that of the other replicas, as the scrubber has found.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Difference {
    pub index: u64,
    /// The value of [`Journal::rewinds`] before the comparison.
    pub rewinds: u64,
}

impl Faults {
    pub(crate) fn note_difference(&self, shard: ShardUid, difference: Difference) {
        self.state.lock().differences.insert(shard, difference);
    }

    /// A round of the scrub has found differences only in `shards`.
    pub(crate) fn keep_differences(&self, shards: &BTreeSet<ShardUid>) {
        let differences = &mut self.state.lock().differences;
        differences.retain(|shard, _| shards.contains(shard));
    }

    pub(crate) fn differences(&self) -> Differences {
        Differences(self.state.lock().differences.clone())
    }
}

/// A copy of the differences that the scrubber has found.
pub(crate) struct Differences(BTreeMap<ShardUid, Difference>);

impl Differences {
    /// The problem of the replica with this `journal`, if Raft or the scrubber has found that it differs from the others.
    pub(crate) fn problem_of(&self, journal: &Journal) -> Option<ServerProblem> {
        let shard = journal.shard();
        let problem = match journal.divergence() {
            Some(divergence) => of_divergence(divergence),
            None => of_scrub(journal, *self.0.get(&shard)?)?,
        };
        Some(problem.in_shard(shard))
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
fn of_scrub(journal: &Journal, difference: Difference) -> Option<ServerProblem> {
    let index = difference.index;
    let is_left = journal.rewinds() == difference.rewinds && journal.visible()?.start <= index;
    is_left.then(|| {
        ServerProblem::error(
            format!("This replica has other records than the others, at entry {index} or before it."),
            "Its readers get other records. See \"Replicas that differ\" on the manual's page \"Repair\".",
        )
    })
}
