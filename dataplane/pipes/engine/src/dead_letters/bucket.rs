//! Writes and reads dead letters in a bucket. Each is one object, at `PREFIX` `PIPE/YYYY/MM/DD/HHMMSS.mmm-SHARD-RECORD.json`.

use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anabranch_pipe_api::dead_letters::{LetterPage, PageBuilder, PageQuery};
use anabranch_pipe_api::failure_record;
use anabranch_pipes_records::{Batch, DeliveryError, UserRecord};
use anabranch_pipes_targets::s3_failure;
use async_trait::async_trait;
use futures_util::{StreamExt as _, TryStreamExt as _};
use jiff::civil::DateTime;
use jiff::tz::Offset;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};
use tokio::time::Instant;
use tracing::warn;

use super::format::{DeadLetter, Failure, Reader, encode};
use super::{DeadLetters, LetterIds, Letters, SHARD_PREFIX};

/// How long one page is read. It then ends with the next object.
const PAGE_TIME_MAX: Duration = Duration::from_secs(2);
/// The objects that are read at the same time.
const READS_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct FailureBucket {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) prefix: String,
    /// Whether the prefix is used as it is. Otherwise characters such as `*` are escaped, also when a replay lists the objects.
    pub(super) has_exact_prefix: bool,
}

impl FailureBucket {
    /// The path of an object. Paths sort by their times.
    fn path(&self, pipe: &str, millis: i64, rest: &str) -> Path {
        let timestamp = jiff::Timestamp::from_millisecond(millis).unwrap_or_default();
        let time = timestamp.strftime("%Y/%m/%d/%H%M%S%.3f");
        let key = format!("{}{pipe}/{time}{rest}", self.prefix);
        let exact = Path::parse(&key).ok().filter(|_| self.has_exact_prefix);
        exact.unwrap_or_else(|| Path::from(key))
    }

    /// Reads the dead letters that `query` asks for. The token of a page is the path of its last object.
    pub(super) async fn page(&self, pipe: &str, query: &PageQuery) -> Result<LetterPage, String> {
        let deadline = Instant::now() + PAGE_TIME_MAX;
        let folder = Path::from(format!("{}{pipe}", self.prefix));
        let after = match &query.next_token {
            Some(token) => Path::parse(token)
                .ok()
                .filter(|path| path.prefix_matches(&folder))
                .ok_or("NextToken is not from an earlier response.")?,
            None => self.path(pipe, query.handled.before, ""),
        };
        let store = Arc::clone(&self.store);
        let mut objects = self
            .store
            .list_with_offset(Some(&folder), &after)
            .map_ok(move |object| {
                let store = Arc::clone(&store);
                async move {
                    let document = store.get(&object.location).await?.bytes().await?;
                    Ok::<_, object_store::Error>((object.location, document))
                }
            })
            .try_buffered(READS_MAX)
            .map_err(|error| format!("onFailure.s3: {error}"))
            .boxed();

        let mut page = PageBuilder::new(pipe, query);
        while let Some((path, document)) = objects.try_next().await? {
            // The folder can have other objects too.
            if let Ok(Some(failure)) = failure_record::Reader::default().read(&document) {
                page.add(failure);
            }
            if page.is_full() || Instant::now() >= deadline {
                return Ok(page.finish(Some(path.to_string())));
            }
        }
        Ok(page.finish(None))
    }

    /// Writes the object for `batch`. `millis` is the time in its key.
    pub(super) async fn write(
        &self,
        batch: &Batch<'_>,
        millis: i64,
        document: String,
    ) -> Result<(), DeliveryError> {
        let first = batch.records.first().map(UserRecord::id);
        let rest = format!("-{}-{}.json", batch.shard, first.unwrap_or_default());
        let path = self.path(&batch.source.pipe, millis, &rest);
        let put = self.store.put(&path, document.into()).await;
        put.map(drop).map_err(|error| match s3_failure(&error) {
            DeliveryError::Configuration(message) => {
                DeliveryError::Configuration(format!("onFailure.s3: {message}"))
            }
            other => DeliveryError::Target(format!("onFailure.s3: {other}")),
        })
    }
}

