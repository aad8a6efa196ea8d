//! The destinations of dead letters: a stream or a bucket. A dead letter has records that a pipe could not deliver.

mod bucket;
mod format;
mod references;
mod stream;

use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use anabranch_crds::pipe::PipeSource;
use anabranch_pipe_api::dead_letters::{LetterPage, PageQuery};
use anabranch_pipes_records::{Batch, DeliveryError};
use anabranch_pipes_targets::Environment;
use async_trait::async_trait;
use futures_util::future::join_all;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};

use crate::configured::ConfiguredPipe;
pub(crate) use format::{DeadLetter, Failure, Stage};

/// What the ID of a shard begins with. The name or the partition key of a dead letter has that ID.
const SHARD_PREFIX: &str = "shardId-";

/// Dead letters as they are read. The error says what to do.
pub(crate) type Letters = BoxStream<'static, Result<DeadLetter, String>>;
pub(crate) type LetterIds = BoxStream<'static, Result<String, String>>;

/// The most letters for one call of [`DeadLetters::put_some`], which is the limit of `PutRecords`.
pub(crate) const LETTERS_MAX: usize = 500;
/// The most letters that are written at the same time, each with a request of its own.
const REQUESTS_MAX: usize = 64;

/// A dead letter to be written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewLetter<'a> {
    pub batch: Batch<'a>,
    pub failure: Failure<'a>,
}

#[async_trait]
pub(crate) trait DeadLetters: Debug + Send + Sync {
    /// Writes the failure record of a batch.
    async fn put(&self, batch: &Batch<'_>, failure: Failure<'_>) -> Result<(), DeliveryError>;

    /// Tries to write one or more of the first letters, and returns the result of each of those.
    async fn put_some(
        &self,
        letters: &[NewLetter<'_>],
    ) -> Result<Vec<Result<(), DeliveryError>>, DeliveryError> {
        let mut puts = Vec::new();
        for letter in letters.iter().take(REQUESTS_MAX) {
            puts.push(self.put(&letter.batch, letter.failure));
        }
        Ok(join_all(puts).await)
    }

    /// The dead letters that a pipe has written within a time, in milliseconds since 1970.
    fn read(&self, pipe: &str, time: Range<i64>) -> Letters;

    /// The IDs of the dead letters of a pipe from a time on. Earlier ones may be among them, and handled ones may be missing.
    fn ids(&self, pipe: &str, since: i64) -> LetterIds {
        self.read(pipe, since..i64::MAX)
            .map_ok(|letter| letter.id)
            .boxed()
    }
}

/// Opens the destination that the manifest names. `None` if the pipe has no `onFailure`.
pub(crate) fn open(
    configured: &ConfiguredPipe,
    environment: &Environment,
) -> Result<Option<Arc<dyn DeadLetters>>, DeliveryError> {
    let pipe = &configured.pipe;
    Ok(match (&pipe.failure_stream, &pipe.failure_bucket) {
        (Some(name), _) => Some(Arc::new(stream::FailureStream {
            kinesis: Arc::clone(&environment.kinesis),
            name: name.clone(),
        })),
        (None, Some(location)) => {
            let bucket = bucket::FailureBucket {
                store: Arc::new(configured.connector(environment).s3(location)?),
                prefix: location.prefix.clone(),
                has_exact_prefix: !pipe.has_failure_payload,
            };
            if pipe.has_failure_payload {
                Some(Arc::new(bucket))
            } else {
                Some(Arc::new(references::References(bucket)))
            }
        }
        (None, None) => None,
    })
}

/// Reads a page of the dead letters in the bucket of a pipe.
pub(crate) async fn page_of_bucket(
    configured: &ConfiguredPipe,
    environment: &Environment,
    query: &PageQuery,
) -> Result<LetterPage, String> {
    let pipe = &configured.pipe;
    let location = pipe.failure_bucket.as_ref();
    let location = location.ok_or("the pipe has no onFailure.s3")?;
    let store = configured.connector(environment).s3(location);
    let bucket = bucket::FailureBucket {
        store: Arc::new(store.map_err(|error| error.to_string())?),
        prefix: location.prefix.clone(),
        has_exact_prefix: false,
    };
    let mut page = bucket.page(&pipe.name, query).await?;
    // The permission and the encryption of a page are those of the pipe's present stream.
    let source = pipe.source.as_ref();
    let stream = source.map_or(pipe.stream.as_str(), PipeSource::stream_name);
    for letter in &mut page.dead_letters {
        if letter.stream_name != stream {
            letter.records.clear();
            "(not shown, because the pipe now reads another stream)".clone_into(&mut letter.error);
        }
    }
    Ok(page)
}
