//! `anabranch completions`: prints a completion script for a shell. The script asks this program for the candidates, so it
//! also completes the names of streams and queues.

use std::ffi::OsStr;
use std::io::Write as _;

use anabranch_client::command::{ClientArgs, Failure, Outcome, block_on};
use anabranch_wire::Action;
use anabranch_wire::shapes::{
    ListQueuesInput, ListQueuesOutput, ListStreamsInput, ListStreamsOutput,
};
use clap::{Args, Command, Parser, ValueEnum};
use clap_complete::CompletionCandidate;
use clap_complete::engine::ArgValueCompleter;
use clap_complete::env::{Bash, CompleteEnv, Elvish, EnvCompleter, Fish, Powershell, Zsh};

/// The variable with which the script calls this program.
const VARIABLE: &str = "ANABRANCH_COMPLETE";
/// The most names that a shell shows at once.
const STREAMS_MAX: i32 = 100;
/// The largest page of `ListQueues`, which cannot start at a name.
const QUEUES_MAX: i32 = 10_000;

/// Print a shell completion script
///
/// bash:  anabranch completions bash > /etc/bash_completion.d/anabranch
/// zsh:   anabranch completions zsh > "${fpath[1]}/_anabranch"
/// fish:  anabranch completions fish > ~/.config/fish/completions/anabranch.fish
#[derive(Debug, Args)]
#[command(verbatim_doc_comment)]
pub struct CompletionsArgs {
    /// Shell to generate the script for
    shell: Shell,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Shell {
    Bash,
    Elvish,
    Fish,
    Powershell,
    Zsh,
}

pub fn run(args: &CompletionsArgs) -> Result<Outcome, Failure> {
    let shell: &dyn EnvCompleter = match args.shell {
        Shell::Bash => &Bash,
        Shell::Elvish => &Elvish,
        Shell::Fish => &Fish,
        Shell::Powershell => &Powershell,
        Shell::Zsh => &Zsh,
    };
    let program = "anabranch";
    let mut script = Vec::new();
    shell.write_registration(VARIABLE, program, program, program, &mut script)?;
    std::io::stdout().lock().write_all(&script)?;
    Ok(Outcome::Done)
}

/// Answers the script of a shell, and ends the process. Returns if no shell asks.
pub fn answer_shell(command: fn() -> Command) {
    let with_names = move || command().mut_subcommands(complete_names);
    CompleteEnv::with_factory(with_names)
        .var(VARIABLE)
        .complete();
}

/// Adds completers to the arguments `stream` and `queue` of a command and its subcommands.
fn complete_names(command: Command) -> Command {
    let command = command.mut_args(|arg| {
        if arg.get_id() == "stream" {
            arg.add(ArgValueCompleter::new(stream_names))
        } else if arg.get_id() == "queue" {
            arg.add(ArgValueCompleter::new(queue_names))
        } else {
            arg
        }
    });
    command.mut_subcommands(complete_names)
}

/// The connection from the environment.
#[derive(Parser)]
struct Connection {
    #[command(flatten)]
    client: ClientArgs,
}

/// The streams whose names begin with `typed`. The list is empty if the server does not respond at once.
fn stream_names(typed: &OsStr) -> Vec<CompletionCandidate> {
    let typed = typed.to_string_lossy().into_owned();
    let mut names = Vec::new();
    let listed = block_on(async {
        let connection = Connection::parse_from(["anabranch", "--timeout", "1s"]);
        let input = ListStreamsInput {
            limit: Some(STREAMS_MAX),
            // The server returns the names after this one, in order.
            exclusive_start_stream_name: before(&typed),
            ..ListStreamsInput::default()
        };
        let kinesis = connection.client.connect()?;
        let page: ListStreamsOutput = kinesis.call_once(Action::ListStreams, &input).await?;
        names = page.stream_names;
        Ok(Outcome::Done)
    });
    if listed.is_err() {
        return Vec::new();
    }
    names
        .into_iter()
        .filter(|name| name.starts_with(&typed))
        .map(CompletionCandidate::new)
        .collect()
}

/// The queues whose names begin with `typed`. The list is empty if the server does not respond at once.
fn queue_names(typed: &OsStr) -> Vec<CompletionCandidate> {
    let typed = typed.to_string_lossy().into_owned();
    let mut queues = Vec::new();
    let listed = block_on(async {
        let connection = Connection::parse_from(["anabranch", "--timeout", "1s"]);
        let input = ListQueuesInput {
            max_results: Some(QUEUES_MAX),
            ..ListQueuesInput::default()
        };
        let kinesis = connection.client.connect()?;
        let page: ListQueuesOutput = kinesis.call_once(Action::ListQueues, &input).await?;
        queues = page.queue_summaries;
        Ok(Outcome::Done)
    });
    if listed.is_err() {
        return Vec::new();
    }
    queues
        .into_iter()
        .map(|queue| queue.queue_name)
        .filter(|name| name.starts_with(&typed))
        .map(CompletionCandidate::new)
        .collect()
}

/// A name directly before all that begin with `typed`.
fn before(typed: &str) -> Option<String> {
    let (last, start) = typed.as_bytes().split_last()?;
    let start = std::str::from_utf8(start).ok()?;
    let previous = char::from(last.checked_sub(1)?);
    let is_valid = previous.is_ascii_alphanumeric() || "_.-".contains(previous);
    if is_valid {
        Some(format!("{start}{previous}z"))
    } else {
        before(start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_starts_shortly_before_the_typed_name() {
        for (typed, expected) in [
            ("", None),
            ("orders", Some("orderrz")),
            ("a-", None),
            ("xa", Some("wz")),
        ] {
            assert_eq!(before(typed).as_deref(), expected, "{typed}");
        }
    }
}
