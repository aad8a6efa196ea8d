//! Writes decoded values as JSON text, in the one spelling that both formats use.

use std::fmt::Display;
use std::io::Write as _;

use anabranch_json::write_string;
use anabranch_wire::content::EXPANDED_BYTES_MAX;
use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use jiff::fmt::temporal::DateTimePrinter;

use crate::error::{DEPTH_MAX, DecodeError, Decoding, misfit};

pub(crate) const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
const PRINTER: DateTimePrinter = DateTimePrinter::new();
const IN_MEMORY: &str = "a vector takes everything";

/// What a time is written as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeKind {
    Date,
    TimeOfDay,
    Utc,
    Local,
}

/// A name, and its JSON text, so that no record has to escape it.
#[derive(Clone, Debug)]
pub(crate) struct Name {
    pub text: String,
    pub quoted: Vec<u8>,
}

impl Name {
    pub(crate) fn new(text: &str) -> Self {
        let mut quoted = Vec::new();
        write_string(text, &mut quoted);
        let text = text.to_owned();
        Self { text, quoted }
    }
}

/// Each value within a list or an object is followed by [`Self::comma`], and [`Self::close`] removes the last one.
pub(crate) struct Writer {
    pub text: Vec<u8>,
    /// Whether the caller drops the current value, so that it need not be formatted.
    pub is_muted: bool,
    depth: usize,
}

impl Writer {
    pub(crate) fn for_data(data: &[u8]) -> Self {
        Self {
            text: Vec::with_capacity(256 + 3 * data.len().min(1 << 16)),
            is_muted: false,
            depth: 0,
        }
    }

    pub(crate) fn open(&mut self, bracket: u8) -> Decoding {
        self.text.push(bracket);
        self.descend()
    }

    pub(crate) fn close(&mut self, bracket: u8) {
        self.text.pop_if(|last| *last == b',');
        self.text.push(bracket);
        self.ascend();
    }

    pub(crate) fn descend(&mut self) -> Decoding {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(DecodeError::TooDeep.into());
        }
        Ok(())
    }

    pub(crate) fn ascend(&mut self) {
        self.depth -= 1;
    }

    /// Also ends a list of values that take no bytes, whatever length it claims.
    pub(crate) fn comma(&mut self) -> Decoding {
        self.text.push(b',');
        if self.text.len() > EXPANDED_BYTES_MAX {
            return Err(DecodeError::TooLarge.into());
        }
        Ok(())
    }

    pub(crate) fn key(&mut self, name: &Name) {
        if !self.is_muted {
            self.text.extend_from_slice(&name.quoted);
            self.text.push(b':');
        }
    }

    pub(crate) fn raw(&mut self, json: &[u8]) {
        self.text.extend_from_slice(json);
    }

    pub(crate) fn boolean(&mut self, value: bool) {
        self.raw(if value { b"true" } else { b"false" });
    }

    pub(crate) fn integer(&mut self, value: impl itoa::Integer) {
        if !self.is_muted {
            self.raw(itoa::Buffer::new().format(value).as_bytes());
        }
    }

    /// Writes the shortest text that gives the same float or double again.
    pub(crate) fn float(&mut self, value: impl Into<f64> + serde::Serialize + Copy) {
        match value.into() {
            _ if self.is_muted => {}
            wide if wide.is_nan() => self.raw(br#""NaN""#),
            f64::INFINITY => self.raw(br#""Infinity""#),
            f64::NEG_INFINITY => self.raw(br#""-Infinity""#),
            _ => serde_json::to_writer(&mut self.text, &value).expect(IN_MEMORY),
        }
    }

    /// Writes the integer `unscaled`, divided by `10^scale`.
    pub(crate) fn decimal(&mut self, unscaled: &str, scale: usize) {
        let digits = unscaled.trim_start_matches('-').as_bytes();
        let (whole, fraction) = digits.split_at(digits.len().saturating_sub(scale));
        self.raw(&unscaled.as_bytes()[..unscaled.len() - digits.len()]);
        self.raw(if whole.is_empty() { b"0" } else { whole });
        if scale > 0 {
            self.text.push(b'.');
            let zeros = std::iter::repeat_n(b'0', scale - fraction.len());
            self.text.extend(zeros);
            self.raw(fraction);
        }
    }

    pub(crate) fn string(&mut self, bytes: &[u8]) -> Decoding {
        let Ok(text) = str::from_utf8(bytes) else {
            return misfit("a string is not UTF-8");
        };
        if !self.is_muted {
            write_string(text, &mut self.text);
        }
        Ok(())
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        if !self.is_muted {
            self.text.push(b'"');
            base64_simd::STANDARD.encode_append(bytes, &mut self.text);
            self.text.push(b'"');
        }
    }

    /// Writes a string that needs no escapes.
    pub(crate) fn quoted(&mut self, value: impl Display) {
        write!(self.text, "\"{value}\"").expect(IN_MEMORY);
    }

    /// A time beyond the year 9999 is written with its unit, because a column would guess the unit of a number.
    pub(crate) fn time(&mut self, since_epoch: SignedDuration, kind: TimeKind) {
        if self.is_muted {
            return;
        }
        let time = EPOCH.checked_add(since_epoch).ok();
        let is_valid = |time: &DateTime| kind != TimeKind::TimeOfDay || time.date() == EPOCH.date();
        let Some(time) = time.filter(is_valid) else {
            return self.quoted(format_args!("{} ns", since_epoch.as_nanos()));
        };
        self.text.push(b'"');
        let printed = match kind {
            TimeKind::Date => PRINTER.print_date(&time.date(), &mut self.text),
            TimeKind::TimeOfDay => PRINTER.print_time(&time.time(), &mut self.text),
            TimeKind::Utc | TimeKind::Local => PRINTER.print_datetime(&time, &mut self.text),
        };
        printed.expect(IN_MEMORY);
        self.raw(if kind == TimeKind::Utc { b"Z\"" } else { b"\"" });
    }
}

/// The bytes of a record that are not read yet.
#[derive(Clone, Copy)]
pub(crate) struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    pub(crate) fn take(&mut self, length: u64) -> Decoding<&'a [u8]> {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let taken = self.0.split_off(..length);
        taken.map_or_else(|| misfit("it ends too early"), Ok)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Decoding<[u8; N]> {
        let bytes = self.take(N as u64)?;
        Ok(bytes.try_into().expect("it has that length"))
    }

    pub(crate) fn varint(&mut self) -> Decoding<u64> {
        if let [byte @ ..0x80, rest @ ..] = self.0 {
            self.0 = rest;
            return Ok(u64::from(*byte));
        }
        let value = prost::encoding::decode_varint(&mut self.0);
        value.or_else(|_| misfit("it ends too early, or a number has more than 64 bits"))
    }

    pub(crate) fn zigzag(&mut self) -> Decoding<i64> {
        self.varint().map(from_zigzag)
    }
}

pub(crate) fn from_zigzag(value: u64) -> i64 {
    (value >> 1).cast_signed() ^ -(value & 1).cast_signed()
}

pub(crate) fn write_zigzag(value: i64, output: &mut Vec<u8>) {
    prost::encoding::encode_varint(((value << 1) ^ (value >> 63)).cast_unsigned(), output);
}
