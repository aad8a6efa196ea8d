//! Dead letters in a bucket: one object for each, at `PREFIX` `PIPE/YYYY/MM/DD/HHMMSS.mmm-SHARD-RECORD.json`.

use std::future::ready;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};

use super::format::{Failure, Reader, encode};
use super::{DeadLetters, Letters};
use crate::batch::{Batch, UserRecord};
use crate::connection::s3_failure;
use crate::targets::DeliveryError;

#[derive(Debug)]
pub(super) struct FailureBucket {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) prefix: String,
    /// Otherwise characters such as `*` are escaped, and replays look for them so.
    pub(super) has_exact_prefix: bool,
}

impl FailureBucket {
    /// Paths sort by their times.
    fn path(&self, pipe: &str, millis: i64, rest: &str) -> Path {
        let time = jiff::Timestamp::from_millisecond(millis).unwrap_or_default();
        let time = time.strftime("%Y/%m/%d/%H%M%S%.3f");
        let key = format!("{}{pipe}/{time}{rest}", self.prefix);
        let exact = Path::parse(&key).ok().filter(|_| self.has_exact_prefix);
        exact.unwrap_or_else(|| Path::from(key))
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
        let objects = self.store.list_with_offset(Some(&folder), &from);
        let objects = objects.try_filter(move |it| ready(it.location < until));
        let objects = objects.map_err(|error| format!("onFailure.s3: {error}"));
        let letters = objects.try_filter_map(move |object| {
            let store = Arc::clone(&store);
            async move {
                let path = object.location;
                let document = async { store.get(&path).await?.bytes().await }.await;
                let document = document.map_err(|error| format!("onFailure.s3: {error}"))?;
                let letter = Reader::default().read(&document);
                letter.map_err(|error| format!("{path} is not a failure record: {error}"))
            }
        });
        letters.boxed()
    }
}
