//! Writes files to Amazon S3 and to stores with its API. A batch becomes one file in each folder.

use std::sync::Arc;

use anabranch_crds::DesiredPipe;
use anabranch_crds::pipe::{Compression, FileFormat, S3Target};
use anabranch_pipes_records::mapping::{AddedFields, UnmappedFields, UnmappedSummary};
use anabranch_pipes_records::{
    Batch, Capabilities, DeliveryError, RecordError, Target, UserRecord,
};
use async_trait::async_trait;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use serde_json::Value;

use super::bucket::Bucket;
use super::earlier::EarlierFiles;
use super::encoding::{Content, line};
use super::naming::{File, Naming};
use super::parquet_columns::ParquetColumns;
use super::{CAPABILITIES, concurrency};
use crate::connection::Connector;
use crate::state::ShardStates;

#[derive(Debug)]
pub struct S3Files {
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
    pub async fn open(
        pipe: &DesiredPipe,
        settings: &S3Target,
        connector: Connector<'_>,
        states: Arc<dyn ShardStates>,
    ) -> Result<Self, DeliveryError> {
        // Every tool reads gzip. Within Parquet files, every tool also reads Zstandard, which is much faster.
        let (format, default_compression) = match settings.format {
            FileFormat::Raw => (Format::Raw, Compression::None),
            FileFormat::Text => (Format::Text, Compression::Gzip),
            FileFormat::JsonLines => {
                let added = AddedFields::new(&pipe.mapping);
                (Format::Lines(added.into()), Compression::Gzip)
            }
            FileFormat::Parquet => {
                let columns =
                    ParquetColumns::open(pipe, settings, states, connector.has_schemas).await?;
                (Format::Parquet(columns.into()), Compression::Zstd)
            }
        };
        let compression = settings.compression.unwrap_or(default_compression);
        let bucket = Bucket::new(
            &pipe.name,
            &settings.location,
            settings.format,
            compression,
            connector,
        )?
        .with_storage_class(settings.storage_class.clone());
        Ok(Self {
            naming: Naming::new(
                pipe,
                settings,
                compression,
                &bucket,
                connector.guards_fields,
            ),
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
        let is_column = |name: &str| match &self.format {
            Format::Raw | Format::Text => false,
            Format::Lines(_) => true,
            Format::Parquet(columns) => columns.takes(name),
        };
        self.naming.partitioner.check(record, is_column)?;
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
            Format::Parquet(columns) => Content::Parquet(columns.table(batch.records).await?),
        };
        let files = self.naming.files(batch).await?;
        let puts = stream::iter(0..files.len()).map(|index| {
            let File { path, records } = &files[index];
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
        let paths: Vec<&str> = files.iter().map(|file| file.path.as_ref()).collect();
        Ok(format!("write it to {}", paths.join(", ")))
    }

    fn unmapped(&self) -> Option<UnmappedSummary> {
        self.unmapped.summary()
    }
}