/// The dead letter with this path, without its records. `None` if the path is not that of a dead letter.
fn letter_at(pipe: &str, path: &Path) -> Option<DeadLetter> {
    let text: &str = path.as_ref();
    let stem = text.strip_suffix(".json")?;
    let (start, request_id) = stem.split_at(stem.rfind(SHARD_PREFIX)?);
    let time_start = start.len().checked_sub("YYYY/MM/DD/HHMMSS.mmm-".len())?;
    let civil = DateTime::strptime("%Y/%m/%d/%H%M%S%.f-", start.get(time_start..)?).ok()?;
    let time = Offset::UTC.to_timestamp(civil).ok()?;
    Some(DeadLetter::damaged(pipe, time.as_millisecond(), request_id))
}

#[async_trait]
impl DeadLetters for FailureBucket {
    async fn put(&self, batch: &Batch<'_>, failure: Failure<'_>) -> Result<(), DeliveryError> {
        let document = encode(batch, failure, usize::MAX).concat();
        self.write(batch, failure.time, document).await
    }

    fn read(&self, pipe: &str, time: Range<i64>) -> Letters {
        let folder = Path::from(format!("{}{pipe}", self.prefix));
        let [from, until] = [time.start, time.end].map(|millis| self.path(pipe, millis, ""));
        let store = Arc::clone(&self.store);
        let objects = self
            .store
            .list_with_offset(Some(&folder), &from)
            .try_filter(move |object| ready(object.location < until))
            .map_err(|error| format!("onFailure.s3: {error}"));
        let pipe = pipe.to_owned();
        let letters = objects.try_filter_map(move |object| {
            let store = Arc::clone(&store);
            let pipe = pipe.clone();
            async move {
                let path = object.location;
                let document = async { store.get(&path).await?.bytes().await }
                    .await
                    .map_err(|error| format!("onFailure.s3: {error}"))?;
                let letter = Reader::default().read(&document).ok().flatten();
                // The folder can have other objects too.
                if letter.is_none()
                    && let Some(damaged) = letter_at(&pipe, &path)
                {
                    warn!(pipe, %path, id = damaged.id, "skipping a damaged dead letter");
                    return Ok(Some(damaged));
                }
                Ok(letter)
            }
        });
        letters.boxed()
    }

    /// Reads no object, because its path gives its ID.
    fn ids(&self, pipe: &str, since: i64) -> LetterIds {
        let folder = Path::from(format!("{}{pipe}", self.prefix));
        let from = self.path(pipe, since, "");
        let pipe = pipe.to_owned();
        self.store
            .list_with_offset(Some(&folder), &from)
            .map_err(|error| format!("onFailure.s3: {error}"))
            .try_filter_map(move |object| ready(Ok(letter_at(&pipe, &object.location))))
            .map_ok(|letter| letter.id)
            .boxed()
    }
}

#[cfg(test)]
mod tests {
    use anabranch_pipe_api::dead_letters::id_from_parts;
    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn a_damaged_dead_letter_is_read_without_records_and_another_object_is_skipped() {
        let bucket = FailureBucket {
            store: Arc::new(InMemory::new()),
            prefix: String::new(),
            has_exact_prefix: false,
        };
        for rest in ["-shardId-000000000000-1.json", "-notes.json"] {
            let path = bucket.path("p", 5, rest);
            let put = bucket.store.put(&path, "{".into()).await;
            put.expect("written");
        }
        let letters: Vec<_> = bucket.read("p", 0..9).try_collect().await.expect("read");
        assert_eq!(letters.len(), 1);
        assert!(letters[0].records.is_empty());
        let intact_id = id_from_parts("p", 5, "shardId-000000000000-1");
        assert_eq!(letters[0].id, intact_id);
        let ids: Vec<_> = bucket.ids("p", 5).try_collect().await.expect("listed");
        assert_eq!(ids, [intact_id]);
    }
}
