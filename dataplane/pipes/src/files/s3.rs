//! Files in Amazon S3 and stores with its API. A batch becomes one file in each folder.

use std::collections::{BTreeMap, btree_map};
use std::sync::Arc;

use anabranch_crds::DesiredPipe;
use anabranch_crds::pipe::{Compression, FileFormat, S3Target};
use async_trait::async_trait;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use object_store::path::Path;

use super::bucket::Bucket;
use super::earlier::EarlierFiles;
use super::encoding::{Content, line};
use super::parquet_columns::ParquetColumns;
use super::partition::Partitioner;
use super::{CAPABILITIES, concurrency};
use crate::batch::{Batch, Origin, UserRecord};
use crate::connection::Connector;
use crate::decode::RecordError;
use crate::mapping::{AddedFields, UnmappedFields};
use crate::targets::{Capabilities, DeliveryError, ShardStates, Target};

#[derive(Debug)]
pub(crate) struct S3Files {
    bucket: Bucket,
    partitioner: Partitioner,
    format: Format,
    earlier: EarlierFiles,
    unmapped: UnmappedFields,
}

#[derive(Debug)]
enum Format {
    Raw,
    Lines(Arc<AddedFields>),
    Parquet(Box<ParquetColumns>),
}

type File<'a> = (Path, Vec<&'a UserRecord>);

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
        Ok(Self {
            partitioner: Partitioner::new(settings, &pipe.mapping, bucket.folder_bytes_max()),
            bucket,
            format,
            earlier: EarlierFiles::default(),
            unmapped: UnmappedFields::default(),
        })
    }

    fn files<'a>(&self, batch: &Batch<'a>, name: &str) -> Result<Vec<File<'a>>, DeliveryError> {
        if batch.origin == Origin::ResumedFromOldPaths {
            let folders = group(batch.records, |it| self.partitioner.old_folder(it))?;
            let files = folders.map(|(folder, all)| (self.bucket.old_path(&folder, name), all));
            return Ok(files.collect());
        }
        let partitions = group(batch.records, |it| self.partitioner.partition(it))?;
        let path = |partition| self.bucket.path(&self.partitioner.folder(&partition), name);
        Ok(partitions
            .map(|(partition, all)| (path(partition), all))
            .collect())
    }
}

fn group<K: Ord>(
    records: &[UserRecord],
    key: impl Fn(&UserRecord) -> Result<K, RecordError>,
) -> Result<btree_map::IntoIter<K, Vec<&UserRecord>>, DeliveryError> {
    let mut groups = BTreeMap::<K, Vec<_>>::new();
    for (offset, record) in records.iter().enumerate() {
        let key = key(record).map_err(|error| DeliveryError::found(offset, error))?;
        groups.entry(key).or_default().push(record);
    }
    Ok(groups.into_iter())
}

#[async_trait]
impl Target for S3Files {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    fn check(&self, record: &mut UserRecord) -> Result<(), RecordError> {
        self.partitioner.partition(record)?;
        match &self.format {
            Format::Raw => {}
            Format::Lines(added) => drop(line(added, record)?),
            Format::Parquet(columns) => columns.check(record, &self.unmapped)?,
        }
        Ok(())
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let content = match &self.format {
            Format::Raw => Content::Raw,
            Format::Lines(added) => Content::Lines(Arc::clone(added)),
            Format::Parquet(columns) => Content::Parquet(columns.table().await?),
        };
        let files = self.files(batch, batch.name)?;
        let puts = stream::iter(0..files.len()).map(|index| {
            let (path, records) = &files[index];
            self.bucket
                .put(path, &content, records, batch.origin)
                .boxed()
        });
        puts.buffer_unordered(concurrency(content.width()))
            .try_collect()
            .await
    }

    async fn has_file(&self, batch: &Batch<'_>) -> Result<bool, DeliveryError> {
        let Some((path, _)) = self.files(batch, batch.name).unwrap_or_default().pop() else {
            return Ok(false);
        };
        let look_up = async { Ok(self.bucket.has(&path).await? == Some(true)) };
        self.earlier.has(path.as_ref(), look_up).await
    }

    async fn preview(&self, batch: &Batch<'_>) -> Result<String, DeliveryError> {
        let files = self.files(batch, "TIME")?;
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
