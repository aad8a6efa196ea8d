//! Keeps the sequence numbers of a new stream apart from those of a deleted stream with the same name.
//!
//! Only the creation time of the shard, in seconds, ties a number to its stream. So the shards of the new stream get a later one
//! than all shards of the deleted stream. A few seconds after the deletion, the current time is late enough anyway.

use std::cmp::Reverse;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::catalog::Stream;
use crate::time::CLOCK_SKEW_MAX;
use crate::{StreamName, Timestamp};

const FORMAT: u32 = 1;
/// Only the streams with the newest shards are kept.
const STREAMS_MAX: usize = 100;

/// Deleted streams, each with the creation time of its newest shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletedStreams(Arc<Vec<(StreamName, Timestamp)>>);

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    streams: Vec<(StreamName, Timestamp)>,
}

impl DeletedStreams {
    pub(crate) fn add(&mut self, stream: &Stream) {
        let newest = stream.shards.values().map(|shard| shard.created).max();
        let Some(newest) = newest.max(self.newest_shard(&stream.name)) else {
            return;
        };
        self.remove(&stream.name);
        let streams = Arc::make_mut(&mut self.0);
        streams.push((stream.name.clone(), newest));
        streams.sort_by_key(|(_, created)| Reverse(*created));
        streams.truncate(STREAMS_MAX);
    }

    pub(crate) fn remove(&mut self, name: &StreamName) {
        if self.newest_shard(name).is_some() {
            Arc::make_mut(&mut self.0).retain(|(deleted, _)| deleted != name);
        }
    }

    /// The creation time for the shards of the new stream `name`: `wanted`, unless a deleted stream has used it.
    pub(crate) fn unused_time(&self, name: &StreamName, wanted: Timestamp) -> Timestamp {
        let used = self.newest_shard(name);
        // The new stream does not inherit the time of a wrong clock.
        match used.filter(|used| *used <= wanted.plus(CLOCK_SKEW_MAX)) {
            Some(used) => wanted.max(Timestamp::from_secs(used.as_secs() + 1)),
            None => wanted,
        }
    }

    fn newest_shard(&self, name: &StreamName) -> Option<Timestamp> {
        let found = self.0.iter().find(|(deleted, _)| deleted == name);
        found.map(|(_, created)| *created)
    }

    pub fn encode(&self) -> Vec<u8> {
        let stored = Stored {
            format: FORMAT,
            streams: self.0.to_vec(),
        };
        serde_json::to_vec(&stored).expect("names and numbers")
    }

    /// `None` if the content is unknown.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let stored: Stored = serde_json::from_slice(bytes).ok()?;
        (stored.format == FORMAT).then(|| Self(Arc::new(stored.streams)))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::catalog::test_fixture::{Catalog, name};
    use crate::catalog::{DeleteStream, StreamDeleted};

    fn delete(catalog: &mut Catalog, stream: &str) {
        let name = name(stream);
        let uid = catalog.stream(stream).uid;
        let delete = DeleteStream {
            name: name.clone(),
            enforce_consumer_deletion: false,
        };
        catalog.apply(delete).unwrap();
        catalog.apply(StreamDeleted { name, uid }).unwrap();
    }

    #[test]
    fn numbers_grow_from_a_deleted_stream_to_the_next_within_one_second() {
        let mut catalog = Catalog::new();
        let mut greatest = None;
        for shard_count in [1, 3, 1, 2] {
            catalog.create("s", shard_count);
            catalog.scale("s", shard_count + 1);
            let shards = catalog.stream("s").shards.values();
            let created: Vec<_> = shards.map(|shard| shard.created.as_secs()).collect();
            assert!(created.iter().min().copied() > greatest);
            greatest = created.into_iter().max();
            delete(&mut catalog, "s");
        }
    }

    #[test]
    fn other_names_and_wrong_clocks_leave_the_time_as_it_is() {
        let catalog = Catalog::with_stream(1);
        let mut deleted = DeletedStreams::default();
        deleted.add(catalog.stream("s"));
        let earlier = catalog.now.minus(Duration::from_mins(1));
        assert!(deleted.unused_time(&name("s"), earlier) > earlier);
        assert_eq!(deleted.unused_time(&name("other"), earlier), earlier);
        let much_earlier = catalog.now.minus(Duration::from_hours(2));
        assert_eq!(deleted.unused_time(&name("s"), much_earlier), much_earlier);
    }

    #[test]
    fn the_oldest_streams_are_forgotten() {
        let mut catalog = Catalog::new();
        let mut deleted = DeletedStreams::default();
        for index in 0..=STREAMS_MAX {
            let stream = format!("s{index}");
            catalog.create(&stream, 1);
            deleted.add(catalog.stream(&stream));
            catalog.wait(Duration::from_secs(1));
        }
        assert_eq!(deleted.0.len(), STREAMS_MAX);
        assert_eq!(deleted.newest_shard(&name("s0")), None);
    }

    #[test]
    fn the_stored_form_is_stable() {
        let golden = br#"{"format":1,"streams":[["orders",1700000000000]]}"#;
        let deleted = DeletedStreams::decode(golden).unwrap();
        let created = Timestamp::from_secs(1_700_000_000);
        assert_eq!(deleted.newest_shard(&name("orders")), Some(created));
        assert_eq!(deleted.encode(), golden);
        let newer = br#"{"format":2,"streams":[]}"#;
        assert_eq!(DeletedStreams::decode(newer), None);
    }
}
