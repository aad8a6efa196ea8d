//! `anabranch queue create`, `update` and `delete`.

use std::time::{Duration, Instant};

use anabranch_catalog::manifests::api::{ApplyManifestsInput, Kind};
use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, align_columns, parse_duration, print_json,
    print_line,
};
use anabranch_client::{CallError, Kinesis, Position, rfc3339, stream_summary};
use anabranch_wire::shapes::{
    CreateQueueInput, CreateQueueOutput, DeadLetterConfiguration, DeleteQueueInput,
    DescribeQueueInput, DescribeQueueOutput, QueueAttributes, QueueDescription,
    QueueStartingPosition, QueueStreamConfiguration, UpdateQueueInput,
};
use anabranch_wire::{Action, ErrorKind};
use anyhow::anyhow;
use clap::{ArgGroup, Args, value_parser};
use serde_json::{Value, json};

use super::Target;
use super::api::list_queues;
use crate::confirmation::Confirmation;
use crate::{objects, server_time};

/// How long a command waits until its change has taken effect.
const TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Create a queue and wait until it is ACTIVE
#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Name of the queue: at most 128 letters, digits, `_`, `.` and `-`
    name: String,
    /// Stream whose records the queue delivers. With AWS, it must be on demand
    #[arg(long, value_name = "NAME")]
    stream: String,
    /// The first records to deliver: latest, trim-horizon, a time, or how long ago
    #[arg(long, value_name = "POSITION", default_value = "latest")]
    from: Position,
    #[command(flatten)]
    settings: SettingArgs,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Change the settings of a queue
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true).args([
    "visibility_timeout", "max_receive_count", "no_dead_letters",
]))]
pub(super) struct UpdateArgs {
    #[command(flatten)]
    settings: SettingArgs,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct SettingArgs {
    /// How long a received record stays in flight before it is delivered again, up to 12h. A new queue has 30s
    #[arg(long, value_name = "TIME", value_parser = parse_visibility_timeout)]
    visibility_timeout: Option<i32>,
    /// How often a record is delivered before it becomes a dead letter. A new queue has 6
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(i32).range(1..=1_000))]
    max_receive_count: Option<i32>,
    /// Deliver a record until it is acknowledged or expires
    #[arg(long, conflicts_with = "max_receive_count")]
    no_dead_letters: bool,
}

/// Parses a visibility timeout into seconds.
fn parse_visibility_timeout(text: &str) -> Result<i32, String> {
    let timeout = parse_duration(text).map_err(|error| error.to_string())?;
    i32::try_from(timeout.as_secs())
        .ok()
        .filter(|_| timeout.subsec_nanos() == 0 && timeout <= Duration::from_hours(12))
        .ok_or_else(|| "use whole seconds up to 12h, such as 30s or 2m".to_owned())
}

impl SettingArgs {
    fn attributes(&self) -> QueueAttributes {
        let is_given = self.no_dead_letters || self.max_receive_count.is_some();
        let target_type = if self.no_dead_letters {
            "NONE"
        } else {
            "BUILT_IN"
        };
        QueueAttributes {
            visibility_timeout_seconds: self.visibility_timeout,
            dead_letter_configuration: is_given.then(|| DeadLetterConfiguration {
                target_type: target_type.to_owned(),
                max_receive_count: self.max_receive_count,
            }),
        }
    }
}

/// A starting position, with its type as the Kinesis API and as a manifest spell it.
struct Start {
    in_api: QueueStartingPosition,
    type_in_manifest: &'static str,
}

impl Start {
    fn of(position: &Position) -> Result<Self, Failure> {
        let start = |kind: &str, type_in_manifest, timestamp| Self {
            in_api: QueueStartingPosition {
                kind: kind.to_owned(),
                timestamp,
            },
            type_in_manifest,
        };
        match position {
            Position::Latest => Ok(start("LATEST", "Latest", None)),
            Position::TrimHorizon => Ok(start("TRIM_HORIZON", "TrimHorizon", None)),
            Position::Time(time) => Ok(start("AT_TIMESTAMP", "AtTimestamp", Some(*time))),
            _ => Err(Failure::usage(
                "a queue cannot start at a sequence number: give --from a time, latest or trim-horizon",
            )),
        }
    }
}

