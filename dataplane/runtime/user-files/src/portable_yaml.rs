//! Keeps the meaning of YAML the same for Anabranch, which reads YAML 1.2, and for Kubernetes, which reads YAML 1.1.
//!
//! Without quotes, YAML 1.1 takes `NO` for a boolean, `1_000` for a number and `<<` for a merge key.

use serde::{Serialize, Serializer};
use serde_json::Value;
use serde_saphyr::DoubleQuoted;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle};

use crate::YamlError;

/// The booleans that only YAML 1.1 has.
const BOOLEANS: [&str; 16] = [
    "y", "Y", "yes", "Yes", "YES", "n", "N", "no", "No", "NO", "on", "On", "ON", "off", "Off",
    "OFF",
];

/// Writes one document that both versions of YAML read as `value`.
pub fn write_yaml(value: &Value) -> Result<String, YamlError> {
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    serde_saphyr::to_string_with_options(&Portable(value), options)
        .map_err(|error| YamlError::Invalid(error.to_string()))
}

struct Portable<'a>(&'a Value);

impl Serialize for Portable<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            // As a block, such a text would depend on the blank lines after it, which tools add and remove.
            Value::String(text) if text.ends_with("\n\n") || text == "\n" => {
                DoubleQuoted(text).serialize(serializer)
            }
            Value::Array(items) => serializer.collect_seq(items.iter().map(Self)),
            Value::Object(fields) => {
                serializer.collect_map(fields.iter().map(|(name, field)| (name, Self(field))))
            }
            other => other.serialize(serializer),
        }
    }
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
            && (word.contains('_')
                || (word.len() > 1 && word.starts_with('0') && word.parse::<u64>().is_ok()));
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
    fn only_a_text_with_several_lines_is_a_block() {
        let long = "word ".repeat(40) + "end";
        let written =
            write_yaml(&json!({ "a": ["b\nc\n", "d\n\n", long], "e": {}, "f": [{ "g": 1e21 }] }));
        let expected =
            format!("a:\n- |\n  b\n  c\n- \"d\\n\\n\"\n- {long}\ne: {{}}\nf:\n- g: 1.0e+21\n");
        assert_eq!(written, Ok(expected));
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
                let yaml = write_yaml(&value).expect("YAML");
                // YAML 1.1 forbids these, or takes them for line breaks.
                assert!(
                    !yaml.contains(['\u{7f}', '\u{85}', '\u{2028}', '\u{feff}', '\u{ffff}']),
                    "{yaml:?}"
                );
                for written in [yaml, value.to_string()] {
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
