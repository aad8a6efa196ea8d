//! Copies records to another stream, with their partition keys.
//!
//! **Invariant:** the first copies of the records of a key are in their order, also if the stream throttles a part of a call.

mod call_size;
mod entries;
pub mod protection;
mod remainders;

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anabranch_client::{CallError, Credentials, Endpoint, KeyOrder, Kinesis, stream_summary};
use anabranch_crds::{DesiredPipe, pipe};
use anabranch_domain::SequenceNumber;
use anabranch_pipe_api::check_record::checksum;
use anabranch_pipes_records::{
    Batch, Capabilities, DeliveryError, Source, Target, Unit, UserRecord,
};
use anabranch_wire::ErrorKind;
use anabranch_wire::shapes::{PutRecordsInput, PutRecordsOutput, PutRecordsResultEntry};
use async_trait::async_trait;
use rustls::ClientConfig;
use tokio::time::{Instant, sleep, timeout};

use self::call_size::{BYTES_MAX, CallSize};
use self::entries::{Entry, entries};
use self::remainders::Remainders;
use crate::connection::{
    AwsCredentials, BATCH_TIME_MAX, Connector, connection_failure, is_aws_region,
    without_signed_request,
};
use crate::one_by_one::after;
use crate::state::{AcknowledgedCopy, ShardStates};

/// The pause before throttled records are sent again.
const BACKOFF: Duration = Duration::from_millis(200);
/// How long a partly written batch is retried here. The engine would send some of the written records again.
const RETRY_TIME_MAX: Duration = Duration::from_mins(4);
/// How long a batch is retried here while no call writes anything.
const STALL_TIME_MAX: Duration = Duration::from_secs(15);
/// How long the start of a pipe waits for the description of a stream elsewhere.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The limit of `PutRecords` that every server has.
const RECORDS_MAX: usize = 500;
/// A stored manifest without a region may mean this one, and not that of its pipe.
const FALLBACK_REGION: &str = "us-east-1";

#[derive(Debug)]
pub struct StreamTarget {
    server: Server,
    stream: String,
    /// Whether the last response promised [`KeyOrder::Kept`].
    keeps_key_order: AtomicBool,
    call_size: CallSize,
    remainders: Remainders,
    states: Option<Arc<dyn ShardStates>>,
    is_mirror: bool,
}

#[derive(Debug)]
enum Server {
    Own(Arc<Kinesis>),
    Other(Box<OtherServer>),
}

#[derive(Debug)]
struct OtherServer {
    endpoint: Endpoint,
    tls: Arc<ClientConfig>,
    credentials: AwsCredentials,
    region: Option<String>,
    /// The client that has written to the stream. Until then, the region may be unknown.
    client: OnceLock<Kinesis>,
}

type PutResult = Result<(PutRecordsOutput, KeyOrder), CallError>;

impl StreamTarget {
    pub fn new(
        stream: &pipe::StreamTarget,
        connector: Connector<'_>,
        own: &Arc<Kinesis>,
    ) -> Result<Self, DeliveryError> {
        let mut target = Self::here(Arc::clone(own), &stream.name);
        if let Some(endpoint) = &stream.endpoint {
            target.server = Server::Other(Box::new(OtherServer::new(endpoint, stream, connector)?));
        }
        Ok(target)
    }

    /// A stream on the server of the pipe.
    pub fn here(kinesis: Arc<Kinesis>, stream: &str) -> Self {
        Self {
            server: Server::Own(kinesis),
            stream: stream.to_owned(),
            keeps_key_order: AtomicBool::new(false),
            call_size: CallSize::new(),
            remainders: Remainders::default(),
            states: None,
            is_mirror: false,
        }
    }

    /// Counts the returned copies in `states`. A mirror also passes the others to [`ShardStates::acknowledged`].
    #[must_use]
    pub fn reporting_to(mut self, states: Arc<dyn ShardStates>, pipe: &DesiredPipe) -> Self {
        self.states = Some(states);
        self.is_mirror = pipe.source.is_some();
        self
    }

