//! Turns a record of the stream into the user records of a pipe: unpacks, decodes and filters. Pure, except that it can
//! wait for a schema.

use std::sync::Arc;

use anabranch_crds::DesiredPipe;
use anabranch_crds::desired_pipe::Target as Spec;
use anabranch_formats::{FieldType, Format, SchemaError};
use anabranch_pipes_records::{
    Decoder, Ends, Filter, FilterVerdict, FolderValues, RecordError, Unit, UserRecord, is_blank,
};
use anabranch_wire::shapes::Record;
use anabranch_wire::{Aggregate, Blob, Text};
use serde_json::json;

/// What the members of one aggregate may decode to, in MiB. A member is decoded while the sum is not above it.
const AGGREGATE_MIB_MAX: usize = 64;

#[derive(Debug)]
pub(crate) struct Intake {
    /// The format of the stream, if the pipe looks into its records.
    pub(crate) format: Option<Arc<Format>>,
    filter: Filter,
    /// Tells the patterns of the filter from others.
    pub(crate) filter_checksum: u32,
    /// `None` if records stay whole.
    decoder: Option<Decoder>,
    /// Lets the filter look into a record that stays whole.
    for_filter: Decoder,
    after_transform: Decoder,
    /// Whether the target takes records whole, also after a transformation.
    keeps_records: bool,
    /// Whether a record that the filter cannot read is skipped, as in AWS Lambda. Otherwise it is rejected.
    skips_unreadable: bool,
}

/// A user record on its way to the target.
#[derive(Debug)]
pub(crate) struct Decoded {
    pub record: UserRecord,
    /// Why its data could not be decoded, or filtered.
    pub error: Option<RecordError>,
}

impl Intake {
    /// The error says what is wrong with the filter.
    pub(crate) fn new(
        pipe: &DesiredPipe,
        unit: Unit,
        format: Option<Arc<Format>>,
    ) -> Result<Self, String> {
        let keeps_records = unit == Unit::Record;
        let unpacks = !keeps_records || pipe.transform.is_some();
        Ok(Self {
            filter: Filter::parse(&pipe.filter).map_err(|error| error.to_string())?,
            filter_checksum: crc32fast::hash(json!(pipe.filter).to_string().as_bytes()),
            decoder: unpacks.then(|| Decoder::new(pipe).with_format(format.clone())),
            for_filter: Decoder::for_filter(pipe, format.clone()),
            format,
            after_transform: Decoder::after_transform(pipe),
            keeps_records,
            skips_unreadable: matches!(pipe.target, Spec::Function(_)),
        })
    }

    /// For a target that is not open.
    pub(crate) fn of_manifest(
        pipe: &DesiredPipe,
        format: Option<Arc<Format>>,
    ) -> Result<Self, String> {
        match pipe.target {
            Spec::Function(_) | Spec::Stream(_) => Self::new(pipe, Unit::Record, format),
            _ => Self::new(pipe, Unit::UserRecord, format),
        }
    }

    /// Whether the format of its stream matters to `pipe`. That of a mirror's source is not known.
    pub(crate) fn needs_format(pipe: &DesiredPipe) -> bool {
        pipe.source.is_none() && (!pipe.filter.is_empty() || !Decoder::new(pipe).keeps_format())
    }

    /// Fetches the schemas that `data` needs. Without them, it is rejected with the same error.
    pub(crate) async fn fetch_schemas(&self, data: &Blob) -> Result<(), SchemaError> {
        match &self.format {
            Some(format) => format.fetch_for(&data.0).await,
            None => Ok(()),
        }
    }

    /// See [`UserRecord::has_base64`].
    pub(crate) fn writes_base64(&self) -> bool {
        self.decoder.as_ref().is_some_and(Decoder::writes_base64)
    }

