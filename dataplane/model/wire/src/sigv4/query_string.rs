//! Reads the parameters of a query string, and writes the query string in canonical form.

use std::borrow::Cow;
use std::fmt::Write as _;

use super::uri_encoding::{decode, encode};

/// The parameter with the signature of a presigned request.
pub(super) const SIGNATURE: &str = "X-Amz-Signature";

/// Appends the query string in canonical form: decoded, encoded again and sorted, without the signature itself.
pub(super) fn append_canonical(query: &str, out: &mut String) {
    if query.is_empty() {
        return;
    }
    let mut pairs: Vec<(String, String)> = pairs(query)
        .filter(|(name, _)| *name != SIGNATURE)
        .map(|(name, value)| {
            (
                encode(&decode(name)).to_string(),
                encode(&decode(value)).to_string(),
            )
        })
        .collect();
    pairs.sort_unstable();
    for (index, (name, value)) in pairs.iter().enumerate() {
        let separator = if index == 0 { "" } else { "&" };
        write!(out, "{separator}{name}={value}").expect("writing to a String cannot fail");
    }
}

fn pairs(query: &str) -> impl Iterator<Item = (&str, &str)> {
    query
        .split('&')
        .filter(|pair| !pair.is_empty())
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

/// The decoded value of the first parameter with this name.
pub(super) fn value<'a>(query: &'a str, name: &str) -> Option<Cow<'a, str>> {
    let (_, value) = pairs(query).find(|(found, _)| *found == name)?;
    Some(match decode(value) {
        Cow::Borrowed(_) => Cow::Borrowed(value),
        Cow::Owned(bytes) => Cow::Owned(String::from_utf8_lossy(&bytes).into_owned()),
    })
}
