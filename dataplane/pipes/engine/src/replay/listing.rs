//! Answers the gateways' queries for dead letters in a bucket, and for discarded records. The owner of a pipe does so also while the pipe is paused or broken.

use std::sync::Arc;
use std::time::Duration;

use anabranch_pipe_api::dead_letters::{PageAnswer, PageQuery};
use anabranch_pipe_api::pipe_state::{LETTER_PAGES, LETTER_QUERIES, PipeEntries};
use anabranch_wire::versioned_json::decode;
use futures_util::FutureExt as _;
use serde_json::{Value, json};
use tokio::time::timeout;
use tracing::warn;

use crate::configured::ConfiguredPipe;
use crate::replay::discards;
use crate::run::services::Services;
use crate::state::pipe_state::PipeState;

/// Shorter than the wait of the gateway, so that the user gets the reason.
const READ_TIMEOUT: Duration = Duration::from_secs(8);

/// Replaces the `stored` query with its page.
pub(crate) async fn answer(
    services: Arc<dyn Services>,
    state: PipeState,
    configured: Arc<ConfiguredPipe>,
    stored: Value,
) {
    let pipe = &configured.pipe.name;
    let key = format!("{LETTER_QUERIES}{pipe}");
    let mut entries = PipeEntries::from([(key.clone(), Value::Null)]);
    if let Ok(query) = decode::<PageQuery>(&key, &stored) {
        let seconds = READ_TIMEOUT.as_secs();
        let (place, reading) = if query.is_for_discards() {
            let reading = discards::page(&services, &state, &configured, &query);
            ("the stream", reading.boxed())
        } else {
            ("onFailure.s3", services.letter_page(&configured, &query))
        };
        let page = timeout(READ_TIMEOUT, reading)
            .await
            .unwrap_or_else(|_| Err(format!("{place}: no response within {seconds} s")));
        let answer = PageAnswer { id: query.id, page };
        entries.insert(format!("{LETTER_PAGES}{pipe}"), json!(answer));
    }
    let conditions = PipeEntries::from([(key.clone(), stored)]);
    if let Err(error) = state.store.write(conditions.clone(), entries).await {
        warn!(pipe, %error, "page of dead letters not stored");
        // Otherwise the worker would read the page again and again. A gateway that still waits repeats its query.
        let _ = state
            .store
            .write(conditions, [(key, Value::Null)].into())
            .await;
    }
}
