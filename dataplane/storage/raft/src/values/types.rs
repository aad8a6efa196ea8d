//! Small values that the modules of this crate share: leaders, votes, and the reason for a trim.

use anabranch_domain::Timestamp;
use anabranch_store::entry::Position;

/// A term and the node that leads in it, or campaigns for it. One term can have several leaders: that with the greater
/// node ID fences the others. So this pair is what Raft calls a term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaderId {
    pub term: u64,
    pub node: u64,
}

impl LeaderId {
    /// The leader that appended the entry at `position`.
    pub(crate) fn of(position: Position) -> Self {
        Self {
            term: position.term,
            node: position.leader,
        }
    }

    /// The position of its entry `index`.
    pub(crate) fn at(self, index: u64) -> Position {
        Position {
            term: self.term,
            leader: self.node,
            index,
        }
    }
}

/// A vote for a candidate, or for an elected leader if it is committed. The vote of a replica never decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Vote {
    pub leader: LeaderId,
    pub is_committed: bool,
}

impl Vote {
    pub(crate) fn new(term: u64, node: u64) -> Self {
        Self::for_candidate(LeaderId { term, node })
    }

    pub(crate) fn new_committed(term: u64, node: u64) -> Self {
        Self::for_leader(LeaderId { term, node })
    }

    pub(crate) fn for_candidate(leader: LeaderId) -> Self {
        Self {
            leader,
            is_committed: false,
        }
    }

    pub(crate) fn for_leader(leader: LeaderId) -> Self {
        Self {
            leader,
            is_committed: true,
        }
    }

    /// Whether it names `node` as the elected leader.
    pub(crate) fn elected(self, node: u64) -> bool {
        self.is_committed && self.leader.node == node
    }
}

/// The number of entries from the start of the log through `last`.
pub(crate) fn end_of(last: Option<Position>) -> u64 {
    last.map_or(0, |last| last.index + 1)
}

/// Why entries are trimmed from the local log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trim {
    /// The entries have expired, and so have all before them.
    Expired,
    /// The entries were moved to the bucket. `newest` is their latest arrival time.
    Offloaded { newest: Timestamp },
}
