//! Keeps text from producers and servers from controlling a terminal. Output to a file or a pipe stays exact.
//!
//! The escapes are those of JSON, so a JSON document stays valid and keeps its values.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io::{self, IsTerminal};

/// Where text goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination {
    Terminal,
    /// A file or a pipe.
    Exact,
}

impl Destination {
    pub fn stdout() -> Self {
        Self::of(&io::stdout())
    }

    pub fn stderr() -> Self {
        Self::of(&io::stderr())
    }

    fn of(stream: &impl IsTerminal) -> Self {
        if stream.is_terminal() {
            Self::Terminal
        } else {
            Self::Exact
        }
    }

    /// Text that keeps its line feeds and tabs.
    pub fn text(self, text: &str) -> Cow<'_, str> {
        self.escape(text, &['\n', '\t'])
    }

    /// A key, a name or a cell of a table, which must not pass for another line or column.
    pub fn field(self, text: &str) -> Cow<'_, str> {
        self.escape(text, &[])
    }

    /// The data of a record. A terminal gets bytes that are not UTF-8 as `\xff`.
    pub fn data(self, data: &[u8]) -> Cow<'_, [u8]> {
        if self == Self::Exact {
            return Cow::Borrowed(data);
        }
        let mut shown = Vec::with_capacity(data.len());
        for chunk in data.utf8_chunks() {
            shown.extend_from_slice(self.text(chunk.valid()).as_bytes());
            shown.extend(chunk.invalid().escape_ascii());
        }
        Cow::Owned(shown)
    }

    fn escape<'a>(self, text: &'a str, kept: &[char]) -> Cow<'a, str> {
        let is_escaped = |character: char| is_control(character) && !kept.contains(&character);
        if self == Self::Exact || !text.contains(is_escaped) {
            return Cow::Borrowed(text);
        }
        let mut shown = String::with_capacity(text.len());
        for character in text.chars() {
            match character {
                _ if !is_escaped(character) => shown.push(character),
                '\n' | '\r' | '\t' => shown.extend(character.escape_default()),
                _ => write!(shown, "\\u{:04x}", u32::from(character)).expect("writes to memory"),
            }
        }
        Cow::Owned(shown)
    }
}

/// Whether a terminal would act on `character`. That includes Unicode's line separators, and the characters
/// that reverse the direction of the text after them.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const TEXT: &str = "Mü\u{1b}[2J\u{9b}\u{7f}\u{202e}\r\n\tü";

    #[test]
    fn a_terminal_gets_no_control_characters() {
        let terminal = Destination::Terminal;
        assert_eq!(
            terminal.field(TEXT),
            r"Mü\u001b[2J\u009b\u007f\u202e\r\n\tü"
        );
        assert!(terminal.text(TEXT).ends_with("\\u202e\\r\n\tü"));
        assert_eq!(&*terminal.data(b"a\x9b\x07\n"), b"a\\x9b\\u0007\n");
    }

    #[test]
    fn a_pipe_gets_the_same_bytes() {
        assert_eq!(Destination::Exact.field(TEXT), TEXT);
        assert_eq!(&*Destination::Exact.data(b"a\x9b\x07"), b"a\x9b\x07");
    }

    #[test]
    fn json_keeps_its_values() {
        let value = json!({ "key": TEXT });
        let shown = Destination::Terminal
            .text(&format!("{value:#}"))
            .into_owned();
        assert_eq!(serde_json::from_str::<Value>(&shown).expect("JSON"), value);
    }
}
