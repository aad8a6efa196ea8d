//! Writes the audit log, which records who changed something, inspected records or signed in to the console. Each audited call
//! produces one log line with the target `anabranch::audit` and the outcome. Repetitions of a routine change share a line.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::Arc;
use std::time::Duration;

use anabranch_wire::{ApiError, ErrorKind};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::info;

/// A longer request, or a longer list of resources, is cut off.
const FIELD_BYTES_MAX: usize = 500;
/// How long the repetitions of a routine change share a line.
const ROUTINE_INTERVAL: Duration = Duration::from_mins(10);
/// The routine changes that a process remembers. Beyond that number it forgets all, and so writes more lines.
const ROUTINE_CHANGES_MAX: usize = 20_000;

/// A call in progress. Its line is written when it is dropped, so a call whose client disconnects has one too, with the
/// outcome `unknown`.
#[derive(Debug)]
pub struct AuditedCall {
    user: String,
    operation: String,
    resource: Option<String>,
    request: String,
    outcome: &'static str,
    error: Option<&'static str>,
    /// Set for a routine change.
    routine_changes: Option<RoutineChanges>,
}

impl AuditedCall {
    /// `request` has no secret and no content of records.
    pub fn begin(user: &str, operation: &str, request: &[u8]) -> Self {
        let request = &request[..request.len().min(FIELD_BYTES_MAX)];
        Self {
            user: user.to_owned(),
            operation: operation.to_owned(),
            resource: None,
            request: String::from_utf8_lossy(request).into_owned(),
            outcome: "unknown",
            error: None,
            routine_changes: None,
        }
    }

    /// Names what the call acts on.
    pub(crate) fn on(mut self, resources: &str) -> Self {
        let shown = &resources[..resources.floor_char_boundary(FIELD_BYTES_MAX)];
        self.resource = (!shown.is_empty()).then(|| shown.to_owned());
        self
    }

    /// Marks a change that workers repeat every few seconds. Its repetitions with the same outcome share a line.
    pub(crate) fn among(mut self, changes: &RoutineChanges) -> Self {
        self.routine_changes = Some(changes.clone());
        self
    }

    /// Logs the call. `error` is `None` if it succeeded.
    pub fn end(mut self, error: Option<&ApiError>) {
        let kind = error.map(|error| error.kind);
        self.outcome = match kind {
            None => "succeeded",
            Some(ErrorKind::AccessDeniedException | ErrorKind::AccessDenied) => "denied",
            Some(_) => "failed",
        };
        self.error = kind.map(ErrorKind::name);
    }

    /// Logs a call that has failed with an error of another service.
    pub(crate) fn fail(mut self) {
        self.outcome = "failed";
    }
}

impl Drop for AuditedCall {
    fn drop(&mut self) {
        if let Some(changes) = &self.routine_changes {
            let line = (
                &self.user,
                &self.operation,
                &self.resource,
                &self.request,
                self.outcome,
            );
            if !changes.is_due(line) {
                return;
            }
        }
        info!(
            target: "anabranch::audit",
            user = %self.user,
            operation = self.operation.as_str(),
            outcome = self.outcome,
            error = self.error,
            resource = self.resource.as_deref(),
            request = self.request.as_str(),
            "called"
        );
    }
}

/// Remembers when each routine change was last logged. Logging every repetition would bury the other audit lines.
#[derive(Clone, Debug, Default)]
pub struct RoutineChanges {
    /// Its keys are random, so a caller cannot make one change look like another.
    hasher: RandomState,
    logged: Arc<Mutex<HashMap<u64, Instant>>>,
}

impl RoutineChanges {
    /// Whether `change` needs a line now. If so, the line counts as written.
    fn is_due(&self, change: impl Hash) -> bool {
        let key = self.hasher.hash_one(change);
        let mut logged = self.logged.lock();
        let last = logged.get(&key);
        if last.is_some_and(|at| at.elapsed() < ROUTINE_INTERVAL) {
            return false;
        }
        if logged.len() >= ROUTINE_CHANGES_MAX {
            logged.clear();
        }
        logged.insert(key, Instant::now());
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_routine_change_has_one_line_for_each_interval() {
        let changes = RoutineChanges::default();
        let is_due = |line: &str| changes.is_due(line);
        assert_eq!(["a", "a", "b"].map(is_due), [true, false, true]);
        tokio::time::advance(ROUTINE_INTERVAL).await;
        assert_eq!(["a", "a"].map(is_due), [true, false]);
        assert!((0..2 * ROUTINE_CHANGES_MAX).all(|user| is_due(&user.to_string())));
        assert!(changes.logged.lock().len() <= ROUTINE_CHANGES_MAX);
    }
}
