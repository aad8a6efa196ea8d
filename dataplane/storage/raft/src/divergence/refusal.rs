//! Remembers that a replica has refused to delete committed records that its leader lacks.

use anabranch_store::LogError;

use crate::Journal;
use crate::log_state::LogState;
use crate::types::LeaderId;

/// The circumstances in which a replica refused to delete its records. While they last, the replica also rejects the leader's
/// probes. Otherwise the leader would read and send the same entries again and again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    leader: LeaderId,
    pub(super) has_async_durability: bool,
    first_index: Option<u64>,
}

impl Refusal {
    pub(crate) fn now(journal: &Journal, leader: LeaderId) -> Self {
        Self {
            leader,
            has_async_durability: journal.has_async_durability(),
            first_index: journal.with(LogState::first_index),
        }
    }

    pub(crate) fn error() -> LogError {
        LogError::Raft("the replica keeps committed records that the leader lacks".to_owned())
    }
}
