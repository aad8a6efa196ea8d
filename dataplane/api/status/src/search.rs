//! Searches the records of a stream, in the order of their arrival over all shards.
//!
//! One call searches for about half a second, and returns a cursor to continue. It reads from any replica and counts against no
//! limit of a shard, so consumers do not notice it.

mod cursor;
mod decoded;
mod displayed;
mod query;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::copy_mark;
use anabranch_domain::sequence_number::ClientSequenceNumber;
use anabranch_domain::{HashKey, SequenceNumber, ShardId, Timestamp};
use anabranch_formats::{Format, SchemaError};
use anabranch_shard_api::{
    Freshness, ReadBatch, ReadError, ReadFrom, ReadLimits, ReadMode, Reader, ReplicaSelector,
    ShardClient,
};
use anabranch_wire::content::{EXPANDED_BYTES_MAX, Member, Members};
use anabranch_wire::misrouted;
use bytes::Bytes;
use cursor::Place;
use decoded::{Decoded, InDeadLetter, as_stored, decode, in_dead_letter, with_format};
use futures_util::future::join_all;
use query::{Query, Verdict};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::Sources;
use crate::shapes::{FoundRecord, SearchOutput};

/// How long one call searches.
const TIME_MAX: Duration = Duration::from_millis(500);
/// How long one call waits for schemas. It is longer than a registry gets, so that its error is reported.
const SCHEMA_TIME_MAX: Duration = Duration::from_secs(10);
const NO_FORMAT: &str = "the record is not JSON: for Avro, Protobuf or the header of a schema registry, set spec.format of the stream";
/// Bytes of records in memory, over all shards.
const BUFFER_BYTES: usize = 16 << 20;
const BATCH_RECORDS: usize = 2_000;
const BATCH_RECORDS_MIN: usize = 50;
const BATCH_BYTES_MIN: usize = 16 << 10;
const RECORDS_DEFAULT: usize = 50;
const RECORDS_MAX: usize = 1_000;
/// A response ends with the record that brings its data and keys to this size.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// What to search for, and where.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "the members of the request are independent"
)]
pub struct SearchInput {
    pub stream_name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard_id: Option<String>,
    /// Also searches the shards that descend from `shard_id`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_descendants: bool,
    /// `TrimHorizon`, `Latest`, milliseconds since 1970, or a sequence number of the shard.
    #[serde(default)]
    pub from: Value,
    /// Only records that arrived before this time, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<u64>,
    /// Only records with exactly this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_key: Option<String>,
    /// Only records with this text in their decoded data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contains: Option<String>,
    /// Whether `contains` ignores case.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_case: bool,
    /// Only records that match one of these filter patterns of pipes. Each text is a pattern or a list of them, in JSON or YAML.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub filter: Vec<String>,
    /// Searches and returns the data as it is stored: aggregated and compressed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub raw: bool,
    /// With `raw`, leaves out nothing that `GetRecords` returns: the end of a large record, an aggregated record that the KPL has
    /// sent again, or a record that only the leader has applied.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub complete: bool,
    /// The maximum number of returned records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
    /// Continues an earlier search, instead of `from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// Why a search failed.
#[derive(Debug)]
pub enum SearchError {
    /// The text says what to write instead.
    Invalid(String),
    Read(ReadError),
}

/// A shard that is being searched.
struct Source<'a> {
    shard: &'a Arc<Shard>,
    from: ReadFrom,
    /// The ordinal of the next record, as soon as it is known.
    next_ordinal: Option<u64>,
    /// The search ends before the record with this ordinal.
    end_ordinal: Option<u64>,
    begun: Option<BegunRecord>,
    queue: VecDeque<QueuedRecord>,
    has_new_records: bool,
    /// Whether everything up to the end of the shard is in the queue.
    is_at_end: bool,
    /// Records behind the queue.
    unread: u64,
}

/// An aggregated record in the middle of which a call has ended.
#[derive(Clone, Copy)]
struct BegunRecord {
    ordinal: u64,
    /// How many of its user records are searched.
    searched_parts: usize,
}

/// A record that is read from its shard, but not searched yet.
struct QueuedRecord {
    ordinal: u64,
    arrival: Timestamp,
    partition_key: Option<Bytes>,
    explicit_hash_key: Option<HashKey>,
    data: Bytes,
}

impl QueuedRecord {
    fn is_misrouted(&self) -> bool {
        let key = self.partition_key.as_deref();
        misrouted::is_marked(
            key.and_then(|key| str::from_utf8(key).ok()),
            self.explicit_hash_key.map(HashKey::value),
            &self.data,
        )
    }
}

