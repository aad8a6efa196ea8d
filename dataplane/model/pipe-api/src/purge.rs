//! `DescribePurge`: how a pipe learns that records which it has read are purged. AWS has no such operation.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A pipe relies on an answer for this long after its question, and a purge takes at least as long.
pub const PURGE_NOTICE: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct DescribePurgeInput {
    pub stream_name: String,
}

/// Both times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribePurgeOutput {
    /// No purged record arrived at this time or later. Each purge that removes records moves it on.
    pub purged_before: i64,
    /// Records that arrived earlier are gone: purged, expired, or dropped for the maximum size of the stream.
    pub removed_before: i64,
}
