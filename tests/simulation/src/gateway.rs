//! A gateway: the real code from the typed request on, including routing and retries, on the simulated network.

use std::sync::Arc;

use anabranch_access::Caller;
use anabranch_catalog::{Catalog as _, LocalStatus};
use anabranch_domain::{PodName, SequenceNumber, ShardId, StreamArn};
use anabranch_gateway::{
    CallRates, Invocation, OperationOutput, Services, dispatch, send_to_tables,
};
use anabranch_server::Process;
use anabranch_server::gateways::{self, Backend, ServiceParts};
use anabranch_shard_api::{KeyFile, RemoteShards, ShardPods, StateRequest};
use anabranch_wire::opaque_token::TokenKey;
use anabranch_wire::shapes::{
    DescribeStreamConsumerInput, DescribeStreamConsumerOutput, GetRecordsInput, GetRecordsOutput,
    GetShardIteratorInput, GetShardIteratorOutput, PutRecordsInput, PutRecordsOutput,
    PutRecordsRequestEntry, RegisterStreamConsumerInput, StartingPosition, SubscribeToShardInput,
};
use anabranch_wire::{Blob, Codec, ErrorKind, Request, Text, decode_response};
use bytes::Bytes;
use serde_json::Value;

use crate::catalog::{CatalogView, STREAM};
use crate::clock::MachineClock;
use crate::fan_out::Subscription;
use crate::history::{RecordPosition, unpadded};
use crate::lease_workers::TableResponse;
use crate::network::{SimulatedNetwork, addresses, addresses_beside};
use crate::scenario::Scenario;
use crate::seeded_random::SeededRandom;

pub(crate) const GATEWAYS: [&str; 2] = ["gateway-0", "gateway-1"];

/// The connections to all pods on the simulated network.
pub(crate) fn shard_pods(pods: &[PodName]) -> Arc<ShardPods> {
    ShardPods::relaying(Arc::new(SimulatedNetwork), addresses(pods))
}

/// Like [`shard_pods`], for a process of a gateway in a cluster with zones. The first two pods share theirs with a gateway.
pub(crate) fn zoned_shard_pods(pods: &[PodName], process: &str) -> Arc<ShardPods> {
    let zone = GATEWAYS.iter().position(|host| process.starts_with(host));
    let near = &pods[zone.expect("a process of a gateway")];
    ShardPods::relaying(Arc::new(SimulatedNetwork), addresses_beside(pods, near))
}

/// The parts of a gateway that survive its process.
pub(crate) struct GatewayHost {
    pub(crate) name: String,
    pub(crate) clock: Arc<MachineClock>,
    pub(crate) view: Arc<CatalogView>,
}

/// The services of a running gateway.
pub(crate) struct Gateway {
    pub(crate) services: Arc<Services>,
    caller: Caller,
    scenario: Scenario,
}

/// A page of records.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) records: Vec<PageRecord>,
    /// The next iterator. `None` at the end of a closed shard.
    pub(crate) next: Option<String>,
    /// Whether the response has `MillisBehindLatest: 0`.
    pub(crate) is_at_end: bool,
}

#[derive(Debug)]
pub(crate) struct PageRecord {
    pub(crate) number: SequenceNumber,
    pub(crate) key: String,
    pub(crate) data: String,
}

impl Gateway {
    pub(crate) fn new(
        catalog: Arc<CatalogView>,
        pods: Arc<ShardPods>,
        scenario: Scenario,
        clock: Arc<MachineClock>,
        random: Arc<SeededRandom>,
        process: &Process,
    ) -> anyhow::Result<Self> {
        let account = catalog.snapshot().account.id;
        let keys = Arc::new(KeyFile::none());
        let shards = Arc::new(RemoteShards::new(Arc::clone(&pods), keys.ring()));
        let status = Arc::new(LocalStatus::default());
        let parts = ServiceParts {
            backend: Backend::of_cluster(catalog, status, pods, shards, &process.background),
            pipes: None,
            formats: None,
            channels: None,
            faults: None,
            // Shared by all gateways, so that an iterator works with each of them.
            token_key: Arc::new(TokenKey::new(&[7; TokenKey::LEN]).into()),
            keys,
            clock,
            entropy: random,
            subscriptions_max: 16,
            response_bytes_max: 64 << 20,
            offers_tables: true,
            calls: CallRates::unlimited(),
        };
        let services = gateways::assemble(parts, &prometheus::Registry::new())?;
        gateways::follow_catalog(&services, process);
        Ok(Self {
            services,
            caller: Caller::root(account),
            scenario,
        })
    }

