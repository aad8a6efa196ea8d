//! Reads a page of discarded records for `ListDeadLetters`.

use std::sync::Arc;
use std::time::Duration;

use anabranch_pipe_api::dead_letters::{DISCARDS_TOKEN, LetterPage, PageBuilder, PageQuery};
use anabranch_pipe_api::failure_record::{FailedRecord, FailureRecord};
use anabranch_pipes_records::UserRecord;
use anabranch_wire::Text;
use futures_util::TryStreamExt as _;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::recall::{Discards, Recalled, RecordPlace};
use crate::configured::ConfiguredPipe;
use crate::model::intake::Intake;
use crate::progress::journal::STORE_INTERVAL;
use crate::run::format::format_for;
use crate::run::services::Services;
use crate::state::pipe_state::PipeState;

/// How long one page is read. It then ends with the next record.
const PAGE_TIME_MAX: Duration = Duration::from_secs(2);

/// Where a page begins: at a record, behind some of its dead letters. Its text is `SHARD/SEQUENCE_NUMBER/LETTERS`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Token {
    place: RecordPlace,
    letters: usize,
}

impl Token {
    fn parse(text: &str) -> Option<Self> {
        let [shard, number, letters] = text.split('/').collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(Self {
            place: RecordPlace {
                shard: Text::from(shard),
                sequence_number: Text::from(number),
            },
            letters: letters.parse().ok()?,
        })
    }

    /// The token behind the dead letter of `record`, which follows the one of `last`.
    fn behind(record: &UserRecord, last: Option<&Self>) -> Self {
        let place = RecordPlace {
            shard: record.shard.clone(),
            sequence_number: record.sequence_number.clone(),
        };
        let earlier = last.filter(|last| last.place == place);
        let letters = earlier.map_or(0, |last| last.letters) + 1;
        Self { place, letters }
    }

    fn text(&self) -> String {
        let RecordPlace {
            shard,
            sequence_number,
        } = &self.place;
        format!("{DISCARDS_TOKEN}{shard}/{sequence_number}/{}", self.letters)
    }
}

pub(crate) async fn page(
    own: &Arc<dyn Services>,
    state: &PipeState,
    configured: &ConfiguredPipe,
    query: &PageQuery,
) -> Result<LetterPage, String> {
    let text = query.next_token.as_deref().unwrap_or_default();
    let start = match text.strip_prefix(DISCARDS_TOKEN).unwrap_or_default() {
        "" => None,
        text => Some(Token::parse(text).ok_or("NextToken is not from an earlier response.")?),
    };
    if start.is_none() {
        // The status counts a discarded record before the next write of the positions stores its range.
        sleep(STORE_INTERVAL).await;
    }
    let deadline = Instant::now() + PAGE_TIME_MAX;
    let pipe = &configured.pipe;
    let services = match &pipe.source {
        Some(source) => own
            .of_source(configured, source)
            .await
            .map_err(|error| error.to_string())?,
        None => Arc::clone(own),
    };
    let intake = Arc::new(Intake::of_manifest(pipe, format_for(&**own, pipe).await?)?);
    let discards = Discards::load(state, pipe, &services, &intake, query.handled.before).await?;

    let waiting = query.handled.before..i64::MAX;
    let mut found = discards.read(&waiting, start.as_ref().map(|it| it.place.clone()));
    let mut page = PageBuilder::new(&pipe.name, query);
    let mut last = None;
    let mut is_over = false;
    while let Some(Recalled { letter, error }) = found.try_next().await? {
        if is_over {
            return Ok(page.finish(last.as_ref().map(Token::text)));
        }
        let record = &letter.records[0];
        last = Some(Token::behind(record, last.as_ref()));
        if last <= start {
            continue;
        }
        let failure = FailureRecord {
            pipe: letter.pipe,
            request_id: String::new(),
            stream_arn: letter.stream_arn,
            shard_id: record.shard.to_string(),
            time: letter.time,
            error,
            extension: Value::Null,
            records: vec![FailedRecord::new(
                record.partition_key.as_deref().unwrap_or_default(),
                &record.sequence_number,
                record.arrival_millis(),
                record.data.clone(),
            )],
        };
        page.add_with_id(letter.id, failure);
        is_over = page.is_full() || Instant::now() >= deadline;
    }
    Ok(page.finish(None))
}
