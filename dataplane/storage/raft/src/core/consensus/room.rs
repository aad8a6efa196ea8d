//! What a leader concludes from the room on the volumes of its followers.

use super::Consensus;

impl Consensus {
    fn has_majority_with_room(&self, has_own_room: bool) -> bool {
        self.members.has_majority(|node| {
            if node == self.raft.id {
                has_own_room
            } else {
                self.followers.has_room(node) == Some(true)
            }
        })
    }

    /// Whether this replica leads, and full volumes leave it no majority for new records.
    pub(crate) fn lacks_room(&self, has_own_room: bool) -> bool {
        (!has_own_room || self.followers.any_lacks_room())
            && self.leadership().is_some()
            && !self.has_majority_with_room(has_own_room)
    }

    /// Whether the follower `node` must get no entries now. Without room, it gets only those that need it for their commit.
    pub(super) fn must_wait_for_room(&self, node: u64) -> bool {
        let committed = self.raft.raft_log.committed;
        let is_needed = || {
            (committed..self.log().end).contains(&self.matched(node))
                && !self.has_majority_with_room(true)
        };
        self.followers.has_room(node) == Some(false) && !is_needed()
    }

    /// Of the other voters that have said that they have room, the one with most of the log.
    pub(crate) fn voter_with_room(&self) -> Option<u64> {
        let nodes = self.members.hosts().keys().copied();
        nodes
            .filter(|node| self.members.has_voter(*node) && self.followers.has_answered(*node))
            .filter(|node| self.followers.has_room(*node) == Some(true))
            .max_by_key(|node| self.matched(*node))
    }
}
