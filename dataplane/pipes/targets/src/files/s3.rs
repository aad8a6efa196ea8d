//! Files in Amazon S3 and stores with its API. A batch becomes one file in each folder.

use std::sync::Arc;

use anabranch_crds::DesiredPipe;
use anabranch_crds::pipe::{Compression, FileFormat, S3Target};
use async_trait::async_trait;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use serde_json::Value;

use super::bucket::Bucket;
use super::earlier::EarlierFiles;
use super::encoding::{Content, line};
use super::naming::Naming;
use super::parquet_columns::ParquetColumns;
use super::{CAPABILITIES, concurrency};
use crate::batch::{Batch, UserRecord};
use crate::connection::Connector;
use crate::decode::RecordError;
use crate::mapping::{AddedFields, UnmappedFields};
use crate::targets::{Capabilities, DeliveryError, ShardStates, Target};

#[derive(Debug)]
pub(crate) struct S3Files {
    naming: Naming,
    format: Format,
    only_json: bool,
    earlier: EarlierFiles,
    unmapped: UnmappedFields,
}

#[derive(Debug)]
enum Format {
    Raw,
    Text,
    Lines(Arc<AddedFields>),
    Parquet(Box<ParquetColumns>),
}

impl S3Files {
    pub(crate) async fn open(
        pipe: &DesiredPipe,
        settings: &S3Target,
        connector: Connector<'_>,
        states: Arc<dyn ShardStates>,
    ) -> Result<Self, DeliveryError> {
        // GZIP is read by every tool, but within Parquet files Zstandard is as well, and is much faster.
        let (format, compression) = match settings.format {
            FileFormat::Raw => (Format::Raw, Compression::None),
            FileFormat::Text => (Format::Text, Compression::Gzip),
            FileFormat::JsonLines => {
                let added = AddedFields::new(&pipe.mapping);
                (Format::Lines(added.into()), Compression::Gzip)
            }
            FileFormat::Parquet => {
                let columns = ParquetColumns::open(pipe, settings, states).await?;
                (Format::Parquet(columns.into()), Compression::Zstd)
            }
        };
        let encoding = (settings.format, settings.compression.unwrap_or(compression));
        let bucket = Bucket::new(&pipe.name, &settings.location, encoding, connector)?;
        let bucket = bucket.with_storage_class(settings.storage_class.clone());
        Ok(Self {
            naming: Naming::new(pipe, settings, encoding.1, &bucket),
            format,
            only_json: settings.only_json == Some(true),
            earlier: EarlierFiles::default(),
            unmapped: UnmappedFields::default(),
        })
    }
}

#[async_trait]
impl Target for S3Files {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    fn check(&self, record: &mut UserRecord) -> Result<(), RecordError> {
        self.naming.partitioner.partition(record)?;
        if self.only_json && record.json().is_err() {
            return Err(RecordError::InvalidJson);
        }
        match &self.format {
            Format::Raw => {}
            Format::Text => {
                simdutf8::basic::from_utf8(record.data.as_ref())
                    .map_err(|_| RecordError::NotText)?;
            }
            Format::Lines(added) => drop(line(added, record)?),
            Format::Parquet(columns) => columns.check(record, &self.unmapped)?,
        }
        Ok(())
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let content = match &self.format {
            Format::Raw => Content::Raw,
            Format::Text => Content::Text,
            Format::Lines(added) => Content::Lines(Arc::clone(added)),
            Format::Parquet(columns) => Content::Parquet(columns.table().await?),
        };
        let files = self.naming.files(batch).await?;
        let puts = stream::iter(0..files.len()).map(|index| {
            let (path, records) = &files[index];
            self.naming
                .bucket
                .put(path, &content, records, batch.origin)
                .boxed()
        });
        puts.buffer_unordered(concurrency(content.width()))
            .try_collect()
            .await
    }

    fn layout(&self) -> Option<Value> {
        Some(self.naming.stored())
    }

    async fn find_earlier_files(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        self.naming.files(batch).await.map(drop)
    }

    async fn has_file(&self, batch: &Batch<'_>) -> Result<bool, DeliveryError> {
        self.naming.has_file(batch, &self.earlier).await
    }

    async fn preview(&self, batch: &Batch<'_>) -> Result<String, DeliveryError> {
        if let Some(template) = self.naming.key_template() {
            return Ok(format!("write it to {template}"));
        }
        let batch = Batch {
            name: "TIME",
            ..*batch
        };
        let files = self.naming.files(&batch).await?;
        let paths: Vec<&str> = files.iter().map(|(path, _)| path.as_ref()).collect();
        Ok(format!("write it to {}", paths.join(", ")))
    }

    fn unmapped(&self) -> Option<(u64, String)> {
        let widened = match &self.format {
            Format::Parquet(columns) => columns.widened(),
            _ => None,
        };
        let sentences = [self.unmapped.summary(), widened].into_iter().flatten();
        let sentence = sentences.reduce(|first, second| format!("{first}; {second}"))?;
        Some((self.unmapped.total(), sentence))
    }
}
