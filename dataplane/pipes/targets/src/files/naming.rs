//! Decides which record of a batch goes to which file of a bucket.
//!
//! **Invariant:** a path stands for the same records each time, so the file of an earlier worker can stay. Settings that move
//! records to other files therefore give the files of a batch other names. The plan lists the settings that it has had.

use std::collections::{BTreeMap, HashSet};

use anabranch_crds::DesiredPipe;
use anabranch_crds::pipe::{
    Compression, Decoding, FileFormat, KeyTemplate, Mapping, S3Target, TimePartition,
};
use anabranch_pipes_records::{Batch, DeliveryError, Origin, RecordError, UserRecord};
use anabranch_wire::versioned_json::{Unreadable, decode};
use jiff::civil::DateTime;
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::bucket::Bucket;
use super::earlier::EarlierFiles;
use super::encoding::template_extension;
use super::partition::Partitioner;

/// The version of a layout with the folders `arrival_year=` and so on. A worker that does not know them must not continue the batch,
/// because it would miss the existing files.
const WITH_ARRIVAL_FOLDERS: u64 = 2;

/// One file of a batch.
pub(super) struct File<'a> {
    pub(super) path: Path,
    pub(super) records: Vec<&'a UserRecord>,
}

/// All that the path of a record depends on. Stored in `Plan::layouts`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Layout {
    prefix: String,
    format: FileFormat,
    compression: Compression,
    decode: Option<Decoding>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    list: Option<String>,
    transforms: bool,
    partition_by: Vec<String>,
    partition_by_time: Option<TimePartition>,
    /// The entries of `mapping` for the columns of the folders.
    mapping: Mapping,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_template: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    guards_fields: bool,
}

/// Gives the files of a pipe their paths, by one layout.
#[derive(Debug)]
pub(super) struct Naming {
    pub(super) bucket: Bucket,
    pub(super) partitioner: Partitioner,
    layout: Layout,
    settings: S3Target,
}

impl Layout {
    fn encode(&self) -> Value {
        let mut stored = json!(self);
        if self.guards_fields && self.partition_by.is_empty() && self.partition_by_time.is_none() {
            stored["version"] = WITH_ARRIVAL_FOLDERS.into();
        }
        stored
    }

    fn decode(stored: &Value) -> Result<Self, Unreadable> {
        let mut stored = stored.clone();
        if stored["version"] == WITH_ARRIVAL_FOLDERS {
            stored["version"] = 1.into();
        }
        decode("the plan of the files", &stored)
    }

    fn reads_data(&self) -> bool {
        let time = self.partition_by_time.as_ref();
        !self.partition_by.is_empty() || time.is_some_and(|time| time.field.is_some())
    }

    /// Whether the name of a file has a checksum of its records. That is needed because a function can return other data the next time.
    fn names_records(&self) -> bool {
        self.transforms && self.reads_data()
    }

    /// Whether the path in this layout can be computed from a record that was made for `other`. If not, the record is written again.
    fn follows_from(&self, other: &Self, record: &UserRecord) -> bool {
        // `Raw` and `Text` are not decoded by default, which changes nothing in a plain document.
        let is_decoded_alike = self.format.keeps_bytes() == other.format.keeps_bytes()
            || (!record.is_decoded && record.json().is_ok());
        let is_same = self.decode == other.decode
            && self.list == other.list
            && self.transforms == other.transforms;
        !self.reads_data() || self.names_records() || (is_same && is_decoded_alike)
    }
}

impl Naming {
    pub(super) fn new(
        pipe: &DesiredPipe,
        settings: &S3Target,
        compression: Compression,
        bucket: &Bucket,
        guards_fields: bool,
    ) -> Self {
        let time = settings.partition_by_time.as_ref();
        let mut mapping = pipe.mapping.clone();
        mapping.retain(|name, _| {
            settings.partition_by.contains(name)
                || time.is_some_and(|time| time.field.as_ref() == Some(name))
        });
        let layout = Layout {
            prefix: settings.location.prefix.clone(),
            format: settings.format,
            compression,
            decode: pipe.decode,
            list: pipe.list.clone(),
            transforms: pipe.transform.is_some(),
            partition_by: settings.partition_by.clone(),
            partition_by_time: time.cloned(),
            mapping,
            key_template: settings.key_template.clone(),
            // A template replaces the folders.
            guards_fields: guards_fields && settings.key_template.is_none(),
        };
        Self::with(layout, settings.clone(), bucket)
    }

