//! One page of the dead letters of a pipe, with a bounded size.

use anabranch_wire::content::{EXCERPT_BYTES_MAX, Excerpt};
use base64_simd::STANDARD;
use serde::{Deserialize, Serialize};

use super::handled::{Handled, letter_id, time_of};
use crate::failure_record::{FailedRecord, FailureRecord};

const LETTERS_DEFAULT: usize = 50;
const LETTERS_MAX: usize = 1_000;
/// A page ends with the dead letter that brings its JSON to this size. It then fits into an entry of the state, also if encrypted.
const PAGE_BYTES_MAX: usize = 512 << 10;
/// The data that is shown of one dead letter, and the number of its records.
const DATA_BYTES_MAX: usize = 256 << 10;
const RECORDS_MAX: usize = 100;
/// What the token of a page of skipped dead letters begins with. No ID of a shard and no path of an object does.
const SKIPPED_TOKEN: &str = "/skipped/";
/// What the token of a page of discarded records begins with. These follow the dead letters in `onFailure`.
pub const DISCARDS_TOKEN: &str = "/discarded/";
const SKIPPED_ERROR: &str = "a replay has skipped this dead letter, because it is damaged or lacks its records: look for it in onFailure at this time, and then discard it";

/// The output of `ListDeadLetters`. A page can be empty although more follow.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LetterPage {
    pub dead_letters: Vec<DeadLetter>,
    pub next_token: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeadLetter {
    pub id: String,
    pub failed_at: i64,
    pub error: String,
    /// The stream and the shard that the records came from.
    pub stream_name: String,
    pub shard_id: String,
    pub record_count: usize,
    /// The first records.
    pub records: Vec<DeadRecord>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeadRecord {
    pub sequence_number: String,
    pub partition_key: String,
    pub arrived_at: i64,
    pub size: usize,
    /// In base64.
    pub data: String,
    pub is_truncated: bool,
    /// Only if the data is compressed or aggregated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decoded: Option<Excerpt>,
}

/// Which page to read. Only the worker of a pipe has the keys of its bucket and can decode its records, so the gateway stores this for it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PageQuery {
    /// Random.
    pub id: u64,
    pub limit: Option<usize>,
    pub next_token: Option<String>,
    pub handled: Handled,
}

impl PageQuery {
    /// The list begins with the dead letters that a replay has skipped, of which only the IDs are known. Returns their next page. If
    /// none is left, the query is then one for the stream or the bucket.
    pub fn take_skipped(&mut self) -> Option<LetterPage> {
        let token = self.next_token.as_deref().unwrap_or(SKIPPED_TOKEN);
        let after = token.strip_prefix(SKIPPED_TOKEN)?;
        let left = self.handled.skipped.iter().filter(|id| id.as_str() > after);
        let letters = left.take(self.letters_max()).map(|id| DeadLetter {
            id: id.clone(),
            failed_at: time_of(id),
            error: SKIPPED_ERROR.to_owned(),
            ..DeadLetter::default()
        });
        let dead_letters: Vec<_> = letters.collect();
        self.next_token = None;
        Some(LetterPage {
            next_token: Some(format!("{SKIPPED_TOKEN}{}", dead_letters.last()?.id)),
            dead_letters,
        })
    }

    pub fn is_for_discards(&self) -> bool {
        let token = self.next_token.as_ref();
        token.is_some_and(|token| token.starts_with(DISCARDS_TOKEN))
    }

    fn letters_max(&self) -> usize {
        self.limit.unwrap_or(LETTERS_DEFAULT).clamp(1, LETTERS_MAX)
    }
}

/// What the worker stores for the [`PageQuery`] with this ID.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PageAnswer {
    pub id: u64,
    pub page: Result<LetterPage, String>,
}

/// Collects the dead letters of one pipe that are not handled.
#[derive(Debug)]
pub struct PageBuilder<'a> {
    pipe: &'a str,
    query: &'a PageQuery,
    letters: Vec<DeadLetter>,
    bytes: usize,
}

impl<'a> PageBuilder<'a> {
    pub fn new(pipe: &'a str, query: &'a PageQuery) -> Self {
        Self {
            pipe,
            query,
            letters: Vec::new(),
            bytes: 0,
        }
    }

    pub fn add(&mut self, failure: FailureRecord) {
        self.add_with_id(letter_id(&failure), failure);
    }

    pub fn add_with_id(&mut self, id: String, failure: FailureRecord) {
        let handled = &self.query.handled;
        if failure.pipe != self.pipe || handled.contains(&id) || handled.skipped.contains(&id) {
            return;
        }
        let mut bytes_left = DATA_BYTES_MAX;
        let first = failure.records.iter().take(RECORDS_MAX);
        let stream = failure.stream_arn.rsplit('/').next().unwrap_or_default();
        let letter = DeadLetter {
            id,
            failed_at: failure.time,
            stream_name: stream.to_owned(),
            record_count: failure.records.len(),
            records: first.map(|it| shown(it, &mut bytes_left)).collect(),
            error: failure.error,
            shard_id: failure.shard_id,
        };
        self.bytes += serde_json::to_vec(&letter).map_or(0, |json| json.len());
        self.letters.push(letter);
    }

    pub fn is_full(&self) -> bool {
        self.letters.len() >= self.query.letters_max() || self.bytes >= PAGE_BYTES_MAX
    }

    pub fn finish(self, next_token: Option<String>) -> LetterPage {
        LetterPage {
            dead_letters: self.letters,
            next_token,
        }
    }
}

fn shown(record: &FailedRecord, bytes_left: &mut usize) -> DeadRecord {
    let data = &record.data.0;
    let excerpt = Excerpt::of(data, EXCERPT_BYTES_MAX.min(*bytes_left));
    let decoded = (!excerpt.is_plain()).then_some(excerpt);
    *bytes_left = bytes_left.saturating_sub(decoded.as_ref().map_or(0, |it| it.data.len()));
    let length = data.len().min(*bytes_left);
    *bytes_left -= length;
    DeadRecord {
        sequence_number: record.sequence_number.clone(),
        partition_key: record.partition_key.clone(),
        arrived_at: record.arrival_millis(),
        size: data.len(),
        data: STANDARD.encode_to_string(&data[..length]),
        is_truncated: length < data.len(),
        decoded,
    }
}

#[cfg(test)]
mod tests {
    use super::super::handled::tests::id_at;
    use super::*;

    #[test]
    fn skipped_dead_letters_are_paged_before_the_others() {
        let mut query = PageQuery {
            id: 0,
            limit: Some(2),
            next_token: None,
            handled: Handled::default(),
        };
        query.handled.skipped = (1..=3).map(id_at).collect();
        for expected in [&[1, 2][..], &[3]] {
            let page = query.take_skipped().expect("a page");
            let times: Vec<_> = page.dead_letters.iter().map(|it| it.failed_at).collect();
            assert_eq!(times, expected);
            query.next_token = page.next_token;
        }
        assert!(query.take_skipped().is_none() && query.next_token.is_none());
        query.next_token = Some("shardId-000000000000:7".to_owned());
        assert!(query.take_skipped().is_none() && query.next_token.is_some());
    }
}