    /// Adds the user records that pass the filter to `found`. Returns how many are skipped because the filter cannot read
    /// them. Gives those that do not pass to `skipped`, unless records stay whole.
    pub(crate) fn split(
        &self,
        shard: &Text,
        record: Record,
        found: &mut Vec<Decoded>,
        mut skipped: impl FnMut(UserRecord, FilterVerdict),
    ) -> u64 {
        let mut unreadable = 0;
        let Some(decoder) = &self.decoder else {
            found.extend(self.filter_whole(UserRecord::whole(shard, record), &mut unreadable));
            return unreadable;
        };

        let aggregate = Aggregate::parse(&record.data);
        let mut whole = UserRecord::whole(shard, record);
        let start = found.len();
        let mut part = 0;
        let mut kept = 0;
        let data = std::mem::take(&mut whole.data);
        let mut decoded_bytes = 0;

        let mut add = |data: Blob, key: Option<&str>| {
            let length = data.len();
            let documents = if decoded_bytes > AGGREGATE_MIB_MAX << 20 {
                let error = RecordError::TooLarge(AGGREGATE_MIB_MAX);
                vec![Document {
                    data,
                    kind: None,
                    error: Some(error),
                }]
            } else {
                documents(decoder, data)
            };
            for Document { data, kind, error } in documents {
                decoded_bytes += data.len();
                let record = UserRecord {
                    part,
                    kept_before: kept,
                    is_last: false,
                    ends: Ends::Part,
                    is_decoded: data.len() != length,
                    has_base64: decoder.writes_base64(),
                    kind,
                    partition_key: key.map(Text::from).or_else(|| whole.partition_key.clone()),
                    ..with_data(&whole, data)
                };
                if decoder.skips(&record) {
                    continue;
                }
                part += 1;
                let mut document = Decoded { record, error };
                let verdict = self.judge(&mut document);
                if count_and_pass(verdict, &mut unreadable) {
                    found.push(document);
                    kept += 1;
                } else {
                    skipped(document.record, verdict);
                }
            }
        };

        match &aggregate {
            None => add(data, None),
            Some(aggregate) => {
                for (data, key) in aggregate.records().zip(aggregate.partition_keys()) {
                    add(data, key);
                }
            }
        }

        if let Some(last) = found[start..].last_mut() {
            last.record.is_last = true;
            last.record.ends = Ends::Record;
        }
        unreadable
    }

    /// All user records of `record`. Those that do not pass the filter have [`UserRecord::is_filtered`].
    pub(crate) fn split_all(&self, shard: &Text, record: Record) -> Vec<Decoded> {
        let mut found = Vec::new();
        let mut skipped = Vec::new();
        self.split(shard, record.clone(), &mut found, |part, _| {
            skipped.push(part);
        });
        if self.keeps_whole() && found.is_empty() {
            skipped.push(UserRecord::whole(shard, record));
        }
        for mut record in skipped {
            record.is_filtered = true;
            found.push(record.into());
        }
        found.sort_by_key(|decoded| decoded.record.part);
        found
    }

    /// Whether the pipe neither unpacks nor decodes the records of its stream.
    pub(crate) fn keeps_whole(&self) -> bool {
        self.decoder.is_none()
    }

    /// The documents that the filter sees in data that stays whole.
    pub(crate) fn documents_of_whole(&self, data: Blob) -> Vec<Blob> {
        let mut documents = Vec::new();
        match self.for_filter.decode(data.clone(), &mut documents) {
            Ok(_) => documents,
            Err(_) => vec![data],
        }
    }

    /// Filters a record that stays whole. Returns it with only the members and documents that pass, or `None` if none does.
    fn filter_whole(&self, record: UserRecord, unreadable: &mut u64) -> Option<Decoded> {
        if self.filter.is_empty() {
            return Some(record.into());
        }
        let mut error = None;
        let mut passing = |data| {
            let passing = self.passing_documents(data, unreadable);
            passing.unwrap_or_else(|reason| {
                error.get_or_insert(reason);
                None
            })
        };
        let data = match Aggregate::parse(&record.data) {
            None => passing(record.data.clone()),
            Some(aggregate) => {
                let members = aggregate.filter_map(passing);
                (members.records().len() > 0).then(|| members.to_blob())
            }
        };
        if error.is_some() {
            return Some(Decoded { record, error });
        }
        data.map(|data| UserRecord { data, ..record }.into())
    }

