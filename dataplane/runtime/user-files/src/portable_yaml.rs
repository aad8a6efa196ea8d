//! Keeps the meaning of YAML the same for Anabranch, which reads YAML 1.2, and for Kubernetes, which reads YAML 1.1.
//!
//! Without quotes, YAML 1.1 takes `NO` for a boolean, `1_000` for a number and `<<` for a merge key.

use granit_parser::{Event, Parser, ScalarStyle};
use serde_json::Value;

use crate::YamlError;
use crate::json::needs_escape;
use crate::scan::MERGE_KEY;

/// The booleans that only YAML 1.1 has.
const BOOLEANS: [&str; 16] = [
    "y", "Y", "yes", "Yes", "YES", "n", "N", "no", "No", "NO", "on", "On", "ON", "off", "Off",
    "OFF",
];

/// Writes one document that both versions of YAML read as `value`.
pub fn write_yaml(value: &Value) -> Result<String, YamlError> {
    // `serde_yaml` has no option for quotes, but it quotes a text with a control character. So each ambiguous text gets a
    // suffix with such a character, and the suffix is removed from the output.
    let content = value.to_string();
    let mut word = "quoted".to_owned();
    while content.contains(&word) {
        word.push('_');
    }
    let marked = mark_ambiguous(value, &format!("\0{word}"));
    Ok(serde_yaml::to_string(&marked)?.replace(&format!("\\0{word}"), ""))
}

fn mark_ambiguous(value: &Value, suffix: &str) -> Value {
    let mark = |text: &str| {
        if is_ambiguous(text) {
            format!("{text}{suffix}")
        } else {
            text.to_owned()
        }
    };
    match value {
        Value::String(text) => Value::String(mark(text)),
        Value::Array(items) => items
            .iter()
            .map(|item| mark_ambiguous(item, suffix))
            .collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, field)| (mark(name), mark_ambiguous(field, suffix)))
            .collect(),
        other => other.clone(),
    }
}

fn is_ambiguous(text: &str) -> bool {
    BOOLEANS.contains(&text)
        || [MERGE_KEY, "="].contains(&text)
        || resembles_number_or_time(text)
        || text.contains(needs_escape)
        // As a block, such a text would depend on the blank lines after it, which tools add and remove.
        || text.ends_with("\n\n")
        || text == "\n"
}

/// Parsers differ in the details, so this accepts more than any of them. A number with a unit, such as `7d`, is text for all.
fn resembles_number_or_time(text: &str) -> bool {
    let plain = text.replace('_', "").to_ascii_lowercase();
    let unsigned = plain.trim_start_matches(['+', '-', '.']);
    let has_base = ["0b", "0o", "0x"]
        .iter()
        .any(|base| unsigned.starts_with(base));
    let is_numeric = |letter: char| letter.is_ascii_digit() || "+-.,: etz".contains(letter);
    has_base
        || (unsigned.starts_with(|first: char| first.is_ascii_digit())
            && unsigned.chars().all(is_numeric))
}

/// The first line with a word that Anabranch reads as text, and Kubernetes as a boolean or a number.
pub fn first_ambiguous_line(text: &str) -> Option<usize> {
    let mut events = Parser::new_from_str(text).map_while(Result::ok);
    events.find_map(|(event, span)| {
        let Event::Scalar(word, ScalarStyle::Plain, _, None) = event else {
            return None;
        };
        let is_number = word.starts_with(|first: char| first.is_ascii_digit())
            && word.replace('_', "").parse::<f64>().is_ok()
            && matches!(
                serde_yaml::from_str(&word),
                Ok(serde_yaml::Value::String(_))
            );
        (is_number || BOOLEANS.contains(&&*word)).then(|| span.start.line())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Yaml;

    #[test]
    fn only_ambiguous_texts_get_quotes() {
        for text in [
            "NO",
            "y",
            "<<",
            "=",
            "1_000",
            "0X1f",
            "-0b1",
            "12:30",
            "2026-01-31",
        ] {
            let expected = format!("\"{text}\": \"{text}\"\n");
            assert_eq!(write_yaml(&json!({ text: text })), Ok(expected));
        }
        for text in ["7d", "20Gi", "north", "http://host:80/a"] {
            assert_eq!(write_yaml(&json!([text])), Ok(format!("- {text}\n")));
        }
    }

    #[test]
    fn awkward_texts_are_read_back_from_yaml_and_from_json() {
        let parts = [
            "",
            " ",
            "\n",
            "\r",
            "\t",
            "on",
            "1",
            "<<",
            "\"",
            "\0quoted",
            "\\0quoted_",
            "\u{7f}",
            "\u{85}",
            "\u{2028}",
            "\u{feff}",
            "\u{ffff}",
            "🌊",
        ];
        for first in parts {
            for second in parts {
                let text = format!("{first}{second}");
                let value = json!({ text.as_str(): { "a": [u64::MAX, text] } });
                for written in [write_yaml(&value).expect("YAML"), value.to_string()] {
                    assert_eq!(
                        Yaml::parse::<Value>(&written).as_ref(),
                        Ok(&value),
                        "{written}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_word_that_kubernetes_reads_differently_is_found() {
        for line in ["b: [NO]", "y: 1", "b: 1_000", "b: 007"] {
            assert_eq!(
                first_ambiguous_line(&format!("a: 1\n{line}")),
                Some(2),
                "{line}"
            );
        }
        assert_eq!(
            first_ambiguous_line("a: ['NO', true, 0, 0.5, 7d, not on]"),
            None
        );
    }
}
