//! Checks JSON text against RFC 8259, and notes where each value is. It does not recurse, so any depth is safe.

use std::sync::Arc;

use anabranch_wire::Text;
use bytes::Bytes;

/// Where a value or the name of a field is in the text.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) start: u32,
    pub(super) end: u32,
    /// For a list or an object, the number of entries within it.
    inner: u32,
}

/// Set in `inner` of a string with a backslash.
const ESCAPED: u32 = 1 << 31;
/// The parent of the outermost value.
const NO_PARENT: u32 = u32::MAX;
/// Positions are 32 bits wide, less the flag.
const BYTES_MAX: usize = 1 << 30;

impl Entry {
    pub(super) fn inner(self) -> usize {
        (self.inner & !ESCAPED) as usize
    }

    pub(super) fn is_escaped(self) -> bool {
        self.inner & ESCAPED != 0
    }
}

/// The entries of one value, in the order of the text.
#[derive(Clone, Debug)]
pub struct Tape(pub(super) Arc<[Entry]>);

/// One value together with its text, which is known to be UTF-8.
#[derive(Clone, Debug)]
pub struct Document {
    pub(super) text: Text,
    pub(super) tape: Tape,
}

/// Why data is not JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    #[error("it is not UTF-8")]
    Encoding,
    #[error("it is not valid JSON at byte {0}")]
    Syntax(usize),
}

impl Tape {
    /// Parses data that is exactly one value.
    pub fn parse(data: &[u8]) -> Result<Self, JsonError> {
        let (tape, length) = Self::parse_first(data)?;
        if length < data.len() {
            return Err(JsonError::Syntax(length));
        }
        Ok(tape)
    }

    /// Parses the first value. Also returns its length, with the white space around it.
    pub fn parse_first(data: &[u8]) -> Result<(Self, usize), JsonError> {
        let (tape, length) = Self::scan(data)?;
        simdutf8::basic::from_utf8(&data[..length]).map_err(|_| JsonError::Encoding)?;
        Ok((tape, length))
    }

    /// Parses the first value like [`Self::parse_first`], but does not check that it is UTF-8.
    fn scan(data: &[u8]) -> Result<(Self, usize), JsonError> {
        let mut parser = Parser {
            data: &data[..data.len().min(BYTES_MAX)],
            at: 0,
            entries: Vec::with_capacity((data.len() / 8).clamp(4, 64)),
        };
        parser.value().ok_or(JsonError::Syntax(parser.at))?;
        parser.peek();
        Ok((Self(parser.entries.into()), parser.at))
    }
}

impl Document {
    /// Parses data that is exactly one value, and shares its memory.
    pub fn parse(data: Bytes) -> Result<Self, JsonError> {
        let (tape, length) = Tape::scan(&data)?;
        if length < data.len() {
            return Err(JsonError::Syntax(length));
        }
        let text = Text::from_utf8(data).map_err(|_| JsonError::Encoding)?;
        Ok(Self { text, tape })
    }

    /// The memory of the structure, without that of the text.
    pub fn memory_bytes(&self) -> usize {
        size_of_val(&*self.tape.0)
    }
}

struct Parser<'a> {
    data: &'a [u8],
    at: usize,
    entries: Vec<Entry>,
}