    /// The documents of `data` that pass, one on each line. If all pass, that is `data` itself.
    fn passing_documents(
        &self,
        data: Blob,
        unreadable: &mut u64,
    ) -> Result<Option<Blob>, RecordError> {
        if self.format.is_some() {
            let verdict = match self.judge_encoded(&data) {
                Err(_) if self.skips_unreadable => FilterVerdict::Unreadable,
                verdict => verdict?,
            };
            return Ok(count_and_pass(verdict, unreadable).then_some(data));
        }
        let verdict = self.judge_data(&data);
        if verdict != FilterVerdict::Unreadable || self.skips_unreadable {
            return Ok(count_and_pass(verdict, unreadable).then_some(data));
        }

        let mut documents = Vec::new();
        self.for_filter.decode(data.clone(), &mut documents)?;
        let mut passing = Vec::new();
        for document in &documents {
            match self.judge_data(document) {
                FilterVerdict::Match => passing.push(document.as_ref()),
                FilterVerdict::NoMatch => {}
                FilterVerdict::Unreadable => return Err(RecordError::Unfilterable),
            }
        }
        if passing.is_empty() {
            return Ok(None);
        }
        if passing.len() == documents.len() {
            return Ok(Some(data));
        }
        let mut lines = passing.join(&b'\n');
        // Consumers that join records rely on a last line feed.
        if data.as_ref().ends_with(b"\n") {
            lines.push(b'\n');
        }
        Ok(Some(Blob::from(lines)))
    }

    /// Tests data that the target gets in the format of its stream.
    fn judge_encoded(&self, data: &Blob) -> Result<FilterVerdict, RecordError> {
        let mut documents = Vec::new();
        self.for_filter.decode(data.clone(), &mut documents)?;
        let mut verdicts = documents.iter().map(|document| self.judge_data(document));
        match verdicts.next().unwrap_or(FilterVerdict::NoMatch) {
            FilterVerdict::Unreadable => Err(RecordError::Unfilterable),
            first if verdicts.all(|other| other == first) => Ok(first),
            _ => Err(RecordError::PartlyFiltered),
        }
    }

    /// The user records in what a transformation has made of `record`.
    pub(crate) fn split_transformed(
        &self,
        record: &UserRecord,
        data: Blob,
        folder_values: Option<&Arc<FolderValues>>,
    ) -> Vec<Decoded> {
        let with_data = |data| UserRecord {
            folder_values: folder_values.cloned(),
            ..with_data(record, data)
        };
        if self.keeps_records {
            return vec![with_data(data).into()];
        }
        let length = data.len();
        let documents = documents(&self.after_transform, data);
        let count = documents.len();
        let pieces = documents.into_iter().zip(0..).enumerate().map(
            |(index, (Document { data, error, .. }, piece))| Decoded {
                record: UserRecord {
                    piece,
                    is_last: record.is_last && index + 1 == count,
                    ends: if index + 1 == count {
                        record.ends
                    } else {
                        Ends::Piece
                    },
                    is_decoded: data.len() != length,
                    ..with_data(data)
                },
                error,
            },
        );
        pieces.collect()
    }