    /// Calls an operation of the `DynamoDB` API.
    pub(crate) async fn call_tables(&self, operation: &str, input: &Value) -> TableResponse {
        let request = StateRequest {
            operation: operation.to_owned(),
            body: input.to_string().into(),
        };
        let response = send_to_tables(&self.services, request).await?;
        let output = serde_json::from_slice(&response.body).unwrap_or_default();
        Ok(if response.is_ok {
            Ok(output)
        } else {
            Err(output.to_string())
        })
    }

    async fn answer(
        &self,
        request: Request,
        invocation: Option<Invocation<'_>>,
    ) -> Result<OperationOutput, String> {
        let answer = dispatch(
            &self.services,
            &self.caller,
            Codec::Cbor,
            request,
            anabranch_gateway::Client {
                invocation,
                is_kpl: false,
                meets_faults: false,
            },
        )
        .await;
        answer.map_err(|error| {
            // The clients send only positions that a gateway has issued. A power loss may take their records.
            if error.kind == ErrorKind::InvalidArgumentException
                && self.scenario != Scenario::PowerLoss
            {
                crate::trace::violated("positions are honoured", &format!("{error:?}"));
            }
            format!("{error:?}")
        })
    }

    async fn ask(&self, request: Request) -> Result<Bytes, String> {
        self.ask_in(request, None).await
    }

    async fn ask_in(
        &self,
        request: Request,
        invocation: Option<Invocation<'_>>,
    ) -> Result<Bytes, String> {
        match self.answer(request, invocation).await? {
            OperationOutput::Body(body) | OperationOutput::Records(_, body) => Ok(body),
            OperationOutput::EventStream(..) => Err("unexpected event stream".to_owned()),
        }
    }

    /// Puts records, given as partition key and data. Returns the position or the error of each.
    pub(crate) async fn put(
        &self,
        records: &[(String, String)],
        invocation: Invocation<'_>,
    ) -> Vec<Result<RecordPosition, String>> {
        let entries = records.iter().map(|(key, data)| PutRecordsRequestEntry {
            partition_key: Some(Text::from(key.as_str())),
            data: Blob::from(self.padded(data)),
            ..PutRecordsRequestEntry::default()
        });
        let request = Request::PutRecords(PutRecordsInput {
            records: entries.collect(),
            stream_name: Some(STREAM.to_owned()),
            ..PutRecordsInput::default()
        });
        let answered = self
            .ask_in(request, Some(invocation))
            .await
            .and_then(|body| {
                let output: Result<PutRecordsOutput, _> = decode_response(Codec::Cbor, &body);
                output.map_err(|error| error.to_string())
            });
        match answered {
            Err(failure) => records.iter().map(|_| Err(failure.clone())).collect(),
            Ok(output) => output
                .records
                .into_iter()
                .map(|entry| match entry.sequence_number {
                    Some(number) => position_of(&number),
                    None => Err(entry
                        .error_code
                        .map(|code| code.to_string())
                        .unwrap_or_default()),
                })
                .collect(),
        }
    }

    /// Pads the records with even numbers. The others stay small, so that a link that drops large packets seems to work at times.
    fn padded(&self, data: &str) -> Bytes {
        let mut bytes = data.as_bytes().to_vec();
        if data.ends_with(['0', '2', '4', '6', '8']) {
            bytes.resize(self.scenario.padded_bytes().max(data.len()), b' ');
        }
        bytes.into()
    }