impl Parser<'_> {
    fn value(&mut self) -> Option<()> {
        // While a list or an object is open, its `end` is the index of its parent.
        let mut open = NO_PARENT;
        loop {
            let first = self.peek()?;
            if matches!(first, b'{' | b'[') {
                let index = u32::try_from(self.entries.len()).ok()?;
                self.entries.push(Entry {
                    start: u32::try_from(self.at).ok()?,
                    end: open,
                    inner: 0,
                });
                open = index;
                self.at += 1;
                if self.peek()? != closing(first) {
                    self.name_if_object(first)?;
                    continue;
                }
            } else {
                self.scalar(first)?;
            }
            loop {
                if open == NO_PARENT {
                    return Some(());
                }
                let opening = self.data[self.entries[open as usize].start as usize];
                if self.peek()? == b',' {
                    self.at += 1;
                    self.name_if_object(opening)?;
                    break;
                }
                self.expect(closing(opening))?;
                let inner = u32::try_from(self.entries.len()).ok()? - open - 1;
                let entry = &mut self.entries[open as usize];
                open = std::mem::replace(&mut entry.end, u32::try_from(self.at).ok()?);
                entry.inner = inner;
            }
        }
    }

    fn name_if_object(&mut self, opening: u8) -> Option<()> {
        if opening == b'[' {
            return Some(());
        }
        let quote = self.peek().filter(|byte| *byte == b'"')?;
        self.scalar(quote)?;
        self.peek();
        self.expect(b':')
    }

    fn scalar(&mut self, first: u8) -> Option<()> {
        let start = u32::try_from(self.at).ok()?;
        let mut inner = 0;
        match first {
            b'"' => inner = self.string()?,
            b't' => self.word(b"true")?,
            b'f' => self.word(b"false")?,
            b'n' => self.word(b"null")?,
            _ => self.number()?,
        }
        let end = u32::try_from(self.at).ok()?;
        self.entries.push(Entry { start, end, inner });
        Some(())
    }

    /// Returns the flags of the string.
    fn string(&mut self) -> Option<u32> {
        let mut flags = 0;
        self.at += 1;
        loop {
            self.skip_plain_words();
            let rest = &self.data[self.at..];
            let is_special = |byte: &u8| matches!(byte, b'"' | b'\\' | 0..0x20);
            self.at += rest.iter().position(is_special)?;
            if self.take(b"\"") {
                return Some(flags);
            }
            self.expect(b'\\')?;
            flags = ESCAPED;
            if !self.take(b"\"\\/bfnrt") {
                self.expect(b'u')?;
                let digits = self.data.get(self.at..self.at + 4)?;
                digits.iter().all(u8::is_ascii_hexdigit).then_some(())?;
                self.at += 4;
            }
        }
    }

    /// Skips eight bytes at a time, up to a quote, a backslash or a control character.
    fn skip_plain_words(&mut self) {
        const ONES: u64 = u64::MAX / 255;
        let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES << 7);
        while let Some(word) = self.data[self.at..].first_chunk() {
            let word = u64::from_le_bytes(*word);
            let quotes = below(word ^ (ONES * u64::from(b'"')), 1);
            let backslashes = below(word ^ (ONES * u64::from(b'\\')), 1);
            let special = quotes | backslashes | below(word, 0x20);
            self.at += special.trailing_zeros() as usize / 8;
            if special != 0 {
                return;
            }
        }
    }

    fn number(&mut self) -> Option<()> {
        self.take(b"-");
        if !self.take(b"0") {
            self.digits()?;
        }
        if self.take(b".") {
            self.digits()?;
        }
        if self.take(b"eE") {
            self.take(b"+-");
            self.digits()?;
        }
        Some(())
    }

    fn digits(&mut self) -> Option<()> {
        let count = self.data[self.at..]
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        self.at += count;
        (count > 0).then_some(())
    }

    fn word(&mut self, word: &[u8]) -> Option<()> {
        self.data[self.at..].starts_with(word).then_some(())?;
        self.at += word.len();
        Some(())
    }

    fn expect(&mut self, byte: u8) -> Option<()> {
        self.take(&[byte]).then_some(())
    }

    /// Consumes the next byte if it is one of these.
    #[inline]
    fn take(&mut self, bytes: &[u8]) -> bool {
        let next = self.data.get(self.at);
        let is_taken = next.is_some_and(|next| bytes.iter().any(|byte| byte == next));
        self.at += usize::from(is_taken);
        is_taken
    }

    /// Skips white space, and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.data.get(self.at)? {
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }
}

fn closing(opening: u8) -> u8 {
    if opening == b'{' { b'}' } else { b']' }
}
