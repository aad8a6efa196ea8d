//! Fuzzes the frames of the log and the values of the index.

use anabranch_fuzz::{fuzz, golden};

use crate::pointers::PointerRun;
use crate::segments::contents::{ShardRanges, key};
use crate::segments::frame::{Frame, LogPosition, head_bytes};

/// The inputs get the right checksum.
#[test]
fn fuzz_frames() {
    const DIRECTORY: u128 = 7;
    let example = golden("tests/golden/frame.hex");
    let position = LogPosition {
        segment: 3,
        offset: 800,
    };
    let head = head_bytes(&example, position).expect("a header");
    fuzz([&example[4..head]], &[], |input| {
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&DIRECTORY.to_be_bytes()), input);
        let frame = Frame::verify(DIRECTORY, [&checksum.to_be_bytes(), input].concat());
        frame.map(|frame| frame.map(|frame| frame.operations().count()))
    });
}

#[test]
fn fuzz_index_values() {
    let names = ["pointer-large", "pointer-small", "pointer-run", "ranges"];
    let examples = names.map(|name| golden(&format!("tests/golden/index-{name}.hex")));
    fuzz(examples, &[], |input| {
        let ranges = ShardRanges::decode(input).map(|ranges| ranges.encode().len());
        let run = PointerRun::decode(&key(1, 2), input);
        (run.map(|run| run.encode().len()), ranges)
    });
}
