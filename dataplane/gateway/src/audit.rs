//! The audit log: who changed a stream, a pipe or a consumer, who looked into records, and who signed in to the console. One
//! line of the log for each call, with the target `anabranch::audit` and the outcome.

use anabranch_wire::{ApiError, ErrorKind};
use tracing::info;

/// A longer request is cut off.
const REQUEST_BYTES_MAX: usize = 500;

/// A call in progress. Its line is written when it is dropped, so a call whose client disconnects has one too, with the
/// outcome `unknown`.
#[derive(Debug)]
pub struct AuditedCall {
    user: String,
    operation: String,
    request: String,
    outcome: &'static str,
    error: Option<&'static str>,
}

impl AuditedCall {
    /// `request` has no secret and no content of records.
    pub fn begin(user: &str, operation: &str, request: &[u8]) -> Self {
        let request = &request[..request.len().min(REQUEST_BYTES_MAX)];
        Self {
            user: user.to_owned(),
            operation: operation.to_owned(),
            request: String::from_utf8_lossy(request).into_owned(),
            outcome: "unknown",
            error: None,
        }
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
}

impl Drop for AuditedCall {
    fn drop(&mut self) {
        info!(
            target: "anabranch::audit",
            user = %self.user,
            operation = self.operation.as_str(),
            outcome = self.outcome,
            error = self.error,
            request = self.request.as_str(),
            "called"
        );
    }
}
