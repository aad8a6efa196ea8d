//! Packs the new entries of many shards into few objects.

use std::collections::BTreeMap;

use anabranch_bucket::{Bucket, ObjectBuilder};
use anabranch_domain::backup::TailRequest;
use anabranch_domain::{ShardUid, with_causes};
use anabranch_store::entry::Entry;

use crate::Activity;
use crate::objects::{TAILS, round_name};

/// A tail takes no more entries at this size. With the largest entry, it stays below the limit of an object.
const TAIL_BYTES: usize = 8 << 20;

/// The tails of one pod in one round.
pub struct TailWriter<'a> {
    bucket: &'a Bucket,
    request: &'a TailRequest,
    pod: &'a str,
    activity: Option<&'a Activity>,
    /// Each with the checksum of the entry before it.
    entries: Vec<(Entry, Option<u32>)>,
    bytes: usize,
    failed: BTreeMap<ShardUid, String>,
}

impl<'a> TailWriter<'a> {
    pub fn new(bucket: &'a Bucket, request: &'a TailRequest, pod: &'a str) -> Self {
        Self {
            bucket,
            request,
            pod,
            activity: None,
            entries: Vec::new(),
            bytes: 0,
            failed: BTreeMap::new(),
        }
    }

    #[must_use]
    pub fn reporting_to(self, activity: &'a Activity) -> Self {
        Self {
            activity: Some(activity),
            ..self
        }
    }

    /// `previous_checksum` is that of the entry before `entry` in its log. Without it, a restore cannot tell their histories apart.
    pub async fn push(&mut self, entry: Entry, previous_checksum: Option<u32>) {
        let bytes = anabranch_store::entry::HEADER_LEN + entry.payload().len();
        if self.bytes + bytes > TAIL_BYTES {
            self.flush().await;
        }
        self.bytes += bytes;
        self.entries.push((entry, previous_checksum));
    }

    /// Returns the shards with entries that were not uploaded, each with the reason.
    pub async fn finish(mut self) -> BTreeMap<ShardUid, String> {
        self.flush().await;
        self.failed
    }

    async fn flush(&mut self) {
        let entries = std::mem::take(&mut self.entries);
        self.bytes = 0;
        let mut shards: Vec<_> = entries.iter().map(|it| it.0.key().shard).collect();
        shards.dedup();
        // After a failure, more attempts would only delay the round.
        let mut failure = self.failed.values().next().cloned();
        if failure.is_none() && !entries.is_empty() {
            let building = self.bucket.compute(move || {
                let mut builder = ObjectBuilder::default();
                for (entry, previous_checksum) in &entries {
                    builder.push(entry, *previous_checksum);
                }
                builder.finish()
            });
            let bytes = building.await;
            let generation = self.request.generation;
            let round = self.request.round;
            let name = round_name(TAILS, generation, round, self.pod);
            let putting = self.bucket.put(&name, bytes);
            let put = match self.activity {
                Some(activity) => activity.during_tail(round, putting).await,
                None => putting.await,
            };
            failure = put.err().map(|error| with_causes(&error));
        }
        if let Some(failure) = failure {
            let failed = shards.into_iter().map(|shard| (shard, failure.clone()));
            self.failed.extend(failed);
        }
    }
}
