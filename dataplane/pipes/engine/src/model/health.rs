//! The state of a pipe in words, as its status, the log and the command line show it.

pub use anabranch_pipe_api::pipe_state::PipePhase;
use anabranch_pipe_api::pipe_state::{RecordId, StateSentence, TargetDifference};

/// The state of a pipe in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PipeHealth {
    pub phase: PipePhase,
    /// One sentence.
    pub state: String,
    /// The beginning of `state` that quotes no record.
    pub summary: String,
    /// Since when the error in `state` holds up the pipe, in milliseconds since 1970.
    pub since: Option<i64>,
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
    /// The number in `rate`.
    pub records_per_second: Option<u64>,
    /// When the last error began, and its text.
    pub last_error: Option<String>,
    /// The record that the target rejects.
    pub blocked: Option<RecordId>,
    /// The record at which the pipe waits for its target. A user can skip it.
    pub waiting_at: Option<RecordId>,
    /// Only for a mirror that runs.
    pub target_differences: Vec<TargetDifference>,
    /// Whether the source of a mirror rejects its position.
    pub needs_move: bool,
}

impl PipeHealth {
    /// The health of a pipe that has counted nothing. `summary` is its whole state, and must quote no record.
    pub fn new(phase: PipePhase, summary: &str) -> Self {
        Self {
            phase,
            state: summary.to_owned(),
            summary: summary.to_owned(),
            since: None,
            sent: 0,
            given_up: 0,
            unmapped: 0,
            unmapped_fields: None,
            rate: None,
            records_per_second: None,
            last_error: None,
            blocked: None,
            waiting_at: None,
            target_differences: Vec::new(),
            needs_move: false,
        }
    }

    /// The state for someone who may not read records.
    pub fn state_without_content(&self) -> String {
        StateSentence::new(&self.state, Some(&self.summary)).without_content()
    }

    /// Whether nothing is wrong.
    pub fn is_ready(&self) -> bool {
        matches!(self.phase, PipePhase::Running | PipePhase::Paused)
    }
}
