//! Fuzzes the records of the state log.

use anabranch_fuzz::fuzz;

use crate::record::Stored;

#[test]
fn fuzz_state_records() {
    let examples: [&[u8]; 3] = [
        b"\x01\x03\0\0\0keyvalue",
        b"\x02key",
        b"\x03\x02\x01\0\0\0\0\0\0",
    ];
    fuzz(examples, &[], |input| {
        Stored::decode(input).map(|stored| assert_eq!(stored.encode().data, input))
    });
}
