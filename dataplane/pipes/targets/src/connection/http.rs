//! Sends HTTP requests to a target, and decides what the status of a response says about the records.

use std::fmt;
use std::time::Duration;

use anabranch_crds::pipe::{HttpHeader, TargetTls};
use anabranch_domain::with_causes;
use anabranch_pipes_records::{DeliveryError, Rejection, shorten};
use anabranch_transfer::{PROGRESS_BYTES, ReceiveError, StallTimer, UploadProgress, drain_time};
use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, LOCATION};
use reqwest::{Body, Client, Method, RequestBuilder, StatusCode, Url};

use super::client::{CONNECT_TIMEOUT, build, check_url, client_builder};
use super::secrets_in_errors::{without_secrets, without_signed_request};
use super::{AwsSigner, Connector, connection_failure, misconfigured, redirect_policy};

/// The rest of a response is not read. A bulk response for 10,000 rejected documents fits.
const RESPONSE_BYTES_MAX: usize = 32 << 20;
/// What a name needs escaped in a URL: all but the unreserved characters of RFC 3986.
pub(crate) const PATH_SEGMENT: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
/// Headers that describe the body or the connection.
const RESERVED_HEADERS: [&str; 4] = [
    "content-length",
    "content-encoding",
    "transfer-encoding",
    "connection",
];
/// The titles of nginx's pages for a 400 that is about TLS, and not about the records.
const NGINX_TLS_TITLES: [&str; 3] = [
    "400 The plain HTTP request was sent to HTTPS port",
    "400 No required SSL certificate was sent",
    "400 The SSL certificate error",
];
/// The line of Apache's page for that, and the beginning of Go's response.
const APACHE_TLS_LINE: &str =
    "Reason: You're speaking plain HTTP to an SSL-enabled server port.<br />";
const GO_TLS_START: &str = "Client sent an HTTP request to an HTTPS server";
/// What the services of AWS say about a signature from a wrong clock. They have no code for it.
const CLOCK_COMPLAINTS: [&str; 2] = ["Signature expired: ", "Signature not yet current: "];
pub(super) const CHECK_CLOCK: &str = "check the clock of the machine that runs the pipe";

/// A URL that takes POST requests.
#[derive(Clone)]
pub(crate) struct HttpEndpoint {
    client: Client,
    url: Url,
    headers: HeaderMap,
    signer: Option<AwsSigner>,
    has_secret_path: bool,
}

#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
}

impl Connector<'_> {
    pub(crate) fn endpoint(
        &self,
        url: &str,
        headers: &[HttpHeader],
        tls: Option<&TargetTls>,
    ) -> Result<HttpEndpoint, DeliveryError> {
        let url = Url::parse(url)
            .map_err(|error| misconfigured(format!("the URL is not valid: {error}")))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(misconfigured(anabranch_crds::refusal::TARGET_URL));
        }
        check_url(&url)?;
        Ok(HttpEndpoint {
            client: build(client_builder(self.tls(tls)?).redirect(redirect_policy()))?,
            url,
            headers: self.headers(headers)?,
            signer: None,
            has_secret_path: false,
        })
    }

    fn headers(&self, headers: &[HttpHeader]) -> Result<HeaderMap, DeliveryError> {
        let mut all = HeaderMap::new();
        for header in headers {
            let name = HeaderName::try_from(&header.name)
                .ok()
                .filter(|name| !RESERVED_HEADERS.contains(&name.as_str()));
            let name = name.ok_or_else(|| {
                misconfigured(format!(
                    "the header {} cannot be set: remove it",
                    header.name
                ))
            })?;
            let value = match &header.value_from {
                Some(key) => self.secret(key)?,
                None => header.value.as_deref().unwrap_or_default(),
            };
            all.append(name, sensitive_header(&header.name, value)?);
        }
        Ok(all)
    }
}

/// A header value that logs do not show. It is trimmed, because a Secret that was made from a file often ends with a line feed.
pub(crate) fn sensitive_header(what: &str, value: &str) -> Result<HeaderValue, DeliveryError> {
    let mut value = HeaderValue::from_str(value.trim())
        .map_err(|_| misconfigured(format!("{what} has a control character: remove it")))?;
    value.set_sensitive(true);
    Ok(value)
}

impl HttpEndpoint {
    #[must_use]
    pub(crate) fn with_header(mut self, name: &'static str, value: HeaderValue) -> Self {
        self.headers.insert(name, value);
        self
    }

    #[must_use]
    pub(crate) fn signed_by(mut self, signer: AwsSigner) -> Self {
        self.signer = Some(signer);
        self
    }

