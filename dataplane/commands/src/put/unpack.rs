//! Opens the input of `put` for reading lines: unpacks gzip and zstd, and refuses a file whose records are not its lines.

use std::fs::File;
use std::io::{self, Cursor, Read};

use anabranch_pipes_records::json::{Kind, Tape};
use anabranch_wire::content::Compression;
use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use indicatif::ProgressBar;
use tokio::io::AsyncBufRead;
use tokio::sync::mpsc;
use tokio_util::io::StreamReader;

use super::lines::BYTE_ORDER_MARK;

const CHUNK_BYTES: usize = 256 << 10;
/// The longest magic number.
const MAGIC_BYTES: usize = 8;

/// The content of `file`. A thread of its own reads it, so a silent input keeps nothing from ending.
pub(super) fn content(file: File, progress: ProgressBar) -> impl AsyncBufRead + Unpin {
    let (sender, mut receiver) = mpsc::channel(2);
    std::thread::spawn(move || {
        // The progress bar of a file counts its stored bytes.
        let stored: Box<dyn Read> = match progress.length() {
            Some(_) => Box::new(progress.wrap_read(file)),
            None => Box::new(file),
        };
        let copied = unpack(stored).and_then(|mut input| {
            loop {
                let chunk = read_some(&mut input, 1)?;
                if chunk.is_empty() || sender.blocking_send(Ok(Bytes::from(chunk))).is_err() {
                    return Ok(());
                }
            }
        });
        if let Err(error) = copied {
            let _ = sender.blocking_send(Err(error));
        }
    });
    StreamReader::new(futures_util::stream::poll_fn(move |context| {
        receiver.poll_recv(context)
    }))
}

fn unpack(mut stored: Box<dyn Read>) -> io::Result<impl Read> {
    let start = read_some(&mut stored, MAGIC_BYTES)?;
    let compression = Compression::of(&start);
    let stored = Cursor::new(start).chain(stored);
    let mut plain: Box<dyn Read> = match compression {
        Some(Compression::Gzip) => Box::new(MultiGzDecoder::new(stored)),
        Some(Compression::Zstd) => Box::new(zstd::Decoder::new(stored)?),
        Some(Compression::Zlib) | None => Box::new(stored),
    };
    let start = read_some(&mut plain, MAGIC_BYTES)?;
    if let Some(what) = not_lines(&start) {
        let text = format!("the input is {what}, or write it as one record with --whole");
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    Ok(Cursor::new(start).chain(plain))
}

/// Reads what is there. It waits for more only before `bytes_min`, and before the end of the first line.
fn read_some(input: &mut impl Read, bytes_min: usize) -> io::Result<Vec<u8>> {
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut length = 0;
    while length < bytes_min && !chunk[..length].contains(&b'\n') {
        match input.read(&mut chunk[length..]) {
            Ok(0) => break,
            Ok(count) => length += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    chunk.truncate(length);
    Ok(chunk)
}

/// What an input with this `start` is, and what to do, if its line feeds do not end records.
fn not_lines(start: &[u8]) -> Option<&'static str> {
    Some(match start {
        [b'P', b'A', b'R', b'1', 0x15, ..] => {
            "a Parquet file: convert it to JSON Lines, for example with DuckDB"
        }
        [b'O', b'b', b'j', 1, ..] => "an Avro container file: convert it to JSON Lines",
        [b'P', b'K', 3, 4, ..]
        | [b'B', b'Z', b'h', _, b'1', b'A', b'Y', b'&', ..]
        | [0xFD, b'7', b'z', b'X', b'Z', ..]
        | [4, 0x22, 0x4D, 0x18, ..]
        | [0xFF, 6, 0, 0, b's', b'N', ..]
        | [0x82, b'S', b'N', b'A', b'P', ..]
        | [0x1F, 0x8B, 8, ..]
        | [0x28, 0xB5, 0x2F, 0xFD, ..] => "compressed, but not just with gzip or zstd: unpack it",
        _ if is_indented_json(start) => {
            "JSON over several lines: `jq -c .` puts each document on one line, and `jq -c '.[]'` each item of a list. Convert it"
        }
        _ => return None,
    })
}

fn is_indented_json(start: &[u8]) -> bool {
    let text = start
        .strip_prefix(BYTE_ORDER_MARK)
        .unwrap_or(start)
        .trim_ascii_start();
    if let Ok((tape, _)) = Tape::parse_first(text) {
        let first = tape.root(text);
        return matches!(first.kind(), Kind::List | Kind::Object) && first.raw().contains('\n');
    }
    // A long document ends behind `start`.
    let mut lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let first = lines.next().unwrap_or_default();
    let second = lines.next().unwrap_or_default();
    matches!(
        (first, second),
        (b"{" | b"[" | b"[{", [b'"' | b'{' | b'[', ..])
    ) || first.starts_with(b"[{") && first.ends_with(b",")
}
