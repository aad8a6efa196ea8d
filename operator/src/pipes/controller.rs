//! The state of the pipe controller.

use std::sync::Arc;

use prometheus::IntGauge;

use crate::apply_cache::ApplyCache;
use crate::consumers::ConsumerLagStatus;
use crate::context::Context;
use crate::resources::ShardPodSettings;

pub struct PipeController {
    pub(super) context: Arc<Context>,
    pub(super) settings: ShardPodSettings,
    pub(super) lags: Arc<ConsumerLagStatus>,
    /// The number of pipes.
    pub(super) count: IntGauge,
    pub(super) apply_cache: ApplyCache,
}

impl PipeController {
    pub fn new(
        context: Arc<Context>,
        settings: ShardPodSettings,
        lags: Arc<ConsumerLagStatus>,
        count: IntGauge,
    ) -> Self {
        Self {
            context,
            settings,
            lags,
            count,
            apply_cache: ApplyCache::default(),
        }
    }
}
