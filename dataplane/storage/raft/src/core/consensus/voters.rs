//! Tells the Raft library who votes.
//!
//! A membership applies as soon as it is in the log, committed or not (Ongaro, *Consensus: Bridging Theory and Practice*,
//! §4.1). To the library, its entry is like any other.

use raft::eraftpb::{ConfChangeSingle, ConfChangeType};
use raft::{Changer, ProgressTracker};

use super::MESSAGES_IN_FLIGHT_MAX;
use crate::values::members::Membership;

/// The voters and learners of `members`. Those that `before` knows keep their progress. The others are first sent the
/// entry with the end `next`.
pub(super) fn tracker(
    members: &Membership,
    before: &ProgressTracker,
    next: u64,
) -> raft::Result<ProgressTracker> {
    let change = |change_type, node_id| ConfChangeSingle {
        change_type,
        node_id,
        ..ConfChangeSingle::default()
    };
    let mut tracker = ProgressTracker::new(MESSAGES_IN_FLIGHT_MAX);
    let voters = members
        .voter_sets()
        .first()
        .into_iter()
        .flatten()
        .map(|node| change(ConfChangeType::AddNode, *node));
    let learners = members.learners();
    for added in voters.chain(learners.map(|node| change(ConfChangeType::AddLearnerNode, node))) {
        let (configuration, changes) = Changer::new(&tracker).simple(&[added])?;
        tracker.apply_conf(configuration, changes, next);
    }
    if let [old, new] = members.voter_sets() {
        let added = new
            .iter()
            .map(|node| change(ConfChangeType::AddNode, *node));
        let removed = old
            .difference(new)
            .map(|node| change(ConfChangeType::RemoveNode, *node));
        let joint: Vec<_> = added.chain(removed).collect();
        let (configuration, changes) = Changer::new(&tracker).enter_joint(false, &joint)?;
        tracker.apply_conf(configuration, changes, next);
    }
    for (node, progress) in tracker.iter_mut() {
        if let Some(known) = before.get(*node) {
            progress.clone_from(known);
        }
    }
    Ok(tracker)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joint_membership_commits_what_both_majorities_have() {
        let members = Membership::without_pods(&[&[1, 2, 3]], &[4, 5]);
        let mut before = tracker(&members, &ProgressTracker::new(1), 1).expect("valid");
        for (node, matched) in [(1, 9), (2, 8), (3, 2), (4, 5), (5, 1)] {
            before.get_mut(node).expect("a member").matched = matched;
        }
        assert_eq!(before.maximal_committed_index().0, 8);
        let members = Membership::without_pods(&[&[1, 2, 3], &[1, 4, 5]], &[]);
        let mut joint = tracker(&members, &before, 10).expect("valid");
        assert_eq!(joint.maximal_committed_index().0, 5);
    }
}
