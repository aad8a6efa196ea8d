//! Writes tails: packs the new log entries of many shards into few objects. Each pod does that for the shards that it leads.

use std::collections::BTreeMap;

use anabranch_bucket::{Bucket, BucketError, ObjectBuilder};
use anabranch_domain::backup::TailRequest;
use anabranch_domain::{ShardUid, with_causes};
use anabranch_store::entry::Entry;

use crate::Activity;
use crate::objects::{TAILS, round_name};

/// A tail takes no more entries at this size. With the largest entry, it stays below the limit of an object.
const TAIL_BYTES: usize = 8 << 20;

/// Uploads the tails of one pod in one round.
pub struct TailWriter<'a> {
    bucket: &'a Bucket,
    request: &'a TailRequest,
    pod: &'a str,
    activity: Option<&'a Activity>,
    /// The entries of the next tail.
    entries: Vec<PendingEntry>,
    /// The size of `entries`.
    bytes: usize,
    /// The shards with entries that were not uploaded, each with the reason.
    failed: BTreeMap<ShardUid, String>,
}

struct PendingEntry {
    entry: Entry,
    previous_checksum: Option<u32>,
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

    /// Makes the uploads count as progress in `activity`.
    #[must_use]
    pub fn reporting_to(self, activity: &'a Activity) -> Self {
        Self {
            activity: Some(activity),
            ..self
        }
    }

    /// `previous_checksum` is that of the entry before `entry` in its log. Without it, a restore cannot tell whether the two
    /// entries are from the same history.
    pub async fn push(&mut self, entry: Entry, previous_checksum: Option<u32>) {
        let bytes = anabranch_store::entry::HEADER_LEN + entry.payload().len();
        if self.bytes + bytes > TAIL_BYTES {
            self.flush().await;
        }
        self.bytes += bytes;
        self.entries.push(PendingEntry {
            entry,
            previous_checksum,
        });
    }

    /// Uploads the last tail. Returns the shards with entries that were not uploaded, each with the reason.
    pub async fn finish(mut self) -> BTreeMap<ShardUid, String> {
        self.flush().await;
        self.failed
    }

    async fn flush(&mut self) {
        let entries = std::mem::take(&mut self.entries);
        self.bytes = 0;
        if entries.is_empty() {
            return;
        }
        let mut shards: Vec<_> = entries
            .iter()
            .map(|pending| pending.entry.key().shard)
            .collect();
        shards.dedup();

        // After a failure, more attempts would only delay the round.
        let failure = match self.failed.values().next().cloned() {
            Some(earlier) => Some(earlier),
            None => self
                .upload(entries)
                .await
                .err()
                .map(|error| with_causes(&error)),
        };
        if let Some(failure) = failure {
            for shard in shards {
                self.failed.insert(shard, failure.clone());
            }
        }
    }

    #[tracing::instrument(name = "upload_tail", skip_all, fields(round = self.request.round, pod = self.pod))]
    async fn upload(&self, entries: Vec<PendingEntry>) -> Result<(), BucketError> {
        let build = move || {
            let mut builder = ObjectBuilder::default();
            for pending in &entries {
                builder.push(&pending.entry, pending.previous_checksum);
            }
            builder.finish()
        };
        let bytes = self.bucket.compute(build).await;

        let round = self.request.round;
        let name = round_name(TAILS, self.request.generation, round, self.pod);
        let put = self.bucket.put(&name, bytes);
        match self.activity {
            Some(activity) => activity.during_tail(round, put).await,
            None => put.await,
        }
    }
}
