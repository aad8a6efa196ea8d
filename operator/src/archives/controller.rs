//! The state of the archive controller.

use std::sync::Arc;

use anabranch_shard_api::{RemoteArchives, RemoteShards};

use crate::context::Context;

pub(crate) struct ArchiveController {
    pub(super) context: Arc<Context>,
    pub(super) archives: RemoteArchives,
    /// Reports the feature levels of the pods.
    pub(super) shards: Arc<RemoteShards>,
}

impl ArchiveController {
    pub(crate) fn new(context: Arc<Context>, shards: Arc<RemoteShards>) -> Self {
        Self {
            archives: RemoteArchives::new(Arc::clone(&context.pods)),
            shards,
            context,
        }
    }
}