    fn with(layout: Layout, mut settings: S3Target, bucket: &Bucket) -> Self {
        settings.partition_by.clone_from(&layout.partition_by);
        settings
            .partition_by_time
            .clone_from(&layout.partition_by_time);
        let bucket = bucket.renamed(&layout.prefix, layout.format, layout.compression);
        Self {
            partitioner: Partitioner::new(
                &settings,
                &layout.mapping,
                bucket.folder_bytes_max(),
                layout.guards_fields,
            ),
            bucket,
            layout,
            settings,
        }
    }

    pub(super) fn stored(&self) -> Value {
        self.layout.encode()
    }

    /// The files that are still to be written, or that an earlier worker has written with the same settings.
    pub(super) async fn files<'a>(
        &self,
        batch: &Batch<'a>,
    ) -> Result<Vec<File<'a>>, DeliveryError> {
        let earlier = self.earlier(batch)?;
        let mut left: Vec<_> = batch.records.iter().collect();
        for (attempt, naming) in earlier.iter().enumerate() {
            let had_path = |record: &&UserRecord| {
                naming.layout.follows_from(&self.layout, record)
                    && naming.partitioner.partition(record).is_ok()
            };
            let candidates: Vec<_> = left.iter().copied().filter(had_path).collect();
            let mut written = HashSet::new();
            for File { path, records } in naming.group(batch, attempt, &candidates)? {
                match self.bucket.has(&path).await? {
                    Some(true) => {
                        written.extend(records.iter().map(|record| (&record.shard, record.id())));
                    }
                    None if naming.layout.prefix == self.layout.prefix => {
                        return Err(DeliveryError::Configuration(format!(
                            "{path} may have been written with the former settings: allow s3:GetObject and s3:ListBucket, or \
                             restore those settings until the pipe has written its batch, and pause it before you change them"
                        )));
                    }
                    // The prefix may have been changed because the pipe has no access there.
                    None | Some(false) => {}
                }
            }
            left.retain(|record| !written.contains(&(&record.shard, record.id())));
        }
        self.group(batch, earlier.len(), &left)
    }

    /// Whether the one record of `batch` has a file, with these or with earlier settings.
    pub(super) async fn has_file(
        &self,
        batch: &Batch<'_>,
        known: &EarlierFiles,
    ) -> Result<bool, DeliveryError> {
        let earlier = self.earlier(batch)?;
        let records = batch.records.iter().collect::<Vec<_>>();
        let knows_path = |naming: &Self| {
            records
                .iter()
                .all(|record| naming.layout.follows_from(&self.layout, record))
        };
        let files: Vec<_> = earlier
            .iter()
            .chain([self])
            .enumerate()
            .filter(|(_, naming)| knows_path(naming))
            .filter_map(|(attempt, naming)| naming.group(batch, attempt, &records).ok()?.pop())
            .collect();

        for File { path, .. } in files {
            let look_up = async { Ok(self.bucket.has(&path).await? == Some(true)) };
            if known.has(path.as_ref(), look_up).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The settings that the batch had before these.
    fn earlier(&self, batch: &Batch<'_>) -> Result<Vec<Self>, DeliveryError> {
        let mut layouts = batch
            .layouts
            .iter()
            .map(Layout::decode)
            .collect::<Result<Vec<_>, _>>()
            .map_err(|error| DeliveryError::Configuration(error.to_string()))?;
        layouts.pop_if(|last| *last == self.layout);
        let naming = |layout| Self::with(layout, self.settings.clone(), &self.bucket);
        Ok(layouts.into_iter().map(naming).collect())
    }

    /// Groups records by their files. `attempt` counts the layouts that the batch had before this one.
    fn group<'a>(
        &self,
        batch: &Batch<'_>,
        attempt: usize,
        records: &[&'a UserRecord],
    ) -> Result<Vec<File<'a>>, DeliveryError> {
        if attempt == 0 && batch.origin == Origin::ResumedUnversioned {
            let files = group_by(records, |record| {
                self.partitioner.unversioned_folder(record)
            })?
            .into_iter()
            .map(|(folder, records)| File {
                path: self.bucket.unversioned_path(&folder, batch.name),
                records,
            });
            return Ok(files.collect());
        }

        if let Some(template) = &self.layout.key_template {
            let path = self.templated_path(template, batch.name, attempt)?;
            let file = (!records.is_empty()).then(|| File {
                path,
                records: records.to_vec(),
            });
            return Ok(file.into_iter().collect());
        }

        let files = group_by(records, |record| self.partitioner.partition(record))?
            .into_iter()
            .map(|(partition, records)| {
                let mut name = vec![batch.name.to_owned()];
                if attempt > 0 {
                    name.push(attempt.to_string());
                }
                if self.layout.names_records() {
                    name.push(format!("{:08x}", checksum(&records)));
                }
                let folder = self.partitioner.folder(&partition);
                File {
                    path: self.bucket.path(&folder, &name.join("-")),
                    records,
                }
            });
        Ok(files.collect())
    }

    /// The path by `keyTemplate`. Its time is the one that starts the name of the batch, so a later worker finds the same path.
    fn templated_path(
        &self,
        template: &str,
        name: &str,
        attempt: usize,
    ) -> Result<Path, DeliveryError> {
        let invalid = |reason: &str| DeliveryError::Configuration(format!("keyTemplate: {reason}"));
        let template = KeyTemplate::parse(template).map_err(invalid)?;
        let time: DateTime = name
            .split_once('Z')
            .map_or(name, |(time, _)| time)
            .parse()
            .map_err(|_| invalid("the batch has no time"))?;
        let suffix = match attempt {
            0 => name.to_owned(),
            _ => format!("{name}-{attempt}"),
        };
        let extension = template_extension(self.layout.format, self.layout.compression);
        Path::parse(template.key(time, &suffix, extension))
            .map_err(|error| invalid(&error.to_string()))
    }

    pub(super) fn key_template(&self) -> Option<&str> {
        self.layout.key_template.as_deref()
    }
}

