//! `StartStreamEncryption` and `StopStreamEncryption`. They take effect with the next record, so the stream does not
//! become `UPDATING`.

use super::{CatalogEdit, ExhaustedQuota, exhausted_quota, stored_uses_max};
use crate::catalog::{ChangeError, Stream};
use crate::{KeyId, StreamName, Timestamp};

/// Encrypts new records, or changes the key.
#[derive(Clone, Debug)]
pub struct StartStreamEncryption {
    pub stream: StreamName,
    pub key: KeyId,
}

impl StartStreamEncryption {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let mut stream = Stream::clone(edit.active_stream(&self.stream)?);
        let quota = edit.limits().encryption_changes_per_day;
        if let Some(ExhaustedQuota { uses, limit }) =
            exhausted_quota(&stream.encryption_starts, quota, now)
        {
            return Err(ChangeError::TooManyEncryptionChanges { uses, limit });
        }
        stream.encryption_starts = stream
            .encryption_starts
            .with_use_at(now, stored_uses_max(quota));
        stream.encryption = Some(self.key.clone());
        edit.put_stream(stream);
        Ok(())
    }
}

/// Stops encrypting new records.
#[derive(Clone, Debug)]
pub struct StopStreamEncryption {
    pub stream: StreamName,
}

impl StopStreamEncryption {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let mut stream = Stream::clone(edit.active_stream(&self.stream)?);
        let quota = edit.limits().encryption_changes_per_day;
        if let Some(ExhaustedQuota { uses, limit }) =
            exhausted_quota(&stream.encryption_stops, quota, now)
        {
            return Err(ChangeError::TooManyEncryptionChanges { uses, limit });
        }
        // A stop is recorded even without a quota, because its time tells a restore whether records may still be encrypted.
        if quota.is_some() || stream.encryption.is_some() {
            let uses_max = stored_uses_max(quota).max(1);
            stream.encryption_stops = stream.encryption_stops.with_use_at(now, uses_max);
        }
        stream.encryption = None;
        edit.put_stream(stream);
        Ok(())
    }
}