    /// Chooses the entries for the next call, from the start of `pending`, and returns their indexes.
    fn next_call(
        &self,
        entries: &[Entry<'_>],
        pending: &[usize],
        records_max: usize,
    ) -> Vec<usize> {
        let keeps_order = self.keeps_key_order.load(Ordering::Relaxed);
        let mut keys = HashSet::new();
        let indexes = pending.iter().copied().filter(|index| {
            let key = entries[*index].partition_key();
            keeps_order || key.is_none_or(|key| keys.insert(key))
        });

        let mut call = Vec::new();
        let mut bytes = 0;
        let bytes_max = self.call_size.bytes_max();
        for index in indexes.take(records_max) {
            bytes += entries[index].bytes();
            if bytes > bytes_max && !call.is_empty() {
                break;
            }
            call.push(index);
        }
        call
    }

    /// Removes the written records from `pending`. An error means that some records of `call` remain.
    async fn put(
        &self,
        batch: &Batch<'_>,
        entries: &[Entry<'_>],
        call: &[usize],
        pending: &mut Vec<usize>,
    ) -> Result<(), DeliveryError> {
        let chosen = call.iter().map(|index| &entries[*index]);
        let requests = chosen.map(|entry| entry.request(&batch.records[entry.offset]));
        let is_own = matches!(self.server, Server::Own(_));
        let has_encrypted = batch.records.iter().any(|record| record.is_encrypted);
        let input = PutRecordsInput {
            requires_encryption: (is_own && has_encrypted).then_some(true),
            stream_name: Some(self.stream.clone()),
            records: requests.collect(),
            wants_leadership: self.is_mirror.then_some(true),
            copied_from: batch.source.origin_id,
            ..PutRecordsInput::default()
        };

        let sent_at = Instant::now();
        let result = match &self.server {
            Server::Own(kinesis) => {
                let call = || kinesis.put_records(&input);
                protection::put(kinesis, &self.stream, batch.source, call).await?
            }
            Server::Other(server) => {
                let result = server.put(&input, &batch.source.region).await?;
                let bytes = call.iter().map(|index| entries[*index].bytes()).sum();
                self.call_size.observe(bytes, sent_at.elapsed());
                result
            }
        };
        let (output, order) = result.map_err(|error| self.failure(&error))?;
        self.keeps_key_order
            .store(order == KeyOrder::Kept, Ordering::Relaxed);
        if let Some(states) = &self.states {
            states.returned(output.records.iter().filter(|it| is_returned(it)).count() as u64);
        }
        if let Some(states) = self.states.as_ref().filter(|_| self.is_mirror) {
            let sent = call.iter().zip(&input.records).zip(&output.records);
            let copies = sent.filter_map(|((index, request), result)| {
                let original = &batch.records[entries[*index].offset];
                let number: SequenceNumber = result.sequence_number.as_ref()?.parse().ok()?;
                // A copy without a leadership proves nothing about other copies, so it gets one of its own.
                let unique = || RandomState::new().hash_one(index).cast_signed();
                Some(AcknowledgedCopy {
                    number,
                    leadership: result.leadership.unwrap_or_else(unique),
                    checksum: checksum(request.partition_key.as_deref(), request.data.as_ref()),
                    source_arrival: original.approximate_arrival_timestamp,
                })
            });
            states.acknowledged(&copies.collect::<Vec<_>>());
        }

        let (written, failed): (Vec<_>, Vec<_>) =
            call.iter().zip(&output.records).partition(|(_, result)| {
                is_returned(result)
                    || (result.error_code.is_none() && result.sequence_number.is_some())
            });
        pending.retain(|index| {
            written
                .binary_search_by_key(index, |(index, _)| **index)
                .is_err()
        });
        failed.first().map_or(Ok(()), |(_, result)| {
            let message = result
                .error_message
                .as_deref()
                .unwrap_or("the record was not written");
            Err(DeliveryError::Target(message.to_owned()))
        })
    }

    /// Fails only if the description says that the stream does not exist. The keys of a pipe need not allow a description.
    fn check_exists<T>(&self, described: Result<T, CallError>) -> Result<(), DeliveryError> {
        match described {
            Err(error) if error.is(ErrorKind::ResourceNotFoundException) => {
                Err(self.failure(&error))
            }
            _ => Ok(()),
        }
    }

    fn failure(&self, error: &CallError) -> DeliveryError {
        let message = without_signed_request(&error.to_string()).to_owned();
        let status = match error {
            CallError::Refused { status, .. } => status,
            CallError::Connect { reason, .. } => return connection_failure(reason, message),
            _ => return connection_failure(error, message),
        };
        match error.kind() {
            Some(ErrorKind::ValidationException | ErrorKind::InvalidArgumentException) => {
                DeliveryError::rejected(message)
            }
            _ if *status == 413 => DeliveryError::rejected(message),
            Some(ErrorKind::ResourceNotFoundException) => DeliveryError::Configuration(format!(
                "the stream {} does not exist: create it",
                self.stream
            )),
            Some(
                ErrorKind::AccessDeniedException
                | ErrorKind::UnrecognizedClientException
                | ErrorKind::InvalidSignatureException
                | ErrorKind::KMSAccessDeniedException,
            ) => DeliveryError::Configuration(format!(
                "{message}: check the region, the credentials and their permissions"
            )),
            _ => DeliveryError::Target(message),
        }
    }
}

#[async_trait]
impl Target for StreamTarget {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            unit: Unit::Record,
            records_max: RECORDS_MAX,
            bytes_max: BYTES_MAX,
            timeout: BATCH_TIME_MAX,
            ..Capabilities::DEFAULT
        }
    }

