//! Changes the boundaries between a stream's shards. Only the server itself does this, so AWS's rules for
//! `UpdateShardCount` do not apply.

use super::{CatalogEdit, begin_reshard, check_shard_limit};
use crate::catalog::{ChangeError, ReshardKind, Stream};
use crate::quota::CHANGED_BOUNDARIES_MAX;
use crate::{HashKey, StreamName, Timestamp};

/// Adds and removes boundaries between shards.
#[derive(Clone, Debug)]
pub struct SetShardBoundaries {
    pub stream: StreamName,
    /// The first hash keys of new shards.
    pub added: Vec<HashKey>,
    /// The first hash keys of existing shards that are merged into their predecessors.
    pub removed: Vec<HashKey>,
    /// The stream's epoch when the change was planned. The change is refused if another operation has started since.
    /// `None` skips the check.
    pub decided_on: Option<u64>,
    /// Why, with the measured values.
    pub reason: String,
}

impl SetShardBoundaries {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let stream = Stream::clone(edit.active_stream(&self.stream)?);
        if let Some(planned) = self.decided_on.filter(|epoch| *epoch != stream.epoch) {
            return Err(ChangeError::PlanOutdated {
                stream: self.stream.clone(),
                planned,
                current: stream.epoch,
            });
        }
        let mut added = self.added.clone();
        let mut removed = self.removed.clone();
        for keys in [&mut added, &mut removed] {
            keys.sort_unstable();
            keys.dedup();
        }
        if added.len() + removed.len() > CHANGED_BOUNDARIES_MAX {
            return Err(ChangeError::TooManyBoundaries {
                count: added.len() + removed.len(),
                limit: CHANGED_BOUNDARIES_MAX,
            });
        }
        // Hash key 0 is not a boundary: it can be neither added nor removed.
        let boundaries: Vec<_> = stream
            .open_shards
            .iter()
            .skip(1)
            .map(|(range, _)| range.start())
            .collect();
        let is_there = |key: &HashKey| boundaries.binary_search(key).is_ok();
        let wrong_added = added
            .iter()
            .find(|key| is_there(key) || **key == HashKey::MIN);
        let wrong_removed = removed.iter().find(|key| !is_there(key));
        if let Some(key) = wrong_added.or(wrong_removed) {
            return Err(ChangeError::WrongBoundary {
                stream: self.stream.clone(),
                key: *key,
            });
        }
        let more = u32::try_from(added.len().saturating_sub(removed.len())).unwrap_or(u32::MAX);
        check_shard_limit(edit, more)?;
        let kind = ReshardKind::Boundaries { added, removed };
        begin_reshard(edit, stream, kind, &self.reason, now)
    }
}
