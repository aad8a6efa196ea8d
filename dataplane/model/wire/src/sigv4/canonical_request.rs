//! Builds the canonical request: method, path, query string, signed headers, their names and the hash of the body. The
//! signature covers this text.

use super::payload_hash::PayloadHash;
use super::signed_headers::SignedHeaders;
use super::uri_encoding::encode_path;
use super::{RequestHead, query_string};

/// The buffer's first capacity. Requests of AWS's SDKs fit, including a session token.
const INITIAL_CAPACITY: usize = 2048;

pub(super) fn canonical_request(
    head: &RequestHead<'_>,
    signed: SignedHeaders<'_>,
    payload: &PayloadHash,
) -> String {
    let mut out = String::with_capacity(INITIAL_CAPACITY);
    out.push_str(head.method.as_str());
    out.push('\n');
    append_path(head.uri.path(), &mut out);
    out.push('\n');
    query_string::append_canonical(head.query(), &mut out);
    out.push('\n');
    signed.append_canonical(head, &mut out);
    out.push('\n');
    out.push_str(signed.0);
    out.push('\n');
    out.push_str(payload.as_str());
    out
}

/// Appends the path without `.`, `..` and repeated slashes. Encodes the path as sent a second time.
fn append_path(path: &str, out: &mut String) {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => {
                segments.pop();
            }
            segment => segments.push(segment),
        }
    }
    for segment in &segments {
        out.push('/');
        out.extend(encode_path(segment.as_bytes()));
    }
    if segments.is_empty() || path.ends_with('/') {
        out.push('/');
    }
}
