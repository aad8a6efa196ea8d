//! Registers the replicas that a process finds on its disk.

use anabranch_domain::{Bootstrap, InitialState, ShardUid};

use crate::ShardRegistry;

impl ShardRegistry {
    /// Like [`Self::register`], for a shard that an earlier process has created.
    pub fn register_stored(
        &self,
        uid: ShardUid,
        initial_state: InitialState,
        bootstrap: Bootstrap,
    ) {
        let has_peers = matches!(&bootstrap, Bootstrap::InitialMembers(all) if all.len() > 1);
        self.register(uid, initial_state, bootstrap);
        if has_peers {
            self.shard(uid, initial_state)
                .group()
                .note_earlier_process();
        }
    }
}