    /// The user records in a dead letter that could not be decoded or filtered. Counts in `unreadable` as [`Self::split`] does.
    pub(crate) fn split_again(&self, record: &UserRecord, unreadable: &mut u64) -> Vec<Decoded> {
        if record.is_filtered {
            return vec![Decoded {
                record: record.clone(),
                error: Some(RecordError::Filtered),
            }];
        }
        let Some(decoder) = &self.decoder else {
            return Vec::from_iter(self.filter_whole(record.clone(), unreadable));
        };
        let pieces = documents(decoder, record.data.clone())
            .into_iter()
            .zip(0..)
            .map(|(Document { data, kind, error }, piece)| Decoded {
                record: UserRecord {
                    piece,
                    kind,
                    ..with_data(record, data)
                },
                error,
            });
        pieces
            .filter(|decoded| !decoder.skips(&decoded.record))
            .filter_map(|mut decoded| {
                count_and_pass(self.judge(&mut decoded), unreadable).then_some(decoded)
            })
            .collect()
    }

    /// Tests one document. One with an error passes, so that the pipe rejects it. That includes one which the filter cannot read.
    fn judge(&self, Decoded { record, error }: &mut Decoded) -> FilterVerdict {
        if self.filter.is_empty() || error.is_some() {
            return FilterVerdict::Match;
        }
        if self.format.is_some() && self.decoder.as_ref().is_some_and(Decoder::keeps_bytes) {
            return self.judge_encoded(&record.data).unwrap_or_else(|reason| {
                *error = Some(reason);
                FilterVerdict::Match
            });
        }
        let verdict = match record.json() {
            Ok(json) => self.filter.evaluate_json(json),
            // The data may have a byte order mark, which the target gets too.
            Err(_) => self.judge_data(&record.data),
        };
        if verdict == FilterVerdict::Unreadable && !self.skips_unreadable {
            *error = Some(RecordError::Unfilterable);
            return FilterVerdict::Match;
        }
        verdict
    }

    /// Tests data that is not parsed yet. Blank data does not match, and does not count as unreadable.
    pub(crate) fn judge_data(&self, data: &Blob) -> FilterVerdict {
        if self.filter.is_empty() {
            return FilterVerdict::Match;
        }
        match self.filter.evaluate(data.as_ref()) {
            FilterVerdict::Unreadable if is_blank(data.as_ref()) => FilterVerdict::NoMatch,
            verdict => verdict,
        }
    }
}

impl From<UserRecord> for Decoded {
    fn from(record: UserRecord) -> Self {
        Self {
            record,
            error: None,
        }
    }
}

/// Whether a record with this verdict passes. Counts it in `unreadable` if the filter could not read it.
fn count_and_pass(verdict: FilterVerdict, unreadable: &mut u64) -> bool {
    *unreadable += u64::from(verdict == FilterVerdict::Unreadable);
    verdict == FilterVerdict::Match
}

/// A decoded document, or data that could not be decoded.
struct Document {
    data: Blob,
    kind: Option<Arc<FieldType>>,
    error: Option<RecordError>,
}

/// The documents in `data`, or the data itself with the reason why it has none.
fn documents(decoder: &Decoder, data: Blob) -> Vec<Document> {
    let mut documents = Vec::new();
    match decoder.decode(data.clone(), &mut documents) {
        Ok(kind) => documents
            .into_iter()
            .map(|data| Document {
                data,
                kind: kind.clone(),
                error: None,
            })
            .collect(),
        Err(error) => vec![Document {
            data,
            kind: None,
            error: Some(error),
        }],
    }
}

/// A user record at the same position in the stream, with other data and nothing that was derived from the old data.
fn with_data(record: &UserRecord, data: Blob) -> UserRecord {
    UserRecord {
        shard: record.shard.clone(),
        sequence_number: record.sequence_number.clone(),
        part: record.part,
        kept_before: record.kept_before,
        piece: record.piece,
        is_last: record.is_last,
        ends: record.ends,
        serial: record.serial,
        approximate_arrival_timestamp: record.approximate_arrival_timestamp,
        partition_key: record.partition_key.clone(),
        hash_key: record.hash_key.clone(),
        copy_mark: record.copy_mark.clone(),
        is_encrypted: record.is_encrypted,
        data,
        ..UserRecord::default()
    }
}
