//! Finds the values of Secrets in a text, and replaces them. Pure.
//!
//! A server seldom repeats a secret as it was stored. It leaves out the word `Bearer`, takes a URL apart, or escapes the value for
//! JSON, and the pipe may cut the response short. So a mask knows the parts of each value in their usual encodings, and the beginning
//! of a part is enough.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

use anabranch_crds::Secrets;
use base64_simd::STANDARD_NO_PAD;
use percent_encoding::percent_decode_str;
use reqwest::Url;

/// A shorter text cannot be told from the words and numbers of an error.
const SECRET_BYTES_MIN: usize = 6;
/// A shorter text counts only as a whole word.
const TOKEN_BYTES_MIN: usize = 8;
/// This many characters of a secret do not occur by chance.
const DISTINCT_CHARS: usize = 12;
/// The entries of Secrets that say who connects to what. An error is of little use without them.
const PUBLIC_ENTRIES: [&str; 8] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_REGION",
    "database",
    "dbname",
    "host",
    "scope",
    "user",
    "username",
];

/// The texts that no error of a pipe may have.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecretMask(BTreeSet<String>);

impl SecretMask {
    pub fn of(secrets: &Secrets) -> Self {
        let values = secrets
            .values()
            .flatten()
            .filter(|(key, _)| !PUBLIC_ENTRIES.contains(&key.as_str()))
            .map(|(_, value)| value.trim())
            // A certificate is public, and no server gets a private key.
            .filter(|value| !value.contains("-----BEGIN "));
        Self::of_parts(values.flat_map(parts))
    }

    /// For the headers and the URL of a request. They need not come from a Secret, so a short one may be an ordinary word.
    pub(super) fn of_request<'a>(values: impl Iterator<Item = &'a str>) -> Self {
        let tokens = values.filter(|value| value.len() >= TOKEN_BYTES_MIN);
        Self::of_parts(tokens.map(str::to_owned))
    }

    fn of_parts(parts: impl Iterator<Item = String>) -> Self {
        let long = parts.filter(|part| part.len() >= SECRET_BYTES_MIN);
        Self(
            long.flat_map(|part| encodings(&part))
                .filter(|form| form.len() >= SECRET_BYTES_MIN)
                .collect(),
        )
    }

    pub fn hide(&self, text: &str) -> String {
        let mut found: Vec<_> = self
            .0
            .iter()
            .flat_map(|secret| occurrences(secret, text))
            .collect();
        found.sort_by_key(|range| range.start);

        let mut shown = String::new();
        let mut end = 0;
        for range in found {
            if range.start >= end {
                shown.push_str(&text[end..range.start]);
                shown.push_str("(hidden)");
            }
            end = end.max(range.end);
        }
        shown + &text[end..]
    }
}

impl fmt::Debug for SecretMask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretMask").finish_non_exhaustive()
    }
}

/// The parts of a value that a server may repeat alone. The host of a URL is not among them, because errors name it.
fn parts(value: &str) -> Vec<String> {
    let mut parts = Vec::new();
    if let Some(url) = Url::parse(value).ok().filter(Url::has_host) {
        parts.push(url.path().to_owned());
        parts.extend(url.query_pairs().map(|(_, value)| value.into_owned()));
        if let Some(password) = url.password() {
            parts.push(password.to_owned());
            let login = format!("{}:{password}", url.username());
            parts.push(STANDARD_NO_PAD.encode_to_string(percent_decoded(&login)));
        }
        let last_segment = url.path().rsplit('/').next();
        parts.extend(
            last_segment
                .filter(|it| it.len() >= DISTINCT_CHARS)
                .map(str::to_owned),
        );
    } else {
        parts.push(value.to_owned());
        // These are the ends of `Bearer TOKEN`, `ID:SECRET` and `NAME=VALUE`.
        for separator in [' ', ':', '='] {
            parts.extend(value.split_once(separator).map(|(_, end)| end.to_owned()));
        }
    }
    // Letters and digits stay as they are in the encodings that this module does not know.
    let runs: Vec<_> = parts
        .iter()
        .flat_map(|part| part.split(|character: char| !character.is_ascii_alphanumeric()))
        .filter(|run| run.len() >= DISTINCT_CHARS)
        .map(str::to_owned)
        .collect();
    parts.extend(runs);
    parts
}

fn encodings(part: &str) -> [String; 6] {
    let escaped = part.replace('\\', r"\\").replace('"', "\\\"");
    [
        part.to_owned(),
        escaped.replace('/', r"\/"),
        escaped,
        form_urlencoded::byte_serialize(part.as_bytes()).collect(),
        percent_decoded(part),
        STANDARD_NO_PAD.encode_to_string(part),
    ]
}

fn percent_decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Where `text` has `secret`, or a beginning of it with at least [`DISTINCT_CHARS`].
fn occurrences<'a>(secret: &'a str, text: &'a str) -> impl Iterator<Item = Range<usize>> {
    let head = secret
        .char_indices()
        .nth(DISTINCT_CHARS)
        .map_or(secret, |(end, _)| &secret[..end]);
    text.match_indices(head).filter_map(move |(start, _)| {
        let common = text[start..]
            .chars()
            .zip(secret.chars())
            .take_while(|(found, expected)| found == expected);
        let end = start + common.map(|(found, _)| found.len_utf8()).sum::<usize>();
        let is_in_word = text[..start].ends_with(char::is_alphanumeric)
            || text[end..].starts_with(char::is_alphanumeric);
        (secret.len() >= TOKEN_BYTES_MIN || !is_in_word).then_some(start..end)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hidden(key: &str, value: &str, text: &str) -> String {
        let entries = [(key.to_owned(), value.to_owned())].into();
        SecretMask::of(&Secrets::from([("s".to_owned(), entries)])).hide(text)
    }

    #[test]
    fn a_secret_is_hidden_in_each_form() {
        let url = "https://app:p%40ssw0rd@hooks.example/T0/abc-def-ghi-jkl?sig=a1b2c3d4&v=2";
        for (value, repeated) in [
            ("hunter2\n", "hunter2"),
            ("Bearer ab/cd+ef", "ab/cd+ef"),
            ("Bearer ab/cd+ef", r"ab\/cd+ef"),
            ("client:ab/cd+ef", "ab%2Fcd%2Bef"),
            ("say \"friend\"", r#"say \"friend\""#),
            ("ünïcödé-ünïcödé-ünïcödé", "ünïcödé-ünïcöd"),
            ("<&>0123456789abcdef", "0123456789abcdef"),
            (url, "p@ssw0rd"),
            (url, "YXBwOnBAc3N3MHJk"),
            (url, "abc-def-ghi-jkl"),
            (url, "a1b2c3d4"),
        ] {
            let shown = hidden("key", value, &format!("hooks.example rejects {repeated}."));
            assert_eq!(shown, "hooks.example rejects (hidden).", "{value}");
        }
    }

    #[test]
    fn names_and_ordinary_words_stay() {
        let text = "analytics is unauthorized: 401";
        for (key, value) in [
            ("username", "analytics"),
            ("key", "author"),
            ("key", "401"),
            ("key", ""),
        ] {
            assert_eq!(hidden(key, value, text), text);
        }
    }
}