/// One call of a search.
struct Page {
    partition_key: Option<String>,
    query: Query,
    format: Option<Result<Arc<Format>, SchemaError>>,
    is_raw: bool,
    is_complete: bool,
    limit: usize,
    deadline: Instant,
    /// A call searches something however long its reads take, so that a search always ends.
    has_begun: bool,
    response_bytes: usize,
    output: SearchOutput,
}

/// Searches `stream`. All shards together have `limit` results.
pub async fn search(
    sources: Sources<'_>,
    stream: &Stream,
    format: Option<Result<Arc<Format>, SchemaError>>,
    input: SearchInput,
) -> Result<SearchOutput, SearchError> {
    let limit = input.limit.unwrap_or(RECORDS_DEFAULT).clamp(1, RECORDS_MAX);
    let query = Query::new(&input)
        .map_err(|reason| SearchError::Invalid(format!("The filter is invalid: {reason}")))?;
    let mut searched = open(sources, stream, &input).await?;
    if let Some(until) = input.until {
        end_at(
            sources.shards,
            stream,
            &mut searched,
            Timestamp::from_millis(until),
        )
        .await?;
    }
    let takes_all = query.matches_everything() && input.partition_key.is_none();
    let batch_bytes = (BUFFER_BYTES / searched.len().max(1)).max(BATCH_BYTES_MIN);
    let mut page = Page {
        partition_key: input.partition_key.filter(|key| !key.is_empty()),
        query,
        format,
        is_raw: input.raw,
        is_complete: input.raw && input.complete,
        limit,
        deadline: Instant::now() + TIME_MAX,
        has_begun: false,
        response_bytes: 0,
        output: SearchOutput::default(),
    };
    loop {
        let batch_records = if takes_all {
            share_of_page(limit, &searched)
        } else {
            BATCH_RECORDS
        };
        let limits = ReadLimits::new(batch_records, batch_bytes);
        fill(
            sources.shards,
            stream,
            &mut searched,
            limits,
            page.is_complete,
        )
        .await?;
        if let Some(Ok(format)) = &page.format {
            // The records whose schema is late count as unreadable.
            let _ = timeout_at(
                page.deadline + SCHEMA_TIME_MAX,
                fetch_schemas(format, &mut searched),
            )
            .await;
        }
        merge(&mut searched, &mut page);
        page.has_begun = true;
        if page.is_full() || searched.iter().all(Source::is_finished) {
            break;
        }
    }
    let mut output = page.output;
    output.is_at_end = searched.iter().all(Source::is_finished);
    output.remaining_records = searched.iter().map(Source::remaining).sum();
    let places = searched
        .iter()
        .map(|source| (source.shard.id, source.place()));
    output.cursor = cursor::encode(places);
    Ok(output)
}

/// How many records to read from a shard if all records match. The next call reads again what this one does not return, so a shard
/// gives only twice its even share of the page.
fn share_of_page(limit: usize, sources: &[Source<'_>]) -> usize {
    let unfinished = sources.iter().filter(|source| !source.is_finished());
    let share = (2 * limit).div_ceil(unfinished.count().max(1));
    share.max(BATCH_RECORDS_MIN).min(limit)
}

/// The shards to search, each at its start.
async fn open<'a>(
    sources: Sources<'_>,
    stream: &'a Stream,
    input: &SearchInput,
) -> Result<Vec<Source<'a>>, SearchError> {
    let only = match &input.shard_id {
        Some(id) => Some(id.parse::<ShardId>().map_err(|_| unknown_shard(id))?),
        None => None,
    };
    let mut selected = Vec::new();
    let mut ancestors = BTreeSet::<ShardId>::new();
    // A shard has a higher ID than its parents, so it comes after them.
    for shard in stream.shards.values() {
        let mut parents = [shard.parent, shard.adjacent_parent].into_iter().flatten();
        if only.is_none_or(|only| shard.id == only)
            || (input.with_descendants && parents.any(|parent| ancestors.contains(&parent)))
        {
            ancestors.insert(shard.id);
            selected.push(shard);
        }
    }
    if selected.is_empty() {
        return Err(unknown_shard(input.shard_id.as_deref().unwrap_or_default()));
    }
    if let Some(cursor) = &input.cursor {
        let places = cursor::decode(cursor)
            .ok_or_else(|| invalid("Cursor is not from an earlier response."))?;
        return Ok(continued(&selected, &places));
    }
    let from = start(&input.from, only.filter(|_| selected.len() == 1))?;
    let located = selected.iter().map(|shard| async move {
        let from = match from {
            // Only this position must be the same moment in all shards.
            ReadFrom::Latest => {
                let end = sources.shards.high_watermark(stream, shard).await;
                ReadFrom::Ordinal(end.map_err(SearchError::Read)?.next_ordinal)
            }
            from => from,
        };
        Ok(Source::new(shard, from))
    });
    join_all(located).await.into_iter().collect()
}

