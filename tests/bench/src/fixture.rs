//! Creates the stream of a run, fills it, and deletes it at the end.

use std::time::Duration;

use anabranch_client::command::{Failure, block_on};
use anabranch_client::{Kinesis, wait_until_active};
use anabranch_wire::shapes::{CreateStreamInput, DeleteStreamInput};
use anabranch_wire::{Action, ErrorKind};

use super::RunArgs;
use crate::calls::Calls;
use crate::payload::Payload;
use crate::put::Writes;
use crate::request::Target;
use crate::window::Window;

/// The maximum time to wait until a stream is ACTIVE.
pub(crate) const ACTIVE_TIMEOUT: Duration = Duration::from_mins(1);

/// Records per `PutRecords` call when filling the stream.
const FILL_BATCH_RECORDS: u64 = 500;

/// Writes the records that a workload reads.
pub(crate) struct Filler<'a> {
    writes: Writes<'a>,
    target: &'a Target,
    calls: Vec<Calls>,
}

impl<'a> Filler<'a> {
    pub(crate) fn new(run: &'a RunArgs, target: &'a Target) -> Self {
        let writes = Writes {
            run,
            stream: run.stream_name(),
            producers: 4,
            batch: Some(FILL_BATCH_RECORDS),
            rate: None,
            calls_per_second: None,
            has_sdk_headers: true,
            payload: Payload::new(0, run.record_size),
        };
        let calls = writes.prepare(target.codec);
        Self {
            writes,
            target,
            calls,
        }
    }

    /// Puts whole batches with at least this many records. Returns the number of records.
    pub(crate) fn put(&self, records: u64) -> Result<u64, Failure> {
        let calls = records.div_ceil(FILL_BATCH_RECORDS);
        let window = Window::of_requests(calls, Duration::from_mins(10));
        let written = self
            .writes
            .measure(self.target, &self.calls, &window)?
            .tally;
        match written.errors.first_key_value() {
            None => Ok(written.records),
            Some((kind, count)) => Err(Failure::Other(anyhow::anyhow!(
                "cannot fill the stream: {count} × {kind}"
            ))),
        }
    }
}

/// Creates the stream of a run. With `--stream`, it may already exist.
pub(crate) fn create_stream(args: &RunArgs) -> Result<(), Failure> {
    let kinesis = args.client.connect()?;
    let name = args.stream_name();
    run_step(async {
        let input = CreateStreamInput {
            stream_name: name.clone(),
            shard_count: Some(args.shards),
            ..CreateStreamInput::default()
        };
        match kinesis
            .call_without_output(Action::CreateStream, &input)
            .await
        {
            Err(error) if args.stream.is_some() && error.is(ErrorKind::ResourceInUseException) => {
                args.has_found_stream.get_or_init(|| ());
            }
            created => created?,
        }
        wait_until_active(&kinesis, &name, ACTIVE_TIMEOUT)
            .await
            .map(drop)
    })
}

/// Deletes the stream of a run, unless `--keep` is set or the run has not created it.
pub(crate) fn delete_stream(args: &RunArgs) -> Result<(), Failure> {
    if args.keep || args.has_found_stream.get().is_some() {
        return Ok(());
    }
    let kinesis = args.client.connect()?;
    run_step(async { delete(&kinesis, args.stream_name()).await })
}

async fn delete(kinesis: &Kinesis, name: String) -> Result<(), Failure> {
    let input = DeleteStreamInput {
        stream_name: Some(name),
        enforce_consumer_deletion: Some(true),
        ..DeleteStreamInput::default()
    };
    Ok(kinesis
        .call_without_output(Action::DeleteStream, &input)
        .await?)
}

/// Runs an async step on its own runtime.
fn run_step(step: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    block_on(async {
        step.await
            .map(|()| anabranch_client::command::Outcome::Done)
    })
    .map(drop)
}
