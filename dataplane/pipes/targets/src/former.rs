//! Pipes that release 743f1a3 has begun. They keep some of its rules for as long as they exist.

use std::fmt::Display;

use anabranch_wire::pipe_state::LEASES;
use serde_json::Value;

use crate::state::PipeState;
use crate::targets::DeliveryError;

/// That release counts the generations of a pipe from 0. Later releases start at the time of its creation.
const FORMER_GENERATIONS: u64 = 1 << 32;

/// Whether that release has begun the pipe with this lease.
pub(crate) fn is_former_lease(lease: &Value) -> bool {
    lease["generation"].as_u64().unwrap_or(0) < FORMER_GENERATIONS
}

/// Whether that release has begun the pipe.
pub(crate) async fn is_former(state: &PipeState, pipe: &str) -> Result<bool, DeliveryError> {
    match state.entry(&format!("{LEASES}{pipe}")).await {
        Ok(lease) => Ok(lease.as_ref().is_some_and(is_former_lease)),
        // `anabranch pipe try` may not read the state. The former rules check more.
        Err(error) if error.kind() == Some("AccessDeniedException") => Ok(true),
        Err(error) => Err(state_failure(&error)),
    }
}

pub(crate) fn state_failure(error: &impl Display) -> DeliveryError {
    DeliveryError::Target(format!("cannot use the state of the pipe: {error}"))
}
