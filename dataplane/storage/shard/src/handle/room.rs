//! Accepts records only where a majority of the replicas has room for them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use anabranch_raft::Room;
use anabranch_shard_api::AppendError;
use tracing::debug;

use super::ShardHandle;
use crate::pod::background::in_background;

impl ShardHandle {
    /// A replica without room sends the caller to another one, and gives up its leadership for that.
    pub(super) fn check_room(self: &Arc<Self>) -> Result<(), AppendError> {
        match self.group.room() {
            Room::Here => Ok(()),
            Room::Nowhere => Err(AppendError::StorageLow),
            Room::Elsewhere => {
                let leader = self.group.leadership().other_leader();
                if leader.is_some() {
                    return Err(AppendError::NotLeader { leader });
                }
                self.hand_over();
                let text = "the leadership moves to a replica with free disk space";
                Err(AppendError::Unavailable(text.to_owned()))
            }
        }
    }

    fn hand_over(self: &Arc<Self>) {
        if self.is_handing_over.swap(true, Ordering::Relaxed) {
            return;
        }
        let this = Arc::clone(self);
        in_background(async move {
            if let Err(error) = this.group.leadership_transfer().to_room().await {
                debug!(shard = %this.uid(), %error, "leadership stays on a full volume");
            }
            this.is_handing_over.store(false, Ordering::Relaxed);
        });
    }
}
