//! Removes a closed shard after its last record has expired and its log is deleted.

use super::CatalogEdit;
use crate::catalog::{ChangeError, Stream};
use crate::{ShardId, StreamName, StreamUid, Timestamp};

/// All data of a closed shard is gone.
#[derive(Clone, Debug)]
pub struct ShardExpired {
    pub stream: StreamName,
    pub uid: StreamUid,
    pub shard: ShardId,
}

impl ShardExpired {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let before = edit.stream_of_uid(&self.stream, self.uid)?;
        let Some(shard) = before.shards.get(&self.shard) else {
            return Ok(());
        };
        if !shard.status.is_closed() {
            return Err(ChangeError::ShardStillOpen {
                stream: self.stream.clone(),
                shard: self.shard,
            });
        }
        let mut stream = Stream::clone(before);
        edit.remove_shard(&mut stream, self.shard);
        edit.put_members(stream);
        Ok(())
    }
}
