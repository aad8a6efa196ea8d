//! Names the files of a pipe, and puts them into a bucket.

use std::time::SystemTime;

use anabranch_client::timestamp;
use anabranch_crds::pipe::{Compression, FileFormat, S3Location};
use anabranch_pipes_records::{DeliveryError, Origin, UserRecord};
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{
    Attribute, Error, ObjectStore as _, ObjectStoreExt as _, PutMode, PutOptions, PutPayload,
};

use super::encoding::{Content, encode, extension};
use crate::connection::{Connector, PROBE, is_not_implemented, s3_failure};

/// The limit of Amazon S3.
const KEY_BYTES_MAX: usize = 1_024;
/// What the engine's name adds to a key, with room to spare.
const NAME_BYTES_MAX: usize = 64;
/// `/year=2026/month=01/day=31/hour=12/`. The default folders are longer, but no folders of fields come with them.
const TIME_BYTES_MAX: usize = 36;
/// The age up to which a record is recent, in milliseconds. Records expire after a day or more, so the neighbours of a recent record
/// have not expired.
const RECENT_AGE_MAX: i64 = 3_600_000;

/// The result of a write that must not replace a file.
#[derive(PartialEq, Eq)]
enum Creation {
    Written,
    Existed,
    Unsupported,
}

/// The part of a bucket that one pipe writes its files to.
#[derive(Debug)]
pub(super) struct Bucket {
    store: AmazonS3,
    prefix: String,
    pipe: String,
    format: FileFormat,
    compression: Compression,
    storage_class: Option<String>,
}

impl Bucket {
    pub(super) fn new(
        pipe: &str,
        location: &S3Location,
        format: FileFormat,
        compression: Compression,
        connector: Connector<'_>,
    ) -> Result<Self, DeliveryError> {
        let bucket = Self {
            store: connector.s3(location)?,
            prefix: location.prefix.clone(),
            pipe: pipe.to_owned(),
            format,
            compression,
            storage_class: None,
        };
        if bucket.folder_bytes_max() == 0 {
            let message = "the prefix is too long for the key of a file: shorten it";
            return Err(DeliveryError::Configuration(message.to_owned()));
        }
        Ok(bucket)
    }

    /// The same store with other names for its files.
    pub(super) fn renamed(
        &self,
        prefix: &str,
        format: FileFormat,
        compression: Compression,
    ) -> Self {
        Self {
            store: self.store.clone(),
            prefix: prefix.to_owned(),
            pipe: self.pipe.clone(),
            format,
            compression,
            storage_class: self.storage_class.clone(),
        }
    }

    pub(super) fn with_storage_class(self, storage_class: Option<String>) -> Self {
        Self {
            storage_class,
            ..self
        }
    }

    fn options(&self, mode: PutMode) -> PutOptions {
        let class = self
            .storage_class
            .clone()
            .map(|class| (Attribute::StorageClass, class));
        PutOptions {
            mode,
            attributes: class.into_iter().collect(),
            ..PutOptions::default()
        }
    }

    /// How long the folders of fields may be together.
    pub(super) fn folder_bytes_max(&self) -> usize {
        let used = self.path("", "").as_ref().len() + NAME_BYTES_MAX + TIME_BYTES_MAX;
        KEY_BYTES_MAX.saturating_sub(used)
    }

    /// The path of the file `name` in `folder`, which is escaped already.
    pub(super) fn path(&self, folder: &str, name: &str) -> Path {
        // The last part of the prefix can be the start of a name.
        let mut key = String::from(Path::from(format!("{}_", self.prefix)));
        key.pop();
        let key = format!("{key}{folder}{}", self.file(name));
        Path::parse(&key).unwrap_or_else(|_| Path::from(key))
    }

    /// The path for [`Origin::ResumedUnversioned`], which escapes `folder` a second time.
    pub(super) fn unversioned_path(&self, folder: &str, name: &str) -> Path {
        Path::from(format!("{}{folder}{}", self.prefix, self.file(name)))
    }

    fn file(&self, name: &str) -> String {
        let extension = extension(self.format, self.compression);
        format!("{}-{name}.{extension}", self.pipe)
    }

