//! Removes credentials from the errors of targets. More people see an error than may read the Secrets of its pipe. Pure.

use super::SecretMask;

/// After a wrong signature, the services of AWS repeat the request with its headers, among them the session token.
const SIGNED_REQUEST: &str = "The Canonical String";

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signed_request_is_not_shown() {
        let message = "No match.\n\nThe Canonical String for this request should have been\n'x-amz-security-token:private";
        assert_eq!(without_signed_request(message), "No match.");
    }
}
