//! What a [`Bucket`](crate::Bucket) needs from an object store.

use std::ops::Range;
use std::path::Path;

use async_trait::async_trait;
use bytes::Bytes;

use crate::BucketError;

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub name: String,
    pub bytes: u64,
}

/// Stores objects by name. Names are relative to the prefix of the URL, and `/` separates their folders.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// Creates or replaces an object, atomically and durably.
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError>;

    /// May return less than `range` if the object is shorter.
    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError>;

    /// The first `max` objects below `folder` whose names sort after `after`, in order. Fewer only if there are no more.
    /// `folder` is empty or ends with `/`.
    async fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<Vec<Listed>, BucketError>;

    /// Succeeds if the object does not exist.
    async fn delete(&self, name: &str) -> Result<(), BucketError>;

    /// Announces that the prefix has this ownership claim. A directory without the claim then counts as unreachable, because
    /// another volume may be mounted at its path. Only the first call counts.
    fn expect_claim(&self, _claim: &str) {}

    /// Whether it is known that the objects share a file system with `path`.
    async fn is_on_file_system_of(&self, _path: &Path) -> bool {
        false
    }

    /// Whether the backend ends a request that stalls. Otherwise the caller sets a deadline for the whole request.
    fn has_deadlines(&self) -> bool {
        false
    }

    /// Whether all work must stay on the caller's thread, so that a run can be repeated.
    fn is_simulated(&self) -> bool {
        false
    }
}
