//! The parts of a request that a signature covers, except the body.

use std::borrow::Cow;

use http::header::HOST;
use http::request::Parts;
use http::{HeaderMap, Method, Uri};

use super::query_string;

/// A borrowed request head.
#[derive(Debug, Clone, Copy)]
pub struct RequestHead<'a> {
    pub method: &'a Method,
    /// As sent; with the authority over HTTP/2.
    pub uri: &'a Uri,
    pub headers: &'a HeaderMap,
}

impl<'a> RequestHead<'a> {
    /// The session token of temporary credentials, from the header or from a presigned query string.
    pub fn session_token(&self) -> Option<Cow<'a, str>> {
        let header = self.header("x-amz-security-token").map(Cow::Borrowed);
        header.or_else(|| query_string::value(self.query(), "X-Amz-Security-Token"))
    }

    /// The raw query string; empty if there is none.
    pub(super) fn query(&self) -> &'a str {
        self.uri.query().unwrap_or_default()
    }

    /// The first value of a header; `None` if it is empty or not text.
    pub(super) fn header(&self, name: &str) -> Option<&'a str> {
        let value = self.headers.get(name)?;
        std::str::from_utf8(value.as_bytes())
            .ok()
            .filter(|value| !value.is_empty())
    }

    /// The `Host` header, or the `:authority` over HTTP/2, which has no `Host`.
    pub(super) fn host(&self) -> &'a [u8] {
        match (self.headers.get(HOST), self.uri.authority()) {
            (Some(host), _) => host.as_bytes(),
            (None, Some(authority)) => authority.as_str().as_bytes(),
            (None, None) => b"",
        }
    }
}

impl<'a> From<&'a Parts> for RequestHead<'a> {
    fn from(parts: &'a Parts) -> Self {
        Self {
            method: &parts.method,
            uri: &parts.uri,
            headers: &parts.headers,
        }
    }
}
