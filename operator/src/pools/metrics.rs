//! Metrics of placement.

use prometheus::{
    Histogram, IntCounterVec, IntGaugeVec, Registry, register_histogram_with_registry,
    register_int_counter_vec_with_registry, register_int_gauge_vec_with_registry,
};

use super::placement::MoveCause;
use super::plan::Moves;

/// The values of the label `pod_state`.
const LEAVING: &str = "leaving";
const LOST: &str = "lost";

#[derive(Debug, Clone)]
pub struct PoolMetrics {
    moves: IntCounterVec,
    displaced: IntGaugeVec,
    exposed: IntGaugeVec,
    pub(super) planning: Histogram,
}

impl PoolMetrics {
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let metrics = Self {
            exposed: register_int_gauge_vec_with_registry!(
                "anabranch_operator_shards_exposed",
                "Shards that would lose their majority with one zone, although their pool spans three or more",
                &["pool"],
                registry
            )?,
            planning: register_histogram_with_registry!(
                "anabranch_operator_planning_seconds",
                "Time to plan the size of one pool and the placement of its shards",
                registry
            )?,
            moves: register_int_counter_vec_with_registry!(
                "anabranch_operator_replica_moves_total",
                "Shards that were assigned to other pods, by cause: replace, drain, balance or leaders",
                &["cause"],
                registry
            )?,
            displaced: register_int_gauge_vec_with_registry!(
                "anabranch_operator_replicas_displaced",
                "Replicas on pods that are being removed or are permanently lost",
                &["pool", "pod_state"],
                registry
            )?,
        };
        // `rate()` misses the increment with which a series appears.
        for cause in ["replace", "drain", "balance", "leaders"] {
            metrics.moves.with_label_values(&[cause]);
        }
        Ok(metrics)
    }

    pub(super) fn set_exposed(&self, pool: &str, shards: usize) {
        let shards = i64::try_from(shards).unwrap_or(i64::MAX);
        self.exposed.with_label_values(&[pool]).set(shards);
    }

    pub(super) fn count(&self, pool: &str, moves: &Moves) {
        for cause in &moves.causes {
            let cause = match cause {
                MoveCause::Replace => "replace",
                MoveCause::Drain => "drain",
                MoveCause::Balance => "balance",
                MoveCause::Leaders => "leaders",
                MoveCause::Finish => continue,
            };
            self.moves.with_label_values(&[cause]).inc();
        }
        for (pod_state, count) in [
            (LEAVING, moves.leaving_replicas),
            (LOST, moves.lost_replicas),
        ] {
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            self.displaced
                .with_label_values(&[pool, pod_state])
                .set(count);
        }
    }

    /// Removes the series of a deleted pool.
    pub(super) fn remove_pool(&self, pool: &str) {
        let _ = self.exposed.remove_label_values(&[pool]);
        for pod_state in [LEAVING, LOST] {
            let _ = self.displaced.remove_label_values(&[pool, pod_state]);
        }
    }
}
