//! `anabranch queue ack` and `restore`: sends receipt handles in batches, and reports those that fail.

use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd as _;

use anabranch_client::command::{
    Destination, Failure, Outcome, Output, OutputArgs, group_digits, print_json, print_message,
};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};

use super::Target;
use super::api::{BATCH_MAX, FailedEntry, Queue, Settlement};
use super::record::HANDLE_MEMBER;

/// The API rejects a whole call that has a longer handle.
const HANDLE_BYTES_MAX: usize = 1_024;
/// A token with a receipt in base64, and the zeros with which every token begins.
const HANDLE_CHARS: usize = 120;
const HANDLE_START: &str = "AAAAAAAAAA";
/// A record of 10 MiB as JSON, with each byte escaped.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// Sends `handles`, or those of standard input if there are none.
pub(super) async fn run(
    target: &Target,
    settlement: Settlement,
    handles: &[String],
) -> Result<Outcome, Failure> {
    if handles.is_empty() && io::stdin().is_terminal() {
        return Err(Failure::usage(
            "give receipt handles as arguments or on standard input",
        ));
    }
    let queue = target.find().await?;
    let mut tally = Tally::new(settlement);
    if handles.is_empty() {
        settle_input(&queue, &mut tally).await?;
    }
    for batch in handles.chunks(BATCH_MAX) {
        tally.settle(&queue, batch).await;
    }
    tally.report(&target.output)
}

async fn settle_input(queue: &Queue, tally: &mut Tally) -> io::Result<()> {
    // `tokio::io::stdin` needs a feature that only the crates of the tests enable.
    let stdin = std::fs::File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut input = BufReader::with_capacity(64 << 10, tokio::fs::File::from_std(stdin));
    let mut batch = Vec::new();
    let mut line = Vec::new();
    let mut reader = HandleReader::default();
    loop {
        line.clear();
        let mut limited = (&mut input).take(LINE_BYTES_MAX);
        let length = limited.read_until(b'\n', &mut line).await?;
        batch.extend(reader.handle(&line));
        // A handle does not wait for the next line: its visibility timeout could end meanwhile.
        if batch.len() == BATCH_MAX || !input.buffer().contains(&b'\n') {
            tally.settle(queue, &std::mem::take(&mut batch)).await;
        }
        if tally.is_stopped {
            print_message("error: the rest of the input is not read");
            return Ok(());
        }
        if length == 0 {
            return Ok(());
        }
    }
}

/// Finds the handles among the lines of an input.
#[derive(Debug, Default)]
struct HandleReader {
    /// Whether the input has a record in text form, whose data can continue on the following lines.
    has_records: bool,
}

impl HandleReader {
    fn handle(&mut self, line: &[u8]) -> Option<String> {
        let handle = handle_of(line)?;
        if !is_handle(&handle) {
            // Among bare handles, it is a mistake that the user should learn about.
            return (!self.has_records).then_some(handle);
        }
        let rest = line.strip_prefix(handle.as_bytes());
        self.has_records |= rest.is_some_and(|it| it.starts_with(b"\t"));
        Some(handle)
    }
}

/// Whether `ack` and `restore` would take this line of a record for the start of another one.
pub(super) fn has_handle(line: &[u8]) -> bool {
    handle_of(line).is_some_and(|it| is_handle(&it))
}

/// Whether the text has the form of Anabranch's handles.
fn is_handle(text: &str) -> bool {
    text.len() == HANDLE_CHARS && text.starts_with(HANDLE_START)
}

/// The handle of a line of JSON, or the first word. `None` for an empty line.
fn handle_of(line: &[u8]) -> Option<String> {
    let line = line.trim_ascii();
    if line.starts_with(b"{")
        && let Ok(record) = serde_json::from_slice::<Value>(line)
        && let Some(handle) = record[HANDLE_MEMBER].as_str()
    {
        return Some(handle.to_owned());
    }
    let word = line.split(u8::is_ascii_whitespace).next()?;
    let word = &word[..word.len().min(HANDLE_BYTES_MAX + 1)];
    (!word.is_empty()).then(|| String::from_utf8_lossy(word).into_owned())
}

/// The results of all entries of a command.
pub(super) struct Tally {
    settlement: Settlement,
    succeeded: u64,
    failed: Vec<FailedEntry>,
    /// After a call has failed as a whole, no further one is made.
    pub(super) is_stopped: bool,
}

impl Tally {
    pub(super) const fn new(settlement: Settlement) -> Self {
        Self {
            settlement,
            succeeded: 0,
            failed: Vec::new(),
            is_stopped: false,
        }
    }