    /// Hides the path in errors, because it may be a token.
    #[must_use]
    pub(crate) fn with_secret_path(mut self) -> Self {
        self.has_secret_path = true;
        self
    }

    /// The same endpoint with another last segment of the path.
    #[must_use]
    pub(crate) fn sibling(&self, name: &str) -> Self {
        Self {
            url: self.url.join(name).expect("an HTTP URL can be a base"),
            ..self.clone()
        }
    }

    /// The URL without its user, password and query.
    pub(crate) fn name(&self) -> String {
        format!("{}{}", self.origin(), self.url.path())
    }

    /// Scheme, host and port.
    pub(crate) fn origin(&self) -> String {
        self.url.origin().ascii_serialization()
    }

    /// Fails unless the server responds, with any status. The request has neither the path nor the credentials, because any request
    /// to the URL of a webhook may trigger it.
    pub(crate) async fn probe(&self) -> Result<(), DeliveryError> {
        let request = self.client.head(self.origin());
        let progress = UploadProgress::default();
        self.exchange(request, &progress, CONNECT_TIMEOUT)
            .await
            .map(drop)
    }

    /// Returns the response, whatever its status.
    pub(crate) async fn get(&self, timeout: Duration) -> Result<HttpResponse, DeliveryError> {
        let mut headers = self.headers.clone();
        if let Some(signer) = &self.signer {
            let url = self.url.as_str();
            signer
                .sign(&Method::GET, url, &mut headers, &Bytes::new())
                .await?;
        }
        let request = self.client.get(self.url.clone()).headers(headers);
        self.exchange(request, &UploadProgress::default(), timeout)
            .await
    }

    /// Returns the response, whatever its status. The headers of the manifest replace those in `headers`. `timeout` limits each wait
    /// for progress, and not the whole request.
    pub(crate) async fn post(
        &self,
        headers: HeaderMap,
        body: Bytes,
        timeout: Duration,
    ) -> Result<HttpResponse, DeliveryError> {
        self.post_by(headers, body, timeout, None).await
    }

    /// Like [`Self::post`], but the request stays incomplete if its body has not left by `send_by`.
    pub(crate) async fn post_by(
        &self,
        mut headers: HeaderMap,
        body: Bytes,
        timeout: Duration,
        send_by: Option<tokio::time::Instant>,
    ) -> Result<HttpResponse, DeliveryError> {
        headers.extend(self.headers.clone());
        if let Some(signer) = &self.signer {
            signer
                .sign(&Method::POST, self.url.as_str(), &mut headers, &body)
                .await?;
        }
        let limit = timeout + drain_time(body.len());
        let progress = UploadProgress::default();
        let request = |headers: HeaderMap| self.client.post(self.url.clone()).headers(headers);
        if let Some(deadline) = send_by {
            headers.insert(reqwest::header::CONTENT_LENGTH, body.len().into());
            let chunks = Body::wrap_stream(futures_util::stream::iter(chunks_by(body, deadline)));
            let followed = request(headers).body(Body::wrap(progress.follow(chunks)));
            return self.exchange(followed, &progress, limit).await;
        }
        // `reqwest` follows a redirect only with a plain body, whose progress is invisible.
        if body.len() > PROGRESS_BYTES {
            let upload = Body::wrap(progress.follow(Body::from(body.clone())));
            let followed = request(headers.clone()).body(upload);
            let response = self.exchange(followed, &progress, limit).await?;
            if !matches!(response.status.as_u16(), 307 | 308) {
                return Ok(response);
            }
        }
        self.exchange(request(headers).body(body), &progress, limit)
            .await
    }

    /// Sends a request, and reads its response. Fails if either makes no progress for `limit`.
    async fn exchange(
        &self,
        request: RequestBuilder,
        progress: &UploadProgress,
        limit: Duration,
    ) -> Result<HttpResponse, DeliveryError> {
        let late = |what: &str| {
            DeliveryError::Timeout(format!("{}: {what} {} s", self.origin(), limit.as_secs()))
        };
        let sent = progress.unless_stalled(limit, request.send()).await;
        let mut response = sent
            .ok_or_else(|| late("no response within"))?
            .map_err(failure)?;
        let status = response.status();
        let headers = std::mem::take(response.headers_mut());

        let mut incoming = Body::from(response);
        let mut timer = StallTimer::start(limit);
        let mut body = Vec::new();
        while body.len() < RESPONSE_BYTES_MAX {
            match timer.next_piece(&mut incoming).await {
                Ok(Some(piece)) => body.extend_from_slice(&piece),
                Ok(None) => break,
                Err(ReceiveError::Broken(error)) => return Err(failure(error)),
                Err(ReceiveError::Stalled { .. }) => {
                    return Err(late("the response has stalled for"));
                }
            }
        }
        Ok(self.without_secrets(HttpResponse {
            status,
            headers,
            body,
        }))
    }

