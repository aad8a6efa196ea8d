//! Asks the worker of a pipe for a page of the dead letters in its bucket, or of its discarded records.
//!
//! A pipe has room for one query and one page, so the state stays bounded however requests end. A request whose page another one has
//! replaced asks again.

use std::time::Duration;

use anabranch_pipe_api::dead_letters::{LetterPage, PageAnswer, PageQuery};
use anabranch_pipe_api::pipe_limits::NAME_BYTES_MAX;
use anabranch_pipe_api::pipe_state::{LETTER_PAGES, LETTER_QUERIES, PipeEntries};
use anabranch_wire::versioned_json::decode;
use anabranch_wire::{ApiError, ErrorKind};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::own_operations::entries;
use crate::request::errors::invalid_argument;
use crate::services::Services;

/// A worker looks for queries every 3 s, and reads for at most 8 s.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn page(
    services: &Services,
    pipe: &str,
    query: &PageQuery,
) -> Result<LetterPage, ApiError> {
    if query.next_token.as_ref().map_or(0, String::len) > NAME_BYTES_MAX {
        return Err(invalid_argument(
            "NextToken is not from an earlier response.",
        ));
    }
    let query_key = format!("{LETTER_QUERIES}{pipe}");
    let page_key = format!("{LETTER_PAGES}{pipe}");
    let deadline = Instant::now() + ANSWER_TIMEOUT;
    while Instant::now() < deadline {
        let stored = entries::read(services, pipe, &[LETTER_QUERIES, LETTER_PAGES]).await?;
        let answer = stored
            .get(&page_key)
            .and_then(|page| decode::<PageAnswer>(&page_key, page).ok());
        if let Some(answer) = answer.filter(|answer| answer.id == query.id) {
            entries::remove(services, &page_key).await?;
            return answer.page.map_err(invalid_argument);
        }
        if !stored.contains_key(&query_key) {
            entries::replace(services, PipeEntries::new(), &query_key, json!(query)).await?;
        }
        sleep(POLL_INTERVAL).await;
    }
    let message =
        format!("The worker of pipe {pipe} has not read its dead letters in time. Try again.");
    Err(ApiError::new(ErrorKind::ServiceUnavailable, message))
}
