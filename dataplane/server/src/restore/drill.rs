//! A restore that leaves the bucket alone. Its own objects are in a folder of the data directory, which lies over the bucket.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use anabranch_backup::POINTS;
use anabranch_bucket::{Backend, Bucket, BucketConfig, BucketError, Listed};
use anyhow::Context as _;
use bytes::Bytes;

use crate::data_dir::DRILL_FOLDER;

pub(crate) fn is_drill(directory: &Path) -> bool {
    directory.join(DRILL_FOLDER).is_dir()
}

/// In a drill, a view of `bucket` that never writes to it. Otherwise `bucket`.
pub(crate) fn view(bucket: Bucket, directory: &Path) -> anyhow::Result<Bucket> {
    if !is_drill(directory) {
        return Ok(bucket);
    }
    let folder = std::path::absolute(directory.join(DRILL_FOLDER))
        .with_context(|| format!("read {}", directory.display()))?;
    let path = folder.display().to_string().replace('%', "%25");
    let url = format!("file://{}", path.replace('#', "%23").replace('?', "%3F"));
    let own = Bucket::open(&BucketConfig::new(&url))?;
    let overlay = Overlay {
        own: Arc::clone(own.backend()),
        shared: Arc::clone(bucket.backend()),
    };
    Ok(Bucket::over(bucket.url(), Arc::new(overlay)))
}

/// Writes to `own`, and reads from `shared` what `own` lacks.
struct Overlay {
    own: Arc<dyn Backend>,
    shared: Arc<dyn Backend>,
}

#[async_trait::async_trait]
impl Backend for Overlay {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        self.own.put(name, bytes).await
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        match self.own.get(name, range.clone()).await {
            Err(BucketError::Missing { .. }) => self.shared.get(name, range).await,
            own => own,
        }
    }

    async fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<Vec<Listed>, BucketError> {
        let mut all = self.own.list(folder, after, max).await?;
        // The points of the bucket stay hidden. Readers skip a missing chunk if the newest point says that it has expired, but in
        // the drill it has not.
        if !folder.starts_with(POINTS) {
            all.extend(self.shared.list(folder, after, max).await?);
        }
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all.dedup_by(|one, other| one.name == other.name);
        all.truncate(max);
        Ok(all)
    }

    async fn delete(&self, name: &str) -> Result<(), BucketError> {
        self.own.delete(name).await
    }

    fn has_deadlines(&self) -> bool {
        self.shared.has_deadlines()
    }
}
