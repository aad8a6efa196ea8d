//! The settings that all Raft groups of a process share: peers and limits.

use std::sync::Arc;
use std::time::Duration;

use anabranch_process::Clock;

use crate::group::term_clock::TermClock;
use crate::peers::disk::DiskWatch;
use crate::{Damage, FollowerThrottle, Peers, VolumeRoom};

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
    /// The shards whose entries fit on the volume.
    pub room: Arc<VolumeRoom>,
    pub(crate) disk: Arc<DiskWatch>,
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
            disk: peers.disk().clone(),
            ..Self::new(peers.node(), Some(peers), follower_throttle)
        }
    }

    /// A timeout for work that takes up to `base` on a fast network, and needs `round_trips` between pods. Each counts twice,
    /// because they vary.
    pub(crate) fn timeout(&self, base: Duration, round_trips: u32) -> Duration {
        let round_trip = self.peers.as_deref().map(Peers::round_trip);
        base + round_trip.unwrap_or_default() * round_trips * 2
    }

    fn new(node: u64, peers: Option<Arc<Peers>>, follower_throttle: FollowerThrottle) -> Self {
        Self {
            node,
            peers,
            damage: Arc::default(),
            follower_throttle: Arc::new(follower_throttle),
            room: Arc::default(),
            disk: Arc::default(),
            term_clock: TermClock::default(),
        }
    }
}