fn group_by<'a, K: Ord>(
    records: &[&'a UserRecord],
    key: impl Fn(&UserRecord) -> Result<K, RecordError>,
) -> Result<BTreeMap<K, Vec<&'a UserRecord>>, DeliveryError> {
    let mut groups = BTreeMap::<K, Vec<_>>::new();
    for record in records {
        let key = key(record).map_err(DeliveryError::rejected)?;
        groups.entry(key).or_default().push(*record);
    }
    Ok(groups)
}

/// A checksum of the IDs. It is the same in any order of the records, because shards are read at the same time.
fn checksum(records: &[&UserRecord]) -> u32 {
    let ids = records
        .iter()
        .map(|record| crc32fast::hash(record.id().as_bytes()));
    ids.fold(0, u32::wrapping_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_layout_has_golden_bytes() {
        let golden = r#"{"compression":"Gzip","decode":null,"format":"JsonLines","mapping":{},"partitionBy":["kind"],"partitionByTime":{"field":"at","period":"Day"},"prefix":"p/","transforms":false}"#;
        let arrival = r#"{"compression":"Gzip","decode":null,"format":"JsonLines","guardsFields":true,"mapping":{},"partitionBy":[],"partitionByTime":null,"prefix":"","transforms":false,"version":2}"#;
        for golden in [golden, arrival] {
            let stored: Value = serde_json::from_str(golden).expect("JSON");
            assert_eq!(Layout::decode(&stored).expect("readable").encode(), stored);
        }
    }
}
