//! The part of the history that must survive a restart: recent merges, count changes, daily peaks, flapping
//! boundaries and what limits the consumers. It is small enough for a status field. The loads of the shards are not
//! stored, so the stabilization window for merges starts again.

use std::collections::VecDeque;

use anabranch_domain::{HashKey, Timestamp};
use serde::{Deserialize, Serialize};

use crate::consumers::ConsumerLimit;
use crate::history::{Boundary, CountChange, DailyPeak, History, PastMerge, STORED_EVENTS_MAX};

/// The stored part of a stream's history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PersistedHistory {
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    merges: VecDeque<PastMerge>,
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    changes: VecDeque<CountChange>,
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    peaks: VecDeque<DailyPeak>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    flapped: Vec<FlappedBoundary>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    consumers: Option<ConsumerLimit>,
}

/// A boundary that has returned after its removal.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct FlappedBoundary {
    key: HashKey,
    at: Timestamp,
    #[serde(rename = "patience")]
    stabilization: u32,
}

impl History {
    /// The part of the history to store.
    pub fn persisted(&self) -> PersistedHistory {
        let flapped = self
            .boundaries
            .iter()
            .filter(|(_, boundary)| boundary.stabilization > 1);
        PersistedHistory {
            merges: self.merges.clone(),
            changes: self.changes.clone(),
            peaks: self.peaks.clone(),
            consumers: self.consumers.limit,
            flapped: flapped
                .take(STORED_EVENTS_MAX)
                .map(|(key, boundary)| FlappedBoundary {
                    key: *key,
                    at: boundary.made_at,
                    stabilization: boundary.stabilization,
                })
                .collect(),
        }
    }

    /// Restores a history that another process has stored.
    pub fn restored(persisted: PersistedHistory) -> Self {
        let mut history = Self::default();
        history.merges = persisted.merges;
        history.changes = persisted.changes;
        history.peaks = persisted.peaks;
        history.consumers.limit = persisted.consumers;
        for flapped in persisted.flapped {
            let boundary = Boundary {
                made_at: flapped.at,
                stabilization: flapped.stabilization,
            };
            history.boundaries.insert(flapped.key, boundary);
        }
        history
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_stored_format_is_stable() {
        let stored = json!({
            "merges": [{"range": {"start": "0", "end": "7"}, "at": 1, "patience": 2}],
            "changes": [{"at": 3, "added": 4, "removed": 5}],
            "peaks": [{"day": 6, "loadHundredths": 7}],
            "flapped": [{"key": "8", "at": 9, "patience": 10}],
        });
        let per_shard = json!({"consumers": {"kind": "perShard", "thousandths": 1, "at": 2}});
        let total = json!({"consumers": {"kind": "total", "at": 3}});
        for stored in [stored, per_shard, total] {
            let history: PersistedHistory =
                serde_json::from_value(stored.clone()).expect("a stored history");
            assert_eq!(json!(history), stored);
        }
    }
}