pub(super) async fn create(args: &CreateArgs) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    let start = Start::of(&server_time::resolve(&kinesis, args.from.clone()).await?)?;
    let stream = stream_summary(&kinesis, &args.stream).await?;
    let mode = stream.stream_mode_details.as_ref();
    // `CreateQueue` refuses a provisioned stream, as in AWS. A manifest does not.
    let arn = if mode.is_some_and(|mode| mode.stream_mode == "ON_DEMAND") {
        let input = CreateQueueInput {
            queue_name: args.name.clone(),
            stream_configuration_list: vec![QueueStreamConfiguration {
                stream_arn: stream.stream_arn,
                starting_position: Some(start.in_api),
            }],
            queue_attributes: Some(args.settings.attributes()),
            tags: None,
        };
        let output: CreateQueueOutput = kinesis
            .call(Action::CreateQueue, &input)
            .await
            .map_err(objects::explain)?;
        output.queue_description.queue_arn
    } else {
        create_from_manifest(&kinesis, args, &start).await?
    };
    show(&wait_until_active(&kinesis, &arn).await?, &args.output)
}

/// Returns the ARN of the new queue.
async fn create_from_manifest(
    kinesis: &Kinesis,
    args: &CreateArgs,
    start: &Start,
) -> Result<String, Failure> {
    let stream = objects::manifest_of(kinesis, Kind::DataStream, &args.stream).await?;
    let input = ApplyManifestsInput {
        manifests: vec![manifest(args, start, &stream)],
        create_only: true,
        ..ApplyManifestsInput::default()
    };
    objects::apply(kinesis, &input).await?;

    let deadline = Instant::now() + TIMEOUT;
    loop {
        let mut queues = list_queues(kinesis).await?.into_iter();
        if let Some(queue) = queues.find(|queue| queue.queue_name == args.name) {
            return Ok(queue.queue_arn);
        }
        pause(deadline, &format!("{} is still not listed", args.name)).await?;
    }
}

/// The manifest of a new queue. `stream` is the manifest of its stream.
fn manifest(args: &CreateArgs, start: &Start, stream: &Value) -> Value {
    let settings = &args.settings;
    let mut spec = json!({
        "stream": stream["metadata"]["name"],
        "startingPosition": { "type": start.type_in_manifest },
        "deadLetters": { "enabled": !settings.no_dead_letters },
    });
    if let Some(time) = start.in_api.timestamp {
        spec["startingPosition"]["timestamp"] = json!(rfc3339(time));
    }
    if let Some(seconds) = settings.visibility_timeout {
        spec["visibilityTimeout"] = json!(format!("{seconds}s"));
    }
    if let Some(count) = settings.max_receive_count {
        spec["deadLetters"]["maxReceiveCount"] = json!(count);
    }
    // Kubernetes allows fewer characters in a name than Kinesis.
    let object_name = args.name.to_lowercase().replace('_', "-");
    if object_name != args.name {
        spec["queueName"] = json!(args.name);
    }
    json!({
        "apiVersion": stream["apiVersion"],
        "kind": "Queue",
        "metadata": { "name": object_name },
        "spec": spec,
    })
}

pub(super) async fn update(args: &UpdateArgs) -> Result<Outcome, Failure> {
    let kinesis = args.target.client.connect()?;
    let queue = find_unowned(&kinesis, &args.target).await?;
    let input = UpdateQueueInput {
        queue_arn: queue.queue_arn,
        queue_attributes: args.settings.attributes(),
    };
    kinesis
        .call_without_output(Action::UpdateQueue, &input)
        .await?;
    show(
        &wait_until_active(&kinesis, &input.queue_arn).await?,
        &args.target.output,
    )
}

