//! Rewrites JSON as the console displays it, but on one line: `{"a":"Zo\u00eb"}` becomes `{"a": "Zoë"}`. Pure.

/// The length of `\u00eb`.
const ESCAPE_BYTES: usize = 6;

/// Takes the data in chunks, which may end anywhere. It does not check the syntax.
#[derive(Default)]
pub(super) struct DisplayedJson {
    state: State,
    /// The beginning of an escape sequence.
    escape: Vec<u8>,
}

#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Start,
    OutsideString,
    InString,
    /// The data begins with neither an object nor a list, so the console displays it unchanged.
    NoJson,
}

impl DisplayedJson {
    pub(super) fn rewrite(&mut self, chunk: &[u8], output: &mut Vec<u8>) {
        for &byte in chunk {
            match (self.state, byte) {
                (State::InString, _) if byte == b'\\' || !self.escape.is_empty() => {
                    self.continue_escape(byte, output);
                }
                (State::Start | State::OutsideString, b' ' | b'\t' | b'\r' | b'\n') => {}
                (State::Start, b'{' | b'[') | (State::InString, b'"') => {
                    self.state = State::OutsideString;
                    output.push(byte);
                }
                (State::Start | State::NoJson, _) => {
                    self.state = State::NoJson;
                    return;
                }
                (State::OutsideString, b'"') => {
                    self.state = State::InString;
                    output.push(byte);
                }
                (State::OutsideString, b':' | b',') => output.extend([byte, b' ']),
                (State::OutsideString | State::InString, _) => output.push(byte),
            }
        }
    }

    fn continue_escape(&mut self, byte: u8, output: &mut Vec<u8>) {
        let is_after_half_of_pair = self.escape.len() == ESCAPE_BYTES;
        if is_after_half_of_pair && byte != b'\\' {
            output.append(&mut self.escape);
            self.rewrite(&[byte], output);
            return;
        }
        self.escape.push(byte);
        let length = match self.escape[..] {
            [_, b'u', _, _, _, _, _, second] if second != b'u' => ESCAPE_BYTES + 2,
            [
                _,
                b'u',
                b'd' | b'D',
                b'8' | b'9' | b'a' | b'b' | b'A' | b'B',
                ..,
            ] => 2 * ESCAPE_BYTES,
            [_, b'u', ..] => ESCAPE_BYTES,
            _ => 2,
        };
        if self.escape.len() < length {
            return;
        }
        let quoted = [&b"\""[..], self.escape.as_slice(), b"\""].concat();
        match serde_json::from_slice::<char>(&quoted).and_then(|letter| serde_json::to_vec(&letter))
        {
            Ok(shortest) => output.extend_from_slice(&shortest[1..shortest.len() - 1]),
            Err(_) => output.extend_from_slice(&self.escape),
        }
        self.escape.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needless_escapes_and_spaces_are_removed_wherever_a_chunk_ends() {
        for (stored, displayed) in [
            (
                r#" { "a" :"Zo\u00EB, \/\u0026:","b":[1,2]}"#,
                r#"{"a": "Zoë, /&:", "b": [1, 2]}"#,
            ),
            (
                r#"["\ud83c\udf0a\u0022\"\u000a\\u00eb"]"#,
                r#"["🌊\"\"\n\\u00eb"]"#,
            ),
            (
                r#"["\ud83c","\ud83c\n","\u00eb"]"#,
                r#"["\ud83c", "\ud83c\n", "ë"]"#,
            ),
            (r#"text "\u00eb""#, ""),
        ] {
            for size in 1..=stored.len() {
                let mut json = DisplayedJson::default();
                let mut output = Vec::new();
                for chunk in stored.as_bytes().chunks(size) {
                    json.rewrite(chunk, &mut output);
                }
                assert_eq!(String::from_utf8_lossy(&output), displayed);
            }
        }
    }
}
