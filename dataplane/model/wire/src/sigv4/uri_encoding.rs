//! Percent-encoding for Signature Version 4: encodes all but the unreserved characters of RFC 3986, with upper-case hex
//! digits.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

const NAME_OR_VALUE: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');
const PATH: &AsciiSet = &NAME_OR_VALUE.remove(b'/');

/// Decodes a name or value of the query string. A plus sign stays a plus sign: SDKs encode a blank as `%20`.
pub(super) fn decode(text: &str) -> Cow<'_, [u8]> {
    percent_decode_str(text).into()
}

/// Encodes a name or value of the query string.
pub(super) fn encode(bytes: &[u8]) -> impl std::fmt::Display + '_ {
    percent_encode(bytes, NAME_OR_VALUE)
}

/// Encodes a path, except its slashes. An encoded path is encoded a second time, as all services except S3 require.
pub(super) fn encode_path(path: &[u8]) -> impl Iterator<Item = &str> {
    percent_encode(path, PATH)
}
