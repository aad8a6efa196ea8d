//! A batch: the user records that a target gets in one call, and where they come from.

use anabranch_crds::DesiredPipe;
use anabranch_wire::shapes::StreamDescriptionSummary;
use serde_json::Value;

use crate::record::{Checkpoint, UserRecord};

/// The pipe and the stream that the records come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub pipe: String,
    pub stream_arn: String,
    pub region: String,
    /// The origin ID with which copies in another stream are marked. `None` if the pipe makes new records.
    pub origin_id: Option<i64>,
}

impl Source {
    pub fn new(pipe: &DesiredPipe, stream: &StreamDescriptionSummary) -> Self {
        let region = stream.stream_arn.split(':').nth(3);
        Self {
            pipe: pipe.name.clone(),
            stream_arn: stream.stream_arn.clone(),
            region: region.unwrap_or_default().to_owned(),
            origin_id: stream.origin_id,
        }
    }
}

/// User records in the order of their shard.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    pub source: &'a Source,
    /// The ID of the shard. It is empty for files, which have records of all shards.
    pub shard: &'a str,
    /// Identifies the shard in this stream and this pipe, and not in later ones with the same names. The key changes when the pipe
    /// is moved.
    pub shard_key: &'a str,
    pub records: &'a [UserRecord],
    pub run_kind: RunKind,
    /// The name of the files. It is empty for other targets.
    pub name: &'a str,
    pub origin: Origin,
    /// Each `Target::layout` with which files of this name may have been written, the oldest first.
    pub layouts: &'a [Value],
}

/// Where a pipe reads the records of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunKind {
    /// The records come from the stream.
    Live,
    /// The records are dead letters, which a user has asked to deliver again.
    Replay,
}

/// The members of a [`Batch`] that are about files.
#[derive(Clone, Debug, Default)]
pub struct PlannedFiles {
    pub name: String,
    pub origin: Origin,
    pub layouts: Vec<Value>,
}

/// Who planned the files of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// This worker planned them, and nothing has been written yet.
    #[default]
    New,
    /// An earlier worker planned them, and may have written some. Those files must stay: their records may have expired since.
    Resumed,
    /// An earlier worker planned them, and the batch has fewer records now. Replacing a file would lose the missing records.
    ResumedInPart,
    /// An earlier worker planned them, and its plan names no version of the paths. Some records then have other paths.
    ResumedUnversioned,
}

impl<'a> Batch<'a> {
    /// A batch that belongs to no running pipe.
    pub fn of(source: &'a Source, records: &'a [UserRecord]) -> Self {
        let shard = records.first().map_or("", |record| record.shard.as_str());
        Self {
            source,
            shard,
            shard_key: shard,
            records,
            run_kind: RunKind::Live,
            name: "",
            origin: Origin::New,
            layouts: &[],
        }
    }

    /// A batch that is written to the planned `files`.
    pub fn of_files(
        source: &'a Source,
        records: &'a [UserRecord],
        files: &'a PlannedFiles,
    ) -> Self {
        Self {
            name: &files.name,
            origin: files.origin,
            layouts: &files.layouts,
            ..Self::of(source, records)
        }
    }

    /// The records from the offset `start` to before `end`.
    #[must_use]
    pub fn part(&self, start: usize, end: usize) -> Self {
        Self {
            records: &self.records[start..end],
            ..*self
        }
    }

    pub fn first_sequence_number(&self) -> &'a str {
        self.records
            .first()
            .map_or("", |record| &record.sequence_number)
    }

    pub fn last_sequence_number(&self) -> &'a str {
        self.records
            .last()
            .map_or("", |record| &record.sequence_number)
    }

    /// The checkpoint after the last record.
    pub fn end(&self) -> Option<Checkpoint> {
        self.records.last().map(UserRecord::checkpoint)
    }
}
