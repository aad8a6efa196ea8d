//! In each log, entries are in the order of their leaderships.
//!
//! A leadership is a pair of term and leader, compared in this order. A group may elect a second leader in the same
//! term if its node ID is greater, which fences the first. Raft's rule "one leader per term" therefore becomes: one
//! leader per leadership (`logs_agree` checks this), and leaderships never decrease in a log.

use std::collections::BTreeMap;

use anabranch_domain::ShardUid;
use anabranch_store::entry::Position;
use anabranch_store::keys::LogKey;

use crate::trace;

/// Term and leader.
type Leadership = (u64, u64);

/// The leadership of each log entry on each disk.
#[derive(Default)]
pub(crate) struct LeadershipsGrow(BTreeMap<(String, ShardUid), BTreeMap<u64, Leadership>>);

impl LeadershipsGrow {
    /// Processes a written entry. It replaces all later entries of the log.
    pub(crate) fn entry(&mut self, disk: &str, key: LogKey, position: &Position) {
        let log = self.0.entry((disk.to_owned(), key.shard)).or_default();
        let leadership = (position.term, position.leader);
        log.split_off(&key.index);
        if let Some((before, earlier)) = log.last_key_value()
            && *earlier > leadership
        {
            let what = format!(
                "{disk}, shard {}: entry {before} has leadership {earlier:x?}, but {} has {leadership:x?}",
                key.shard, key.index
            );
            trace::violated("leaderships grow", &what);
        }
        log.insert(key.index, leadership);
    }
}
