//! `anabranch queue ack` and `restore`: takes receipt handles from the arguments or from standard input, and sends them in batches.

use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd as _;

use anabranch_client::command::{Failure, Outcome, print_message};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};

use super::Target;
use super::api::{BATCH_MAX, Queue, Settlement};
use super::handle_syntax::{handle_of, is_handle};
use super::tally::Tally;

/// The longest line of input. It has room for a record of 10 MiB as JSON, with each byte escaped.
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
            // After a record, this line continues its data. Among bare handles it is a mistake, which the server then reports.
            return (!self.has_records).then_some(handle);
        }
        let rest = line.strip_prefix(handle.as_bytes());
        self.has_records |= rest.is_some_and(|rest| rest.starts_with(b"\t"));
        Some(handle)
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
