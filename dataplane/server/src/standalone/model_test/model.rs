//! What the client knows: the records of each shard, and the positions that it has received.
//!
//! The server chooses numbers, times and the shards of a reshard. The model learns them, and then they never change.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use anabranch_domain::Timestamp;
use serde_json::{Value, json};

use super::HOUR;

pub(super) type Streams = BTreeMap<&'static str, Stream>;

#[derive(Default)]
pub(super) struct Model {
    pub streams: Streams,
    /// Also those of deleted streams, and of records that a restore has lost.
    pub checkpoints: Vec<Checkpoint>,
    pub iterators: Vec<ShardIterator>,
    /// For each stream, an upper bound of the used write limit of its shards, and its time. Unknown if missing.
    pub load: BTreeMap<&'static str, (u64, Timestamp)>,
    last_serial: u64,
}

#[derive(Clone)]
pub(super) struct Stream {
    pub serial: u64,
    pub arn: String,
    pub consumer_arn: String,
    pub retention_hours: u32,
    /// The shards that are listed.
    pub shards: BTreeMap<String, Shard>,
    /// The number of the last record of each hash key.
    pub last_numbers: BTreeMap<u128, String>,
}

#[derive(Clone)]
pub(super) struct Shard {
    pub range: RangeInclusive<u128>,
    pub parents: BTreeSet<String>,
    pub starting: String,
    pub ending: Option<String>,
    /// The true time at which the shard was first listed as closed.
    pub seen_closed: Option<Timestamp>,
    pub records: Vec<Record>,
    /// So many records were older than the retention period at some time.
    pub may_have_expired: usize,
    /// So many records were missing in an answer.
    pub expired: usize,
}

#[derive(Clone)]
pub(super) struct Record {
    pub serial: u64,
    /// The true time at which the put began.
    pub put_at: Timestamp,
    /// As `GetRecords` returns it.
    pub json: Value,
}

/// Where a reader continues.
#[derive(Clone, Debug)]
pub(super) struct Cursor {
    pub stream: &'static str,
    pub stream_serial: u64,
    pub shard: String,
    /// A reshard that is repeated after a restore gives the same shard IDs other numbers.
    pub shard_starting: String,
    pub next: Next,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Next {
    /// The record with this index. `after` is the serial of the one before it.
    Index {
        index: usize,
        after: Option<u64>,
    },
    Time(Timestamp),
}

/// A sequence number that the server has issued.
#[derive(Clone, Debug)]
pub(super) struct Checkpoint {
    pub number: String,
    pub kind: NumberKind,
    /// The position after the number.
    pub cursor: Cursor,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NumberKind {
    Starting,
    Record,
    Continuation,
    Ending,
}

#[derive(Clone, Debug)]
pub(super) struct ShardIterator {
    pub token: String,
    /// By the clock of the gateway, before and after the call.
    pub issued: RangeInclusive<Timestamp>,
    pub cursor: Cursor,
}

/// What has become of a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Valid,
    /// Its stream or shard is gone.
    Deleted,
    /// A restore has lost its shard.
    ShardLost,
    /// A restore has lost the record before it.
    Lost,
    /// Lost, but the records that replaced it may have expired as well.
    Undecided,
}

impl Model {
    pub(super) fn serial(&mut self) -> u64 {
        self.last_serial += 1;
        self.last_serial
    }

    pub(super) fn stream(&mut self, name: &str) -> &mut Stream {
        self.streams.get_mut(name).expect("the stream exists")
    }

    pub(super) fn shard(&mut self, cursor: &Cursor) -> &mut Shard {
        let shards = &mut self.stream(cursor.stream).shards;
        shards.get_mut(&cursor.shard).expect("the shard exists")
    }

    pub(super) fn cursor(&self, stream: &'static str, shard: &str, index: usize) -> Cursor {
        let Shard {
            records, starting, ..
        } = &self.streams[stream].shards[shard];
        let after = index.checked_sub(1).map(|last| records[last].serial);
        Cursor {
            stream,
            stream_serial: self.streams[stream].serial,
            shard: shard.to_owned(),
            shard_starting: starting.clone(),
            next: Next::Index { index, after },
        }
    }

    pub(super) fn keep(&mut self, number: &str, kind: NumberKind, cursor: Cursor) {
        let number = number.to_owned();
        self.checkpoints.push(Checkpoint {
            number,
            kind,
            cursor,
        });
    }

