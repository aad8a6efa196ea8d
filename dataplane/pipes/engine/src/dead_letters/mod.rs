//! The destinations of dead letters: a stream or a bucket. A dead letter has records that a pipe could not deliver.

mod bucket;
mod clock;
mod encryption;
mod format;
mod references;
mod stream;

use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use anabranch_pipes_records::{Batch, DeliveryError};
use anabranch_pipes_targets::Environment;
use async_trait::async_trait;
use futures_util::stream::BoxStream;

use crate::configured::ConfiguredPipe;
pub(crate) use clock::LetterClock;
pub(crate) use format::{DeadLetter, Failure, Stage};
pub(crate) use stream::{Arrived, read_stream};

/// Dead letters as they are read. The error says what to do.
pub(crate) type Letters = BoxStream<'static, Result<DeadLetter, String>>;

#[async_trait]
pub(crate) trait DeadLetters: Debug + Send + Sync {
    /// Writes the failure record of a batch.
    async fn put(&self, batch: &Batch<'_>, failure: Failure<'_>) -> Result<(), DeliveryError>;

    /// The dead letters that a pipe has written within a time, in milliseconds since 1970.
    fn read(&self, pipe: &str, time: Range<i64>) -> Letters;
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
            source: pipe.stream.clone(),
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
