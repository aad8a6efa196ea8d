//! Creates the queue of a run, fills it, and deletes it at the end.

use std::cell::Cell;
use std::time::Duration;

use anabranch_client::command::Failure;
use anabranch_client::{Kinesis, wait_until_active};
use anabranch_wire::Action;
use anabranch_wire::shapes::{
    CreateQueueInput, CreateQueueOutput, DeadLetterConfiguration, DeleteQueueInput,
    DescribeQueueInput, DescribeQueueOutput, QueueAttributes, QueueStreamConfiguration,
    StreamModeDetails, UpdateStreamModeInput,
};
use anyhow::anyhow;
use futures_util::future::try_join_all;
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};

use super::QueueArgs;
use super::protocol::{BATCH_RECORDS, BatchResult, Protocol, Queue, VISIBILITY_SECONDS};
use crate::RunArgs;
use crate::fixture::{ACTIVE_TIMEOUT, Filler, create_stream, delete_stream};
use crate::http1::Connection;
use crate::payload::Payload;
use crate::request::{Prepared, Target};

const ON_DEMAND: &str = "ON_DEMAND";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SQS_PRODUCERS: usize = 8;
const SQS_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) struct Fixture<'a> {
    pub queue: Queue,
    run: &'a RunArgs,
    target: &'a Target,
    runtime: &'a Runtime,
    /// `None` for SQS, which has no stream.
    filler: Option<Filler<'a>>,
}

impl<'a> Fixture<'a> {
    pub(super) fn create(
        args: &'a QueueArgs,
        target: &'a Target,
        runtime: &'a Runtime,
    ) -> Result<Self, Failure> {
        let protocol = args.protocol;
        let run = &args.run;
        let name = run.stream_name();
        let (address, filler) = if protocol == Protocol::Kinesis {
            create_stream(run)?;
            let kinesis = run.client.connect()?;
            let attributes = attributes(args.dead_letters);
            let arn = runtime.block_on(create_on_stream(&kinesis, &name, attributes));
            // The error of the queue says more than a second one of the stream.
            let arn = arn.inspect_err(|_| drop(delete_stream(run)))?;
            (arn, Some(Filler::new(run, target)))
        } else {
            let request = protocol.create_sqs_queue(&name);
            let body = runtime.block_on(call_once(protocol, target, request))?;
            let url = protocol
                .texts(&body, "QueueUrl")
                .pop()
                .ok_or_else(|| Failure::Other(anyhow!("CreateQueue returned no QueueUrl")))?;
            (url.replace("\\/", "/"), None)
        };
        Ok(Self {
            queue: Queue { protocol, address },
            run,
            target,
            runtime,
            filler,
        })
    }

    /// Adds whole batches with at least this many records. Returns the number of records.
    pub(super) fn fill(&self, records: u64) -> Result<u64, Failure> {
        if let Some(filler) = &self.filler {
            return filler.put(records);
        }
        let calls = records.div_ceil(BATCH_RECORDS);
        let left = Cell::new(calls);
        let producers = (0..SQS_PRODUCERS).map(|seed| self.send(seed, &left));
        self.runtime.block_on(try_join_all(producers))?;
        Ok(calls * BATCH_RECORDS)
    }

    /// Sends batches to SQS until no call is left.
    async fn send(&self, seed: usize, left: &Cell<u64>) -> Result<(), Failure> {
        let mut payload = Payload::new(seed, self.run.record_size);
        let letter = |byte: &u8| char::from(b'a' + byte % 26);
        let text = |_| payload.data().iter().map(letter).collect();
        let texts: Vec<String> = (0..BATCH_RECORDS).map(text).collect();
        let bodies: Vec<&str> = texts.iter().map(String::as_str).collect();
        let mut request = self.queue.send_to_sqs(&bodies);
        let protocol = self.queue.protocol;
        let mut connection = Connection::open(&self.target.endpoint).await?;
        while let Some(rest) = left.get().checked_sub(1) {
            left.set(rest);
            let body = call(protocol, self.target, &mut connection, &mut request).await?;
            let BatchResult {
                successful: sent,
                codes,
            } = protocol.entries(&body);
            if sent != BATCH_RECORDS {
                return Err(Failure::Other(anyhow!(
                    "cannot fill the queue: {sent} of {BATCH_RECORDS} messages accepted, errors {codes:?}"
                )));
            }
        }
        Ok(())
    }

