//! The state of the replica controller.

use std::sync::Arc;
use std::time::Duration;

use anabranch_shard_api::RemoteReplicas;
use parking_lot::Mutex;

use super::transfer_cooldown::TransferCooldown;
use crate::context::Context;

/// Names the work in the text of a failure.
pub(super) const WORK: &str = "changing replicas";

pub struct ReplicaController {
    pub(super) context: Arc<Context>,
    pub(super) remote: RemoteReplicas,
    pub(super) transfer_cooldown: Mutex<TransferCooldown>,
}

impl ReplicaController {
    /// A pod receives leaderships after it has been reachable for `lead_after`.
    pub fn new(context: Arc<Context>, lead_after: Duration) -> Self {
        Self {
            remote: RemoteReplicas::new(Arc::clone(&context.pods)),
            transfer_cooldown: Mutex::new(TransferCooldown::new(lead_after)),
            context,
        }
    }
}
