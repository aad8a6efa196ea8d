//! The metrics that each shard of a stream reports.

use crate::schema::kinesis::METRICS_NAME_LIST;
use crate::schema::{Length, Shape, Structured as _};
use crate::structure::structure;

structure! {
    EnhancedMetrics {
        /// Metric names, or `ALL`.
        shard_level_metrics: Option<Vec<String>> = "ShardLevelMetrics": METRICS_NAME_LIST,
    }
}

static ENHANCED_METRICS: Shape = Shape::Structure(EnhancedMetrics::structure);
pub(super) static ENHANCED_MONITORING_LIST: Shape = Shape::list(Length::ANY, &ENHANCED_METRICS);
