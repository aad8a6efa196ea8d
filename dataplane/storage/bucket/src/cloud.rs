//! S3, Google Cloud Storage and Azure Blob Storage, through `object_store`.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anabranch_aws::transfer::TransferError;
use anabranch_aws::{ErrorResponse, IdentityError, cause};
use anabranch_domain::{Backoff, with_causes};
use async_trait::async_trait;
use bytes::Bytes;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectStore, ObjectStoreExt as _};
use tokio::time::{Instant, sleep};

use self::listing::Page;
pub(crate) use self::transport::CloudTransport;
use crate::{Backend, BucketError, Listed};

mod listing;
mod transport;

const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// The most pages that one call of `list` reads. Delete markers can cause many pages without a key.
const PAGES_MAX: usize = 10_000;

pub(crate) struct Cloud<S> {
    store: S,
    /// The prefix of all keys. It is empty, or ends with `/`.
    prefix: String,
    /// How long a request is retried after transient errors.
    retry_time: Duration,
    has_responded: AtomicBool,
}

impl<S> Cloud<S> {
    pub(crate) fn new(store: S, prefix: String, retry_time: Duration) -> Self {
        Self {
            store,
            prefix,
            retry_time,
            has_responded: AtomicBool::new(false),
        }
    }

    fn path(&self, name: &str) -> Result<Path, BucketError> {
        let path = Path::parse(format!("{}{name}", self.prefix));
        path.map_err(|error| BucketError::Configuration(error.to_string()))
    }

    /// Sends a request, and retries it for `retry_time`. `name` is the object that must exist for the request to succeed.
    async fn send<T, F: Future<Output = Result<T, Error>>>(
        &self,
        name: Option<&str>,
        request: impl Fn() -> F,
    ) -> Result<T, BucketError> {
        let deadline = Instant::now() + self.retry_time;
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            let error = match request().await {
                Ok(response) => {
                    self.has_responded.store(true, Ordering::Relaxed);
                    return Ok(response);
                }
                Err(error) => error,
            };

            // An endpoint that has never accepted a connection is more likely wrong than busy.
            let is_absent = !self.has_responded.load(Ordering::Relaxed)
                && cause::<reqwest::Error>(&error).is_some_and(reqwest::Error::is_connect);
            let failure = classify(&error, name);
            let is_transient = matches!(failure, BucketError::Unreachable(_)) && !is_absent;
            let pause = backoff.next_delay();
            if !is_transient || Instant::now() + pause > deadline {
                return Err(failure);
            }
            sleep(pause.mul_f64(0.5 + fastrand::f64())).await;
        }
    }
}

#[async_trait]
impl<S: ObjectStore + PaginatedListStore> Backend for Cloud<S> {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        let path = self.path(name)?;
        let write = || self.store.put(&path, bytes.clone().into());
        self.send(None, write).await.map(drop)
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let path = self.path(name)?;
        let options = GetOptions::new().with_range(range);
        let read = || async {
            let response = self.store.get_opts(&path, options.clone()).await?;
            response.bytes().await
        };
        self.send(Some(name), read).await
    }

    async fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<Vec<Listed>, BucketError> {
        let whole_folder = format!("{}{folder}", self.prefix);
        let prefix = Some(whole_folder.as_str()).filter(|prefix| !prefix.is_empty());
        let mut found = Vec::new();
        let mut page_token: Option<String> = None;
        for _ in 0..PAGES_MAX {
            let offset = after.filter(|_| page_token.is_none());
            let options = PaginatedListOptions {
                offset: offset.map(|after| format!("{}{after}", self.prefix)),
                max_keys: Some(max - found.len()),
                page_token: page_token.clone(),
                ..PaginatedListOptions::default()
            };
            let list = || self.store.list_paginated(prefix, options.clone());
            let page: Page = self
                .send(None, list)
                .await?
                .result
                .extensions
                .remove()
                .expect("the transport reads each listing");

            let listed = page.objects.iter().filter_map(|object| {
                let name = object.name.strip_prefix(&self.prefix)?;
                // The offset of Azure is inclusive, and its emulator ignores it.
                (Some(name) > after && name.starts_with(folder)).then(|| Listed {
                    name: name.to_owned(),
                    bytes: object.bytes,
                })
            });
            found.extend(listed);
            if found.len() >= max || page.next_token.is_none() {
                found.truncate(max);
                return Ok(found);
            }
            if page.next_token == page_token {
                break;
            }
            page_token = page.next_token;
        }
        Err(BucketError::Configuration(format!(
            "the listing of {folder} does not end: remove old delete markers, or use a store that supports ListObjectsV2"
        )))
    }

    async fn delete(&self, name: &str) -> Result<(), BucketError> {
        let path = self.path(name)?;
        match self.send(Some(name), || self.store.delete(&path)).await {
            Err(BucketError::Missing { .. }) => Ok(()),
            result => result,
        }
    }

    fn has_deadlines(&self) -> bool {
        true
    }
}

/// Turns an error of `object_store` into ours. `name` is the object that must exist for the request to succeed.
fn classify(error: &Error, name: Option<&str>) -> BucketError {
    if let Some(own) = cause::<BucketError>(error) {
        return own.clone();
    }
    match cause::<TransferError>(error) {
        Some(own @ TransferError::TooLarge { .. }) => {
            return BucketError::Configuration(format!("cannot use the bucket: {own}"));
        }
        Some(own) => return BucketError::Unreachable(own.to_string()),
        None => {}
    }
    match cause::<IdentityError>(error) {
        Some(IdentityError::Unavailable(text)) => return BucketError::Unreachable(text.clone()),
        Some(other) => return BucketError::Configuration(other.to_string()),
        None => {}
    }
    let text = with_causes(error);
    if let Some(response) = cause::<ErrorResponse>(error) {
        return classify_response(response, name);
    }
    match cause::<rustls::Error>(error) {
        Some(rustls::Error::InvalidCertificate(_)) => BucketError::Configuration(format!(
            "{text}: check the endpoint of the bucket, and --object-store-ca"
        )),
        _ => BucketError::Unreachable(text),
    }
}

fn classify_response(response: &ErrorResponse, name: Option<&str>) -> BucketError {
    let text = response.to_string();
    match (response.status.as_u16(), name) {
        _ if response.is_clock_skew() => {
            BucketError::Configuration(format!("{text}: check the clock of this machine"))
        }
        _ if response.is_wrong_region() => {
            BucketError::Configuration(format!("{text}: check the region of the bucket"))
        }
        _ if response.is_archived() => BucketError::Configuration(format!(
            "{text}: restore the archived objects, and remove the lifecycle rule that archives them"
        )),
        _ if response.is_transient() => BucketError::Unreachable(text),
        _ if response.is_bad_token() => BucketError::Denied(text),
        (401 | 403, _) => BucketError::Denied(text),
        // The error page of a proxy says nothing about the object.
        (404, Some(_)) if response.is_web_page() => BucketError::Unreachable(text),
        (404, Some(name)) if !response.is_missing_bucket() => BucketError::Missing {
            name: name.to_owned(),
        },
        (404, _) => BucketError::NoSuchBucket(text),
        (416, Some(name)) => BucketError::damaged(name, "it is too short"),
        _ => BucketError::Configuration(format!("the bucket rejects the request ({text})")),
    }
}
