//! Turns records into the bytes of a file.

use std::borrow::Cow;
use std::io::Write;
use std::sync::Arc;

use anabranch_crds::pipe::{Compression, FileFormat};
use anabranch_pipes_records::mapping::{AddedFields, Mapper};
use anabranch_pipes_records::{RecordError, UserRecord};
use flate2::write::GzEncoder;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use tokio::task::spawn_blocking;

use super::encoding_permit;
use super::parquet_file::{ParquetFormat, codec};
use super::prepared::write_line;
use super::rows::{EncodeError, Table, chunks};

/// What a file has for each record.
#[derive(Clone, Debug)]
pub(super) enum Content {
    Raw,
    Text,
    Lines(Arc<AddedFields>),
    /// A line with the values of a table's columns.
    Rows(Arc<Mapper>),
    Parquet(Arc<Table>),
}

impl Content {
    /// The number of columns.
    pub(super) fn width(&self) -> usize {
        match self {
            Self::Parquet(table) => table.width(),
            _ => 1,
        }
    }
}

/// The end of the file name.
pub(super) fn extension(format: FileFormat, compression: Compression) -> &'static str {
    match (format, compression) {
        (FileFormat::Parquet, _) => "parquet",
        (FileFormat::JsonLines, Compression::Gzip) => "json.gz",
        (FileFormat::JsonLines, Compression::Zstd) => "json.zst",
        (FileFormat::JsonLines, Compression::None) => "json",
        (FileFormat::Raw, Compression::Gzip) => "raw.gz",
        (FileFormat::Raw, Compression::Zstd) => "raw.zst",
        (FileFormat::Raw, Compression::None) => "raw",
        (FileFormat::Text, Compression::Gzip) => "txt.gz",
        (FileFormat::Text, Compression::Zstd) => "txt.zst",
        (FileFormat::Text, Compression::None) => "txt",
    }
}

/// `!{extension}` of a key template. As on AWS, it names only the compression.
pub(super) fn template_extension(format: FileFormat, compression: Compression) -> &'static str {
    match (format, compression) {
        (FileFormat::Parquet, _) => ".parquet",
        (_, Compression::Gzip) => ".gz",
        (_, Compression::Zstd) => ".zst",
        (_, Compression::None) => "",
    }
}

/// The line of a record: JSON on one line, or other data with all its bytes.
pub(super) fn line<'a>(
    added: &AddedFields,
    record: &'a UserRecord,
) -> Result<Cow<'a, [u8]>, RecordError> {
    if !added.is_empty() {
        return added.line(record);
    }
    let data = record.data.as_ref();
    if memchr::memchr(b'\n', data).is_none() {
        return Ok(Cow::Borrowed(data));
    }

    // A scalar may well be binary data that starts with a line feed.
    let is_nested = matches!(data.trim_ascii_start().first(), Some(b'{' | b'['));
    if is_nested && let Ok(json) = record.json() {
        return Ok(json.line_bytes());
    }

    // Text can be read line by line. Nobody could tell where binary data ends.
    let is_control = |byte: &u8| byte.is_ascii_control() && !b"\t\n\r\x0C\x1B".contains(byte);
    let is_text = !data.iter().any(is_control) && std::str::from_utf8(data).is_ok();
    let lines = data.strip_suffix(b"\n").unwrap_or(data);
    let is_one_line = !data.iter().any(is_control) && !lines.contains(&b'\n');
    (is_text || is_one_line)
        .then_some(Cow::Borrowed(lines))
        .ok_or(RecordError::NotLine)
}

/// The content of a file. Another thread encodes a few records at a time, so no copy of all of them is made.
pub(super) async fn encode(
    content: &Content,
    compression: Compression,
    records: &[&UserRecord],
) -> Result<Vec<u8>, EncodeError> {
    let _permit = encoding_permit().await;
    if let Content::Parquet(table) = content {
        let format = ParquetFormat {
            table: Arc::clone(table),
            codec: codec(compression),
            options: ArrowWriterOptions::new(),
        };
        return Ok(format.encode(records).await?.bytes);
    }

    let mut encoder = Encoder::new(content, compression)?;
    for chunk in chunks(records, content.width()) {
        let chunk: Vec<UserRecord> = chunk.iter().copied().cloned().collect();
        encoder = spawn_blocking(move || encoder.add(&chunk).map(|()| encoder)).await??;
    }
    spawn_blocking(move || encoder.finish()).await?
}

struct Encoder {
    content: Content,
    compressor: Compressor,
}

enum Compressor {
    None(Vec<u8>),
    Gzip(Box<GzEncoder<Vec<u8>>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
}

impl Encoder {
    fn new(content: &Content, compression: Compression) -> Result<Self, EncodeError> {
        let compressor = match compression {
            Compression::None => Compressor::None(Vec::new()),
            Compression::Gzip => {
                Compressor::Gzip(GzEncoder::new(Vec::new(), flate2::Compression::fast()).into())
            }
            Compression::Zstd => Compressor::Zstd(zstd::Encoder::new(Vec::new(), 1)?),
        };
        Ok(Self {
            content: content.clone(),
            compressor,
        })
    }

    fn add(&mut self, records: &[UserRecord]) -> Result<(), EncodeError> {
        let mut bytes = Vec::new();
        for record in records {
            match &self.content {
                Content::Lines(added) => bytes.extend_from_slice(&line(added, record)?),
                Content::Text => {
                    let data = record.data.as_ref();
                    bytes.extend_from_slice(data.strip_suffix(b"\n").unwrap_or(data));
                }
                Content::Rows(mapper) => write_line(mapper, record, &mut bytes)?,
                Content::Raw | Content::Parquet(_) => {
                    bytes.extend_from_slice(record.data.as_ref());
                    continue;
                }
            }
            bytes.push(b'\n');
        }

        let output: &mut dyn Write = match &mut self.compressor {
            Compressor::None(output) => output,
            Compressor::Gzip(output) => output,
            Compressor::Zstd(output) => output,
        };
        Ok(output.write_all(&bytes)?)
    }

    fn finish(self) -> Result<Vec<u8>, EncodeError> {
        Ok(match self.compressor {
            Compressor::None(output) => output,
            Compressor::Gzip(output) => output.finish()?,
            Compressor::Zstd(output) => output.finish()?,
        })
    }
}
