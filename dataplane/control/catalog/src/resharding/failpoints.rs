//! Fail-points between the steps of a reshard ([`anabranch_store::failpoints`]).

/// The catalog has the reshard. None of its operations has begun.
pub(crate) const BEFORE_BEGIN: &str = "reshard-before-begin";
/// The catalog has the child shards. Their logs do not exist yet.
pub(crate) const BEFORE_CREATE: &str = "reshard-before-create";
/// The logs of the child shards exist. A parent is still open.
pub(crate) const BEFORE_CLOSE: &str = "reshard-before-close";
/// The parents are closed and a child is not active yet: no shard accepts records.
pub(crate) const BEFORE_ACTIVATE: &str = "reshard-before-activate";
/// The child shards are active. The catalog does not show it yet.
pub(crate) const BEFORE_FINISH: &str = "reshard-before-finish";
/// The catalog shows the child shards as open.
pub(crate) const AFTER_FINISH: &str = "reshard-after-finish";