    pub(super) fn fate(&self, cursor: &Cursor) -> Fate {
        let stream = self.streams.get(cursor.stream);
        let stream = stream.filter(|stream| stream.serial == cursor.stream_serial);
        let Some(stream) = stream else {
            return Fate::Deleted;
        };
        let shard = match stream.shards.get(&cursor.shard) {
            Some(shard) if shard.starting == cursor.shard_starting => shard,
            // The newest shard is open, so it never expires.
            None if stream.shards.keys().any(|id| *id > cursor.shard) => return Fate::Deleted,
            _ => return Fate::ShardLost,
        };
        match cursor.next {
            Next::Index {
                index,
                after: Some(after),
            } => match shard.records.get(index - 1) {
                Some(record) if record.serial == after => Fate::Valid,
                _ if index <= shard.may_have_expired => Fate::Undecided,
                _ => Fate::Lost,
            },
            _ => Fate::Valid,
        }
    }

    /// Notes the records that the server may delete from now on.
    pub(super) fn age(&mut self, now: Timestamp) {
        for stream in self.streams.values_mut() {
            // A clock that is some seconds off is followed.
            let horizon = now.minus(HOUR * stream.retention_hours).plus(HOUR / 60);
            for shard in stream.shards.values_mut() {
                let old = shard
                    .records
                    .partition_point(|record| record.put_at < horizon);
                shard.may_have_expired = shard.may_have_expired.max(old);
            }
        }
    }
}

impl Stream {
    pub(super) fn open_shards(&self) -> BTreeSet<String> {
        let open = self
            .shards
            .iter()
            .filter(|(_, shard)| shard.ending.is_none());
        open.map(|(id, _)| id.clone()).collect()
    }

    /// The `ChildShards` of a shard.
    pub(super) fn children(&self, parent: &str) -> Vec<Value> {
        let children = self
            .shards
            .iter()
            .filter(|(_, shard)| shard.parents.contains(parent));
        let children = children.map(|(id, shard)| {
            let start = shard.range.start().to_string();
            let end = shard.range.end().to_string();
            json!({
                "ShardId": id,
                "ParentShards": shard.parents,
                "HashKeyRange": { "StartingHashKey": start, "EndingHashKey": end },
            })
        });
        children.collect()
    }

    /// The shards that a reader gets to from `first`.
    pub(super) fn descendants(&self, first: &BTreeSet<String>) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        for (id, shard) in &self.shards {
            if shard
                .parents
                .iter()
                .any(|parent| first.contains(parent) || found.contains(parent))
            {
                found.insert(id.clone());
            }
        }
        found
    }
}

impl Shard {
    pub(super) fn index_of(&self, next: Next) -> usize {
        match next {
            Next::Index { index, .. } => index,
            Next::Time(time) => {
                let found = self
                    .records
                    .iter()
                    .position(|record| record.arrival() >= time);
                found.unwrap_or(self.records.len())
            }
        }
    }

    /// Compares the records of an answer with those from `index` on. Returns the index after them.
    pub(super) fn check_page(&mut self, index: usize, page: &[Value], limit: usize) -> usize {
        let first = page.first().map_or(self.records.len(), |first| {
            let found = self.records.iter().position(|record| record.json == *first);
            found.unwrap_or_else(|| panic!("{first} was never put into this shard"))
        });
        assert!(
            first >= index,
            "record {first} is before the position {index}"
        );
        assert!(first >= self.expired, "the expired record {first} is back");
        if first > index {
            assert!(
                first <= self.may_have_expired,
                "records {index}..{first} are skipped"
            );
            self.expired = first;
        }
        let expected = self.records[first..].iter().take(limit);
        assert!(
            expected.map(|record| &record.json).eq(page),
            "wrong records from {first} on"
        );
        first + page.len()
    }
}

impl Record {
    pub(super) fn arrival(&self) -> Timestamp {
        time(&self.json["ApproximateArrivalTimestamp"])
    }
}

pub(super) fn text(value: &Value) -> &str {
    value
        .as_str()
        .unwrap_or_else(|| panic!("{value} is no text"))
}

pub(super) fn list(value: &Value) -> &[Value] {
    value
        .as_array()
        .unwrap_or_else(|| panic!("{value} is no list"))
}

fn time(seconds: &Value) -> Timestamp {
    let since = std::time::Duration::from_secs_f64(seconds.as_f64().expect("a time") + 0.0005);
    Timestamp::EPOCH.plus(since)
}

pub(super) fn seconds(time: Timestamp) -> Value {
    json!(time.saturating_since(Timestamp::EPOCH).as_secs_f64())
}
