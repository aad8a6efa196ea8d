//! Reads the values of parsed JSON, and writes JSON strings.

use std::borrow::Cow;

use super::parser::{Document, Entry, Tape};

/// The type of a JSON value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Null,
    True,
    False,
    Number,
    String,
    List,
    Object,
}

/// A value in a document. It borrows the text, so it is cheap to copy.
#[derive(Clone, Copy, Debug)]
pub struct Node<'a> {
    text: &'a str,
    /// The entry of this value, followed by the entries of the values within it.
    entries: &'a [Entry],
}

impl Tape {
    /// The outermost value. `data` is what the tape was parsed from.
    pub fn root<'a>(&'a self, data: &'a [u8]) -> Node<'a> {
        let end = self.0[0].end as usize;
        Node {
            text: simdutf8::basic::from_utf8(&data[..end]).expect("the parser has checked it"),
            entries: &self.0,
        }
    }
}

impl Document {
    /// The outermost value.
    pub fn root(&self) -> Node<'_> {
        Node {
            text: &self.text,
            entries: &self.tape.0,
        }
    }
}

impl<'a> Node<'a> {
    pub fn kind(self) -> Kind {
        match self.text.as_bytes()[self.entries[0].start as usize] {
            b'n' => Kind::Null,
            b't' => Kind::True,
            b'f' => Kind::False,
            b'"' => Kind::String,
            b'[' => Kind::List,
            b'{' => Kind::Object,
            _ => Kind::Number,
        }
    }

    /// The JSON text of the value, as it was written.
    pub fn raw(self) -> &'a str {
        let Entry { start, end, .. } = self.entries[0];
        &self.text[start as usize..end as usize]
    }

    /// The content of a string. `None` for other values, and for a string with half of a surrogate pair.
    pub fn text(self) -> Option<Cow<'a, str>> {
        let raw = self.raw();
        let content = raw.strip_prefix('"')?.strip_suffix('"')?;
        if self.entries[0].is_escaped() {
            serde_json::from_str(raw).ok().map(Cow::Owned)
        } else {
            Some(Cow::Borrowed(content))
        }
    }

    /// The elements of a list. Other values have none.
    pub fn elements(self) -> impl Iterator<Item = Self> {
        self.children(Kind::List)
    }

    /// The fields of an object. Other values have none. A name with half of a surrogate pair keeps its escapes.
    pub fn fields(self) -> impl Iterator<Item = (Cow<'a, str>, Self)> {
        let mut children = self.children(Kind::Object);
        std::iter::from_fn(move || {
            let name = children.next()?;
            let value = children.next()?;
            let escaped = || Cow::Borrowed(&name.raw()[1..name.raw().len() - 1]);
            Some((name.text().unwrap_or_else(escaped), value))
        })
    }

    /// The field with exactly this name. Of several, the last one counts, as in most parsers.
    pub fn get(self, name: &str) -> Option<Self> {
        self.fields()
            .filter(|(field, _)| field == name)
            .last()
            .map(|(_, value)| value)
    }

    /// The JSON text on one line. If the text has several lines, the white space between its values is removed.
    pub fn line(self) -> Cow<'a, str> {
        let raw = self.raw();
        if memchr::memchr2(b'\n', b'\r', raw.as_bytes()).is_none() {
            return Cow::Borrowed(raw);
        }
        let mut is_in_string = false;
        let mut is_escaped = false;
        let line = raw.chars().filter(|letter| {
            is_in_string ^= *letter == '"' && !is_escaped;
            is_escaped = *letter == '\\' && !is_escaped;
            is_in_string || !letter.is_ascii_whitespace()
        });
        Cow::Owned(line.collect())
    }

    pub fn line_bytes(self) -> Cow<'a, [u8]> {
        match self.line() {
            Cow::Borrowed(line) => Cow::Borrowed(line.as_bytes()),
            Cow::Owned(line) => Cow::Owned(line.into_bytes()),
        }
    }

    pub fn write_line(self, output: &mut Vec<u8>) {
        output.extend_from_slice(self.line().as_bytes());
    }

    fn children(self, kind: Kind) -> impl Iterator<Item = Self> {
        let mut rest = if self.kind() == kind {
            &self.entries[1..]
        } else {
            &[]
        };
        std::iter::from_fn(move || {
            let entries;
            (entries, rest) = rest.split_at(1 + rest.first()?.inner());
            Some(Self { entries, ..self })
        })
    }
}

/// Appends a JSON string.
pub fn write_string(text: &str, output: &mut Vec<u8>) {
    // Without an early exit, the compiler checks many bytes at a time.
    let is_special = |byte: u8| matches!(byte, ..0x20 | b'"' | b'\\');
    let special_bytes = text
        .bytes()
        .fold(0, |any, byte| any | u8::from(is_special(byte)));
    if special_bytes != 0 {
        serde_json::to_writer(output, text).expect("a vector takes everything");
    } else {
        output.reserve(text.len() + 2);
        output.push(b'"');
        output.extend_from_slice(text.as_bytes());
        output.push(b'"');
    }
}
