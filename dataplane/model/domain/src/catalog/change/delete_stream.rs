//! `DeleteStream`, and the change that follows when the stream's data is deleted.

use super::CatalogEdit;
use crate::catalog::stream::count;
use crate::catalog::{ChangeError, Stream, StreamStatus};
use crate::{StreamName, StreamUid, Timestamp};

/// Starts the deletion of a stream.
#[derive(Clone, Debug)]
pub struct DeleteStream {
    pub name: StreamName,
    /// Also deletes the stream's consumers.
    pub enforce_consumer_deletion: bool,
}

impl DeleteStream {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let before = edit.stream(&self.name)?;
        if !before.queues.is_empty() {
            let stream = self.name.clone();
            return Err(ChangeError::StreamHasQueues { stream });
        }
        let consumer_count = count(before.consumers.keys());
        if consumer_count > 0 && !self.enforce_consumer_deletion {
            return Err(ChangeError::StreamHasConsumers {
                stream: self.name.clone(),
                consumer_count,
            });
        }
        let stream = Stream {
            status: StreamStatus::Deleting,
            ..Stream::clone(before)
        };
        edit.put_stream(stream);
        Ok(())
    }
}

/// The data of a deleted stream is gone. Removes the stream and its objects from the catalog.
#[derive(Clone, Debug)]
pub struct StreamDeleted {
    pub name: StreamName,
    pub uid: StreamUid,
}

impl StreamDeleted {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let stream = edit.stream_of_uid(&self.name, self.uid)?;
        if stream.status != StreamStatus::Deleting {
            return Err(ChangeError::StreamNotDeleting {
                stream: self.name.clone(),
                status: stream.status,
            });
        }
        edit.remove_stream(&self.name);
        Ok(())
    }
}
