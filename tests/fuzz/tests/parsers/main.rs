//! Fuzzes the public parsers. A crate with private ones has a file `fuzz_test.rs`.

mod requests;
mod stored;
mod texts;

use std::borrow::Cow;

fn text(input: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(input)
}
