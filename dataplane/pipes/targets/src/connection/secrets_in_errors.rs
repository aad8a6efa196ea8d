//! Removes credentials from the errors of targets. More people see an error than may read the Secrets of its pipe. Pure.

use super::SecretMask;

/// After a wrong signature, the services of AWS repeat the request with its headers, among them the session token.
const SIGNED_REQUEST: &str = "The Canonical String";
/// How the Iceberg library begins the headers of an unexpected response.
const HEADERS: &str = ", headers: {";
/// What the library puts before and after a response that it cannot parse. Such a response can have the keys of the store.
const BEFORE_UNPARSED: &str = ", context: { json: ";
const AFTER_UNPARSED: &str = " } => Failed to parse response";

/// Replaces the `secrets` of a request that its response repeats.
pub(super) fn without_secrets<'a>(body: &[u8], secrets: impl Iterator<Item = &'a str>) -> Vec<u8> {
    let text = String::from_utf8_lossy(body);
    SecretMask::of_request(secrets).hide(&text).into_bytes()
}

/// The message of a service of AWS, without the request that it repeats.
pub(crate) fn without_signed_request(message: &str) -> &str {
    let parts = message.split_once(SIGNED_REQUEST);
    parts.map_or(message, |(before, _)| before.trim_end())
}

/// An error of the Iceberg library with the status and the body of an error response, but nothing else of any response.
pub(crate) fn without_catalog_details(error: &str) -> String {
    let mut text = error.to_owned();
    while let Some(start) = text.find(HEADERS) {
        let map = start + HEADERS.len();
        let end = end_of_map(&text[map..]).map_or(text.len(), |length| map + length);
        text.replace_range(start..end, "");
    }
    if let Some((before, rest)) = text.split_once(BEFORE_UNPARSED)
        && let Some((_, after)) = rest.rsplit_once(AFTER_UNPARSED)
    {
        text = format!("{before} => Failed to parse response{after}");
    }
    without_signed_request(&text).to_owned()
}

/// The length of the rest of a map of quoted texts, with its closing brace.
fn end_of_map(text: &str) -> Option<usize> {
    let mut is_quoted = false;
    let mut bytes = text.bytes().enumerate();
    while let Some((offset, byte)) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_quoted = !is_quoted,
            b'}' if !is_quoted => return Some(offset + 1),
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use iceberg::{Error, ErrorKind};

    use super::*;

    #[test]
    fn an_error_of_a_catalog_keeps_its_status_and_body() {
        let headers = HashMap::from([("x-session", r#"a"}, \"#), ("server", "private")]);
        let error = Error::new(ErrorKind::Unexpected, "unexpected status code")
            .with_context("status", "401 Unauthorized")
            .with_context("headers", format!("{headers:?}"))
            .with_context("json", "{}");
        assert_eq!(
            without_catalog_details(&error.to_string()),
            "Unexpected, context: { status: 401 Unauthorized, json: {} } => unexpected status code"
        );
    }

    #[test]
    fn a_response_that_cannot_be_parsed_is_not_shown() {
        let error = Error::new(ErrorKind::Unexpected, "Failed to parse response from it")
            .with_context("json", r#"{"config": {"s3.secret-access-key": "private"}}"#);
        assert_eq!(
            without_catalog_details(&error.to_string()),
            "Unexpected => Failed to parse response from it"
        );
    }

    #[test]
    fn a_signed_request_is_not_shown() {
        let message = "No match.\n\nThe Canonical String for this request should have been\n'x-amz-security-token:private";
        assert_eq!(without_signed_request(message), "No match.");
    }
}
