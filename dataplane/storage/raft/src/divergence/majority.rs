//! Compares one committed entry with those of the other replicas, whatever may have made them differ.

use anabranch_store::entry::{EntryKind, Envelope};

use crate::election::Election;
use crate::group_state::GroupState;

/// Whether at least half of the replicas that have committed entry `index` have another one than this replica. An index that
/// is not committed here stands for the last one that is. Replicas that do not answer, and unreadable entries, show nothing.
pub(crate) async fn is_outvoted(group: &GroupState, index: u64) -> bool {
    let journal = &group.journal;
    let Some(last) = journal.visible().and_then(Iterator::max) else {
        return false;
    };
    let index = index.min(last);
    let reading = journal.clone();
    let own = journal.read_blocking(move || reading.envelope(index)).await;
    let Ok(Some(own)) = own else {
        return false;
    };
    let others = group.repair.headers_of_others(index).await;
    let same = others.iter().filter(|it| is_same(&own, it)).count();
    // An idle leader does not notice that a follower's log ends differently.
    if index == last
        && group.replica().is_none()
        && (same == 0 || !group.repair.headers_of_others(last + 1).await.is_empty())
    {
        Election(group).wake_leader().await;
    }
    others.len() - same > same
}

fn is_same(one: &Envelope, other: &Envelope) -> bool {
    match one.kind {
        // Each replica makes these headers itself, and releases differ in their time.
        EntryKind::Blank | EntryKind::Membership => one.position == other.position,
        EntryKind::Append | EntryKind::Close | EntryKind::Activate => one == other,
    }
}