    /// Registers a consumer, unless it is registered already. Returns its ARN.
    pub(crate) async fn register(&self, consumer: &str) -> Result<String, String> {
        let snapshot = self.services.snapshot();
        let account = &snapshot.account;
        let stream_arn = StreamArn {
            region: account.region.clone(),
            account: account.id,
            stream: STREAM.parse().expect("a stream's name"),
        };
        let register = Request::RegisterStreamConsumer(RegisterStreamConsumerInput {
            stream_arn: stream_arn.to_string(),
            consumer_name: consumer.to_owned(),
            ..RegisterStreamConsumerInput::default()
        });
        let refused = self.ask(register).await.err();
        let describe = Request::DescribeStreamConsumer(DescribeStreamConsumerInput {
            stream_arn: Some(stream_arn.to_string()),
            consumer_name: Some(consumer.to_owned()),
            ..DescribeStreamConsumerInput::default()
        });
        let body = self
            .ask(describe)
            .await
            .map_err(|unknown| refused.unwrap_or(unknown))?;
        let output: DescribeStreamConsumerOutput =
            decode_response(Codec::Cbor, &body).map_err(|error| error.to_string())?;
        Ok(output.consumer_description.consumer_arn)
    }

    /// Subscribes a consumer to `shard`. `kind` and `number` are as for [`iterator`](Self::iterator).
    pub(crate) async fn subscribe(
        &self,
        consumer_arn: &str,
        shard: ShardId,
        kind: &str,
        number: Option<SequenceNumber>,
    ) -> Result<Subscription, String> {
        let request = Request::SubscribeToShard(SubscribeToShardInput {
            consumer_arn: consumer_arn.to_owned(),
            shard_id: shard.to_string(),
            starting_position: StartingPosition {
                kind: kind.to_owned(),
                sequence_number: number.map(|number| number.text().as_str().to_owned()),
                ..StartingPosition::default()
            },
            ..SubscribeToShardInput::default()
        });
        match self.answer(request, None).await? {
            OperationOutput::EventStream(_, frames) => Ok(Subscription::new(frames)),
            OperationOutput::Body(_) | OperationOutput::Records(..) => {
                Err("the response is not an event stream".to_owned())
            }
        }
    }

    /// Gets an iterator. `kind` is a `ShardIteratorType`, `number` its sequence number if the type needs one.
    pub(crate) async fn iterator(
        &self,
        shard: ShardId,
        kind: &str,
        number: Option<SequenceNumber>,
    ) -> Result<String, String> {
        let request = Request::GetShardIterator(GetShardIteratorInput {
            shard_id: shard.to_string(),
            shard_iterator_type: kind.to_owned(),
            starting_sequence_number: number.map(|number| number.text().as_str().to_owned()),
            stream_name: Some(STREAM.to_owned()),
            ..GetShardIteratorInput::default()
        });
        let body = self.ask(request).await?;
        let output: GetShardIteratorOutput =
            decode_response(Codec::Cbor, &body).map_err(|error| error.to_string())?;
        output
            .shard_iterator
            .ok_or_else(|| "no iterator".to_owned())
    }

    /// Reads up to `limit` records.
    pub(crate) async fn read(&self, iterator: &str, limit: i32) -> Result<Page, String> {
        let request = Request::GetRecords(GetRecordsInput {
            limit: Some(limit),
            shard_iterator: iterator.to_owned(),
            ..GetRecordsInput::default()
        });
        let body = self.ask(request).await?;
        let output: GetRecordsOutput =
            decode_response(Codec::Cbor, &body).map_err(|error| error.to_string())?;
        let records = output.records.into_iter().map(|record| {
            let number: SequenceNumber = record
                .sequence_number
                .parse()
                .map_err(|_| "invalid sequence number".to_owned())?;
            Ok(PageRecord {
                number,
                key: record
                    .partition_key
                    .map(|key| key.to_string())
                    .unwrap_or_default(),
                data: unpadded(record.data.as_ref()),
            })
        });
        let records: Vec<_> = records.collect::<Result<_, String>>()?;
        Ok(Page {
            is_at_end: output.millis_behind_latest == Some(0),
            records,
            next: output.next_shard_iterator,
        })
    }
}

fn position_of(number: &str) -> Result<RecordPosition, String> {
    let number: SequenceNumber = number
        .parse()
        .map_err(|_| format!("invalid sequence number: {number}"))?;
    Ok((number.shard().index(), number.ordinal()))
}
