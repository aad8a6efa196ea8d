//! Splits the input of `put` into lines of limited length.

use std::io;

use anabranch_domain::quota::RECORD_SIZE_KIB_MAX;
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _};

/// The largest record that any stream accepts.
pub(super) const DATA_BYTES_MAX: usize = RECORD_SIZE_KIB_MAX as usize * 1024;
/// The largest record, with room for its key and the separator.
pub(super) const INPUT_BYTES_MAX: usize = DATA_BYTES_MAX + 4096;

pub(super) const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

pub(super) fn has_utf16_mark(line: &[u8]) -> bool {
    matches!(line, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

pub(super) struct Lines<R> {
    input: R,
    /// The part of the next line that has been read.
    partial: Vec<u8>,
    is_at_start: bool,
    bytes_max: usize,
}

impl<R: AsyncBufRead + Unpin> Lines<R> {
    pub(super) fn new(input: R) -> Self {
        Self {
            input,
            partial: Vec::new(),
            is_at_start: true,
            bytes_max: INPUT_BYTES_MAX,
        }
    }

    pub(super) fn with_limit(self, bytes_max: usize) -> Self {
        Self { bytes_max, ..self }
    }

    /// Reads the next line, without its ending. A line longer than the limit is cut off above that length, so the caller must reject it and stop.
    ///
    /// Cancellation-safe: the next call continues the line.
    pub(super) async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        if !self.partial.ends_with(b"\n") {
            let room = (self.bytes_max + 1).saturating_sub(self.partial.len());
            let mut limited = (&mut self.input).take(room as u64);
            limited.read_until(b'\n', &mut self.partial).await?;
        }
        if self.is_at_start && self.splits_utf16().await? {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the input is UTF-16: convert it with `iconv -f UTF-16 -t UTF-8`, or write it as one record with --whole",
            ));
        }

        let mut line = std::mem::take(&mut self.partial);
        if std::mem::take(&mut self.is_at_start) && line.starts_with(BYTE_ORDER_MARK) {
            line.drain(..BYTE_ORDER_MARK.len());
        }
        if line.is_empty() {
            return Ok(None);
        }
        if line.pop_if(|last| *last == b'\n').is_some() {
            line.pop_if(|last| *last == b'\r');
        }
        Ok(Some(line))
    }

    /// Whether the first line ends within a character of UTF-16. Binary data can start with the same mark, so this also requires a
    /// zero byte, such as the other half of the line feed.
    async fn splits_utf16(&mut self) -> io::Result<bool> {
        let line = &self.partial;
        Ok(has_utf16_mark(line)
            && line.ends_with(b"\n")
            && (line.contains(&0) || self.input.fill_buf().await?.starts_with(&[0])))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::io::{AsyncWriteExt as _, BufReader};

    use super::*;

    async fn all(input: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        let mut lines = Lines::new(input);
        let mut found = Vec::new();
        while let Some(line) = lines.next().await? {
            found.push(line);
        }
        Ok(found)
    }

    #[tokio::test]
    async fn line_endings_and_a_byte_order_mark_are_not_part_of_the_data() {
        let lines = all(b"\xef\xbb\xbfa\r\n\nb\nc\r").await.expect("lines");
        assert_eq!(lines, [&b"a"[..], b"", b"b", b"c\r"]);
        assert!(all(BYTE_ORDER_MARK).await.expect("no line").is_empty());
    }

    #[tokio::test]
    async fn a_last_line_without_a_line_feed_survives_a_cancelled_read() {
        let (mut producer, input) = tokio::io::duplex(64);
        let mut lines = Lines::new(BufReader::new(input));
        producer.write_all(b"last").await.expect("room");
        assert!(lines.next().now_or_never().is_none());
        drop(producer);
        assert_eq!(lines.next().await.expect("read"), Some(b"last".to_vec()));
        assert_eq!(lines.next().await.expect("read"), None);
    }

    #[tokio::test]
    async fn an_endless_line_is_read_only_to_the_limit() {
        let mut lines = Lines::new(BufReader::new(tokio::io::repeat(b'x')));
        let line = lines.next().await.expect("read").expect("a line");
        assert_eq!(line.len(), INPUT_BYTES_MAX + 1);
    }

    #[tokio::test]
    async fn utf_16_is_rejected_if_it_would_be_split() {
        let binary = all(b"\xff\xfe\x01\nb\n").await.expect("no text");
        assert_eq!(binary, [&b"\xff\xfe\x01"[..], b"b"]);
        assert_eq!(all(b"\xff\xfea\0").await.expect("a line"), [b"\xff\xfea\0"]);
        for input in [
            b"\xff\xfea\0\n\0",
            b"\xfe\xff\0a\0\n",
            b"\xff\xfe\x34\x6c\n\0",
        ] {
            let error = all(input).await.expect_err("UTF-16");
            assert!(error.to_string().contains("UTF-16"));
        }
    }
}
