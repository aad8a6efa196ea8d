//! The settings that all Raft groups of a process share: peers, limits and event loops.

use std::sync::Arc;

use anabranch_process::Clock;

use crate::pod_loop::Loops;
use crate::term_clock::TermClock;
use crate::{Damage, FollowerThrottle, Peers};

/// What all groups of a process share. Their logs are in one store.
#[derive(Clone, Debug)]
pub struct GroupSettings {
    /// The Raft node ID of this process, derived from the identity of its disk.
    pub node: u64,
    /// The processes that hold the other replicas. `None`: every group has one voter.
    pub peers: Option<Arc<Peers>>,
    /// Counts damaged entries.
    pub damage: Arc<Damage>,
    /// Limits what is sent to lagging followers.
    pub follower_throttle: Arc<FollowerThrottle>,
    pub(crate) loops: Arc<Loops>,
    pub(crate) term_clock: TermClock,
}

impl GroupSettings {
    /// Settings of one-voter groups on `node`.
    pub fn one_voter(node: u64) -> Self {
        Self::new(node, None, FollowerThrottle::new(None))
    }

    /// Settings of groups with replicas in other processes.
    pub fn replicated(
        peers: Arc<Peers>,
        follower_throttle: FollowerThrottle,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            term_clock: TermClock::new(clock),
            ..Self::new(peers.node(), Some(peers), follower_throttle)
        }
    }

    fn new(node: u64, peers: Option<Arc<Peers>>, follower_throttle: FollowerThrottle) -> Self {
        Self {
            node,
            peers,
            damage: Arc::default(),
            follower_throttle: Arc::new(follower_throttle),
            loops: Arc::default(),
            term_clock: TermClock::default(),
        }
    }
}
