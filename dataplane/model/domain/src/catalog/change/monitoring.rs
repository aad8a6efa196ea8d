//! `EnableEnhancedMonitoring` and `DisableEnhancedMonitoring`. The API response shows the metrics before and after; the
//! caller takes them from the two snapshots.

use std::collections::BTreeSet;

use super::CatalogEdit;
use crate::catalog::{ChangeError, ShardLevelMetric, Stream};
use crate::{StreamName, Timestamp};

#[derive(Clone, Debug)]
pub struct EnableEnhancedMonitoring {
    pub stream: StreamName,
    /// `ALL` is already expanded.
    pub metrics: BTreeSet<ShardLevelMetric>,
}

impl EnableEnhancedMonitoring {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let mut stream = Stream::clone(edit.serving_stream(&self.stream)?);
        stream.shard_level_metrics.extend(&self.metrics);
        edit.put_stream(stream);
        Ok(())
    }
}

#[derive(Clone, Debug)]
pub struct DisableEnhancedMonitoring {
    pub stream: StreamName,
    /// `ALL` is already expanded.
    pub metrics: BTreeSet<ShardLevelMetric>,
}

impl DisableEnhancedMonitoring {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let mut stream = Stream::clone(edit.serving_stream(&self.stream)?);
        stream
            .shard_level_metrics
            .retain(|metric| !self.metrics.contains(metric));
        edit.put_stream(stream);
        Ok(())
    }
}
