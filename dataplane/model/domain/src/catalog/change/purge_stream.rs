//! Records a purge. The processes that store the records of the stream then remove them.

use super::CatalogEdit;
use crate::catalog::{ChangeError, Purge, Stream};
use crate::{StreamName, Timestamp};

/// Removes the records of a stream, and keeps its shards and its consumers.
#[derive(Clone, Debug)]
pub struct PurgeStream {
    pub stream: StreamName,
    pub purge: Purge,
    /// The purge that the stream had before the shards were asked for their ends.
    pub replaces: Option<Purge>,
}

impl PurgeStream {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        edit.stream_of_uid(&self.stream, self.purge.stream)?;
        let before = edit.serving_stream(&self.stream)?;
        // The replaced purge adds no record, and its positions may be those of a log that was rolled back since.
        let concurrent = (before.purge.as_ref()).filter(|_| before.purge != self.replaces);
        let mut purge = self.purge.merge(concurrent.unwrap_or(&self.purge));
        // A replica that is down has yet to drop these records.
        let dropped_before = before.purge.as_ref().and_then(|it| it.dropped_before);
        purge.dropped_before = purge.dropped_before.max(dropped_before);
        let stream = Stream {
            purge: Some(purge),
            ..Stream::clone(before)
        };
        edit.put_stream(stream);
        Ok(())
    }
}
