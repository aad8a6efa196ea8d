//! Prepared requests: encoded once, signed once per minute, sent many times.
//!
//! A signature covers the date and the body, and is valid for several minutes. Sending the same body again needs almost
//! no CPU time of the generator, so the measurement shows the server.

use std::time::{Duration, Instant, SystemTime};

use anabranch_client::Endpoint;
use anabranch_wire::sigv4::{AmzDate, Signer};
use anabranch_wire::{Action, Codec, TARGET_PREFIX};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Uri, header};

/// How long a signature is reused. AWS accepts it for five minutes.
const SIGNATURE_AGE_MAX: Duration = Duration::from_mins(1);

/// The endpoint, signer and codec of all requests in a run.
#[derive(Debug)]
pub(crate) struct Target {
    pub endpoint: Endpoint,
    pub signer: Signer,
    pub codec: Codec,
}

/// An encoded request.
#[derive(Debug)]
pub(crate) struct Prepared {
    /// The header `X-Amz-Target`. The Query protocol has none.
    api_target: Option<String>,
    /// `None` for that of the codec.
    content_type: Option<&'static str>,
    body: Bytes,
    head: Vec<u8>,
    signed: Option<Instant>,
}

impl Prepared {
    pub(crate) fn new(action: Action, body: Bytes) -> Self {
        Self::with_target(kinesis_target(action), body)
    }

    pub(crate) fn of_dynamodb(operation: &str, body: Bytes) -> Self {
        Self::with_target(format!("DynamoDB_20120810.{operation}"), body)
    }

    pub(crate) fn of_sqs(operation: &str, body: Bytes) -> Self {
        Self {
            content_type: Some("application/x-amz-json-1.0"),
            ..Self::with_target(format!("AmazonSQS.{operation}"), body)
        }
    }

    /// A request of AWS's Query protocol, whose body names the operation.
    pub(crate) fn of_form(body: Bytes) -> Self {
        Self {
            api_target: None,
            content_type: Some("application/x-www-form-urlencoded"),
            ..Self::with_target(String::new(), body)
        }
    }

    fn with_target(api_target: String, body: Bytes) -> Self {
        Self {
            api_target: Some(api_target),
            content_type: None,
            body,
            head: Vec::new(),
            signed: None,
        }
    }

    /// Returns the headers and the body. Renews the signature if necessary.
    pub(crate) fn bytes(&mut self, target: &Target) -> (&[u8], &[u8]) {
        if self
            .signed
            .is_none_or(|signed| signed.elapsed() > SIGNATURE_AGE_MAX)
        {
            self.head =
                target.signed_head(self.api_target.as_deref(), self.content_type, &self.body);
            self.signed = Some(Instant::now());
        }
        (&self.head, &self.body)
    }

    pub(crate) fn body(&self) -> Bytes {
        self.body.clone()
    }
}

fn kinesis_target(action: Action) -> String {
    format!("{TARGET_PREFIX}.{}", action.name())
}

impl Target {
    /// Creates the signed headers of a request to Kinesis.
    pub(crate) fn head(&self, action: Action, body: &[u8]) -> Vec<u8> {
        self.signed_head(Some(&kinesis_target(action)), None, body)
    }

    fn signed_head(
        &self,
        api_target: Option<&str>,
        content_type: Option<&'static str>,
        body: &[u8],
    ) -> Vec<u8> {
        let value = |text: &str| {
            HeaderValue::from_str(text).expect("action and host names have no control characters")
        };
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, value(&self.endpoint.authority()));
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static(content_type.unwrap_or(self.codec.content_type())),
        );
        headers.insert(header::CONTENT_LENGTH, HeaderValue::from(body.len()));
        if let Some(api_target) = api_target {
            headers.insert("x-amz-target", value(api_target));
        }
        self.signer
            .sign(
                &Method::POST,
                &Uri::from_static("/"),
                &mut headers,
                body,
                AmzDate::from_system_time(SystemTime::now()),
            )
            .expect("the same credentials have signed `CreateStream`");
        let mut head = b"POST / HTTP/1.1\r\n".to_vec();
        for (name, value) in &headers {
            head.extend_from_slice(name.as_str().as_bytes());
            head.extend_from_slice(b": ");
            head.extend_from_slice(value.as_bytes());
            head.extend_from_slice(b"\r\n");
        }
        head.extend_from_slice(b"\r\n");
        head
    }
}