    pub(super) const fn has_failures(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Sends up to [`BATCH_MAX`] handles. Names those that fail on standard error, and returns them.
    pub(super) async fn settle(&mut self, queue: &Queue, handles: &[String]) -> &[FailedEntry] {
        let before = self.failed.len();
        let is_valid = |handle: &String| (1..=HANDLE_BYTES_MAX).contains(&handle.len());
        let (valid, invalid): (Vec<_>, Vec<_>) = handles.iter().cloned().partition(is_valid);
        self.fail(invalid, "ValidationException", "This is no receipt handle.");
        if self.is_stopped {
            self.fail(valid, "NotSent", "An earlier call has failed.");
        } else if !valid.is_empty() {
            match queue.settle(self.settlement, &valid).await {
                Ok(failed) => {
                    self.succeeded += valid.len().saturating_sub(failed.len()) as u64;
                    self.failed.extend(failed);
                }
                Err(error) => {
                    let effect = if error.is_outcome_unknown() {
                        "The call has failed, but may have taken effect."
                    } else {
                        "The call has failed."
                    };
                    self.fail(valid, error.kind().unwrap_or("NoResponse"), effect);
                    self.is_stopped = true;
                    Failure::Call(error).report();
                }
            }
        }
        let failed = &self.failed[before..];
        for entry in failed {
            let message = entry.error_message.as_deref().unwrap_or_default();
            let text = format!("{}: {}: {message}", entry.receipt_handle, entry.error_code);
            print_message(&format!("error: {}", Destination::stderr().field(&text)));
        }
        failed
    }

    fn fail(&mut self, handles: Vec<String>, code: &str, message: &str) {
        let entries = handles.into_iter().map(|receipt_handle| FailedEntry {
            receipt_handle,
            error_code: code.to_owned(),
            error_message: Some(message.to_owned()),
        });
        self.failed.extend(entries);
    }

    /// Prints the totals.
    pub(super) fn report(&self, output: &OutputArgs) -> Result<Outcome, Failure> {
        let verb = match self.settlement {
            Settlement::Acknowledge | Settlement::AcknowledgeDeadLetter => "acknowledged",
            Settlement::Restore => "restored",
        };
        if output.output == Output::Json {
            let failed = self.failed.iter().map(|it| {
                json!({ HANDLE_MEMBER: it.receipt_handle, "errorCode": it.error_code, "errorMessage": it.error_message })
            });
            let printed =
                print_json(&json!({ verb: self.succeeded, "failed": failed.collect::<Value>() }));
            // A closed pipe counts as success, and must not hide failed entries.
            if !self.has_failures() {
                printed?;
            }
        }
        let succeeded = self.succeeded;
        let failed = self.failed.len() as u64;
        let done = format!("{} {verb}", group_digits(succeeded));
        output.print_status(&match failed {
            0 => done,
            _ => format!("{done}, {} failed", group_digits(failed)),
        });
        Ok(match (succeeded, failed) {
            (_, 0) => Outcome::Done,
            (0, _) => Outcome::Failed,
            _ => Outcome::Partly,
        })
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::opaque_token::{TokenKey, TokenKind};

    use super::super::record::write_after_handle;
    use super::*;

    /// A receipt has 46 bytes.
    fn handle(byte: u8) -> String {
        let key = TokenKey::new(&[7; TokenKey::LEN]);
        let sealed = key.seal(TokenKind::ReceiptHandle, &[byte; 46], [0; 12]);
        sealed.expect("short")
    }

    fn handles(input: &[u8]) -> Vec<String> {
        let mut reader = HandleReader::default();
        let lines = input.split_inclusive(|it| *it == b'\n');
        lines.filter_map(|line| reader.handle(line)).collect()
    }

    #[test]
    fn no_line_of_a_record_is_a_handle() {
        let [first, second, other] = [1, 2, 3].map(handle);
        let harmless = "{\n  \"order\": 4711,\n\n\tword\tword\n}\n";
        let forged = format!("a\n{other}\n {other}\tx\n{{\"receiptHandle\":\"{other}\"}}\n");
        let mut printed = format!("{first}\t").into_bytes();
        write_after_handle(&mut printed, harmless.as_bytes()).expect("in memory");
        assert_eq!(printed, format!("{first}\t{harmless}").into_bytes());
        printed.extend(format!("{second}\t").into_bytes());
        write_after_handle(&mut printed, forged.as_bytes()).expect("in memory");
        assert_eq!(handles(&printed), [first, second]);
    }

    #[test]
    fn a_wrong_word_among_bare_handles_is_sent() {
        let input = format!("{}\ntypo\n", handle(1));
        assert_eq!(handles(input.as_bytes()), [handle(1), "typo".to_owned()]);
    }

    #[test]
    fn a_handle_is_read_from_each_output_format() {
        for (line, expected) in [
            (&b"AB+/=\r\n"[..], Some("AB+/=")),
            (b"AB\tdata \xff\n", Some("AB")),
            (br#"{"data":"x y","receiptHandle":"AB"}"#, Some("AB")),
            (b"{}", Some("{}")),
            (b" \n", None),
        ] {
            assert_eq!(handle_of(line).as_deref(), expected);
        }
    }
}
