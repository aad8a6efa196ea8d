//! Kubernetes Events on the objects that changed, for `kubectl describe`.
//!
//! `conditions` and `reshards` are pure: they compare two states and return events. [`EventRecorder`] sends events in
//! the background. **Invariant:** no controller reads events, so a lost event has no effect.

mod conditions;
mod recorder;
mod reshards;

pub use conditions::condition_events;
pub use recorder::EventRecorder;
pub use reshards::{refused_reshard_event, reshard_events};

/// The content of one event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventMessage {
    pub severity: Severity,
    /// A `CamelCase` word, such as `ShardRestored`.
    pub reason: String,
    /// What the operator did or checked. Kubernetes counts events as repetitions only if they also have the same
    /// action.
    pub action: String,
    /// A sentence for users.
    pub text: String,
}

impl EventMessage {
    pub fn normal(reason: &str, action: &str, text: String) -> Self {
        Self {
            severity: Severity::Normal,
            reason: reason.to_owned(),
            action: action.to_owned(),
            text,
        }
    }

    pub fn warning(reason: &str, action: &str, text: String) -> Self {
        Self {
            severity: Severity::Warning,
            ..Self::normal(reason, action, text)
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    Normal,
    /// The user may have to act.
    Warning,
}
