//! Describes the failures of tiered storage, for the status of the streams.

use anabranch_shard_api::ServerProblem;

use super::{State, Tier};
use crate::ShardRegistry;

impl Tier {
    pub(crate) fn problems(&self, registry: &ShardRegistry) -> Vec<ServerProblem> {
        let mut problems = write_problems(&self.state.lock());

        if let Some(error) = self.downloads.refusal() {
            problems.push(ServerProblem::error(
                format!("Old records cannot be read: {error}."),
                "Consumers that need them fail, and skip nothing. They continue when the bucket serves the objects.",
            ));
        }
        for (shard, finding) in self.findings(registry) {
            let text = format!("Records cannot be read: {}.", finding.error);
            let advice =
                "Put the object back, from a copy of the bucket or from its object versioning.";
            problems.push(ServerProblem::error(text, advice).in_shard(shard));
        }
        problems
    }
}

/// One problem for each shard that has lost entries, and one for all other shards whose uploads keep failing.
fn write_problems(state: &State) -> Vec<ServerProblem> {
    let mut problems = Vec::new();
    for shard in state.losses.keys() {
        let problem = ServerProblem::error(
            "Puts fail, because the bucket has other entries than the volume.".to_owned(),
            "The volume is an older copy. Restore from the bucket, or split the shard to continue without the lost records.",
        );
        problems.push(problem.in_shard(*shard));
    }

    let upload_failure = state
        .progress
        .iter()
        .filter(|(shard, _)| !state.losses.contains_key(shard))
        .find_map(|(_, progress)| progress.lasting_failure());
    if let Some(error) = upload_failure {
        problems.push(ServerProblem::warning(
            format!("Records cannot be moved to the bucket: {error}."),
            "They stay on the volume, and puts fail when it is full.",
        ));
    }
    problems
}
