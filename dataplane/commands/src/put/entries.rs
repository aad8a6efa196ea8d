//! Turns the lines of `put` into records with partition keys, and finds lines that are probably not what the user meant.

use std::collections::BTreeMap;
use std::time::SystemTime;

use anabranch_formats::{EncodeError, Encoder};
use anabranch_wire::shapes::PutRecordsRequestEntry;
use anabranch_wire::{Aggregate, Blob};

use super::json::{NoKey, PrintedRecord, is_printed_record, key_in_field};
use super::lines::{BYTE_ORDER_MARK, DATA_BYTES_MAX, has_utf16_mark};
use super::{Input, PutArgs};

/// Why a line cannot be a record.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidLine {
    #[error("the record is larger than {} MiB, the limit of every stream", DATA_BYTES_MAX >> 20)]
    TooLarge,
    #[error(
        "the partition key is not UTF-8: convert the input, for example with `iconv -f WINDOWS-1252 -t UTF-8`"
    )]
    KeyEncoding,
    #[error("the record has no key in the field {0}: {1}")]
    NoKeyField(String, NoKey),
    #[error(
        r#"--input json needs a line such as {{"partitionKey": "key", "data": "text"}}, with binary data in dataBase64"#
    )]
    NotPrintedRecord,
    #[error(
        "the line has only the beginning of its record: `anabranch get --from SEQUENCE_NUMBER` prints all of it"
    )]
    Truncated,
    #[error(
        "the line has a record that was decoded with the format of its stream: add --encode, or print it with --raw; to write the JSON, use `jq` to remove its encodings"
    )]
    Decoded,
    #[error(transparent)]
    Encoding(#[from] EncodeError),
}

/// Why a line that is written may be a mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Warning {
    Blank,
    NoKey,
    QuotedKey,
    ByteOrderMark,
    Utf16,
    ZeroByte,
    CarriageReturn,
    PrintedRecord,
    Aggregate,
}

impl Warning {
    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Blank => "a blank line is written as a record; --skip-blank leaves it out",
            Self::NoKey => "no key before a --key-separator, so the record gets a generated key",
            Self::QuotedKey => {
                "the key starts with a quotation mark, which is kept: put does not parse CSV"
            }
            Self::ByteOrderMark => "a byte order mark within the input is written as it is",
            Self::Utf16 => {
                "the input starts like UTF-16, and is written as it is; convert text with iconv"
            }
            Self::ZeroByte => {
                "a zero byte is written as it is; if the input is UTF-16, convert it with iconv"
            }
            Self::CarriageReturn => {
                "a carriage return alone does not end a line, and is written as it is"
            }
            Self::PrintedRecord => {
                "this output of another command is written as it is; --input json writes the record in it, with its key"
            }
            Self::Aggregate => {
                "an aggregated record is copied whole, so the KCL may skip its user records in a stream with several shards; \
                 `tail --decode` copies each with its own key"
            }
        }
    }
}

/// Builds the entries of `PutRecords` from the input, and collects warnings about it.
#[derive(Debug)]
pub(super) struct Entries<'a> {
    args: &'a PutArgs,
    pub(super) encoder: Option<&'a Encoder>,
    /// Makes the keys of this process unique, so that records spread over all shards.
    salt: u128,
    count: u64,
    /// The number of lines with each warning.
    pub(super) warnings: BTreeMap<Warning, u64>,
    /// Warnings that have occurred for the first time, for the caller to take.
    pub(super) new_warnings: Vec<Warning>,
}

