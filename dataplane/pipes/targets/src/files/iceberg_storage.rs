//! Lets the Iceberg library read and write its files in Amazon S3 and in stores with its API.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use anabranch_pipes_records::DeliveryError;
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use iceberg::io::{
    FileIOBuilder, FileMetadata, FileRead, FileWrite, InputFile, OutputFile, S3_ACCESS_KEY_ID,
    Storage, StorageConfig, StorageFactory,
};
use iceberg::spec::TableMetadata;
use iceberg::table::Table;
use iceberg::{Error, ErrorKind, Result, Runtime};
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{ObjectStore as _, ObjectStoreExt as _, PutPayload};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::connection::{CatalogTable, FileAccess, LoadedTable, VendedKeys, s3_failure};

/// The table of the library for a response of the catalog, with access to its files.
pub(super) fn open_table(catalog: &CatalogTable, loaded: &LoadedTable) -> Result<Table> {
    let storage = S3Storage {
        access: Arc::new(catalog.file_access(loaded)),
        buckets: Arc::default(),
    };
    let mut table = Table::builder()
        .identifier(catalog.identifier().clone())
        .metadata(TableMetadata::deserialize(&loaded.metadata)?)
        .file_io(FileIOBuilder::new(Arc::new(storage)).build())
        .runtime(Runtime::try_current()?);
    if let Some(location) = &loaded.metadata_location {
        table = table.metadata_location(location);
    }
    table.build()
}

/// Each load of the table makes a new storage, so its keys are no older than a batch. The library requires the traits of `serde`.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct S3Storage {
    #[serde(skip)]
    access: Arc<FileAccess>,
    /// By the name of the bucket and the prefix of its vended keys.
    #[serde(skip)]
    buckets: Arc<Mutex<HashMap<String, Arc<AmazonS3>>>>,
}

#[typetag::serde]
impl StorageFactory for S3Storage {
    fn build(&self, _: &StorageConfig) -> Result<Arc<dyn Storage>> {
        Ok(Arc::new(self.clone()))
    }
}

impl S3Storage {
    /// The catalog's keys with the longest prefix of `address`, unless the properties have keys.
    fn vended_for(&self, address: &str) -> Option<&VendedKeys> {
        let needs_keys = !self.access.properties.contains_key(S3_ACCESS_KEY_ID);
        let vended = self.access.vended.iter();
        vended
            .filter(|keys| needs_keys && address.starts_with(&keys.prefix))
            .max_by_key(|keys| keys.prefix.len())
    }

    /// Finds the object with an address such as `s3://bucket/path`.
    fn locate(&self, address: &str) -> Result<Object> {
        let schemes = ["s3://", "s3a://", "s3n://"];
        let path = schemes
            .iter()
            .find_map(|scheme| address.strip_prefix(scheme));
        let (bucket, path) = path.and_then(|path| path.split_once('/')).ok_or_else(|| {
            let message =
                format!("{address} is not in S3, which is the only store that pipes write to");
            Error::new(ErrorKind::FeatureUnsupported, message)
        })?;
        let vended = self.vended_for(address);
        let name = format!(
            "{bucket} {}",
            vended.map_or("", |keys| keys.prefix.as_str())
        );
        let mut buckets = self.buckets.lock();
        if !buckets.contains_key(&name) {
            let mut properties = vended.map(|keys| keys.config.clone()).unwrap_or_default();
            properties.extend(self.access.properties.clone());
            let store = self.access.stores.open(bucket, &properties);
            buckets.insert(name.clone(), Arc::new(store.map_err(unusable)?));
        }
        let store = Arc::clone(&buckets[&name]);
        // The address is the key as it is. `Path::from` would write another key than the one that the manifest names.
        let path = Path::parse(path).map_err(|error| {
            let message = format!("pipes cannot use the location of the table: {error}");
            Error::new(ErrorKind::FeatureUnsupported, message)
        })?;
        Ok(Object { store, path })
    }
}

#[allow(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn failed(error: object_store::Error) -> Error {
    unusable(s3_failure(&error))
}

/// Wraps an error for the library, which passes on only its own errors. The cause stays their source.
fn unusable(error: DeliveryError) -> Error {
    Error::new(ErrorKind::Unexpected, "cannot use the store").with_source(error)
}

#[async_trait]
#[typetag::serde]
impl Storage for S3Storage {
    async fn exists(&self, path: &str) -> Result<bool> {
        let Object { store, path } = self.locate(path)?;
        match store.head(&path).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(failed(error)),
        }
    }

    async fn metadata(&self, path: &str) -> Result<FileMetadata> {
        let Object { store, path } = self.locate(path)?;
        let found = store.head(&path).await.map_err(failed)?;
        Ok(FileMetadata { size: found.size })
    }

    async fn read(&self, path: &str) -> Result<Bytes> {
        let Object { store, path } = self.locate(path)?;
        let found = store.get(&path).await.map_err(failed)?;
        found.bytes().await.map_err(failed)
    }

    async fn reader(&self, path: &str) -> Result<Box<dyn FileRead>> {
        Ok(Box::new(self.locate(path)?))
    }

    async fn write(&self, path: &str, content: Bytes) -> Result<()> {
        let Object { store, path } = self.locate(path)?;
        let written = store.put(&path, PutPayload::from(content)).await;
        written.map(drop).map_err(failed)
    }

    async fn writer(&self, path: &str) -> Result<Box<dyn FileWrite>> {
        let Object { store, path } = self.locate(path)?;
        Ok(Box::new(Writer {
            store,
            path,
            content: Vec::new(),
        }))
    }

    async fn delete(&self, path: &str) -> Result<()> {
        let Object { store, path } = self.locate(path)?;
        store.delete(&path).await.map_err(failed)
    }

    async fn delete_prefix(&self, path: &str) -> Result<()> {
        let Object { store, path } = self.locate(path)?;
        let mut files = store.list(Some(&path));
        while let Some(file) = files.next().await {
            let file = file.map_err(failed)?;
            store.delete(&file.location).await.map_err(failed)?;
        }
        Ok(())
    }

    async fn delete_stream(&self, mut paths: BoxStream<'static, String>) -> Result<()> {
        while let Some(path) = paths.next().await {
            self.delete(&path).await?;
        }
        Ok(())
    }

    fn new_input(&self, path: &str) -> Result<InputFile> {
        Ok(InputFile::new(Arc::new(self.clone()), path.to_owned()))
    }

    fn new_output(&self, path: &str) -> Result<OutputFile> {
        Ok(OutputFile::new(Arc::new(self.clone()), path.to_owned()))
    }
}

/// A file in a bucket.
struct Object {
    store: Arc<AmazonS3>,
    path: Path,
}

#[async_trait]
impl FileRead for Object {
    async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        self.store
            .get_range(&self.path, range)
            .await
            .map_err(failed)
    }
}

/// Keeps the content until the file is closed. The size of a batch limits it.
struct Writer {
    store: Arc<AmazonS3>,
    path: Path,
    content: Vec<u8>,
}

#[async_trait]
impl FileWrite for Writer {
    async fn write(&mut self, part: Bytes) -> Result<()> {
        self.content.extend_from_slice(&part);
        Ok(())
    }

    async fn close(&mut self) -> Result<FileMetadata> {
        let content = std::mem::take(&mut self.content);
        let size = content.len() as u64;
        self.store
            .put(&self.path, PutPayload::from(content))
            .await
            .map_err(failed)?;
        Ok(FileMetadata { size })
    }
}