pub(super) async fn delete(
    target: &Target,
    confirmation: &Confirmation,
) -> Result<Outcome, Failure> {
    let kinesis = target.client.connect()?;
    let queue = find_unowned(&kinesis, target).await?;
    let name = queue.queue_name;
    confirmation.require(&format!(
        "delete the queue {name}, which forgets its unacknowledged records and its dead letters?"
    ))?;
    let input = DeleteQueueInput {
        queue_arn: queue.queue_arn,
    };
    kinesis
        .call_without_output(Action::DeleteQueue, &input)
        .await?;

    let deadline = Instant::now() + TIMEOUT;
    loop {
        match describe(&kinesis, &input.queue_arn).await {
            Err(error) if error.is(ErrorKind::ResourceNotFoundException) => break,
            Err(error) => return Err(error.into()),
            Ok(_) => pause(deadline, &format!("{name} is still being deleted")).await?,
        }
    }
    target.output.print_status(&format!("{name} is deleted"));
    Ok(Outcome::Done)
}

async fn find_unowned(kinesis: &Kinesis, target: &Target) -> Result<QueueDescription, Failure> {
    let found = target.find().await?;
    let queue = describe(kinesis, found.arn()).await?;
    objects::check_unowned(kinesis, Kind::Queue, &queue.queue_name).await?;
    Ok(queue)
}

async fn describe(kinesis: &Kinesis, arn: &str) -> Result<QueueDescription, CallError> {
    let input = DescribeQueueInput {
        queue_arn: arn.to_owned(),
    };
    let output: DescribeQueueOutput = kinesis.call(Action::DescribeQueue, &input).await?;
    Ok(output.queue_description)
}

async fn wait_until_active(kinesis: &Kinesis, arn: &str) -> Result<QueueDescription, Failure> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let queue = describe(kinesis, arn).await?;
        if queue.queue_status == "ACTIVE" {
            return Ok(queue);
        }
        let state = format!("{} is still {}", queue.queue_name, queue.queue_status);
        pause(deadline, &state).await?;
    }
}

/// Waits before the next poll. After the deadline, it fails with `state`.
async fn pause(deadline: Instant, state: &str) -> anyhow::Result<()> {
    if Instant::now() > deadline {
        return Err(anyhow!("{state} after {} s", TIMEOUT.as_secs()));
    }
    tokio::time::sleep(POLL_INTERVAL).await;
    Ok(())
}

fn show(queue: &QueueDescription, output: &OutputArgs) -> Result<Outcome, Failure> {
    let source = queue.stream_configuration_list.first();
    let stream = source.and_then(|source| source.stream_arn.rsplit('/').next());
    let attributes = queue.queue_attributes.clone().unwrap_or_default();
    let timeout = attributes.visibility_timeout_seconds;
    let receives = attributes
        .dead_letter_configuration
        .and_then(|dead_letters| dead_letters.max_receive_count);

    if output.output == Output::Json {
        print_json(&json!({
            "name": queue.queue_name,
            "arn": queue.queue_arn,
            "stream": stream,
            "status": queue.queue_status,
            "visibilityTimeoutSeconds": timeout,
            "maxReceiveCount": receives,
            "created": rfc3339(queue.queue_creation_timestamp),
        }))?;
        return Ok(Outcome::Done);
    }
    let row = |name: &str, value: String| vec![name.to_owned(), value];
    let rows = [
        row("name", queue.queue_name.clone()),
        row("stream", stream.unwrap_or_default().to_owned()),
        row("status", queue.queue_status.to_lowercase()),
        row(
            "visibility timeout",
            timeout.map_or("unknown".to_owned(), |seconds| format!("{seconds} s")),
        ),
        row(
            "max receive count",
            receives.map_or("no limit".to_owned(), |count| count.to_string()),
        ),
        row("arn", queue.queue_arn.clone()),
    ];
    print_line(align_columns(&rows).trim_end())?;
    Ok(Outcome::Done)
}
