//! The client: encodes, signs and sends a request, decodes the response, and retries where that is safe.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anabranch_domain::Backoff;
use anabranch_pipe_api::pipe_state;
use anabranch_transfer::{ReceiveError, StallTimer, Upload, UploadProgress, drain_time};
use anabranch_wire::service::OWN_TARGET_PREFIX;
use anabranch_wire::shapes::{PutRecordsInput, PutRecordsOutput};
use anabranch_wire::sigv4::{AmzDate, Scope, Signer};
use anabranch_wire::{Action, Codec, ErrorResponse, TARGET_PREFIX, Timestamp};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, header};
use http_body_util::Full;
use hyper::body::{Body as _, Incoming};
use parking_lot::RwLock;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{CallError, Credentials, Endpoint, Route, Scheme, Subscription, timestamp, trust};
use crate::connection::{Connections, Protocol, SendError, Sharing};
use crate::server_clock::{ServerClock, ServerTime};

/// The longest accepted response: 10 MiB of records as base64, with room for the JSON around them.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// The timeout of a client that is created without command-line arguments.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Retries of one call before its error is returned.
const RETRIES_MAX: u32 = 8;

/// The pause before the first retry. It doubles with each retry, up to `RETRY_BACKOFF_MAX`.
const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(100);
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(3);

/// The pauses after a server has rejected credentials that rotate. Server and client get a new key at different times.
const ROTATION_BACKOFF: [Duration; 3] = [
    Duration::from_millis(100),
    Duration::from_millis(500),
    Duration::from_secs(2),
];

/// An operation of Kinesis, or one of Anabranch's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    name: &'static str,
    is_own: bool,
}

impl Operation {
    /// Returns how far each consumer is behind.
    pub const LIST_CONSUMERS: Self = Self::own("ListConsumers");
    /// Moves a stopped consumer to another position.
    pub const RESET_CONSUMER: Self = Self::own("ResetConsumer");
    /// Returns the positions of a stream's consumers, for a mirror.
    pub const DESCRIBE_POSITIONS: Self = Self::own("DescribePositions");
    /// Stores the positions that a mirror has got from its source.
    pub const STORE_POSITIONS: Self = Self::own("StorePositions");
    /// Takes the consumers of a mirror's source.
    pub const FAIL_OVER: Self = Self::own("FailOver");
    pub const FIND_ORIGINAL: Self = Self::own("FindOriginal");

    /// Returns leases and positions of pipes.
    pub const LIST_PIPE_STATE: Self = Self::own(pipe_state::LIST_PIPE_STATE);
    /// Changes leases and positions of pipes.
    pub const WRITE_PIPE_STATE: Self = Self::own(pipe_state::WRITE_PIPE_STATE);

    /// Pauses, moves or unblocks a pipe.
    pub const UPDATE_PIPE: Self = Self::own(pipe_state::UPDATE_PIPE);
    /// Returns a page of the dead letters of a pipe.
    pub const LIST_DEAD_LETTERS: Self = Self::own("ListDeadLetters");
    /// Lets a pipe deliver dead letters again.
    pub const REPLAY_DEAD_LETTERS: Self = Self::own("ReplayDeadLetters");
    /// Returns the state of a pipe's last replay.
    pub const DESCRIBE_REPLAY: Self = Self::own("DescribeReplay");
    /// Marks dead letters of a pipe as discarded.
    pub const DISCARD_DEAD_LETTERS: Self = Self::own("DiscardDeadLetters");
    /// Returns what the pipes do.
    pub const LIST_PIPES: Self = Self::own("ListPipes");
    /// Creates or changes objects of any kind, or shows what would change.
    pub const APPLY_MANIFESTS: Self = Self::own("ApplyManifests");
    /// Returns the manifests of the objects of one kind.
    pub const GET_MANIFESTS: Self = Self::own("GetManifests");
    /// Deletes objects of any kind, or shows what would be lost.
    pub const DELETE_MANIFESTS: Self = Self::own("DeleteManifests");
    /// Returns the shard pods, their disks and their replicas.
    pub const LIST_POD_STATUS: Self = Self::own("ListPodStatus");
    /// Returns what all streams do, and what is wrong.
    pub const LIST_STREAM_STATUS: Self = Self::own("ListStreamStatus");
    /// Returns what a stream does, and what is wrong.
    pub const DESCRIBE_STREAM_STATUS: Self = Self::own("DescribeStreamStatus");
    /// Returns whether a stream has lost a record.
    pub const CHECK_RECORD: Self = Self::own("CheckRecord");
    /// Searches the records of a stream.
    pub const SEARCH_RECORDS: Self = Self::own("SearchRecords");
    /// Returns the format of a stream's records, or a schema of its registry.
    pub const DESCRIBE_FORMAT: Self = Self::own("DescribeFormat");
    /// Removes the records of a stream.
    pub const PURGE_STREAM: Self = Self::own("PurgeStream");
    /// Returns up to which time the records of a stream are purged.
    pub const DESCRIBE_PURGE: Self = Self::own("DescribePurge");
    /// Adds a rule that makes the calls on a stream fail.
    pub const ADD_FAULT: Self = Self::own("AddFault");
    /// Lists these rules.
    pub const LIST_FAULTS: Self = Self::own("ListFaults");
    /// Removes them.
    pub const CLEAR_FAULTS: Self = Self::own("ClearFaults");