/// The place of each shard in a cursor. Shards that were created later are read from their start.
fn continued<'a>(
    selected: &[&'a Arc<Shard>],
    places: &BTreeMap<ShardId, Place>,
) -> Vec<Source<'a>> {
    let sources = selected.iter().map(|shard| match places.get(&shard.id) {
        Some(Place::Finished) => Source {
            is_at_end: true,
            ..Source::new(shard, ReadFrom::TrimHorizon)
        },
        Some(Place::Next(ordinal)) => Source::new(shard, ReadFrom::Ordinal(*ordinal)),
        Some(Place::Within(ordinal, parts)) => Source {
            begun: Some(BegunRecord {
                ordinal: *ordinal,
                searched_parts: *parts,
            }),
            ..Source::new(shard, ReadFrom::Ordinal(*ordinal))
        },
        None => Source::new(shard, ReadFrom::TrimHorizon),
    });
    sources.collect()
}

/// Parses the member `From`. `shard` is the only shard to search, if the request names one.
fn start(from: &Value, shard: Option<ShardId>) -> Result<ReadFrom, SearchError> {
    if let Some(time) = from.as_u64() {
        return Ok(ReadFrom::Timestamp(Timestamp::from_millis(time)));
    }
    let explanation =
        "From must be TrimHorizon, Latest, milliseconds since 1970, or a sequence number.";
    match from.as_str() {
        Some("TrimHorizon") | None => Ok(ReadFrom::TrimHorizon),
        Some("Latest") => Ok(ReadFrom::Latest),
        Some(text) => {
            let number = text
                .parse::<ClientSequenceNumber>()
                .ok()
                .and_then(|given| given.number())
                .ok_or_else(|| invalid(explanation))?;
            match shard {
                Some(shard) if shard == number.shard() => Ok(ReadFrom::Ordinal(number.ordinal())),
                Some(shard) => Err(SearchError::Invalid(format!(
                    "The sequence number belongs to {}, and not to {shard}.",
                    number.shard()
                ))),
                None => Err(invalid(
                    "A sequence number belongs to one shard: set ShardId.",
                )),
            }
        }
    }
}

fn invalid(text: &str) -> SearchError {
    SearchError::Invalid(text.to_owned())
}

fn unknown_shard(id: &str) -> SearchError {
    SearchError::Invalid(format!("The stream has no shard {id}."))
}

