//! The state of a running group: its replica, and the leadership under which it proposes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::pod_loop::ReplicaHandle;
use crate::replica::Replica;
use crate::types::{LeaderId, Vote};

/// How long after its start a leader may take to find out how much of the log its followers have.
const PROGRESS_TIMEOUT: Duration = Duration::from_millis(400);
/// How far a caught-up follower may be behind in time. A number of entries alone would not do: under thousands of small puts a
/// second, a follower with a slower disk than the majority always lacks many.
const LAG_MAX: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct Running {
    pub replica: Arc<ReplicaHandle>,
    /// The leadership that proposals are made for. Under another one, their position in the log might be wrong. `None`:
    /// this replica does not lead.
    pub leader: Option<LeaderId>,
    /// The leadership of this replica that a crash ended. Other replicas may have entries of it that this disk lost, so it
    /// must not be resumed.
    pub crashed: Option<Vote>,
    pub started_at: Instant,
}

impl Running {
    /// The leadership of this replica, if it leads.
    pub(crate) fn leadership(&self) -> Option<LeaderId> {
        self.replica.look(Replica::leadership)
    }

    /// Whether all of `nodes` get nearly all of the present log within [`LAG_MAX`]. Waits at least until [`PROGRESS_TIMEOUT`]
    /// after the start: a new leader first asks its followers how far they are.
    pub(crate) async fn are_caught_up(&self, nodes: &BTreeSet<u64>) -> bool {
        let end = self.replica.look(Replica::log_end);
        let caught_up = |replica: &Replica| replica.have_reached(nodes, end).then_some(());
        let deadline = (self.started_at + PROGRESS_TIMEOUT).max(Instant::now() + LAG_MAX);
        self.replica.wait_for(deadline, caught_up).await.is_some()
    }
}