    /// The open shards of the stream. A server may reshard an on-demand stream during the run.
    pub(super) fn open_shards(&self) -> Result<Option<i32>, Failure> {
        if self.filler.is_none() {
            return Ok(None);
        }
        let kinesis = self.run.client.connect()?;
        let name = self.run.stream_name();
        let stream = self
            .runtime
            .block_on(wait_until_active(&kinesis, &name, ACTIVE_TIMEOUT))?;
        Ok(Some(stream.open_shard_count))
    }

    /// Deletes the queue and its stream, unless `--keep` is set.
    pub(super) fn delete(self) -> Result<(), Failure> {
        if self.run.keep {
            return Ok(());
        }
        if self.filler.is_none() {
            let deleted = call_once(
                self.queue.protocol,
                self.target,
                self.queue.delete_from_sqs(),
            );
            return self.runtime.block_on(deleted).map(drop);
        }
        let kinesis = self.run.client.connect()?;
        let input = DeleteQueueInput {
            queue_arn: self.queue.address,
        };
        self.runtime
            .block_on(kinesis.call_without_output(Action::DeleteQueue, &input))?;
        delete_stream(self.run)
    }
}

/// With `dead_letters`, a record returns at once, and the next receive makes it a dead letter.
fn attributes(dead_letters: bool) -> QueueAttributes {
    QueueAttributes {
        visibility_timeout_seconds: Some(if dead_letters { 0 } else { VISIBILITY_SECONDS }),
        dead_letter_configuration: dead_letters.then(|| DeadLetterConfiguration {
            target_type: "BUILT_IN".to_owned(),
            max_receive_count: Some(1),
        }),
    }
}

/// Returns the ARN of a new, active queue. Only a provisioned stream starts with a chosen number of shards, and only
/// an on-demand stream accepts a queue.
async fn create_on_stream(
    kinesis: &Kinesis,
    name: &str,
    attributes: QueueAttributes,
) -> Result<String, Failure> {
    let stream = wait_until_active(kinesis, name, ACTIVE_TIMEOUT).await?;
    if stream
        .stream_mode_details
        .is_none_or(|details| details.stream_mode != ON_DEMAND)
    {
        let input = UpdateStreamModeInput {
            stream_arn: stream.stream_arn.clone(),
            stream_mode_details: StreamModeDetails {
                stream_mode: ON_DEMAND.to_owned(),
            },
            ..UpdateStreamModeInput::default()
        };
        kinesis
            .call_without_output(Action::UpdateStreamMode, &input)
            .await?;
        wait_until_active(kinesis, name, ACTIVE_TIMEOUT).await?;
    }
    let input = CreateQueueInput {
        queue_name: format!("bench-{}", std::process::id()),
        stream_configuration_list: vec![QueueStreamConfiguration {
            stream_arn: stream.stream_arn,
            starting_position: None,
        }],
        queue_attributes: Some(attributes),
        tags: None,
    };
    let created: CreateQueueOutput = kinesis.call(Action::CreateQueue, &input).await?;
    let input = DescribeQueueInput {
        queue_arn: created.queue_description.queue_arn,
    };
    let active = async {
        loop {
            let found: DescribeQueueOutput = kinesis.call(Action::DescribeQueue, &input).await?;
            if found.queue_description.queue_status == "ACTIVE" {
                return Ok(found.queue_description.queue_arn);
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let late = |_| Failure::Other(anyhow!("the queue is not ACTIVE after {ACTIVE_TIMEOUT:?}"));
    timeout(ACTIVE_TIMEOUT, active).await.map_err(late)?
}

async fn call_once(
    protocol: Protocol,
    target: &Target,
    mut request: Prepared,
) -> Result<Vec<u8>, Failure> {
    let mut connection = Connection::open(&target.endpoint).await?;
    call(protocol, target, &mut connection, &mut request).await
}

/// A call to SQS that must succeed.
async fn call(
    protocol: Protocol,
    target: &Target,
    connection: &mut Connection,
    request: &mut Prepared,
) -> Result<Vec<u8>, Failure> {
    let (head, body) = request.bytes(target);
    let late = |_| Failure::Other(anyhow!("no response from SQS within {SQS_TIMEOUT:?}"));
    let response = timeout(SQS_TIMEOUT, connection.exchange(head, body))
        .await
        .map_err(late)??;
    let rejected = |kind| Failure::Other(anyhow!("SQS rejected a request: {kind}"));
    protocol
        .body(&response)
        .map(<[u8]>::to_vec)
        .map_err(rejected)
}
