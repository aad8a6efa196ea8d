//! Fuzzes the stored values of Raft, and the lists of entries between pods.

use anabranch_domain::{InitialState, ShardUid, Timestamp};
use anabranch_fuzz::{fuzz, golden};
use anabranch_store::entry::EntryBuilder;
use anabranch_store::keys::LogKey;

use crate::core::log_state::LogState;
use crate::replica_test::FIRST;
use crate::values::entry_list::{self, ListedEntry};
use crate::values::membership_encoding::decode_membership;
use crate::values::stored::{ShardSnapshot, decode_position, decode_vote};

/// The inputs get the right checksum.
#[test]
fn fuzz_raft_values() {
    let shard = ShardUid::from_bits(7);
    let examples = ["vote", "position", "snapshot"].map(|name| {
        let value = golden(&format!("tests/golden/{name}.hex"));
        value[..value.len() - 4].to_vec()
    });
    fuzz(examples, &[], |input| {
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&shard.to_bytes()), input);
        let value = [input, &checksum.to_be_bytes()].concat();
        [
            decode_vote(shard, &value).is_ok(),
            decode_position("position", shard, &value).is_ok(),
            ShardSnapshot::decode(shard, &value).is_ok(),
        ]
    });
}

#[test]
fn fuzz_memberships() {
    let examples =
        ["joint", "single"].map(|name| golden(&format!("tests/golden/membership-{name}.hex")));
    fuzz(examples, &[], decode_membership);
}

#[test]
fn fuzz_entry_lists() {
    let key = LogKey::new(ShardUid::from_bits(7), 1);
    let at = LogState::uninitialized(InitialState::open(Timestamp::EPOCH)).entry_position;
    let list = entry_list::encode(&[ListedEntry {
        key,
        committed_end: 1,
        shard_start: 0,
        bytes: EntryBuilder::blank(at).place(key.shard, FIRST.at(key.index)),
    }]);
    assert!(entry_list::decode(&list).is_ok());
    fuzz([list.to_vec()], &[], |input| {
        entry_list::decode(input).is_ok()
    });
}
