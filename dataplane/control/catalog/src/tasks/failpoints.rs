//! Fail-points between the steps of a stream's lifecycle ([`anabranch_store::failpoints`]).

/// The catalog has the new stream. The stream is not active yet.
pub(crate) const BEFORE_ACTIVE: &str = "lifecycle-before-active";
/// The stream is in the state `DELETING`. No record is deleted yet.
pub(crate) const BEFORE_DESTROY: &str = "lifecycle-before-destroy";
/// The records of a deleted stream are deleted. The catalog still has the stream.
pub(crate) const BEFORE_GONE: &str = "lifecycle-before-gone";
/// A closed shard has expired. Its log still exists.
pub(crate) const BEFORE_EXPIRE: &str = "lifecycle-before-expire";
/// The log of an expired shard is deleted. The catalog still has the shard.
pub(crate) const BEFORE_EXPIRED: &str = "lifecycle-before-expired";
