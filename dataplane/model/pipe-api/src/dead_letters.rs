//! `ListDeadLetters`, `ReplayDeadLetters`, `DescribeReplay` and `DiscardDeadLetters`: how users read and handle the dead letters of a
//! pipe. Operations of Anabranch. All times are in milliseconds since 1970.
//!
//! A dead letter stays in its stream or bucket. A record that the pipe has discarded counts as a dead letter while the stream of the
//! pipe has it. The entry [`Handled`] of the pipe says which ones are replayed or discarded.

mod handled;
mod order;
mod page;

use serde::{Deserialize, Serialize};

pub use self::handled::{
    HANDLED, HANDLED_BEFORE, Handled, IDS_MAX, LetterCounts, Recount, SKIPPED_MAX, discard_id,
    id_from_parts, is_discard_id, is_id_of, letter_id, time_of,
};
pub use self::order::{ReplayOrder, ReplayResult, Selection, TooManySkipped};
pub use self::page::{
    DISCARDS_TOKEN, DeadLetter, DeadRecord, LetterPage, PageAnswer, PageBuilder, PageQuery,
};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct ListDeadLettersInput {
    pub pipe_name: String,
    #[serde(default)]
    pub limit: Option<usize>,
    #[serde(default)]
    pub next_token: Option<String>,
}

/// The input of `ReplayDeadLetters` and of `DiscardDeadLetters`. It has either `ids` or `all`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct HandleDeadLettersInput {
    pub pipe_name: String,
    #[serde(default)]
    pub all: bool,
    /// Whether a replay may replace a newer row or document.
    #[serde(default)]
    pub overwrite: bool,
    #[serde(default)]
    pub ids: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DiscardDeadLettersOutput {
    /// How many of the IDs of the request were replayed or discarded before it.
    pub already_handled: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReplayDeadLettersOutput {
    pub replay_id: u64,
    /// Whether the replay is the rest of a failed one. It leaves the dead letters that are newer than that one.
    #[serde(default)]
    pub is_continued: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct DescribeReplayInput {
    pub pipe_name: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeReplayOutput {
    /// The last replay of the pipe.
    pub replay: Option<ReplayStatus>,
}

/// The numbers are those of [`ReplayResult`], and 0 while the replay runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReplayStatus {
    pub replay_id: u64,
    pub is_running: bool,
    pub delivered: u64,
    pub rejected: u64,
    pub incomplete: u64,
    pub error: Option<String>,
}

impl From<ReplayOrder> for ReplayStatus {
    fn from(order: ReplayOrder) -> Self {
        let is_running = order.result.is_none();
        let result = order.result.unwrap_or_default();
        let not_found = result.not_found.first().map(|id| {
            let which = match result.not_found.len() - 1 {
                0 => id.clone(),
                more => format!("{id} and {more} more"),
            };
            format!("not found, because they have expired or `onFailure` has changed: {which}")
        });
        Self {
            replay_id: order.id,
            is_running,
            delivered: result.delivered,
            rejected: result.rejected,
            incomplete: result.incomplete,
            error: result.error.or(not_found),
        }
    }
}