    /// Removes the secrets of the request from an error response. Its body becomes the error of the pipe, and some servers repeat the
    /// token that they reject.
    fn without_secrets(&self, mut response: HttpResponse) -> HttpResponse {
        if response.status.is_success() {
            return response;
        }
        let headers = self
            .headers
            .iter()
            .filter(|(name, value)| value.is_sensitive() && *name != CONTENT_TYPE);
        // The last word leaves out a scheme such as `Bearer`.
        let tokens = headers.filter_map(|(_, value)| value.to_str().ok()?.rsplit(' ').next());
        let path = self.has_secret_path.then(|| self.url.path());
        let in_url = [path, self.url.query(), self.url.password()];
        let secrets = tokens.chain(in_url.into_iter().flatten());
        response.body = without_secrets(&response.body, secrets);
        response
    }
}

/// Splits a body into chunks, which fail after `deadline`. The clock is read when the connection takes each chunk, because a timer
/// could fire too late in a process that was frozen.
fn chunks_by(
    body: Bytes,
    deadline: tokio::time::Instant,
) -> impl Iterator<Item = Result<Bytes, &'static str>> {
    const CHUNK_BYTES: usize = 64 << 10;
    (0..body.len()).step_by(CHUNK_BYTES).map(move |start| {
        if tokio::time::Instant::now() >= deadline {
            return Err("the request was not sent in time: over a slow link, lower batch.size");
        }
        Ok(body.slice(start..body.len().min(start + CHUNK_BYTES)))
    })
}

impl fmt::Debug for HttpEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.origin())
    }
}

/// Classifies a failed request. The message names only the origin, because the path of a webhook is often its token.
fn failure(error: reqwest::Error) -> DeliveryError {
    let origin = error.url().map(|url| url.origin().ascii_serialization());
    let error = error.without_url();
    let message = with_causes(&error);
    connection_failure(
        &error,
        match origin {
            Some(origin) => format!("{origin}: {message}"),
            None => message,
        },
    )
}

impl HttpResponse {
    /// The status and the start of the body.
    pub(crate) fn summary(&self) -> String {
        format!(
            "{}: {}",
            self.status,
            without_signed_request(&shorten(&self.body))
        )
    }

    /// Accepts a 2xx response, unless it is a web page such as the sign-in form of a proxy.
    pub(crate) fn success(self) -> Result<Self, DeliveryError> {
        if !self.status.is_success() {
            return Err(match self.status.as_u16() {
                // These say what has failed: the URL, the content, the credentials, the method, or the capacity of the endpoint.
                ..=401 | 405 | 407 | 408 | 413 | 415 | 422 | 429 | 501.. => self.failure(),
                _ => self.failure().unexplained(),
            });
        }
        if self.is_web_page() {
            return Err(DeliveryError::Target(format!(
                "{} with a web page, which confirms nothing: check the URL, and any proxy that asks to sign in",
                self.status
            )));
        }
        Ok(self)
    }

    /// Classifies an error response. Only 400, 413 and 422 are about the content of a request.
    pub(crate) fn failure(&self) -> DeliveryError {
        let message = self.summary();
        match self.status.as_u16() {
            400 if self.is_about_tls() => {
                misconfigured(format!("{message}: check the scheme of the URL, and tls"))
            }
            403 if CLOCK_COMPLAINTS
                .iter()
                .any(|complaint| message.contains(complaint)) =>
            {
                misconfigured(format!("{message}: {CHECK_CLOCK}"))
            }
            400 | 422 => DeliveryError::rejected(message),
            413 => DeliveryError::Record(Rejection::TooLarge(message)),
            401 | 403 | 407 => misconfigured(format!(
                "{message}: check the credentials and their permissions"
            )),
            405 | 415 => misconfigured(format!("{message}: check the URL and the headers")),
            408 | 504 => DeliveryError::Timeout(message),
            300..400 => {
                let location = self
                    .headers
                    .get(LOCATION)
                    .and_then(|value| value.to_str().ok())
                    .and_then(|url| url.split('?').next());
                DeliveryError::Target(format!(
                    "{} to {}: pipes do not follow this redirect: write the final URL",
                    self.status,
                    location.unwrap_or("an unknown URL")
                ))
            }
            _ => DeliveryError::Target(message),
        }
    }

