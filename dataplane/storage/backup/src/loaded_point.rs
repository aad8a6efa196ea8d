//! A restore point that was read from the bucket with its catalog, and what a restore of it would lack.

use std::collections::BTreeSet;

use anabranch_domain::backup::Point;
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::tiering::ShardEnd;
use anabranch_domain::{StreamName, Timestamp};
use serde_json::Value;

use crate::key_use::encrypted_streams;
use crate::secrets::unsaved_secrets;
use crate::{Inventory, Secrets};

/// The description of a partial point names at most this many shards.
const NAMED_MAX: usize = 5;

/// A point with its catalog.
#[derive(Debug)]
pub struct LoadedPoint {
    pub point: Point,
    pub snapshot: Snapshot,
    pub manifests: Vec<Value>,
    pub key_fingerprints: Vec<String>,
    /// Whether the point has secrets, even if the caller has no recovery key to decrypt them.
    pub has_secrets: bool,
    /// Whether the point has no secrets, although an earlier point in the restore window had some.
    pub had_secrets: bool,
    /// The decrypted secrets.
    pub secrets: Option<Secrets>,
    /// The pipes that `manifests` lacks, because they have credentials.
    pub withheld_pipes: Vec<String>,
    /// Describes a key that records in the bucket need, and that the writer of the point lacked or may have lacked.
    pub missing_key: Option<String>,
    /// The fingerprints of removed keys that records may still need.
    pub removed_keys: BTreeSet<String>,
    /// Whether the writer of the point would have noticed every missing key.
    pub are_keys_tracked: bool,
}

impl LoadedPoint {
    /// A stream that is encrypted, or was so within its retention period.
    pub fn encrypted_stream(&self) -> Option<&StreamName> {
        encrypted_streams(&self.point, &self.snapshot)
            .next()
            .map(|stream| &stream.name)
    }

    /// What the point lacks because it was written without a recovery key.
    pub fn unsaved_secrets(&self) -> Option<String> {
        unsaved_secrets(self.had_secrets, self.encrypted_stream()).filter(|_| !self.has_secrets)
    }

    /// Says that only a download of the records can show whether the point has their keys.
    pub fn unchecked_keys(&self) -> Option<String> {
        let stream = self.encrypted_stream().filter(|_| !self.are_keys_tracked)?;
        Some(format!(
            "the backup may lack keys of the stream {stream}, because its restore point does not list them: run `anabranch backup verify`"
        ))
    }

    /// Empties the internal shards whose chunks are of another history. Returns whether there are any.
    pub fn leave_out_foreign_state(&mut self, inventory: &Inventory) -> bool {
        let internal_shards = self
            .snapshot
            .streams
            .values()
            .filter(|stream| stream.name.is_internal())
            .flat_map(|stream| stream.shards.values());
        let mut has_any = false;
        for shard in internal_shards {
            if inventory
                .foreign
                .iter()
                .any(|chunk| chunk.shard == shard.uid)
            {
                self.point.shards.insert(shard.uid, ShardEnd::default());
                has_any = true;
            }
        }
        has_any
    }

    /// What a restore of the point does not bring back, besides Secrets.
    pub fn missing(&self, time_text: fn(Timestamp) -> String) -> Vec<String> {
        let mut missing = Vec::new();
        let mut behind = self.describe_shards_behind(time_text);
        if !behind.is_empty() {
            let count = behind.len();
            behind.truncate(NAMED_MAX);
            let complete = self.point.complete_at.map_or("none".to_owned(), time_text);
            missing.push(format!(
                "the newest records of {count} shards, because the point is partial (last complete point: {complete}): {}",
                behind.join(", ")
            ));
        }
        if !self.withheld_pipes.is_empty() {
            missing.push(format!(
                "the manifests with credentials, which need a recovery key: apply the pipes {} again",
                self.withheld_pipes.join(", ")
            ));
        }
        missing
    }

    /// One phrase for each shard whose newest records the point lacks.
    fn describe_shards_behind(&self, time_text: fn(Timestamp) -> String) -> Vec<String> {
        let mut descriptions = Vec::new();
        for stream in self.snapshot.streams.values() {
            for shard in stream.shards.values() {
                if !self.point.behind.contains(&shard.uid) {
                    continue;
                }
                let kept = match self.point.shards.get(&shard.uid) {
                    Some(span) if span.next_ordinal > 0 => {
                        format!("records up to {}", time_text(span.last_arrival))
                    }
                    _ => "no records".to_owned(),
                };
                descriptions.push(format!(
                    "{} of the stream {} has {kept}",
                    shard.id, stream.name
                ));
            }
        }
        descriptions
    }
}
