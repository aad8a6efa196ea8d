//! `anabranch queue`: manages queues, receives and acknowledges their records, and shows, replays and discards dead letters.

mod api;
mod dead_letters;
mod handle_syntax;
mod handles;
mod receive;
mod record;
mod settings;
mod tally;

use std::collections::HashMap;

use anabranch_catalog::manifests::api::Kind;
use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, group_digits, print_json, print_line,
};
use anabranch_client::{Kinesis, rfc3339};
use anabranch_status::shapes::Backlog;
use anabranch_wire::shapes::QueueSummary;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use self::api::{Queue, Settlement, list_queues};
use crate::admin::status_of_streams;
use crate::confirmation::Confirmation;
use crate::objects;
use crate::table::table;

/// Manage queues, receive their records, and handle their dead letters
///
/// `anabranch queue list --counts` shows how many records each queue has.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES, args_conflicts_with_subcommands = true, alias = "queues")]
pub struct QueueArgs {
    #[command(subcommand)]
    command: Option<QueueCommand>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const EXAMPLES: &str = "\
Examples:
  Create a queue, and list all queues:
    anabranch queue create jobs --stream orders --from trim-horizon
    anabranch queue

  Print up to ten records, each after its receipt handle, and acknowledge one:
    anabranch queue receive jobs --wait 20s
    anabranch queue ack jobs HANDLE

  Save records to a file:
    anabranch queue receive jobs --ack --limit 1000 > jobs.txt