    async fn prepare(&self, source: &Source, _has_started: bool) -> Result<(), DeliveryError> {
        match &self.server {
            // A mirror can create its target, and watches it itself.
            _ if self.is_mirror => Ok(()),
            Server::Own(_) => self.refresh().await,
            Server::Other(server) => {
                let describing = server.describe(&self.stream, &source.region);
                match timeout(LOOKUP_TIMEOUT, describing).await {
                    Ok(Ok(described)) => self.check_exists(described),
                    // The first batch reports an outage, and names its record.
                    _ => Ok(()),
                }
            }
        }
    }

    /// Leaves out a stream elsewhere, because AWS has one quota for the descriptions of an account.
    async fn refresh(&self) -> Result<(), DeliveryError> {
        match &self.server {
            Server::Own(kinesis) => self.check_exists(stream_summary(kinesis, &self.stream).await),
            Server::Other(_) => Ok(()),
        }
    }

    fn size(&self, record: &UserRecord) -> usize {
        record.data.len() + record.partition_key.as_deref().map_or(0, str::len)
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let deadline = Instant::now() + RETRY_TIME_MAX;
        let entries = entries(batch.records);
        let mut pending: Vec<usize> = (0..entries.len()).collect();
        let written = batch
            .records
            .first()
            .map(|first| self.remainders.take(first))
            .unwrap_or_default();
        pending.retain(|index| written.get(*index) != Some(&true));

        let mut records_max = RECORDS_MAX;
        let mut last_progress = Instant::now();

        while let Some(&first) = pending.first() {
            let call = self.next_call(&entries, &pending, records_max);
            let pending_before = pending.len();
            let result = self.put(batch, &entries, &call, &mut pending).await;
            if pending.len() < pending_before {
                last_progress = Instant::now();
            }
            let error = match result {
                Ok(()) if pending.is_empty() || Instant::now() < deadline => continue,
                Ok(()) => DeliveryError::Target("the stream takes the records slowly".to_owned()),
                Err(DeliveryError::Record(_)) if call.len() > 1 => {
                    records_max = call.len() / 2;
                    continue;
                }
                Err(error) => error,
            };

            // Usually the engine waits and shows the error. But it would repeat written records, so such a batch is retried here.
            let next = pending.first().copied().unwrap_or(first);
            let confirmed = entries[next].offset;
            let unconfirmed =
                entries.len() - entries.partition_point(|entry| entry.offset < confirmed);
            let has_gaps = pending.len() < unconfirmed;
            let is_moving = next > first;
            let has_time = Instant::now() < deadline.min(last_progress + STALL_TIME_MAX);
            let is_transient = matches!(error, DeliveryError::Target(_));
            let retries = is_transient && has_time && (has_gaps || is_moving);
            if !retries {
                let written = entries
                    .iter()
                    .enumerate()
                    .filter(|(_, entry)| entry.offset == confirmed)
                    .map(|(index, _)| pending.binary_search(&index).is_err())
                    .collect();
                self.remainders.keep(&batch.records[confirmed], written);
                return Err(after(confirmed, error));
            }
            sleep(BACKOFF).await;
        }
        Ok(())
    }

    async fn probe(&self, source: &Source) -> Result<Option<String>, DeliveryError> {
        // The dry run checks the streams of its own server, which may be applied together with the pipe.
        let Server::Other(server) = &self.server else {
            return Ok(None);
        };
        match server.describe(&self.stream, &source.region).await? {
            Ok(()) => Ok(None),
            Err(error) if error.is(ErrorKind::AccessDeniedException) => Ok(Some(format!(
                "the stream {} was not checked: that needs kinesis:DescribeStreamSummary",
                self.stream
            ))),
            Err(error) => Err(self.failure(&error)),
        }
    }

