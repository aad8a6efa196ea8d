//! The entry `health/PIPE`, which the owner of a pipe stores for the status.

use anabranch_wire::pipe_state::StoredPipeHealth;

use super::{PipePhase, PipeReport};
use crate::configured::ConfiguredPipe;

impl PipeReport {
    pub(crate) fn stored(&self, configured: &ConfiguredPipe) -> StoredPipeHealth {
        let pipe = &configured.pipe;
        let health = self.health_in(&pipe.stream);
        StoredPipeHealth {
            stream: pipe.stream.clone(),
            target: configured.target_name().to_owned(),
            is_ready: health.is_ready(),
            is_starting: health.phase == PipePhase::Starting,
            state: health.state,
            rate: health.rate,
            last_error: health.last_error,
            blocked: health.blocked,
            unmapped: health.unmapped_fields,
            starts: self.starts.of(pipe),
            rejected_records: self.rejected_records(),
            has_dead_letters: pipe.failure_stream.is_some() || pipe.failure_bucket.is_some(),
            batch_window_seconds: pipe.batch.window.as_secs(),
        }
    }

    fn rejected_records(&self) -> u64 {
        let facts = self.lock();
        let shares = facts.others.iter().filter_map(|(_, share)| share.as_ref());
        let of_others: u64 = shares.filter_map(|it| it.rejected_records).sum();
        facts.recent_rejections.count() + of_others
    }
}