  Read dead letters, and replay or discard them:
    anabranch queue dead jobs -v
    anabranch queue replay jobs --all
    anabranch queue dead jobs | grep 4711 | anabranch queue discard jobs";

#[derive(Debug, Subcommand)]
enum QueueCommand {
    /// List the queues (the default)
    List {
        /// Only the queues of this stream
        stream: Option<String>,
        /// Add the numbers of visible records, records in flight and dead letters, which JSON output always has
        #[arg(long)]
        counts: bool,
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    Create(settings::CreateArgs),
    Update(settings::UpdateArgs),
    /// Print the manifest of a queue, for `anabranch apply`
    Get {
        /// Name of the queue [default: all]
        queue: Option<String>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Delete a queue with its progress and its dead letters. The records stay in the stream
    Delete {
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        target: Target,
    },
    Receive(receive::ReceiveArgs),
    /// Acknowledge records, so that the queue does not deliver them again
    Ack {
        #[command(flatten)]
        target: Target,
        /// Receipt handles [default: from standard input, one a line, or the output of `receive` or `dead`]
        handles: Vec<String>,
        /// The handles are those of dead letters, which this discards
        #[arg(long)]
        dead: bool,
    },
    Dead(dead_letters::DeadArgs),
    /// Replay dead letters, so that the queue delivers them again
    Replay(dead_letters::SettleArgs),
    /// Discard dead letters, so that the queue never delivers them
    Discard(dead_letters::SettleArgs),
    /// The same as `replay`, under the name that the Kinesis API has for it
    Restore(dead_letters::SettleArgs),
}

/// The arguments of all commands for one queue.
#[derive(Debug, Args)]
struct Target {
    /// Name or ARN of the queue. A name needs the permission kinesis:ListQueues
    queue: String,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

impl Target {
    async fn find(&self) -> Result<Queue, Failure> {
        Queue::find(self.client.connect()?, &self.queue).await
    }
}

pub async fn run(args: QueueArgs) -> Result<Outcome, Failure> {
    match args.command {
        None => list(None, false, &args.client, &args.output).await,
        Some(QueueCommand::List {
            stream,
            counts,
            client,
            output,
        }) => list(stream.as_deref(), counts, &client, &output).await,
        Some(QueueCommand::Create(args)) => settings::create(&args).await,
        Some(QueueCommand::Update(args)) => settings::update(&args).await,
        Some(QueueCommand::Get { queue, client }) => {
            objects::print(&client.connect()?, Kind::Queue, queue.as_deref()).await
        }
        Some(QueueCommand::Delete {
            confirmation,
            target,
        }) => settings::delete(&target, &confirmation).await,
        Some(QueueCommand::Receive(args)) => receive::run(&args).await,
        Some(QueueCommand::Ack {
            target,
            handles,
            dead,
        }) => {
            let settlement = if dead {
                Settlement::AcknowledgeDeadLetter
            } else {
                Settlement::Acknowledge
            };
            handles::run(&target, settlement, &handles).await
        }
        Some(QueueCommand::Dead(args)) => dead_letters::show(&args).await,
        Some(QueueCommand::Replay(args)) => dead_letters::settle(&args, Settlement::Replay).await,
        Some(QueueCommand::Discard(args)) => dead_letters::settle(&args, Settlement::Discard).await,
        Some(QueueCommand::Restore(args)) => dead_letters::settle(&args, Settlement::Restore).await,
    }
}

async fn list(
    stream: Option<&str>,
    with_counts: bool,
    client: &ClientArgs,
    output: &OutputArgs,
) -> Result<Outcome, Failure> {
    let kinesis = client.connect()?;
    let mut queues = list_queues(&kinesis).await?;
    if let Some(stream) = stream {
        queues.retain(|queue| stream_name(queue) == stream);
        if queues.is_empty() {
            // This fails if the stream does not exist, so that a misspelled name does not look like a stream without queues.
            anabranch_client::stream_summary(&kinesis, stream).await?;
        }
    }
    queues.sort_by(|one, other| one.queue_name.cmp(&other.queue_name));
    let backlogs = if with_counts || output.output == Output::Json {
        backlogs(&kinesis).await
    } else {
        HashMap::new()
    };
    let backlog = |queue: &QueueSummary| backlogs.get(queue.queue_arn.as_str()).copied();
    match output.output {
        Output::Json => print_json(
            &queues
                .iter()
                .map(|queue| as_json(queue, backlog(queue)))
                .collect(),
        )?,
        Output::Text if queues.is_empty() => output.print_status("no queues"),
        Output::Text => {
            let rows = queues.iter().map(|queue| {
                let name = queue.queue_name.as_str();
                let status = queue.queue_status.as_str();
                let cells = [name, stream_name(queue), status, queue.queue_arn.as_str()];
                let mut cells = cells.map(str::to_owned).to_vec();
                if with_counts {
                    cells.extend(count_cells(backlog(queue)));
                }
                cells
            });
            let mut header = vec!["QUEUE", "STREAM", "STATUS", "ARN"];
            if with_counts {
                header.extend(["VISIBLE", "IN FLIGHT", "DEAD LETTERS"]);
            }
            print_line(&table(&header, rows))?;
        }
    }
    Ok(Outcome::Done)
}

/// The backlogs that the server tells, by the ARN of their queue.
async fn backlogs(kinesis: &Kinesis) -> HashMap<String, Backlog> {
    let streams = status_of_streams(kinesis).await;
    let queues = streams.into_iter().flat_map(|stream| stream.queues);
    queues
        .filter_map(|queue| Some((queue.queue_arn, queue.backlog?)))
        .collect()
}

fn count_cells(backlog: Option<Backlog>) -> [String; 3] {
    match backlog {
        Some(backlog) => {
            [backlog.visible, backlog.in_flight, backlog.dead_letters].map(group_digits)
        }
        None => ["unknown"; 3].map(str::to_owned),
    }
}

fn stream_name(queue: &QueueSummary) -> &str {
    let arn = queue
        .streams
        .first()
        .map_or("", |stream| &stream.stream_arn);
    arn.rsplit_once('/').map_or(arn, |(_, name)| name)
}

fn as_json(queue: &QueueSummary, backlog: Option<Backlog>) -> Value {
    json!({
        "name": queue.queue_name,
        "arn": queue.queue_arn,
        "stream": stream_name(queue),
        "status": queue.queue_status,
        "created": rfc3339(queue.queue_creation_timestamp),
        "visible": backlog.map(|it| it.visible),
        "inFlight": backlog.map(|it| it.in_flight),
        "deadLetters": backlog.map(|it| it.dead_letters),
    })
}
