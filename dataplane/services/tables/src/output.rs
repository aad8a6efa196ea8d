//! The result of a request that has succeeded, and how results become responses.

use anabranch_shard_api::StateResponse;
use anabranch_state::{Change, Executed};
use bytes::Bytes;

/// The body of a response, and the changes to store before it is sent.
pub(crate) struct Output {
    pub body: Bytes,
    pub changes: Vec<Change>,
}

impl Output {
    pub(crate) fn without_changes(body: Bytes) -> Self {
        Self {
            body,
            changes: Vec::new(),
        }
    }
}

impl From<Output> for Executed {
    fn from(output: Output) -> Self {
        Self {
            response: StateResponse {
                is_ok: true,
                body: output.body,
            },
            changes: output.changes,
        }
    }
}

/// The response to an invalid request, which has changed nothing. `body` describes the reason.
pub(crate) fn rejected(body: Bytes) -> Executed {
    Executed {
        response: StateResponse { is_ok: false, body },
        changes: Vec::new(),
    }
}
