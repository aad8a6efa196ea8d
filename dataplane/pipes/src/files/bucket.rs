//! Names the files of a pipe, and puts them into a bucket.

use anabranch_crds::pipe::{Compression, FileFormat, S3Location};
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{Error, ObjectStoreExt as _, PutPayload};

use super::encoding::{Content, encode, extension};
use crate::batch::{Origin, UserRecord};
use crate::connection::{Connector, s3_failure};
use crate::targets::DeliveryError;

/// The limit of Amazon S3.
const KEY_BYTES_MAX: usize = 1_024;
/// What the engine's name adds to a key, with room to spare.
const NAME_BYTES_MAX: usize = 64;
/// `/year=2026/month=01/day=31/hour=12/`.
const TIME_BYTES_MAX: usize = 36;

#[derive(Debug)]
pub(super) struct Bucket {
    store: AmazonS3,
    prefix: String,
    pipe: String,
    format: FileFormat,
    compression: Compression,
}

impl Bucket {
    pub(super) fn new(
        pipe: &str,
        location: &S3Location,
        (format, compression): (FileFormat, Compression),
        connector: Connector<'_>,
    ) -> Result<Self, DeliveryError> {
        let bucket = Self {
            store: connector.s3(location)?,
            prefix: location.prefix.clone(),
            pipe: pipe.to_owned(),
            format,
            compression,
        };
        if bucket.folder_bytes_max() == 0 {
            let message = "the prefix is too long for the key of a file: shorten it";
            return Err(DeliveryError::Configuration(message.to_owned()));
        }
        Ok(bucket)
    }

    /// How long the folders of fields may be together.
    pub(super) fn folder_bytes_max(&self) -> usize {
        let used = self.path("", "").as_ref().len() + NAME_BYTES_MAX + TIME_BYTES_MAX;
        KEY_BYTES_MAX.saturating_sub(used)
    }

    /// `folder` is escaped already.
    pub(super) fn path(&self, folder: &str, name: &str) -> Path {
        // The last part of the prefix can be the start of a name.
        let mut key = String::from(Path::from(format!("{}_", self.prefix)));
        key.pop();
        let key = format!("{key}{folder}{}", self.file(name));
        Path::parse(&key).unwrap_or_else(|_| Path::from(key))
    }

    /// The path in release 743f1a3, which escaped `folder` a second time.
    pub(super) fn old_path(&self, folder: &str, name: &str) -> Path {
        Path::from(format!("{}{folder}{}", self.prefix, self.file(name)))
    }

    fn file(&self, name: &str) -> String {
        let extension = extension(self.format, self.compression);
        format!("{}-{name}.{extension}", self.pipe)
    }

    /// Keeps the file of an earlier worker: some of its records may have expired since.
    pub(super) async fn put(
        &self,
        path: &Path,
        content: &Content,
        records: &[&UserRecord],
        origin: Origin,
    ) -> Result<(), DeliveryError> {
        if origin != Origin::New {
            match self.store.head(path).await {
                Ok(_) => return Ok(()),
                // A pipe needs only the permission to write.
                Err(Error::NotFound { .. } | Error::PermissionDenied { .. }) => {}
                // A store that only takes uploads. The library has no type for this status.
                Err(error) if error.to_string().contains("501 Not Implemented") => {}
                Err(error) => return Err(s3_failure(&error)),
            }
        }
        let file = encode(content, self.compression, records).await?;
        let put = self.store.put(path, PutPayload::from(file)).await;
        put.map(drop).map_err(|error| s3_failure(&error))
    }
}
