//! The question that a command asks on a terminal before it destroys something.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, IsTerminal as _};

use anabranch_client::command::{Failure, print_message};
use anyhow::anyhow;
use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct Confirmation {
    /// Do not ask for a confirmation on a terminal
    #[arg(long, short)]
    yes: bool,
}

impl Confirmation {
    pub(crate) fn is_needed(&self) -> bool {
        !self.yes && (io::stdin().is_terminal() || terminal_beside_input().is_some())
    }

    /// Fails if a confirmation is needed, and the user does not give it.
    pub(crate) fn require(&self, question: &str) -> Result<(), Failure> {
        if !self.is_needed() || ask(question)? {
            return Ok(());
        }
        Err(anyhow!("nothing was changed").into())
    }
}

/// The user's terminal, if the standard input is something else, as in `cat FILE | anabranch delete -f -`.
fn terminal_beside_input() -> Option<File> {
    let is_redirected = !io::stdin().is_terminal() && io::stderr().is_terminal();
    is_redirected.then(|| File::open("/dev/tty").ok())?
}

/// Whether the user answers with yes.
pub(crate) fn ask(question: &str) -> io::Result<bool> {
    print_message(&format!("{question} [y/N]"));
    let mut answer = String::new();
    match terminal_beside_input() {
        Some(terminal) => BufReader::new(terminal).read_line(&mut answer)?,
        None => io::stdin().read_line(&mut answer)?,
    };
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

/// The question before a retention is shortened to `hours`.
pub(crate) fn shorter_retention(stream: &str, hours: u64) -> String {
    let age = crate::table::counted(hours, "hour");
    format!("delete the records of {stream} that are older than {age}, for good?")
}