    const fn own(name: &'static str) -> Self {
        Self { name, is_own: true }
    }
}

impl From<Action> for Operation {
    fn from(action: Action) -> Self {
        Self {
            name: action.name(),
            is_own: false,
        }
    }
}

/// What a server promises about the records of one partition key within a `PutRecords` call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOrder {
    /// They are written in their order. If one fails, the later ones fail too.
    Kept,
    /// The server promises no order, like AWS.
    Unknown,
}

/// A response whose headers have arrived. [`Kinesis::finish_call`] reads the rest.
#[derive(Debug)]
pub struct PendingResponse {
    operation: Operation,
    response: Response<Incoming>,
}

impl PendingResponse {
    /// The length of the body, up to the longest accepted one. 0 if the server has not announced it.
    pub fn bytes(&self) -> usize {
        let announced = usize::try_from(self.response.body().size_hint().lower());
        announced.unwrap_or(usize::MAX).min(RESPONSE_BYTES_MAX)
    }
}

/// A client of one endpoint. Shared references can make concurrent calls.
#[derive(Debug)]
pub struct Kinesis {
    connections: Connections,
    signer: RwLock<Signer>,
    /// The pauses before a call with rejected credentials is repeated. It is empty unless the credentials rotate.
    rotation_backoff: &'static [Duration],
    codec: Codec,
    timeout: Duration,
    clock: ServerClock,
}

impl Kinesis {
    pub fn new(connections: Connections, signer: Signer, codec: Codec, timeout: Duration) -> Self {
        Self {
            connections,
            signer: RwLock::new(signer),
            rotation_backoff: &[],
            codec,
            timeout,
            clock: ServerClock::new(),
        }
    }

    /// Creates a client of a server on this machine, without command-line arguments. Opens no connection yet.
    pub fn connect(
        endpoint: Endpoint,
        region: &str,
        credentials: Credentials,
    ) -> Result<Self, trust::TrustError> {
        let tls = match endpoint.scheme() {
            Scheme::Http => None,
            Scheme::Https => Some(trust::tls_config(None)?),
        };
        Ok(Self::with_tls(endpoint, tls, region, credentials).with_route(Route::Local))
    }

    /// Creates a client of a server elsewhere, with [`Route::Guarded`]. `tls` is for an endpoint with `https`.
    pub fn with_tls(
        endpoint: Endpoint,
        tls: Option<Arc<rustls::ClientConfig>>,
        region: &str,
        credentials: Credentials,
    ) -> Self {
        let tls = tls.filter(|_| endpoint.scheme() == Scheme::Https);
        let connections = Connections::new(endpoint, tls, Protocol::Http1, Route::Guarded);
        let signer = Signer::new(credentials.into(), Scope::kinesis(region));
        Self::new(connections, signer, Codec::Cbor, TIMEOUT)
    }

    /// Repeats calls whose credentials are rejected, because [`Kinesis::replace_credentials`] may be about to happen.
    #[must_use]
    pub fn expecting_rotation(mut self) -> Self {
        self.rotation_backoff = &ROTATION_BACKOFF;
        self
    }

    /// Encodes the operations of AWS with `codec`.
    #[must_use]
    pub fn with_codec(mut self, codec: Codec) -> Self {
        self.codec = codec;
        self
    }

