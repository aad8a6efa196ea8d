//! Sends the parts of a put to one pod, in one message. Small messages share a gRPC stream, and each large one is a unary
//! call.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use anabranch_domain::Record;
use anabranch_net::{NumberedRequest, NumberedResponse, RequestBatches, RpcClient, Transport};
use anabranch_process::Admission;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use tonic::{Response, Status};

use super::liveness::LinkWatch;
use super::window::{NoRoom, PodWindow};
use crate::pods::Client;
use crate::pods::leaders::LeaderError;
use crate::pods::responses::{describe, within};
use crate::proto::refused::Reason;
use crate::proto::{self as pb, append_response};
use crate::{Attempt, Put, PutPart, append_messages, refused};

/// Messages with more data use a unary call: its overhead is small in comparison, and other appends do not queue behind it.
const STREAMED_BYTES_MAX: usize = 64 << 10;
/// The pod responds this long before the gateway gives up, so that one slow shard does not cost the others their results.
pub(crate) const RESPONSE_MARGIN: Duration = Duration::from_millis(250);

pub(crate) struct PodAppender {
    client: Client,
    stream: RpcClient<pb::AppendManyRequest, pb::AppendManyResponse>,
    /// The channel sees only that a stream opens, and not that a message in it is late.
    watch: LinkWatch,
    window: PodWindow,
    /// Records that were throttled here, and of which the pod does not know yet.
    throttled_records: AtomicU32,
    /// As of the pod's last response.
    knows_packed_records: AtomicBool,
}

impl PodAppender {
    pub(crate) fn new(client: Client, watch: LinkWatch) -> Self {
        Self {
            stream: RpcClient::new(AppendTransport(client.clone())),
            client,
            watch,
            window: PodWindow::new(),
            throttled_records: AtomicU32::new(0),
            knows_packed_records: AtomicBool::new(true),
        }
    }

    /// Returns one response for each of `parts`. `time_limit` starts when the window has room for the message. If the pod
    /// does not respond, the outcome of each part is unknown.
    pub(crate) async fn append<'a>(
        &self,
        put: Put<'_>,
        parts: impl ExactSizeIterator<Item = &'a PutPart> + Clone,
        time_limit: Duration,
    ) -> Result<Vec<pb::AppendResponse>, LeaderError> {
        // A repeated append may be stored already. An SDK retries a throttled `PutRecord`, and only the shard can tell that
        // retry from one of another call with the same ID.
        if put.records.len() == 1 || parts.clone().any(|part| part.attempt == Attempt::Repeated) {
            return Ok(self.send(put, parts, time_limit).await);
        }
        let bytes_of = |part| put.records_of(part).map(Record::counted_len).sum::<usize>();
        let bytes = parts
            .clone()
            .map(|part| bytes_of(part) + Admission::OVERHEAD_BYTES);
        match self.window.enter(bytes.sum()).await {
            Ok(in_flight) => {
                let responses = self.send(put, parts, time_limit).await;
                let mut appended = 0;
                let mut unknown = 0;
                for outcome in responses
                    .iter()
                    .filter_map(|response| response.outcome.as_ref())
                {
                    match outcome {
                        append_response::Outcome::Appended(_) => appended += 1,
                        append_response::Outcome::Refused(refusal) => {
                            unknown += usize::from(refusal.reason() == Reason::OutcomeUnknown);
                        }
                    }
                }
                in_flight.finish(appended, unknown);
                Ok(responses)
            }
            Err(NoRoom::Overloaded) => Ok(parts.map(|part| self.throttle(part)).collect()),
            Err(NoRoom::Stalled) => Err(LeaderError::Stalled),
        }
    }

    fn throttle(&self, part: &PutPart) -> pb::AppendResponse {
        let count = part.record_count();
        self.throttled_records.fetch_add(count, Relaxed);
        pb::AppendResponse {
            throttled: (0..count).collect(),
            outcome: None,
        }
    }

    async fn send<'a>(
        &self,
        put: Put<'_>,
        parts: impl ExactSizeIterator<Item = &'a PutPart> + Clone,
        time_limit: Duration,
    ) -> Vec<pb::AppendResponse> {
        let pod_time_limit = time_limit.saturating_sub(RESPONSE_MARGIN);
        let sending = async {
            loop {
                let is_packed = self.knows_packed_records.load(Relaxed);
                let mut request = if is_packed {
                    append_messages::many_to(put, parts.clone(), pod_time_limit)
                } else {
                    append_messages::many_to_unpacked(put, parts.clone(), pod_time_limit)
                };
                request.throttled_records = self.throttled_records.swap(0, Relaxed);
                let response = self.send_many(request).await?;
                let is_known = response.get_ref().knows_packed_records;
                self.knows_packed_records.store(is_known, Relaxed);
                if is_known || !is_packed {
                    return Ok(response);
                }
            }
        };
        let status = match within(time_limit, sending).await {
            Ok(response) if response.results.len() == parts.len() => return response.results,
            Ok(response) if response.malformed.is_empty() => {
                Status::internal("the number of results is not that of the appends")
            }
            Ok(response) => Status::invalid_argument(response.malformed),
            Err(status) => status,
        };
        vec![outcome_unknown(&status); parts.len()]
    }

    async fn send_many(
        &self,
        request: pb::AppendManyRequest,
    ) -> Result<Response<pb::AppendManyResponse>, Status> {
        if is_large(&request) {
            // Boxed, so that the future of a small message stays small.
            return Box::pin(self.client.clone().append_many(request)).await;
        }
        let call = self.stream.call(request);
        self.watch.observe(call).await.map(Response::new)
    }
}

fn is_large(request: &pb::AppendManyRequest) -> bool {
    let unpacked: usize = request
        .records
        .iter()
        .map(prost::Message::encoded_len)
        .sum();
    request.packed_records.len() + unpacked > STREAMED_BYTES_MAX
}

fn outcome_unknown(status: &Status) -> pb::AppendResponse {
    let refused = refused(Reason::OutcomeUnknown, describe(status));
    pb::AppendResponse {
        throttled: Vec::new(),
        outcome: Some(append_response::Outcome::Refused(refused)),
    }
}

struct AppendTransport(Client);

#[tonic::async_trait]
impl Transport for AppendTransport {
    type Request = pb::AppendManyRequest;
    type Response = pb::AppendManyResponse;

    /// No pause: the caller retries on another replica.
    const RECONNECT_BACKOFF: Duration = Duration::ZERO;

    /// The puts of one batch share log entries, messages between replicas and syncs.
    const YIELDS_MAX: usize = 8;

    async fn open(
        &self,
        batches: RequestBatches<pb::AppendManyRequest, pb::AppendManyResponse>,
    ) -> Result<BoxStream<'static, Result<Vec<pb::AppendManyResponse>, Status>>, Status> {
        let batches = batches.map(|requests| pb::AppendManyRequests { requests });
        let responses = self
            .0
            .clone()
            .append_many_stream(batches)
            .await?
            .into_inner();
        Ok(responses.map_ok(|batch| batch.responses).boxed())
    }
}

impl NumberedRequest for pb::AppendManyRequest {
    fn set_id(&mut self, id: u64) {
        self.id = id;
    }
}

impl NumberedResponse for pb::AppendManyResponse {
    fn id(&self) -> u64 {
        self.id
    }
}
