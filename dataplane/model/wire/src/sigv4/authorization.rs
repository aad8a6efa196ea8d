//! Finds the signature in a request. Checks only that there is exactly one and that it has all its parts.
//! `Verifier::check` validates the parts.

use std::borrow::Cow;
use std::iter;

use http::header::{AUTHORIZATION, DATE};

use super::{RequestHead, SignatureError, query_string};

// The parameters of a presigned request.
const QUERY_ALGORITHM: &str = "X-Amz-Algorithm";
const QUERY_CREDENTIAL: &str = "X-Amz-Credential";
const QUERY_SIGNED_HEADERS: &str = "X-Amz-SignedHeaders";
const QUERY_DATE: &str = "X-Amz-Date";
const QUERY_EXPIRES: &str = "X-Amz-Expires";

/// The parts of a signature, from the header or the query string.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authorization<'a> {
    pub(super) location: SignatureLocation<'a>,
    pub(super) algorithm: Cow<'a, str>,
    pub(super) credential: Cow<'a, str>,
    pub(super) signed_headers: Cow<'a, str>,
    pub(super) signature: Cow<'a, str>,
    pub(super) date: Cow<'a, str>,
}

/// Where the request carries its signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SignatureLocation<'a> {
    /// In the `Authorization` header. `date_header` is the lower-case name of the header with the date.
    Header { date_header: &'static str },
    /// In the query string, with the lifetime of the presigned request.
    Query { expires: Option<Cow<'a, str>> },
}

impl Authorization<'_> {
    /// The access key in the request, before any check.
    pub fn unverified_access_key_id(&self) -> &str {
        self.credential.split('/').next().unwrap_or_default()
    }

    /// The service in the request, before any check.
    pub fn unverified_service(&self) -> Option<&str> {
        self.credential.split('/').nth(3)
    }

    /// The region in the request, before any check.
    pub fn unverified_region(&self) -> Option<&str> {
        self.credential.split('/').nth(2)
    }
}

/// Finds the signature of a request.
pub fn parse<'a>(head: &RequestHead<'a>) -> Result<Authorization<'a>, SignatureError> {
    let header = head
        .headers
        .get(AUTHORIZATION)
        .map(http::HeaderValue::as_bytes)
        .filter(|value| !value.is_empty());
    let query = head.query();
    let is_presigned = !query.is_empty() && query_string::value(query, QUERY_ALGORITHM).is_some();
    match (header, is_presigned) {
        (Some(_), true) => Err(SignatureError::HeaderAndQuery),
        (Some(header), false) => parse_header(head, header),
        (None, true) => parse_query(query),
        (None, false) => Err(SignatureError::Missing),
    }
}

/// Finds the parts of the signature in the query string of a presigned request.
fn parse_query(query: &str) -> Result<Authorization<'_>, SignatureError> {
    let names = [
        QUERY_ALGORITHM,
        QUERY_CREDENTIAL,
        query_string::SIGNATURE,
        QUERY_SIGNED_HEADERS,
        QUERY_DATE,
    ];
    let values =
        names.map(|name| query_string::value(query, name).filter(|value| !value.is_empty()));
    match values {
        [
            Some(algorithm),
            Some(credential),
            Some(signature),
            Some(signed_headers),
            Some(date),
        ] => Ok(Authorization {
            location: SignatureLocation::Query {
                expires: query_string::value(query, QUERY_EXPIRES),
            },
            algorithm,
            credential,
            signed_headers,
            signature,
            date,
        }),
        values => {
            let missing = names
                .into_iter()
                .zip(values)
                .filter(|(_, value)| value.is_none());
            Err(SignatureError::IncompleteQuery {
                parameters: missing.map(|(name, _)| name).collect(),
            })
        }
    }
}

/// Finds the parts of the signature in the `Authorization` header, and its date in another header.
fn parse_header<'a>(
    head: &RequestHead<'a>,
    header: &'a [u8],
) -> Result<Authorization<'a>, SignatureError> {
    let text = std::str::from_utf8(header).unwrap_or_default();
    let mut words = words(text);
    let algorithm = words.next().unwrap_or_default();
    let Parameters {
        credential,
        signature,
        signed_headers,
    } = Parameters::parse(words);
    let date = ["x-amz-date", DATE.as_str()]
        .into_iter()
        .find_map(|name| Some((name, head.header(name)?)));
    let (Some(credential), Some(signature), Some(signed_headers), Some((date_header, date))) =
        (credential, signature, signed_headers, date)
    else {
        let parameters = [
            ("Credential", credential),
            ("Signature", signature),
            ("SignedHeaders", signed_headers),
        ];
        let missing = parameters.into_iter().filter(|(_, value)| value.is_none());
        return Err(SignatureError::IncompleteHeader {
            parameters: missing.map(|(name, _)| name).collect(),
            date_missing: date.is_none(),
            authorization: String::from_utf8_lossy(header).into_owned(),
        });
    };
    Ok(Authorization {
        location: SignatureLocation::Header { date_header },
        algorithm: algorithm.into(),
        credential: credential.into(),
        signed_headers: signed_headers.into(),
        signature: signature.into(),
        date: date.into(),
    })
}

/// Splits at commas and blanks. Searches bytes with `memchr`, because this is the longest header of a request.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let mut left = Some(text);
    iter::from_fn(move || {
        let rest = left?;
        let end = memchr::memchr2(b',', b' ', rest.as_bytes());
        left = end.map(|end| &rest[end + 1..]);
        Some(&rest[..end.unwrap_or(rest.len())])
    })
}

/// The parameters of the header; `None` if missing or empty.
#[derive(Default)]
struct Parameters<'a> {
    credential: Option<&'a str>,
    signature: Option<&'a str>,
    signed_headers: Option<&'a str>,
}

impl<'a> Parameters<'a> {
    /// The last of several parameters with the same name counts. Other words are ignored, as on AWS.
    fn parse(words: impl Iterator<Item = &'a str>) -> Self {
        let mut parameters = Self::default();
        for word in words {
            let Some((name, value)) = word.split_once('=') else {
                continue;
            };
            let parameter = match name.trim_start() {
                "Credential" => &mut parameters.credential,
                "Signature" => &mut parameters.signature,
                "SignedHeaders" => &mut parameters.signed_headers,
                _ => continue,
            };
            let value = value.split('=').next().unwrap_or_default().trim_end();
            *parameter = Some(value).filter(|value| !value.is_empty());
        }
        parameters
    }
}
