//! Reads golden bytes, for the tests of every crate that stores bytes. Each file in `tests/golden/` of a crate holds one kind
//! of stored bytes in hexadecimal. Existing files are never changed. `UPDATE_GOLDEN=1 cargo test golden` creates missing ones.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use bytes::Bytes;

/// Returns the golden bytes `name`. `current` is the output of this release.
pub(crate) fn golden(name: &str, current: &[u8]) -> Bytes {
    let path = Path::new("tests/golden").join(format!("{name}.hex"));
    if !path.exists() && std::env::var_os("UPDATE_GOLDEN").is_some() {
        let line = |bytes: &[u8]| {
            bytes.iter().fold(String::new(), |mut line, byte| {
                write!(line, "{byte:02x}").expect("a string takes everything");
                line
            })
        };
        let text: String = current.chunks(32).map(|chunk| line(chunk) + "\n").collect();
        fs::write(&path, text).expect("written");
    }
    let text =
        fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
    let byte = |pair: &[u8]| {
        u8::from_str_radix(str::from_utf8(pair).expect("ASCII"), 16).expect("hexadecimal")
    };
    digits.chunks(2).map(byte).collect()
}

/// Returns the golden bytes `name` and checks that this release writes the same.
pub(crate) fn unchanged(name: &str, current: &[u8]) -> Bytes {
    let golden = golden(name, current);
    assert_eq!(golden, current, "the encoding of {name} changed");
    golden
}
