//! The state of the archive controller.

use std::sync::Arc;

use anabranch_shard_api::RemoteArchives;

use crate::context::Context;

pub(crate) struct ArchiveController {
    pub(super) context: Arc<Context>,
    pub(super) archives: RemoteArchives,
}

impl ArchiveController {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self {
            archives: RemoteArchives::new(Arc::clone(&context.pods)),
            context,
        }
    }
}
