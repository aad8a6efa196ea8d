//! Adds what the other workers of a pipe report to the health of the whole pipe. Pure.

use anabranch_pipe_api::pipe_state::{STARTING, StateSentence};

use crate::model::health::{PipeHealth, PipePhase};
use crate::state::stored::ShareReport;

/// The pipe is as healthy as its worst share.
pub(super) fn add_share(health: &mut PipeHealth, worker: &str, share: Option<&ShareReport>) {
    let Some(share) = share else {
        if health.phase <= PipePhase::Starting {
            health.phase = PipePhase::Starting;
            health.state = format!("{STARTING}: waiting for the worker {worker}");
            health.summary.clone_from(&health.state);
        }
        return;
    };
    if health.phase != PipePhase::Blocked {
        // Each error begins with its time, so the greater text is the later error.
        let own = health
            .last_error
            .take()
            .filter(|_| share.phase != PipePhase::Blocked);
        health.last_error = own.max(share.last_error.clone());
    }
    if (share.phase, share.waiting_at.is_some()) > (health.phase, health.waiting_at.is_some()) {
        health.phase = share.phase;
        let prefix = match share.phase {
            // Only this worker may have the problem, such as an outdated Secret.
            PipePhase::TargetUnavailable | PipePhase::NotRunning => {
                format!("worker {worker}: ")
            }
            _ => String::new(),
        };
        let sentence = StateSentence::new(&share.state, share.summary.as_deref());
        health.state = format!("{prefix}{}", share.state);
        health.summary = format!("{prefix}{}", sentence.summary);
        health.since = share.since;
        health.blocked.clone_from(&share.blocked);
        health.waiting_at.clone_from(&share.waiting_at);
    }
    health.unmapped_fields = match (health.unmapped_fields.take(), share.unmapped.clone()) {
        (Some(own), Some(other)) => Some(format!("{own}; {other}")),
        (own, other) => own.or(other),
    };
}
