//! The state of a pipe in words, as its status, the log and the command line show it.

use anabranch_wire::pipe_state::RecordId;
use serde::{Deserialize, Serialize};

/// Whether a pipe works, and why not. The phases are ordered by how urgently they need a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PipePhase {
    Running,
    Paused,
    /// Not all shards are read yet, and nothing has failed.
    Starting,
    TargetUnavailable,
    /// A setting is wrong, or something that the pipe needs does not exist.
    NotRunning,
    /// The target rejects a record.
    Blocked,
}

/// The state of a pipe in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PipeHealth {
    pub phase: PipePhase,
    /// One sentence.
    pub state: String,
    /// Records that the target has taken since the start of the process.
    pub sent: u64,
    /// Records that were dead-lettered or discarded since then.
    pub given_up: u64,
    /// Fields of delivered records that had no column, since then.
    pub unmapped: u64,
    /// A sentence that names those fields, and the notes about skipped records.
    pub unmapped_fields: Option<String>,
    /// Records that the target has taken per second in the last minute. `None` if it is suddenly much faster.
    pub rate: Option<String>,
    /// When the last error began, and its text.
    pub last_error: Option<String>,
    /// The record that the target rejects.
    pub blocked: Option<RecordId>,
}

impl PipeHealth {
    /// Whether nothing is wrong.
    pub fn is_ready(&self) -> bool {
        matches!(self.phase, PipePhase::Running | PipePhase::Paused)
    }
}