    /// Whether the body is the web server's own response to a request without TLS. An endpoint may quote a record, so only the parts
    /// of a response count that come before any quotation.
    fn is_about_tls(&self) -> bool {
        let body = shorten(&self.body);
        let title = body
            .split_once("<title>")
            .and_then(|(_, rest)| rest.split_once("</title>"));
        let is_page_about_tls = title.is_some_and(|(title, _)| NGINX_TLS_TITLES.contains(&title))
            || body.lines().any(|line| line == APACHE_TLS_LINE);
        body.starts_with(GO_TLS_START) || (self.is_web_page() && is_page_about_tls)
    }

    /// Whether the body is HTML. The content type alone says little: web frameworks send a plain `ok` as `text/html`.
    fn is_web_page(&self) -> bool {
        let lower_case = shorten(&self.body).to_ascii_lowercase();
        let start = lower_case.trim_start_matches('\u{feff}').trim_start();
        let kind = self.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
        let is_html = kind.is_some_and(|kind| kind.starts_with(b"text/html"));
        start.starts_with("<!doctype html")
            || start.starts_with("<html")
            || (is_html && start.starts_with('<'))
    }
}

#[cfg(test)]
impl HttpResponse {
    pub(crate) fn of(status: u16, body: &str) -> Self {
        Self {
            status: StatusCode::from_u16(status).expect("a status"),
            headers: HeaderMap::new(),
            body: body.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use rustls::ClientConfig;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn no_chunk_leaves_after_the_deadline() {
        let body = Bytes::from(vec![7; 100_000]);
        let second = Duration::from_secs(1);
        let deadline = tokio::time::Instant::now() + second;
        let all: Result<Vec<_>, _> = chunks_by(body.clone(), deadline).collect();
        assert_eq!(all.expect("in time").concat(), body);
        let mut chunks = chunks_by(body, deadline);
        assert!(matches!(chunks.next(), Some(Ok(_))));
        tokio::time::advance(second).await;
        assert!(matches!(chunks.next(), Some(Err(_))));
    }

    #[test]
    fn an_error_response_does_not_repeat_the_secrets_of_the_request() {
        let provider = std::sync::Arc::new(rustls::crypto::ring::default_provider());
        let tls = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("supported")
            .with_root_certificates(rustls::RootCertStore::empty())
            .with_no_client_auth();
        let token = sensitive_header("token", "Bearer token-0123").expect("valid");
        let endpoint = HttpEndpoint {
            client: build(client_builder(tls)).expect("a client"),
            url: Url::parse("http://127.0.0.1/hooks/0123?key=01234").expect("a URL"),
            headers: HeaderMap::from_iter([(reqwest::header::AUTHORIZATION, token)]),
            signer: None,
            has_secret_path: true,
        };
        let response = HttpResponse::of(401, "token-0123 may not POST /hooks/0123?key=01234");
        assert_eq!(
            endpoint.without_secrets(response).summary(),
            "401 Unauthorized: (hidden) may not POST (hidden)?(hidden)"
        );
    }

    #[test]
    fn only_a_response_about_the_content_blames_records() {
        let class = |status, body| match HttpResponse::of(status, body).success() {
            Ok(_) => "confirmed",
            Err(DeliveryError::Record(_)) => "record",
            Err(DeliveryError::Configuration(_)) => "configuration",
            Err(DeliveryError::Unexplained { .. }) => "unexplained",
            Err(_) => "target",
        };
        for status in 300..600 {
            let is_record = matches!(status, 400 | 413 | 422);
            assert_eq!(class(status, "") == "record", is_record, "{status}");
            assert_ne!(class(status, ""), "confirmed", "{status}");
        }
        for (status, body, expected) in [
            (200, "ok", "confirmed"),
            (204, "", "confirmed"),
            (200, "\n<!DOCTYPE html><title>Sign in</title>", "target"),
            (
                400,
                "<html>\r\n<head><title>400 The plain HTTP request was sent to HTTPS port</title>",
                "configuration",
            ),
            (
                400,
                "Client sent an HTTP request to an HTTPS server.\n",
                "configuration",
            ),
            (
                400,
                "invalid: the SSL certificate of the HTTPS server has expired",
                "record",
            ),
            (401, "", "configuration"),
            (403, "", "unexplained"),
            (409, "", "unexplained"),
            (500, "", "unexplained"),
            (415, "", "configuration"),
            (503, "", "target"),
            (507, "", "target"),
        ] {
            assert_eq!(class(status, body), expected, "{status} {body}");
        }
    }
}