    #[must_use]
    pub fn with_route(mut self, route: Route) -> Self {
        self.connections = self.connections.with_route(route);
        self
    }

    /// Sets [`Kinesis::timeout`].
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// How long a request or its response may make no progress. A call as a whole can take any time.
    pub const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Signs all further requests with these credentials.
    pub fn replace_credentials(&self, credentials: Credentials) {
        let mut signer = self.signer.write();
        *signer = signer.with_credentials(credentials.into());
    }

    /// Calls an operation and decodes its output. Retries throttled calls, and reads also after transient errors.
    pub async fn call<I: Serialize, O: DeserializeOwned>(
        &self,
        operation: impl Into<Operation>,
        input: &I,
    ) -> Result<O, CallError> {
        let operation = operation.into();
        let body = self.send_with_retries(operation, input).await?;
        self.decode(operation, &body)
    }

    /// Calls an operation that has no output. Retries like [`Kinesis::call`].
    pub async fn call_without_output<I: Serialize>(
        &self,
        operation: impl Into<Operation>,
        input: &I,
    ) -> Result<(), CallError> {
        self.send_with_retries(operation.into(), input)
            .await
            .map(drop)
    }

    /// Calls an operation without any retry.
    pub async fn call_once<I: Serialize, O: DeserializeOwned>(
        &self,
        operation: impl Into<Operation>,
        input: &I,
    ) -> Result<O, CallError> {
        let operation = operation.into();
        let body = self.encode(operation, input);
        self.decode(operation, self.send(operation, body).await?.body())
    }

    /// The first half of [`Kinesis::call_once`], for a caller that must know the size of a response before it takes memory.
    pub async fn start_call<I: Serialize>(
        &self,
        operation: impl Into<Operation>,
        input: &I,
    ) -> Result<PendingResponse, CallError> {
        let operation = operation.into();
        let body = self.encode(operation, input);
        Box::pin(self.open(operation, body, Sharing::Pooled)).await
    }

    /// Reads and decodes the response of [`Kinesis::start_call`].
    pub async fn finish_call<O: DeserializeOwned>(
        &self,
        pending: PendingResponse,
    ) -> Result<O, CallError> {
        let operation = pending.operation;
        self.decode(operation, self.read(pending).await?.body())
    }

    /// Calls `PutRecords` without any retry. The output has one result for each record.
    pub async fn put_records(
        &self,
        input: &PutRecordsInput,
    ) -> Result<(PutRecordsOutput, KeyOrder), CallError> {
        let operation = Action::PutRecords.into();
        let response = self.send(operation, self.encode(operation, input)).await?;
        let output: PutRecordsOutput = self.decode(operation, response.body())?;
        let results = output.records.len();
        let records = input.records.len();
        if results != records {
            return Err(CallError::Unreadable {
                action: operation.name,
                reason: format!("{results} results for {records} records"),
            });
        }
        let order = if response
            .headers()
            .contains_key(PutRecordsOutput::KEY_ORDER_HEADER)
        {
            KeyOrder::Kept
        } else {
            KeyOrder::Unknown
        };
        Ok((output, order))
    }

    /// The present time of the server. `None` until a response has had the header `Date`.
    pub fn server_time(&self) -> Option<ServerTime> {
        self.clock.now()
    }

    /// One time within [`Self::server_time`]. Until that is known, the time of this machine.
    pub fn server_now(&self) -> Timestamp {
        let local = timestamp(SystemTime::now()).as_millis();
        Timestamp(
            self.server_time()
                .map_or(local, |server| server.estimate(local)),
        )
    }

    /// Calls `SubscribeToShard` and returns the open event stream.
    pub async fn subscribe<I: Serialize>(&self, input: &I) -> Result<Subscription, CallError> {
        self.subscribe_with(input, Sharing::Pooled).await
    }

    pub(crate) async fn subscribe_with<I: Serialize>(
        &self,
        input: &I,
        sharing: Sharing,
    ) -> Result<Subscription, CallError> {
        let operation = Action::SubscribeToShard.into();
        let body = anabranch_wire::encode_request(self.codec, input);
        let pending = Box::pin(self.open(operation, body, sharing)).await?;
        Ok(Subscription::new(pending.response.into_body(), self.codec))
    }

