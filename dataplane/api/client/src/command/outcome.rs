//! Results of a command: the exit code, the error message and a hint for the user.

use std::future::Future;
use std::io;
use std::path::Path;
use std::process::ExitCode;

use super::output::print_message;
use crate::CallError;

/// Result of a command that has nothing more to report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The command completed.
    Done,
    /// Some parts failed, and the command has already reported them.
    Partly,
    /// Nothing succeeded, and the command has already reported why.
    Failed,
    /// The user pressed ^C.
    Interrupted,
}

impl Outcome {
    pub fn exit_code(self) -> ExitCode {
        match self {
            Self::Done => ExitCode::SUCCESS,
            Self::Partly => ExitCode::from(3),
            Self::Failed => ExitCode::FAILURE,
            Self::Interrupted => ExitCode::from(130),
        }
    }
}

/// Why a command failed.
#[derive(Debug)]
pub enum Failure {
    /// An invalid command line, printed by clap. clap also reports `--help` as an error.
    CommandLine(clap::Error),
    /// An invalid setting or combination of settings.
    Usage(String),
    Call(CallError),
    /// Reading input or writing output failed.
    Io(io::Error),
    /// Any other error, printed with its chain of causes.
    Other(anyhow::Error),
}

impl Failure {
    pub fn usage(message: impl std::fmt::Display) -> Self {
        Self::Usage(message.to_string())
    }

    /// An invalid value in the config file.
    pub fn in_config_file(path: &Path, error: &clap::Error) -> Self {
        let text = error.to_string();
        let reason = text
            .lines()
            .next()
            .unwrap_or_default()
            .trim_start_matches("error: ");
        Self::Usage(format!("in {}: {reason}", path.display()))
    }

    /// Prints the error to standard error and returns the exit code.
    pub fn report(self) -> ExitCode {
        match self {
            Self::CommandLine(error) => {
                // Printing fails only if the terminal is gone, and then the error has no other place to go.
                let _ = error.print();
                ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
            }
            Self::Usage(message) => {
                print_message(&format!("error: {message}"));
                ExitCode::from(2)
            }
            // `anabranch tail | head`: `head` has read all it needs.
            Self::Io(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
            Self::Io(error) => Self::failed(&error.to_string(), None),
            Self::Call(error) => Self::failed(&error.to_string(), error.hint().as_deref()),
            Self::Other(error) => Self::failed(&format!("{error:#}"), None),
        }
    }

    fn failed(message: &str, hint: Option<&str>) -> ExitCode {
        print_message(&format!("error: {message}"));
        if let Some(hint) = hint {
            print_message(&format!(" hint: {hint}"));
        }
        ExitCode::FAILURE
    }
}

impl From<clap::Error> for Failure {
    fn from(error: clap::Error) -> Self {
        Self::CommandLine(error)
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        Self::Call(error)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::Other(error)
    }
}

/// Runs a client command on one thread, which is enough for work that waits on the network.
pub fn block_on(
    command: impl Future<Output = Result<Outcome, Failure>>,
) -> Result<Outcome, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let outcome = runtime.block_on(command);
    // A pending read of the terminal must not keep the process alive.
    runtime.shutdown_background();
    outcome
}
