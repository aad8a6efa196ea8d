//! A snapshot of the catalog. It is immutable and shared. New snapshots come only from changes and from restored
//! objects.

use std::sync::Arc;

use imbl::OrdMap;

use super::{Account, Queue, Stream, StreamMode, StreamStatus};
use crate::lineage::InvalidShardRanges;
use crate::quota::Limits;
use crate::sequence_number::DeletedStreams;
use crate::{QueueId, StreamName};

/// Totals over all streams, updated with every change, so that quota checks need no iteration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Open shards, and the shards of streams that are being created.
    pub open_shards: u64,
    pub on_demand_streams: u32,
    pub creating_streams: u32,
}

/// The state of the catalog at one time.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub account: Arc<Account>,
    pub streams: OrdMap<StreamName, Arc<Stream>>,
    /// Increases by one with every change.
    pub version: u64,
    /// The quotas that apply.
    pub limits: Arc<Limits>,
    /// Recently deleted streams, so that a new stream of the same name gets other sequence numbers.
    pub deleted: DeletedStreams,
    totals: Totals,
    /// The stream of each queue.
    queue_streams: OrdMap<QueueId, StreamName>,
}

impl Snapshot {
    pub fn new(account: Account, limits: Limits) -> Self {
        Self {
            account: Arc::new(account),
            streams: OrdMap::new(),
            version: 0,
            limits: Arc::new(limits),
            deleted: DeletedStreams::default(),
            totals: Totals::default(),
            queue_streams: OrdMap::new(),
        }
    }

    /// Adds or replaces a stream without the checks of a `Change`. For catalogs that mirror another source of truth, such as
    /// custom resources. Fails if the hash key ranges of the stream's routable shards have gaps or overlaps.
    pub fn with_stream(&self, mut stream: Stream) -> Result<Self, InvalidShardRanges> {
        stream.rebuild_open_shards()?;
        let mut next = self.clone();
        next.version += 1;
        next.put_stream(Arc::new(stream));
        Ok(next)
    }

    /// Removes a stream without the checks of a `Change`.
    #[must_use]
    pub fn without_stream(&self, name: &StreamName) -> Self {
        let mut next = self.clone();
        next.version += 1;
        next.take_stream(name);
        next
    }

    /// Replaces the account without the checks of a `Change`.
    #[must_use]
    pub fn with_account(&self, account: Account) -> Self {
        let mut next = self.clone();
        next.version += 1;
        next.account = Arc::new(account);
        next
    }

    pub fn stream(&self, name: &str) -> Option<&Arc<Stream>> {
        self.streams.get(name)
    }

    /// The current state of `stream`, if it still serves reads and writes. A later stream with the same name does not
    /// match.
    pub fn still_serving(&self, stream: &Stream) -> Option<&Arc<Stream>> {
        let newest = self.streams.get(&stream.name)?;
        (newest.uid == stream.uid && newest.is_serving()).then_some(newest)
    }

    /// The queue with this ID, and its stream.
    pub fn queue(&self, id: QueueId) -> Option<(&Arc<Stream>, &Queue)> {
        let stream = self.streams.get(self.queue_streams.get(&id)?)?;
        let queue = stream.queues.values().find(|queue| queue.id == id)?;
        Some((stream, queue))
    }

    /// All queues with their streams, ordered by ID.
    pub fn queues(&self) -> impl Iterator<Item = (&Arc<Stream>, &Queue)> {
        self.queue_streams.keys().filter_map(|id| self.queue(*id))
    }

    /// Totals over all streams, for `DescribeLimits` and quota checks.
    pub const fn totals(&self) -> Totals {
        self.totals
    }

    pub(super) fn put_stream(&mut self, stream: Arc<Stream>) {
        // A stream is remembered as soon as its deletion starts, because in a cluster its shards leave the catalog first.
        if stream.status == StreamStatus::Deleting {
            self.deleted.add(&stream);
        } else if !stream.shards.is_empty() {
            self.deleted.remove(&stream.name);
        }
        self.totals.add(&stream);
        let name = stream.name.clone();
        let queues: Vec<_> = stream.queues.values().map(|it| it.id).collect();
        if let Some(before) = self.streams.insert(name.clone(), stream) {
            self.totals.subtract(&before);
            self.remove_queues_of(&before);
        }
        for id in queues {
            self.queue_streams.insert(id, name.clone());
        }
    }

    fn remove_queues_of(&mut self, stream: &Stream) {
        for queue in stream.queues.values() {
            if self.queue_streams.get(&queue.id) == Some(&stream.name) {
                self.queue_streams.remove(&queue.id);
            }
        }
    }

    pub(super) fn take_stream(&mut self, name: &StreamName) -> Option<Arc<Stream>> {
        let stream = self.streams.remove(name)?;
        self.deleted.add(&stream);
        self.totals.subtract(&stream);
        self.remove_queues_of(&stream);
        Some(stream)
    }
}

impl Totals {
    fn add(&mut self, stream: &Stream) {
        let of_stream = Self::of(stream);
        self.open_shards += of_stream.open_shards;
        self.on_demand_streams += of_stream.on_demand_streams;
        self.creating_streams += of_stream.creating_streams;
    }

    fn subtract(&mut self, stream: &Stream) {
        let of_stream = Self::of(stream);
        self.open_shards -= of_stream.open_shards;
        self.on_demand_streams -= of_stream.on_demand_streams;
        self.creating_streams -= of_stream.creating_streams;
    }

    fn of(stream: &Stream) -> Self {
        if stream.name.is_internal() {
            return Self::default();
        }
        let is_creating = stream.status == StreamStatus::Creating;
        Self {
            open_shards: if stream.open_shards.is_empty() {
                u64::try_from(stream.shards.len()).expect("shards fit 32 bits")
            } else {
                u64::from(stream.open_shard_count())
            },
            on_demand_streams: u32::from(stream.mode == StreamMode::OnDemand),
            creating_streams: u32::from(is_creating),
        }
    }
}