    async fn preview(&self, _: &Batch<'_>) -> Result<String, DeliveryError> {
        Ok(format!("put it into {}", self.stream))
    }
}

impl OtherServer {
    fn new(
        endpoint: &str,
        stream: &pipe::StreamTarget,
        connector: Connector<'_>,
    ) -> Result<Self, DeliveryError> {
        let endpoint = endpoint
            .parse::<Endpoint>()
            .map_err(|error| DeliveryError::Configuration(error.to_string()))?;
        let region = stream
            .region
            .as_deref()
            .or_else(|| region_in_host(endpoint.host()));
        let secret = stream.credentials.as_deref();
        let sts_regions = vec![region.unwrap_or(FALLBACK_REGION).to_owned()];
        let credentials = connector.kinesis_keys(&endpoint, secret, sts_regions)?;
        Ok(Self {
            region: region.map(str::to_owned),
            endpoint,
            tls: Arc::new(connector.tls(stream.tls.as_ref())?),
            credentials,
            client: OnceLock::new(),
        })
    }

    /// Puts records. If the manifest names no region, the first call tries that of the pipe, and then [`FALLBACK_REGION`].
    async fn put(
        &self,
        input: &PutRecordsInput,
        pipe_region: &str,
    ) -> Result<PutResult, DeliveryError> {
        let credentials = self.credentials.get().await?;
        if let Some(client) = self.client.get() {
            client.replace_credentials(credentials);
            return Ok(client.put_records(input).await);
        }

        let region = self.region.as_deref().unwrap_or(pipe_region);
        let result = self.put_in(region, &credentials, input).await;
        if self.may_be_in_fallback_region(region, result.as_ref().err()) {
            return Ok(self.put_in(FALLBACK_REGION, &credentials, input).await);
        }
        Ok(result)
    }

    /// Asks for the stream in the regions that [`Self::put`] would try.
    async fn describe(
        &self,
        stream: &str,
        pipe_region: &str,
    ) -> Result<Result<(), CallError>, DeliveryError> {
        let credentials = self.credentials.get().await?;
        let region = self.region.as_deref().unwrap_or(pipe_region);
        let client = self.client_in(region, &credentials);
        let result = stream_summary(&client, stream).await.map(drop);
        if self.may_be_in_fallback_region(region, result.as_ref().err()) {
            let client = self.client_in(FALLBACK_REGION, &credentials);
            return Ok(stream_summary(&client, stream).await.map(drop));
        }
        Ok(result)
    }

    fn may_be_in_fallback_region(&self, tried_region: &str, error: Option<&CallError>) -> bool {
        let may_be_elsewhere = matches!(
            error.and_then(CallError::kind),
            Some(ErrorKind::InvalidSignatureException | ErrorKind::ResourceNotFoundException)
        );
        may_be_elsewhere && self.region.is_none() && tried_region != FALLBACK_REGION
    }

    fn client_in(&self, region: &str, credentials: &Credentials) -> Kinesis {
        let tls = Some(Arc::clone(&self.tls));
        Kinesis::with_tls(self.endpoint.clone(), tls, region, credentials.clone())
    }

    async fn put_in(
        &self,
        region: &str,
        credentials: &Credentials,
        input: &PutRecordsInput,
    ) -> PutResult {
        let client = self.client_in(region, credentials);
        let output = client.put_records(input).await?;
        // Another shard may have been faster.
        let _ = self.client.set(client);
        Ok(output)
    }
}

/// Whether the stream has left out a copy, because the record has come from there.
fn is_returned(result: &PutRecordsResultEntry) -> bool {
    result.error_code.as_deref() == Some(PutRecordsResultEntry::RETURNED_COPY)
}

/// The region in a host of AWS, such as `kinesis.eu-central-1.amazonaws.com`.
fn region_in_host(host: &str) -> Option<&str> {
    let suffixes = [".amazonaws.com", ".amazonaws.com.cn", ".api.aws"];
    let name = suffixes
        .iter()
        .find_map(|suffix| host.strip_suffix(suffix))?;
    name.rsplit('.').find(|label| is_aws_region(label))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_of_aws_names_its_region() {
        for (host, region) in [
            ("kinesis.eu-central-1.amazonaws.com", Some("eu-central-1")),
            (
                "vpce-1-a.kinesis.us-west-2.vpce.amazonaws.com",
                Some("us-west-2"),
            ),
            ("kinesis.eu-central-1.example.com", None),
        ] {
            assert_eq!(region_in_host(host), region);
        }
    }
}