    /// Whether a file exists. `None` if the store does not say: a pipe needs only the permission to write.
    pub(super) async fn has(&self, path: &Path) -> Result<Option<bool>, DeliveryError> {
        match self.store.head(path).await {
            Ok(_) => Ok(Some(true)),
            Err(Error::NotFound { .. }) => Ok(Some(false)),
            Err(Error::PermissionDenied { .. }) => Ok(None),
            Err(error) if is_not_implemented(&error) => Ok(None),
            Err(error) => Err(s3_failure(&error)),
        }
    }

    /// Writes a file. An earlier worker's file with this path is kept, because some of its records may have expired since.
    pub(super) async fn put(
        &self,
        path: &Path,
        content: &Content,
        records: &[&UserRecord],
        origin: Origin,
    ) -> Result<(), DeliveryError> {
        let exists = match origin {
            Origin::New => Some(false),
            _ => self.has(path).await?,
        };
        if exists == Some(true) {
            return Ok(());
        }

        let must_keep = exists.is_none() && may_lack_records(records, origin);
        let unsafe_to_write = || {
            DeliveryError::Configuration(format!(
                "{path} may exist, with records that the stream no longer has, and the store ignores If-None-Match: \
                 allow s3:GetObject and s3:ListBucket"
            ))
        };
        if must_keep && !self.honours_conditions().await? {
            return Err(unsafe_to_write());
        }

        let file = PutPayload::from(encode(content, self.compression, records).await?);
        if exists.is_none() && self.create(path, file.clone()).await? != Creation::Unsupported {
            return Ok(());
        }

        if must_keep {
            return Err(unsafe_to_write());
        }
        let put = self
            .store
            .put_opts(path, file, self.options(PutMode::Overwrite))
            .await;
        put.map(drop).map_err(|error| s3_failure(&error))
    }

    /// Writes a file unless it exists, which needs no permission to read.
    /// Source: <https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes.html>
    async fn create(&self, path: &Path, file: PutPayload) -> Result<Creation, DeliveryError> {
        let is_precondition = |error: &Error| {
            matches!(
                error,
                Error::Precondition { .. } | Error::NotModified { .. }
            )
        };
        match self
            .store
            .put_opts(path, file, self.options(PutMode::Create))
            .await
        {
            Ok(_) => Ok(Creation::Written),
            // The library has this variant for 409 too, which only says that another request is under way.
            Err(Error::AlreadyExists { source, .. })
                if source.downcast_ref().is_some_and(is_precondition) =>
            {
                Ok(Creation::Existed)
            }
            Err(error) if is_not_implemented(&error) => Ok(Creation::Unsupported),
            Err(error) => Err(s3_failure(&error)),
        }
    }

    /// Whether the store honours `If-None-Match`. Some stores ignore the header without an error, so it is tried on an empty object.
    async fn honours_conditions(&self) -> Result<bool, DeliveryError> {
        let probe = Path::from(format!("{}{PROBE}", self.prefix));
        for _ in 0..2 {
            if self.create(&probe, PutPayload::new()).await? == Creation::Existed {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Whether the file of the earlier worker can have more than `records`. An unversioned plan does not count them.
fn may_lack_records(records: &[&UserRecord], origin: Origin) -> bool {
    let recent = timestamp(SystemTime::now()).as_millis() - RECENT_AGE_MAX;
    match origin {
        Origin::New | Origin::Resumed => false,
        Origin::ResumedInPart => true,
        Origin::ResumedUnversioned => records
            .iter()
            .any(|record| record.arrival_millis() < recent),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_without_a_count_is_whole_only_while_its_records_are_recent() {
        for (age_secs, expected) in [(60, false), (7_200, true)] {
            let arrival = SystemTime::now() - std::time::Duration::from_secs(age_secs);
            let record = UserRecord {
                approximate_arrival_timestamp: Some(timestamp(arrival)),
                ..UserRecord::default()
            };
            let may_lack = |origin| may_lack_records(&[&record], origin);
            assert_eq!(may_lack(Origin::ResumedUnversioned), expected);
            assert!(may_lack(Origin::ResumedInPart) && !may_lack(Origin::Resumed));
        }
    }
}
