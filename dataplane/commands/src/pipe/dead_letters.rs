//! `anabranch pipe dead`, `discard` and `replay`: the dead letters of a pipe that are not handled yet.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};
use std::time::Duration;

use anabranch_client::command::{
    ClientArgs, Destination, Failure, Outcome, Output, OutputArgs, group_digits, print_line,
    print_message,
};
use anabranch_client::{Kinesis, Operation, rfc3339};
use anabranch_pipe_api::dead_letters::{
    DeadLetter, DeadRecord, DescribeReplayInput, DescribeReplayOutput, DiscardDeadLettersOutput,
    HandleDeadLettersInput, IDS_MAX, LetterPage, ListDeadLettersInput, ReplayDeadLettersOutput,
    ReplayStatus,
};
use anabranch_wire::Timestamp;
use anyhow::anyhow;
use clap::Args;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::admin::status_of_pipes;
use crate::record::{data_member, one_field, warn_of_damage};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the command waits for the end of a replay.
const REPLAY_TIMEOUT: Duration = Duration::from_hours(1);
/// The longest line of input. `pipe dead` prints none that is longer.
const LINE_BYTES_MAX: u64 = 8 << 20;
const NO_IDS: &str = "add --all, or the IDs that `anabranch pipe dead` prints";

/// Print dead letters: ID, time, record and error, with tabs between them
///
/// For a pipe without `onFailure`, prints the rejected records that its stream still has. Leaves out those that you have replayed or
/// discarded. A dead letter with several records has a line for each.
#[derive(Debug, Args)]
pub(super) struct DeadArgs {
    /// Name of the pipe
    pipe: String,
    /// Stop after this number of dead letters
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    limit: u64,
    /// Print compressed and aggregated records as they are
    #[arg(long)]
    raw: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Discard dead letters, so that they are no longer listed, counted or replayed
///
/// They stay in their stream or bucket until they expire there.
#[derive(Debug, Args)]
pub(super) struct DiscardArgs {
    /// Name of the pipe
    pipe: String,
    /// IDs of dead letters [default: from standard input, one a line, or the output of `dead`]
    ids: Vec<String>,
    /// Discard all dead letters
    #[arg(long, conflicts_with = "ids")]
    all: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Replay dead letters, so that the pipe delivers them again
///
/// The running pipe delivers these dead letters to its target, and they leave the list. A record that fails again is a new dead letter.
#[derive(Debug, Args)]
pub(super) struct ReplayArgs {
    /// Name of the pipe
    pipe: String,
    /// IDs of dead letters [default: from standard input, one a line, or the output of `dead`]
    ids: Vec<String>,
    /// Replay all dead letters that are neither replayed nor discarded
    #[arg(long, conflicts_with = "ids")]
    all: bool,
    /// With `upsert`, let dead letters replace newer rows or documents with their keys
    #[arg(long)]
    overwrite: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn show(args: &DeadArgs) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    let mut input = ListDeadLettersInput {
        pipe_name: args.pipe.clone(),
        ..ListDeadLettersInput::default()
    };
    let mut left = args.limit;
    loop {
        input.limit = usize::try_from(left).ok();
        let page: LetterPage = kinesis.call(Operation::LIST_DEAD_LETTERS, &input).await?;
        print_letters(&page.dead_letters, args)?;
        left = left.saturating_sub(page.dead_letters.len() as u64);
        input.next_token = page.next_token;
        if input.next_token.is_none() {
            if left == args.limit {
                args.output.print_status("no dead letters");
            }
            return Ok(Outcome::Done);
        }
        if left == 0 {
            let status = "stopped at --limit; the pipe may have more dead letters";
            args.output.print_status(status);
            return Ok(Outcome::Done);
        }
    }
}

/// The data of a record as it is printed.
struct Shown {
    data: Vec<u8>,
    is_truncated: bool,
}

impl Shown {
    fn of(record: &DeadRecord, args: &DeadArgs) -> Self {
        let content = record.decoded.as_ref().filter(|_| !args.raw);
        if content.is_some_and(|it| it.is_damaged) {
            warn_of_damage(&record.sequence_number);
        }
        match content {
            Some(decoded) => Self {
                data: decoded.data.0.to_vec(),
                is_truncated: decoded.is_truncated,
            },
            None => Self {
                data: base64_simd::STANDARD
                    .decode_to_vec(&record.data)
                    .unwrap_or_default(),
                is_truncated: record.is_truncated,
            },
        }
    }
}

fn print_letters(letters: &[DeadLetter], args: &DeadArgs) -> io::Result<()> {
    let stdout = Destination::stdout();
    let mut output = io::BufWriter::new(io::stdout().lock());
    for letter in letters {
        if args.output.output == Output::Json {
            let line = as_json(letter, args).to_string();
            writeln!(output, "{}", stdout.text(&line))?;
            continue;
        }
        let id = &letter.id;
        let time = rfc3339(Timestamp(letter.failed_at));
        let error = one_field(letter.error.as_bytes());
        for record in record_fields(letter, args) {
            let record = stdout.field(&record);
            writeln!(output, "{id}\t{time}\t{record}\t{}", stdout.field(&error))?;
        }
    }
    output.flush()
}

/// The text for each record of a dead letter, and a note about those that are not shown.
fn record_fields(letter: &DeadLetter, args: &DeadArgs) -> Vec<String> {
    let shown = letter.records.iter().map(|record| {
        let Shown { data, is_truncated } = Shown::of(record, args);
        one_field(&data) + if is_truncated { "…" } else { "" }
    });
    let mut fields: Vec<String> = shown.collect();
    if fields.is_empty() {
        fields.push("(without its records)".to_owned());
    } else if letter.record_count > fields.len() {
        fields.push(format!("(and {} more)", letter.record_count - fields.len()));
    }
    fields
}

fn as_json(letter: &DeadLetter, args: &DeadArgs) -> Value {
    let records = letter.records.iter().map(|record| {
        let shown = Shown::of(record, args);
        let (name, data) = data_member(&shown.data);
        json!({
            "sequenceNumber": record.sequence_number,
            "partitionKey": record.partition_key,
            "arrival": rfc3339(Timestamp(record.arrived_at)),
            "isTruncated": shown.is_truncated,
            name: data,
        })
    });
    json!({
        "id": letter.id,
        "failed": rfc3339(Timestamp(letter.failed_at)),
        "error": letter.error,
        "shardId": letter.shard_id,
        "recordCount": letter.record_count,
        "records": records.collect::<Value>(),
    })
}

pub(super) async fn discard(args: DiscardArgs) -> Result<Outcome, Failure> {
    let input = with_ids_of_input(HandleDeadLettersInput {
        pipe_name: args.pipe,
        all: args.all,
        overwrite: false,
        ids: args.ids,
    })?;
    let kinesis = args.client.connect()?;
    let discard =
        || kinesis.call::<_, DiscardDeadLettersOutput>(Operation::DISCARD_DEAD_LETTERS, &input);
    let result = if input.all {
        let had_none = has_no_dead_letters(&kinesis, &input.pipe_name).await;
        discard().await?;
        if had_none {
            print_message(&format!(
                "warning: the status of {} had no dead letters",
                input.pipe_name
            ));
        }
        format!("all dead letters of {} discarded", input.pipe_name)
    } else if input.ids.is_empty() {
        "0 discarded".to_owned()
    } else {
        let earlier = discard().await?.already_handled as u64;
        let discarded = group_digits((input.ids.len() as u64).saturating_sub(earlier));
        match earlier {
            0 => format!("{discarded} discarded"),
            _ => format!(
                "{discarded} discarded, {} replayed or discarded already",
                group_digits(earlier)
            ),
        }
    };
    print_line(&result)?;
    Ok(Outcome::Done)
}

/// False also if the caller may not see their number.
async fn has_no_dead_letters(kinesis: &Kinesis, name: &str) -> bool {
    let pipes = status_of_pipes(kinesis).await.unwrap_or_default();
    pipes
        .into_iter()
        .filter(|pipe| pipe.pipe_name == name && pipe.uncounted_rejections == 0)
        .filter_map(|pipe| pipe.dead_letters)
        .any(|letters| letters.count == Some(0))
}

/// Lets the pipe deliver the dead letters, and waits for the result.
pub(super) async fn replay(args: ReplayArgs) -> Result<Outcome, Failure> {
    let names_input = !args.ids.is_empty();
    let input = with_ids_of_input(HandleDeadLettersInput {
        pipe_name: args.pipe,
        all: args.all,
        overwrite: args.overwrite,
        ids: args.ids,
    })?;
    if !input.all && input.ids.is_empty() {
        // A script that has forgotten --all must not seem to have replayed everything.
        if !names_input {
            return Err(Failure::usage(NO_IDS));
        }
        print_line("0 delivered, 0 dead-lettered again")?;
        return Ok(Outcome::Done);
    }
    let kinesis = args.client.connect()?;
    let started: ReplayDeadLettersOutput =
        kinesis.call(Operation::REPLAY_DEAD_LETTERS, &input).await?;
    print_message(
        "the replay runs on the server, also after ^C; `anabranch pipe list` shows whether it waits for the target",
    );
    let status = wait_for_replay(&kinesis, &input.pipe_name, started.replay_id).await?;

    let delivered = group_digits(status.delivered);
    let rejected = group_digits(status.rejected);
    let counts = format!("{delivered} delivered, {rejected} dead-lettered again");
    if let Some(error) = status.error {
        let error = Destination::stderr().field(&error);
        return Err(anyhow!("{error} ({counts})").into());
    }
    // A closed output must not turn a partial replay into a success.
    let _ = print_line(&match status.incomplete {
        0 => counts,
        incomplete => format!(
            "{counts}, {incomplete} skipped because they lack their records: these stay listed until you discard them"
        ),
    });
    if input.all && started.is_continued {
        print_message(
            "warning: this has finished an earlier replay: repeat the command for newer dead letters",
        );
        return Ok(Outcome::Partly);
    }
    Ok(match status.rejected + status.incomplete {
        0 => Outcome::Done,
        _ => Outcome::Partly,
    })
}

async fn wait_for_replay(kinesis: &Kinesis, pipe: &str, id: u64) -> Result<ReplayStatus, Failure> {
    let input = DescribeReplayInput {
        pipe_name: pipe.to_owned(),
    };
    let deadline = Instant::now() + REPLAY_TIMEOUT;
    while Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        let output: DescribeReplayOutput = kinesis.call(Operation::DESCRIBE_REPLAY, &input).await?;
        let Some(status) = output.replay.filter(|status| status.replay_id == id) else {
            let text = "the replay has ended, and a later one has replaced its result";
            return Err(anyhow!(text).into());
        };
        if !status.is_running {
            return Ok(status);
        }
    }
    Err(anyhow!("{pipe} has not finished the replay, and continues: see `anabranch status`").into())
}

/// Takes the IDs from standard input if the arguments have none, or only `-`.
fn with_ids_of_input(mut input: HandleDeadLettersInput) -> Result<HandleDeadLettersInput, Failure> {
    if !input.all && input.ids.iter().all(|id| id == "-") {
        if io::stdin().is_terminal() {
            return Err(Failure::usage(NO_IDS));
        }
        input.ids = read_ids()?;
    }
    input.ids.sort();
    input.ids.dedup();
    Ok(input)
}

fn read_ids() -> Result<Vec<String>, Failure> {
    let mut stdin = io::stdin().lock();
    let mut ids = Vec::new();
    let mut line = Vec::new();
    while (&mut stdin)
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut line)?
        > 0
    {
        let id = id_in(&String::from_utf8_lossy(&line)).filter(|id| ids.last() != Some(id));
        ids.extend(id);
        if ids.len() > IDS_MAX {
            let advice = format!("give at most {IDS_MAX} IDs, or --all");
            return Err(Failure::usage(advice));
        }
        line.clear();
    }
    Ok(ids)
}

/// The ID in a line that `pipe dead` has printed, as text or as JSON.
fn id_in(line: &str) -> Option<String> {
    let json: Value = serde_json::from_str(line).unwrap_or_default();
    let id = json["id"].as_str().or(line.split_whitespace().next())?;
    Some(id.chars().take(64).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_stays_in_its_field() {
        assert_eq!(one_field(b"a\n19b\tx\xff"), "a\\n19b\\tx\\xff");
    }

    #[test]
    fn an_id_is_read_from_each_output_format() {
        for line in ["19b\n", "19b\t2026\t{\"id\":7}\n", r#"{"id":"19b"}"#] {
            assert_eq!(id_in(line).as_deref(), Some("19b"));
        }
        assert_eq!(id_in(" \n"), None);
    }
}