    async fn send_with_retries<I: Serialize>(
        &self,
        operation: Operation,
        input: &I,
    ) -> Result<Bytes, CallError> {
        let body = self.encode(operation, input);
        let mut backoff = Backoff::new(RETRY_BACKOFF_MIN, RETRY_BACKOFF_MAX);
        loop {
            match self.send(operation, body.clone()).await {
                Err(error) if backoff.failures() < RETRIES_MAX && may_retry(operation, &error) => {
                    tokio::time::sleep(backoff.next_delay()).await;
                }
                result => return result.map(Response::into_body),
            }
        }
    }

    /// Sends a request, and repeats it only while rotating credentials are rejected.
    async fn send(&self, operation: Operation, body: Bytes) -> Result<Response<Bytes>, CallError> {
        for pause in self.rotation_backoff {
            match self.exchange(operation, body.clone()).await {
                Err(error) if error.is_rejected_key() => tokio::time::sleep(*pause).await,
                result => return result,
            }
        }
        self.exchange(operation, body).await
    }

    /// Sends one request, and reads its response.
    async fn exchange(
        &self,
        operation: Operation,
        body: Bytes,
    ) -> Result<Response<Bytes>, CallError> {
        let exchange = async {
            let pending = self.open(operation, body, Sharing::Pooled).await?;
            self.read(pending).await
        };
        Box::pin(exchange).await
    }

    /// Sends a request, and waits for the headers of a successful response.
    async fn open(
        &self,
        operation: Operation,
        body: Bytes,
        sharing: Sharing,
    ) -> Result<PendingResponse, CallError> {
        let action = operation.name;
        let limit = match self.connections.route() {
            Route::Local => self.timeout,
            _ => self.timeout + drain_time(body.len()),
        };
        let progress = UploadProgress::default();
        let request = self.request(operation, body, &progress)?;
        let sent = self.clock.elapsed_millis();
        let sending = self.connections.send(request, sharing);
        let response = progress
            .unless_stalled(limit, sending)
            .await
            .ok_or(CallError::TimedOut {
                action,
                after: limit,
            })?
            .map_err(|error| match error {
                SendError::Connect(reason) => CallError::Connect {
                    endpoint: self.connections.endpoint().to_string(),
                    reason,
                },
                SendError::Broken(source) => CallError::Broken { action, source },
            })?;
        self.clock.observe(sent, response.headers());

        let pending = PendingResponse {
            operation,
            response,
        };
        if pending.response.status().is_success() {
            return Ok(pending);
        }
        let response = self.read(pending).await?;
        Err(self.service_error(operation, &response))
    }

    async fn read(&self, pending: PendingResponse) -> Result<Response<Bytes>, CallError> {
        let action = pending.operation.name;
        let mut bytes = Vec::with_capacity(pending.bytes());
        let (head, mut body) = pending.response.into_parts();
        let failure = |error: ReceiveError<hyper::Error>| match error {
            ReceiveError::Broken(source) => CallError::Broken {
                action,
                source: source.into(),
            },
            ReceiveError::Stalled { .. } => CallError::Stalled {
                action,
                after: self.timeout,
            },
        };
        let mut timer = StallTimer::start(self.timeout);
        while let Some(piece) = timer.next_piece(&mut body).await.map_err(failure)? {
            if bytes.len() + piece.len() > RESPONSE_BYTES_MAX {
                let reason = format!("it is larger than {} MiB", RESPONSE_BYTES_MAX >> 20);
                return Err(CallError::Unreadable { action, reason });
            }
            bytes.extend_from_slice(&piece);
        }
        Ok(Response::from_parts(head, bytes.into()))
    }

    fn encode<I: Serialize>(&self, operation: Operation, input: &I) -> Bytes {
        if operation.is_own {
            // The codec for AWS's operations does not support all the types that our own inputs have.
            let body = serde_json::to_vec(input).expect("text keys");
            return body.into();
        }
        anabranch_wire::encode_request(self.codec, input)
    }

    /// Anabranch's own operations support only JSON.
    fn codec(&self, operation: Operation) -> Codec {
        if operation.is_own {
            Codec::Json
        } else {
            self.codec
        }
    }

    fn decode<O: DeserializeOwned>(
        &self,
        operation: Operation,
        body: &[u8],
    ) -> Result<O, CallError> {
        anabranch_wire::decode_response(self.codec(operation), body).map_err(|error| {
            CallError::Unreadable {
                action: operation.name,
                reason: error.to_string(),
            }
        })
    }

