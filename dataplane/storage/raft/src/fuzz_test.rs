//! Fuzzes the stored values of Raft.

use anabranch_domain::ShardUid;
use anabranch_fuzz::{fuzz, golden};

use crate::membership::encoding::decode_membership;
use crate::stored_values::{ShardSnapshot, decode_position, decode_vote};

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
