//! Compares one committed entry with its copies on the other replicas, to detect a divergence of any cause.

use anabranch_store::entry::{EntryKind, Envelope};

use crate::group::election::Election;
use crate::group::state::GroupState;

/// Whether at least half of the replicas that have committed entry `index` hold a different entry there. If `index` is not
/// committed here, the last committed entry is compared instead. Silent replicas and unreadable entries are not counted.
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
    // An idle leader does not notice that this follower's log ends differently, so wake the leader.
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
        // Each replica builds these headers itself, and the timestamp depends on the release. So only the positions are compared.
        EntryKind::Blank | EntryKind::Membership => one.position == other.position,
        EntryKind::Append | EntryKind::Close | EntryKind::Activate => one == other,
    }
}