impl<'a> Entries<'a> {
    pub(super) fn new(args: &'a PutArgs) -> Self {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        Self {
            args,
            encoder: None,
            salt: since.unwrap_or_default().as_nanos(),
            count: 0,
            warnings: BTreeMap::new(),
            new_warnings: Vec::new(),
        }
    }

    /// The record of a line. `None` if the line is left out.
    pub(super) fn of_line(
        &mut self,
        number: u64,
        line: Vec<u8>,
    ) -> Result<Option<PutRecordsRequestEntry>, InvalidLine> {
        if line.len() > self.args.input.line_bytes_max() - BYTE_ORDER_MARK.len() {
            return Err(InvalidLine::TooLarge);
        }
        if line.trim_ascii().is_empty() {
            if self.args.skip_blank
                || self.args.input == Input::Json
                || self.args.key_field.is_some()
                || self.args.encode
            {
                return Ok(None);
            }
            self.warn(Warning::Blank);
        }
        if line.starts_with(BYTE_ORDER_MARK) {
            self.warn(Warning::ByteOrderMark);
        }
        // The first line shows how a file was saved. In later ones, these bytes are data.
        if number == 1 && has_utf16_mark(&line) {
            self.warn(Warning::Utf16);
        } else if number == 1 && line.contains(&0) {
            self.warn(Warning::ZeroByte);
        } else if number == 1 && line.contains(&b'\r') {
            self.warn(Warning::CarriageReturn);
        } else if number == 1 && self.args.input == Input::Text && is_printed_record(&line) {
            self.warn(Warning::PrintedRecord);
        }
        self.of_data(line).map(Some)
    }

    pub(super) fn of_data(
        &mut self,
        mut data: Vec<u8>,
    ) -> Result<PutRecordsRequestEntry, InvalidLine> {
        let key_in_line = match (self.args.input, &self.args.key_separator) {
            (Input::Json, _) => {
                let record = PrintedRecord::parse(data).ok_or(InvalidLine::NotPrintedRecord)?;
                if record.is_truncated {
                    return Err(InvalidLine::Truncated);
                }
                if record.is_decoded && !self.args.encode {
                    return Err(InvalidLine::Decoded);
                }
                data = record.data;
                if Aggregate::has_magic(&data) {
                    self.warn(Warning::Aggregate);
                }
                record.partition_key
            }
            (Input::Text, Some(separator)) => take_key(&mut data, separator)?,
            (Input::Text, None) => None,
        };
        let mut blob = Blob::from(data);
        let key = match &self.args.key_field {
            Some(path) => Some(
                key_in_field(&blob, path)
                    .map_err(|why| InvalidLine::NoKeyField(path.clone(), why))?,
            ),
            None => self.args.key.clone().or(key_in_line),
        };
        if let Some(encoder) = self.encoder {
            let json = blob.as_ref();
            blob = encoder
                .encode(json.strip_prefix(BYTE_ORDER_MARK).unwrap_or(json))?
                .into();
        }
        if blob.len() > DATA_BYTES_MAX {
            return Err(InvalidLine::TooLarge);
        }
        match (&self.args.key_separator, &key) {
            (Some(_), None) => self.warn(Warning::NoKey),
            (Some(_), Some(key)) if key.starts_with('"') => self.warn(Warning::QuotedKey),
            _ => {}
        }
        self.count += 1;
        let key = key.unwrap_or_else(|| format!("{:x}-{}", self.salt, self.count));
        Ok(PutRecordsRequestEntry {
            partition_key: Some(key.into()),
            explicit_hash_key: self.args.explicit_hash_key.as_deref().map(Into::into),
            data: blob,
            ..PutRecordsRequestEntry::default()
        })
    }

    fn warn(&mut self, warning: Warning) {
        let lines = self.warnings.entry(warning).or_default();
        *lines += 1;
        if *lines == 1 {
            self.new_warnings.push(warning);
        }
    }
}