/// Reads from all shards whose queue is empty.
async fn fill(
    shards: &dyn ShardClient,
    stream: &Stream,
    sources: &mut [Source<'_>],
    limits: ReadLimits,
    needs_leader: bool,
) -> Result<(), SearchError> {
    let empty = sources
        .iter_mut()
        .filter(|source| source.queue.is_empty() && !source.is_at_end);
    let reads = empty.map(|source| async move {
        let batch = if needs_leader {
            let batch = shards.read(stream, source.shard, source.from, limits, Reader::Search);
            batch.await.map_err(SearchError::Read)?
        } else {
            read(shards, stream, source.shard, source.from, limits).await?
        };
        source.add(&batch);
        Ok(())
    });
    join_all(reads).await.into_iter().collect()
}

/// Fetches the schemas of the records that were read since the last call.
async fn fetch_schemas(format: &Format, sources: &mut [Source<'_>]) {
    for source in sources {
        if std::mem::take(&mut source.has_new_records) {
            for record in &source.queue {
                // The format remembers a failure, and reports it for each record.
                let _ = format.fetch_for(&record.data).await;
            }
        }
    }
}

/// Lets each shard end before its first record that arrived at `time` or later.
async fn end_at(
    shards: &dyn ShardClient,
    stream: &Stream,
    sources: &mut [Source<'_>],
    time: Timestamp,
) -> Result<(), SearchError> {
    let one_record = ReadLimits::new(1, BATCH_BYTES_MIN);
    let unfinished = sources.iter_mut().filter(|source| !source.is_at_end);
    let reads = unfinished.map(|source| async move {
        let batch = read(
            shards,
            stream,
            source.shard,
            ReadFrom::Timestamp(time),
            one_record,
        )
        .await?;
        let first = batch.records().find_map(Result::ok);
        source.end_ordinal = Some(first.map_or(batch.next.ordinal, |record| record.ordinal));
        Ok(())
    });
    join_all(reads).await.into_iter().collect()
}

async fn read(
    shards: &dyn ShardClient,
    stream: &Stream,
    shard: &Shard,
    from: ReadFrom,
    limits: ReadLimits,
) -> Result<ReadBatch, SearchError> {
    let mut selector = ReplicaSelector::from_replicas(&shard.replicas, 1, 0, Instant::now());
    let mode = ReadMode {
        reader: Reader::Search,
        freshness: Freshness::Applied,
    };
    let batch = shards.follow(&mut selector, stream, shard, from, limits, mode);
    batch.await.map_err(SearchError::Read)
}

/// Examines the queued records by arrival, until a shard needs more of them or the page is full.
fn merge(sources: &mut [Source<'_>], page: &mut Page) {
    let mut fronts: BinaryHeap<_> = sources
        .iter()
        .enumerate()
        .filter_map(|(index, source)| {
            let front = source.queue.front()?;
            Some(Reverse((front.arrival, index)))
        })
        .collect();
    while !page.is_full()
        && let Some(Reverse((_, index))) = fronts.pop()
    {
        let source = &mut sources[index];
        let Some(record) = source.queue.pop_front() else {
            continue;
        };
        let skipped = source
            .begun
            .take()
            .filter(|begun| begun.ordinal == record.ordinal)
            .map_or(0, |begun| begun.searched_parts);
        if !page.is_complete && record.is_misrouted() {
            page.output.misrouted_records += 1;
        } else if let Some(searched_parts) = page.examine(source.shard, &record, skipped) {
            source.begun = Some(BegunRecord {
                ordinal: record.ordinal,
                searched_parts,
            });
            source.queue.push_front(record);
            break;
        }
        page.output.searched_records += 1;
        page.output.searched_bytes += record.data.len() as u64;
        page.output.reached_at = Some(record.arrival.as_millis());
        source.next_ordinal = Some(record.ordinal + 1);
        match source.queue.front() {
            Some(next) => fronts.push(Reverse((next.arrival, index))),
            None if source.is_at_end => {}
            None => break,
        }
    }
}

impl Page {
    fn is_full(&self) -> bool {
        self.output.records.len() >= self.limit
            || self.response_bytes >= RESPONSE_BYTES_MAX
            || (self.has_begun && Instant::now() >= self.deadline)
    }

    /// Searches the user records of `record`, without the first `skipped`. If the page is full before the last one, returns how
    /// many are searched.
    fn examine(&mut self, shard: &Shard, record: &QueuedRecord, skipped: usize) -> Option<usize> {
        let parts = if self.is_raw {
            Members::Single(record.data.clone())
        } else {
            Members::of(&record.data)
        };
        self.output.incomplete_records += u64::from(matches!(parts, Members::Oversize(_)));
        for (index, part) in parts.all().enumerate().skip(skipped) {
            if index > skipped && self.is_full() {
                return Some(index);
            }
            self.has_begun = true;
            let key = part
                .partition_key
                .map(str::as_bytes)
                .or(record.partition_key.as_deref());
            if self
                .partition_key
                .as_ref()
                .is_some_and(|wanted| Some(wanted.as_bytes()) != key)
            {
                continue;
            }
            let (decoded, format) = self.search_in(&part.data);
            if decoded.verdict == Verdict::Match {
                self.response_bytes += decoded.shown.len() + key.map_or(0, <[u8]>::len);
                let mut found = shape(shard, record, &part, &decoded);
                found.encodings.extend(format.map(str::to_owned));
                self.output.records.push(found);
            } else if decoded.is_undecided() {
                self.output.incomplete_records += 1;
            } else if !self.is_raw {
                match in_dead_letter(&part.data, &self.query) {
                    InDeadLetter::Found { decoded, encodings } => {
                        self.response_bytes += decoded.shown.len() + key.map_or(0, <[u8]>::len);
                        let mut found = shape(shard, record, &part, &decoded);
                        found.encodings.push("dead letter".to_owned());
                        found.encodings.extend(encodings);
                        self.output.records.push(found);
                    }
                    InDeadLetter::Unknown => self.output.incomplete_records += 1,
                    InDeadLetter::Missing if decoded.verdict == Verdict::Unreadable => {
                        self.output.unreadable_records += 1;
                        self.output
                            .unreadable_reason
                            .get_or_insert_with(|| NO_FORMAT.to_owned());
                    }
                    InDeadLetter::Missing => {}
                }
            }
        }
        None
    }

    /// Also returns the name of the format, if that has decoded `data`. Data that does not fit the format is searched as it is.
    fn search_in(&mut self, data: &Bytes) -> (Decoded, Option<&'static str>) {
        if self.is_raw {
            let mut decoded = as_stored(data, &self.query);
            if self.is_complete {
                decoded.shown = data.clone();
            }
            return (decoded, None);
        }
        let reason = match &self.format {
            None => return (decode(data, &self.query, EXPANDED_BYTES_MAX as u64), None),
            Some(Ok(format)) => match with_format(data, format, &self.query) {
                Ok(decoded) => return (decoded, Some(format.name())),
                Err(error) => error.to_string(),
            },
            Some(Err(error)) => error.to_string(),
        };
        self.output.unreadable_reason.get_or_insert(reason);
        let mut decoded = decode(data, &self.query, EXPANDED_BYTES_MAX as u64);
        // A pipe would reject the record, so no filter finds it.
        if decoded.verdict == Verdict::NoMatch || self.query.has_filter() {
            decoded.verdict = Verdict::Unreadable;
        }
        (decoded, None)
    }
}

fn shape(
    shard: &Shard,
    record: &QueuedRecord,
    part: &Member<'_>,
    decoded: &Decoded,
) -> FoundRecord {
    let number = SequenceNumber::record(shard.created, shard.id, record.ordinal, record.arrival);
    let own = record
        .partition_key
        .as_deref()
        .map(|key| String::from_utf8_lossy(key).into_owned());
    let explicit_hash_key = copy_mark::explicit_hash_key(record.explicit_hash_key, own.as_deref());
    FoundRecord {
        shard_id: shard.id.to_string(),
        sequence_number: number.to_string(),
        sub_sequence_number: part.sub_sequence_number,
        partition_key: part.partition_key.map(str::to_owned).or(own),
        explicit_hash_key: explicit_hash_key.map(|key| key.to_string()),
        arrived_at: record.arrival.as_millis(),
        size: decoded.size,
        data: base64_simd::STANDARD.encode_to_string(&decoded.shown),
        is_truncated: decoded.is_incomplete || (decoded.shown.len() as u64) < decoded.size,
        encodings: part.encodings(decoded.compression),
        is_damaged: decoded.is_damaged,
    }
}

impl<'a> Source<'a> {
    fn new(shard: &'a Arc<Shard>, from: ReadFrom) -> Self {
        Self {
            shard,
            from,
            next_ordinal: match from {
                ReadFrom::Ordinal(ordinal) => Some(ordinal),
                _ => None,
            },
            end_ordinal: None,
            begun: None,
            queue: VecDeque::new(),
            has_new_records: false,
            is_at_end: false,
            unread: 0,
        }
    }

    fn add(&mut self, batch: &ReadBatch) {
        self.from = ReadFrom::Resume(batch.next);
        self.has_new_records = true;
        let bound = self.end_ordinal.unwrap_or(u64::MAX);
        self.is_at_end = batch.is_at_end() || batch.next.ordinal >= bound;
        let end = batch.high_watermark.next_ordinal.min(bound);
        self.unread = end.saturating_sub(batch.next.ordinal);
        let first = batch.records().find_map(Result::ok);
        self.next_ordinal = Some(first.map_or(batch.next.ordinal, |record| record.ordinal));
        // A damaged record ends the batch. The next read starts behind it.
        let records = batch
            .records()
            .map_while(Result::ok)
            .take_while(|record| record.ordinal < bound);
        self.queue.extend(records.map(|record| QueuedRecord {
            ordinal: record.ordinal,
            arrival: record.arrival,
            partition_key: record.partition_key.map(|key| record.share(key.as_bytes())),
            explicit_hash_key: record.explicit_hash_key,
            data: record.share(record.data),
        }));
    }

    /// Whether all records are searched. More may arrive.
    fn is_finished(&self) -> bool {
        self.is_at_end && self.queue.is_empty()
    }

    fn remaining(&self) -> u64 {
        self.queue.len() as u64 + self.unread
    }

    fn place(&self) -> Place {
        if self.is_finished() && self.shard.status.is_closed() {
            return Place::Finished;
        }
        let queued = self.queue.front().map(|record| record.ordinal);
        let next = queued.or(self.next_ordinal).unwrap_or(0);
        match self.begun {
            Some(begun) if begun.ordinal == next => Place::Within(next, begun.searched_parts),
            _ => Place::Next(next),
        }
    }
}
