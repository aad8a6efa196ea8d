//! A running group at one moment: its replica, and the leadership under which it proposes.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::core::consensus::Consensus;
use crate::journal::ReplicaHandle;
use crate::values::types::LeaderId;

/// How long after its start a leader may take to find out how much of the log its followers have.
const PROGRESS_TIMEOUT: Duration = Duration::from_millis(400);
/// How far a caught-up follower may be behind in time. A number of entries alone would not do: under thousands of small puts a
/// second, a follower with a slower disk than the majority always lacks many.
const LAG_MAX: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct Running {
    pub replica: ReplicaHandle,
    /// The leadership that proposals are made for. Under another one, their position in the log might be wrong. `None`:
    /// this replica does not lead.
    pub leader: Option<LeaderId>,
    pub started_at: Instant,
}

impl Running {
    /// Whether all of `nodes` get nearly all of the present log within [`LAG_MAX`]. Waits at least until [`PROGRESS_TIMEOUT`]
    /// after the start: a new leader first asks its followers how far they are.
    pub(crate) async fn are_caught_up(&self, nodes: &BTreeSet<u64>) -> bool {
        let Ok(end) = self.replica.look(Consensus::log_end) else {
            return false;
        };
        let caught_up = |replica: &Consensus| replica.have_reached(nodes, end).then_some(());
        let deadline = (self.started_at + PROGRESS_TIMEOUT).max(Instant::now() + LAG_MAX);
        self.replica.wait_for(deadline, caught_up).await.is_some()
    }
}