/// Removes the key and the separator from the start of `line`. `None` if there is no separator, or nothing before it.
fn take_key(line: &mut Vec<u8>, separator: &str) -> Result<Option<String>, InvalidLine> {
    let find = |text: &str| {
        let mut windows = line.windows(text.len().max(1));
        let at = windows.position(|window| window == text.as_bytes())?;
        Some((at, at + text.len()))
    };
    // Shells pass '\t' on as two characters, and kcat reads them as a tab.
    let tab = (separator == r"\t").then(|| find("\t")).flatten();
    let Some((start, end)) = find(separator).into_iter().chain(tab).min() else {
        return Ok(None);
    };
    let key = String::from_utf8(line[..start].to_vec()).map_err(|_| InvalidLine::KeyEncoding)?;
    line.drain(..end);
    Ok(Some(key).filter(|key| !key.is_empty()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCommand {
        #[command(flatten)]
        args: PutArgs,
    }

    fn args(flags: &[&str]) -> PutArgs {
        TestCommand::parse_from(["put", "stream"].iter().chain(flags)).args
    }

    #[test]
    fn a_key_separator_splits_the_key_from_the_data() {
        for (separator, line, data) in [
            (": ", "river: deep: and wide", "deep: and wide"),
            (r"\t", "river\tdeep\\tand wide", r"deep\tand wide"),
            (r"\t", "river\\tdeep\tand wide", "deep\tand wide"),
        ] {
            let args = args(&["--key-separator", separator]);
            let entry = Entries::new(&args).of_data(line.into()).expect("valid");
            assert_eq!(entry.partition_key.as_deref(), Some("river"));
            assert_eq!(entry.data.as_ref(), data.as_bytes());
        }
    }

    #[test]
    fn a_field_gives_the_key_as_it_is_written() {
        let args = args(&["--key-field", "customer.id"]);
        for (id, key) in [
            (r#""M\u00fcller""#, Some("Müller")),
            (
                "123456789012345678901234567890",
                Some("123456789012345678901234567890"),
            ),
            ("null", None),
            (r#""""#, None),
            ("[1]", None),
            ("broken", None),
        ] {
            let line = format!(r#"{{"customer": {{"id": {id}}}}}"#);
            let entry = Entries::new(&args).of_data(line.clone().into()).ok();
            assert_eq!(
                entry.as_ref().and_then(|it| it.partition_key.as_deref()),
                key
            );
            assert!(entry.is_none_or(|it| it.data.as_ref() == line.as_bytes()));
        }
    }

    #[test]
    fn json_input_needs_exactly_one_valid_data_member() {
        let args = args(&["--input", "json"]);
        for line in [
            "text",
            "[]",
            r#"{"partitionKey": "k"}"#,
            r#"{"data": {"id": 1}}"#,
            r#"{"data": "a", "dataBase64": "YQ=="}"#,
            r#"{"dataBase64": "?"}"#,
            r#"{"data": "a", "partitionKey": []}"#,
        ] {
            let error = Entries::new(&args).of_line(1, line.into()).err();
            assert_eq!(error, Some(InvalidLine::NotPrintedRecord), "{line}");
        }
    }

    #[test]
    fn each_printed_form_of_a_record_is_read_and_recognized() {
        let json = args(&["--input", "json"]);
        let text = args(&[]);
        for line in [
            r#"{"shardId": "s", "sequenceNumber": "1", "partitionKey": "k", "data": "a"}"#,
            r#"{"recordId": "r", "receiveCount": 1, "partitionKey": "k", "dataBase64": "YQ=="}"#,
            r#"{"ShardId": "s", "SequenceNumber": "1", "PartitionKey": "k", "Data": "YQ==", "IsTruncated": false}"#,
        ] {
            let entry = Entries::new(&json).of_data(line.into()).expect(line);
            assert_eq!(entry.partition_key.as_deref(), Some("k"));
            assert_eq!(entry.data.as_ref(), "a".as_bytes());

            let mut entries = Entries::new(&text);
            entries.of_line(1, line.into()).expect(line);
            assert_eq!(entries.new_warnings, [Warning::PrintedRecord]);
        }
    }

    #[test]
    fn the_beginning_of_a_record_is_not_copied() {
        let args = args(&["--input", "json"]);
        for line in [
            r#"{"Data": "YQ==", "IsTruncated": true}"#,
            r#"{"data": "a", "isTruncated": true}"#,
        ] {
            let error = Entries::new(&args).of_data(line.into()).err();
            assert_eq!(error, Some(InvalidLine::Truncated), "{line}");
        }
    }

    #[test]
    fn records_without_a_key_get_different_keys() {
        let args = args(&[]);
        let mut entries = Entries::new(&args);
        let mut key = || entries.of_data(b"a".to_vec()).expect("valid").partition_key;
        assert_ne!(key(), key());
    }

    #[test]
    fn a_doubtful_line_is_written_with_a_warning() {
        let args = args(&["--key-separator", ","]);
        for (line, data, warning) in [
            ("a;1", "a;1", Warning::NoKey),
            (",1", "1", Warning::NoKey),
            ("\"a\",1", "1", Warning::QuotedKey),
            ("", "", Warning::Blank),
            ("\u{feff}a,1", "1", Warning::ByteOrderMark),
            ("a\0,\0", "\0", Warning::ZeroByte),
            ("a,1\rb,2", "1\rb,2", Warning::CarriageReturn),
        ] {
            let mut entries = Entries::new(&args);
            let entry = entries.of_line(1, line.into()).expect("valid");
            assert_eq!(entry.expect("a record").data.as_ref(), data.as_bytes());
            assert_eq!(entries.new_warnings[0], warning);
        }
    }

    #[test]
    fn a_line_that_cannot_be_written_unchanged_is_rejected() {
        let args = args(&["--key-separator", ","]);
        let error = |line: Vec<u8>| Entries::new(&args).of_line(2, line).err();
        assert_eq!(
            error(b"M\xfcller,1".to_vec()),
            Some(InvalidLine::KeyEncoding)
        );
        let keyed = |bytes| [b"a,".to_vec(), vec![b'x'; bytes]].concat();
        assert_eq!(error(keyed(DATA_BYTES_MAX)), None);
        assert_eq!(
            error(keyed(DATA_BYTES_MAX + 1)),
            Some(InvalidLine::TooLarge)
        );
    }

    #[test]
    fn a_key_field_skips_blank_lines_and_says_why_it_is_missing() {
        let args = args(&["--key-field", "id"]);
        let mut entries = Entries::new(&args);
        assert!(matches!(entries.of_line(1, " ".into()), Ok(None)));
        for (line, why) in [
            ("{", NoKey::NotJson),
            ("[{}]", NoKey::List),
            ("{}", NoKey::Missing),
            (r#"{"id": ""}"#, NoKey::Unusable),
        ] {
            let expected = InvalidLine::NoKeyField("id".to_owned(), why);
            assert_eq!(entries.of_line(2, line.into()).err(), Some(expected));
        }
    }
}
