//! Identifies the API call that an append belongs to, so that a shard recognizes the retries of an SDK.

use anabranch_domain::Timestamp;
use anabranch_domain::shard_state::CallId;
use smallvec::SmallVec;

/// One HTTP request of an SDK for a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallAttempt {
    pub call: CallId,
    /// Counted from 1.
    pub number: u32,
}

/// An attempt, and when it reached the gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReceivedAttempt {
    pub attempt: CallAttempt,
    pub received: Timestamp,
}

/// The records of a call that belong to one append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallPart {
    pub attempt: CallAttempt,
    /// For each record of the append, its index as in a [`CallRun`](anabranch_domain::shard_state::CallRun). Ascending.
    pub indexes: SmallVec<[u16; 8]>,
    /// When the attempt reached the gateway.
    pub received: Timestamp,
}

/// Says of one item after the other whether its index is not among the ascending `removed`.
pub(crate) fn is_kept(removed: &[usize]) -> impl FnMut() -> bool {
    let mut indexes = 0..;
    move || (indexes.next()).is_some_and(|index| removed.binary_search(&index).is_err())
}

/// Removes the items with the ascending `indexes`.
pub(crate) fn remove_at<T>(items: &mut Vec<T>, indexes: &[usize]) {
    let mut is_item_kept = is_kept(indexes);
    items.retain(|_| is_item_kept());
}
