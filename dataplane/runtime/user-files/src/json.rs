//! Rewrites the forms of JSON that the YAML parser rejects or changes: several values in one file, escaped surrogate pairs, and
//! characters that only YAML must escape.

use std::fmt::Write as _;

use serde::de::IgnoredAny;

/// The same values as YAML documents. `None` if `text` is not JSON.
pub(crate) fn to_yaml(text: &str) -> Option<String> {
    if !text.trim_start().starts_with(['{', '[']) {
        return None;
    }
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let mut yaml = String::with_capacity(text.len());
    let mut start = 0;
    while let Some(value) = values.next() {
        value.ok()?;
        let spaced = &text[start..values.byte_offset()];
        let value = spaced.trim_start();
        // Errors name the lines of the file.
        yaml.extend(spaced[..spaced.len() - value.len()].matches('\n'));
        if start > 0 {
            let is_new_line = yaml.ends_with('\n');
            yaml.push_str(if is_new_line { "--- " } else { "\n--- " });
        }
        push_without_surrogates(&mut yaml, &escaped(value));
        start = values.byte_offset();
    }
    Some(yaml)
}

/// Whether JSON allows the character in a string, while YAML forbids it or takes it for a line break.
pub(crate) fn needs_escape(letter: char) -> bool {
    matches!(
        letter,
        '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}'
    )
}

fn escaped(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for letter in json.chars() {
        if needs_escape(letter) {
            write!(escaped, "\\u{:04x}", u32::from(letter)).expect("a string takes everything");
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

/// Appends `json`, with each escaped surrogate pair replaced by its character.
fn push_without_surrogates(yaml: &mut String, mut json: &str) {
    const PAIR_BYTES: usize = r"\ud83c\udf0a".len();
    while let Some(at) = json.find('\\') {
        let (before, escape) = json.split_at(at);
        yaml.push_str(before);
        let character = escape
            .get(..PAIR_BYTES)
            .filter(|pair| pair.starts_with(r"\u"))
            .and_then(|pair| serde_json::from_str::<char>(&format!("\"{pair}\"")).ok());
        if let Some(character) = character {
            yaml.push(character);
            json = &escape[PAIR_BYTES..];
        } else {
            // In valid JSON, an ASCII character follows the backslash.
            yaml.push_str(&escape[..2]);
            json = &escape[2..];
        }
    }
    yaml.push_str(json);
}