    fn request(
        &self,
        operation: Operation,
        body: Bytes,
        progress: &UploadProgress,
    ) -> Result<Request<Upload<Full<Bytes>>>, CallError> {
        let endpoint = self.connections.endpoint();
        let prefix = if operation.is_own {
            OWN_TARGET_PREFIX
        } else {
            TARGET_PREFIX
        };
        let target = format!("{prefix}.{}", operation.name);
        let mut headers = HeaderMap::new();
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static(self.codec(operation).content_type()),
        );
        headers.insert("x-amz-target", header_value(&target));
        headers.insert(header::HOST, header_value(&endpoint.authority()));
        let uri = Uri::from_static("/");
        self.signer
            .read()
            .sign(
                &Method::POST,
                &uri,
                &mut headers,
                &body,
                AmzDate::from_system_time(SystemTime::now()),
            )
            .map_err(|error| CallError::Unsignable(error.to_string()))?;
        let mut request = Request::new(progress.follow(Full::new(body)));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = uri;
        *request.headers_mut() = headers;
        Ok(request)
    }

    fn service_error(&self, operation: Operation, response: &Response<Bytes>) -> CallError {
        let status = response.status();
        let decoded = anabranch_wire::decode_response::<ErrorResponse>(
            self.codec(operation),
            response.body(),
        );
        let (kind, message) = if let Ok(error) = decoded {
            (error.kind, error.message)
        } else {
            let from_header = response
                .headers()
                .get("x-amzn-errortype")
                .and_then(|value| value.to_str().ok());
            let kind = from_header.map_or_else(|| format!("HTTP {status}"), str::to_owned);
            (kind, None)
        };
        CallError::Refused {
            action: operation.name,
            status: status.as_u16(),
            name: error_name(&kind).to_owned(),
            message: message.unwrap_or_default(),
        }
    }
}

fn header_value(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).expect("action and host names have no control characters")
}

/// Strips the namespace prefix and the URL suffix that some servers add to an error type.
fn error_name(kind: &str) -> &str {
    let kind = kind.rsplit('#').next().unwrap_or(kind);
    kind.split(':').next().unwrap_or(kind)
}

/// Whether a retry cannot apply the call twice: only reads and throttled writes qualify.
fn may_retry(operation: Operation, error: &CallError) -> bool {
    let reads = ["Describe", "Get", "List"]
        .iter()
        .any(|verb| operation.name.starts_with(verb));
    error.is_throttling()
        || (reads && error.is_transient() && !matches!(error, CallError::Connect { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(status: u16, kind: &str, message: &str) -> CallError {
        CallError::Refused {
            action: "X",
            status,
            name: kind.to_owned(),
            message: message.to_owned(),
        }
    }

    #[test]
    fn a_write_is_retried_only_if_it_was_throttled() {
        let throttled = refused(
            400,
            "ProvisionedThroughputExceededException",
            "Rate exceeded for shard",
        );
        let broken = refused(500, "InternalFailure", "");
        assert!(may_retry(Action::PutRecord.into(), &throttled));
        assert!(!may_retry(Action::PutRecord.into(), &broken));
        assert!(may_retry(Action::GetRecords.into(), &broken));
    }

    #[test]
    fn an_unknown_error_type_is_shown_and_retried_by_its_status() {
        let error = refused(503, "SomethingNew", "later");
        assert_eq!(error.kind(), None);
        assert_eq!(error.hint(), None);
        assert_eq!(error.to_string(), "X: SomethingNew: later");
        assert!(may_retry(Action::GetRecords.into(), &error));
    }

    #[test]
    fn an_exhausted_quota_is_not_retried() {
        let quota = refused(
            400,
            "LimitExceededException",
            "This request would exceed the shard limit for the account",
        );
        assert!(!may_retry(Action::CreateStream.into(), &quota));
    }

    #[test]
    fn an_error_type_is_read_without_its_namespace() {
        assert_eq!(
            error_name("com.amazonaws.kinesis.v20131202#ResourceNotFoundException"),
            "ResourceNotFoundException"
        );
        assert_eq!(
            error_name("ValidationException:http://internal.amazon.com/"),
            "ValidationException"
        );
    }
}
