//! YAML or JSON with any number of documents.

use std::cell::Cell;
use std::fmt::Write as _;
use std::rc::Rc;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle};
use serde_saphyr::{NonFiniteFloatPolicy, Options};

use crate::YamlError;
use crate::limits::{DEPTH_MAX, TEXT_BYTES_MAX, VALUES_MAX};
use crate::yaml_error::Source;

/// Reads the documents of a text, also empty ones. The caller must stop at the first error.
///
/// Has no `Debug`, because the text may contain secrets.
pub struct Yaml<'a> {
    rest: &'a str,
    is_json: bool,
    lines_before: usize,
    /// Of the documents in `rest`.
    lengths: std::vec::IntoIter<usize>,
    /// What these documents may have together.
    room: Rc<Cell<Size>>,
}

#[derive(Clone, Copy)]
struct Size {
    values: usize,
    text_bytes: usize,
}

const SIZE_MAX: Size = Size {
    values: VALUES_MAX,
    text_bytes: TEXT_BYTES_MAX,
};

impl<'a> Yaml<'a> {
    pub fn documents(text: &'a str) -> Self {
        Self::with_values_max(text, VALUES_MAX)
    }

    /// With a lower limit for the keys, scalars, lists and maps than a file has.
    pub fn with_values_max(text: &'a str, values: usize) -> Self {
        let mut start = 0;
        let of_json = json_ends(text);
        let is_json = of_json.is_some();
        let ends = of_json
            .unwrap_or_else(|| yaml_ends(text))
            .into_iter()
            .chain([text.len()]);
        let lengths: Vec<usize> = ends
            .map(|end| end - std::mem::replace(&mut start, end))
            .collect();
        Self {
            rest: text,
            is_json,
            lines_before: 0,
            lengths: lengths.into_iter(),
            room: Rc::new(Cell::new(Size { values, ..SIZE_MAX })),
        }
    }

    /// Parses a text that has one document, besides empty ones.
    pub fn parse<T: DeserializeOwned>(text: &'a str) -> Result<T, YamlError> {
        let mut documents =
            Self::documents(text).filter(|it| !it.as_ref().is_ok_and(Document::is_empty));
        let first = documents.next().transpose()?;
        match documents.next().transpose()? {
            Some(_) => Err(YamlError::SeveralDocuments),
            None => first.unwrap_or_else(|| Document::part(Value::Null)).parse(),
        }
    }

    /// Whether the text has an alias, with which its value can be far larger than the text.
    pub fn has_alias(text: &str) -> bool {
        let mut events = Parser::new_from_str(text).map_while(Result::ok);
        events.any(|(event, _)| matches!(event, Event::Alias(_)))
    }
}

impl<'a> Iterator for Yaml<'a> {
    type Item = Result<Document<'a>, YamlError>;

    fn next(&mut self) -> Option<Self::Item> {
        let (text, rest) = self.rest.split_at(self.lengths.next()?);
        let source = Source {
            text: if self.is_json {
                escaped(text).into()
            } else {
                text.into()
            },
            lines_before: self.lines_before,
        };
        self.rest = rest;
        self.lines_before += text.matches('\n').count();
        if let Some(line) = first_long_number(&source.text) {
            let line = source.lines_before + line;
            let reason =
                format!("the number at line {line} has more than 64 bits: put it in quotes");
            return Some(Err(YamlError::Invalid(reason)));
        }
        let room = Rc::clone(&self.room);
        let options = options(room.get()).with_budget_report(move |used| {
            let Size { values, text_bytes } = room.get();
            room.set(Size {
                values: values.saturating_sub(used.nodes),
                text_bytes: text_bytes.saturating_sub(used.total_scalar_bytes),
            });
        });
        Some(
            match serde_saphyr::from_str_with_options(&source.text, options) {
                Ok(value) => Ok(Document {
                    value,
                    source: Some(source),
                }),
                Err(error) => Err(YamlError::of(&error, None, &source)),
            },
        )
    }
}

/// Where each document ends, in bytes. One with invalid syntax has no end.
fn yaml_ends(text: &str) -> Vec<usize> {
    let events = Parser::new_from_str(text).map_while(Result::ok);
    let ends = events.filter(|(event, _)| matches!(event, Event::DocumentEnd));
    ends.filter_map(|(_, span)| Some(span.byte_range()?.end))
        .collect()
}

/// As for kubectl, values of JSON need no `---` between them. `None` if `text` is not JSON.
fn json_ends(text: &str) -> Option<Vec<usize>> {
    text.trim_start().strip_prefix(['{', '['])?;
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    std::iter::from_fn(|| Some(values.next()?.ok().map(|_| values.byte_offset()))).collect()
}

/// The line of a number that a [`Value`] would round, or of a word such as `12e4567`, which would become infinite.
fn first_long_number(text: &str) -> Option<usize> {
    let mut events = Parser::new_from_str(text).map_while(Result::ok);
    events.find_map(|(event, span)| {
        let Event::Scalar(word, ScalarStyle::Plain, _, None) = event else {
            return None;
        };
        let digits = word.strip_prefix(['-', '+']).unwrap_or(&word);
        let is_integer = digits.starts_with(|first| first != '0')
            && digits.bytes().all(|it| it.is_ascii_digit());
        let is_rounded = is_integer && word.parse::<u64>().is_err() && word.parse::<i64>().is_err();
        let is_infinite = word.contains(['e', 'E']) && word.parse().is_ok_and(f64::is_infinite);
        (is_rounded || is_infinite || loses_decimals(&word)).then(|| span.start.line())
    })
}

/// Whether `word` is a number with a point, and its double has other digits.
fn loses_decimals(word: &str) -> bool {
    let digits = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        mantissa
            .replace(['+', '-', '.'], "")
            .trim_matches('0')
            .to_owned()
    };
    word.contains('.')
        && word.parse().is_ok_and(|value: f64| {
            let written = digits(word);
            let places = written.len().clamp(1, usize::from(u8::MAX)) - 1;
            written != digits(&format!("{value:e}"))
                && written != digits(&format!("{value:.places$e}"))
        })
}

/// Escapes the characters that JSON allows in a string, and YAML does not.
fn escaped(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for letter in json.chars() {
        match letter {
            '\u{7f}'..='\u{9f}' | '\u{fffe}' | '\u{ffff}' => {
                write!(escaped, "\\u{:04x}", u32::from(letter)).expect("a string takes everything");
            }
            _ => escaped.push(letter),
        }
    }
    escaped
}

/// YAML 1.2, in which `NO`, `007` and `1_000` are text. Only the size and the depth are limited.
fn options(room: Size) -> Options {
    serde_saphyr::options! {
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        underscored_numbers_as_strings: true,
        null_as_string: true,
        non_finite_float_policy: NonFiniteFloatPolicy::AsString,
        // A password that begins with `!` must not become an empty value.
        reject_unsupported_tags: true,
        // A snippet of the file could show a secret.
        with_snippet: false,
        emit_comments: false,
        budget: serde_saphyr::budget! {
            max_depth: DEPTH_MAX,
            max_nodes: room.values,
            max_total_scalar_bytes: room.text_bytes,
            max_aliases: VALUES_MAX,
            max_anchors: VALUES_MAX,
            max_merge_keys: VALUES_MAX,
            enforce_alias_anchor_ratio: false,
        },
    }
}

/// One document of a file, or a part of one.
pub struct Document<'a> {
    value: Value,
    /// `None` for a part.
    source: Option<Source<'a>>,
}

impl Document<'_> {
    /// A part of another document. Its errors name a field, but no line, and a field for text accepts no number.
    pub fn part(value: Value) -> Self {
        Self {
            value,
            source: None,
        }
    }

    /// The content, with aliases and merge keys resolved.
    pub fn value(&self) -> &Value {
        &self.value
    }

    pub fn is_empty(&self) -> bool {
        self.value.is_null()
    }

    /// A field for text gets a number as it is written, such as `1.10`.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, YamlError> {
        let Some(source) = &self.source else {
            return serde_path_to_error::deserialize(&self.value)
                .map_err(|error| YamlError::of_part(&error));
        };
        let mut field = None;
        serde_saphyr::with_deserializer_from_str_with_options(
            &source.text,
            options(SIZE_MAX),
            |yaml| {
                serde_path_to_error::deserialize(yaml).map_err(|error| {
                    field = Some(error.path().clone());
                    error.into_inner()
                })
            },
        )
        .map_err(|error| YamlError::of(&error, field.as_ref(), source))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;

    fn parse(text: &str) -> Result<serde_json::Value, YamlError> {
        Yaml::parse(text)
    }

    #[test]
    fn own_keys_win_over_merged_ones_at_any_depth() {
        let text = "a: &a {x: 1, y: 1}\nb: &b {<<: *a, y: 2}\nc: {<<: [*b, {x: 3, z: 3}]}";
        let merged = json!({ "x": 1, "y": 2, "z": 3 });
        assert_eq!(parse(text).expect("YAML")["c"], merged);
    }

    #[test]
    fn a_merge_key_in_quotes_is_an_ordinary_key() {
        let text = "a: &a {'<<': {x: <<}}\nb: [*a, '<<', {<<: {y: 1}}, *a]";
        let a = json!({ "<<": { "x": "<<" } });
        assert_eq!(
            parse(text),
            Ok(json!({ "a": a, "b": [a, "<<", { "y": 1 }, a] }))
        );
        assert_eq!(parse(&a.to_string()), Ok(a));
    }

    #[test]
    fn scalars_have_the_meaning_of_yaml_1_2() {
        let text = "{1.10: [NO, on, y, 007, -007, 1_000, 12:30, 2026-01-31, .inf, True, ~, 0x10, 0o17, 1e3, 18446744073709551615]}";
        let texts = [
            "NO",
            "on",
            "y",
            "007",
            "-007",
            "1_000",
            "12:30",
            "2026-01-31",
            ".inf",
        ]
        .map(Value::from);
        let others = [
            json!(true),
            json!(null),
            json!(16),
            json!(15),
            json!(1e3),
            json!(u64::MAX),
        ];
        assert_eq!(
            parse(text),
            Ok(json!({ "1.10": ([&texts[..], &others].concat()) }))
        );
    }

    #[test]
    fn no_word_becomes_infinite() {
        let words = ["inf", "Infinity", "nan", "NaN"];
        assert_eq!(parse(&format!("[{}]", words.join(", "))), Ok(json!(words)));
        assert!(
            parse("commit: 12e4567")
                .expect_err("too large")
                .to_string()
                .ends_with("put it in quotes")
        );
    }

    #[test]
    fn an_error_names_the_field_and_the_line_in_the_file() {
        for (text, line) in [
            ("---\n---\n# first\nshards: four", 4),
            ("# first\n<<: {shards: four}", 2),
        ] {
            let error = Yaml::parse::<BTreeMap<String, u32>>(text).expect_err(text);
            let expected =
                format!("shards: expected a whole number from 0 to 4294967295 at line {line} ");
            assert!(error.to_string().starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn a_number_in_a_field_for_text_stays_as_written_or_is_rejected() {
        let parse = Yaml::parse::<BTreeMap<String, String>>;
        assert_eq!(parse("v: 1.10").expect("text")["v"], "1.10");
        let long = parse("v: 123456789012345678901").expect_err("too long");
        assert!(
            long.to_string()
                .ends_with("line 1 has more than 64 bits: put it in quotes")
        );
        parse("v: 1.000000000000000001").expect_err("a double would be 1");
        parse("{a: 0.10000000000000001, b: 100.50, c: 0.0, d: -1.5e-7}").expect("doubles");
        assert_eq!(parse("<<: {v: 5432}").expect("text")["v"], "5432");
        let part = Document::part(json!({ "v": 1.10 }));
        let error = part.parse::<BTreeMap<String, String>>();
        let error = error.expect_err("a number").to_string();
        assert!(error.ends_with("put the value in quotes"));
    }

    #[test]
    fn a_merged_document_keeps_the_spelling_of_its_scalars() {
        #[derive(serde::Deserialize)]
        struct Stream {
            shards: u32,
            pool: Option<String>,
            tags: BTreeMap<String, String>,
        }
        let text = "<<: {ü: 1.0}\n---\nshards: 0x10\npool:\ntags:\n  <<: {a: &a 1.10, b: True}\n  c: *a\n  d: '2.50'\n  1e3: -0.50";
        let second = Yaml::documents(text).nth(1).expect("two documents");
        let stream: Stream = second.and_then(|it| it.parse()).expect("a stream");
        assert_eq!(stream.shards, 16);
        assert_eq!(stream.pool, None);
        let tags = json!({ "a": "1.10", "b": "True", "c": "1.10", "d": "2.50", "1e3": "-0.50" });
        assert_eq!(json!(stream.tags), tags);
    }

    #[test]
    fn only_documents_with_content_count() {
        assert_eq!(parse("---\n---\na: 1\n---\n# end"), Ok(json!({ "a": 1 })));
        let marked = "%YAML 1.2\n---\n...\n%YAML 1.2\n--- {ü: 1}\n...\n\u{feff}---\n";
        assert_eq!(parse(marked), Ok(json!({ "ü": 1 })));
        assert_eq!(parse("# nothing"), Ok(json!(null)));
        assert_eq!(parse("a: 1\n---\na: 2"), Err(YamlError::SeveralDocuments));
    }

    #[test]
    fn json_may_have_tabs_surrogate_pairs_and_several_values() {
        let text =
            "\t{\n\t\"a\":\"\\ud83c\\udf0a \\\\ud83c \\u00fc\\/\"\n}\n{\"a\": 2}{\"a\": 3}\t\n";
        let values = Yaml::documents(text).map(|it| it.expect("JSON").value);
        let values: Vec<Value> = values.filter(|value| !value.is_null()).collect();
        let first = json!({ "a": "🌊 \\ud83c ü/" });
        assert_eq!(values, [first, json!({ "a": 2 }), json!({ "a": 3 })]);
    }

    #[test]
    fn an_error_names_a_cause_that_is_hard_to_see() {
        for (text, cause) in [
            ("a: 1\nb:\n\tc: 2", "line 3 is indented with a tab"),
            ("a:\u{a0}1\nb: 2", "line 1 has a no-break space"),
            ("a:\u{a0}1", "line 1 has a no-break space"),
            ("```yaml\na: 1\n```", "line 1 is a code fence"),
            ("// Saved\n{\"a\": 1}", "line 1 is a comment"),
            ("{data:{type:[card]}}", "line 1 lacks a space after a colon"),
        ] {
            let error = Yaml::parse::<BTreeMap<String, u32>>(text).expect_err(text);
            assert!(error.to_string().contains(cause), "{error}");
        }
    }

    #[test]
    fn nesting_is_limited() {
        let nested = |depth| format!("a:\n  {}{}", "[".repeat(depth), "]".repeat(depth));
        assert!(parse(&nested(DEPTH_MAX - 1)).is_ok());
        for text in [nested(DEPTH_MAX), format!("\n{}a", "- ".repeat(50_000))] {
            assert_eq!(parse(&text), Err(YamlError::TooDeep { line: 2 }));
        }
        assert!(parse(&nested(50_000)).is_err());
    }

    #[test]
    fn the_expansion_of_aliases_is_limited() {
        let mut doubling = "a0: &a0 []\n".to_owned();
        for level in 1..40 {
            let below = level - 1;
            writeln!(doubling, "a{level}: &a{level} [*a{below}, *a{below}]").expect("in memory");
        }
        let long_text = format!("- &a {}\n{}", "x".repeat(1 << 14), "- *a\n".repeat(2_000));
        for text in [&doubling, &long_text] {
            assert!(matches!(parse(text), Err(YamlError::TooLarge { .. })));
        }
        assert!(parse("&a [*a]").is_err());
    }

    #[test]
    fn the_documents_of_a_file_share_its_limit() {
        let text = "--- [&a [1, 2], *a]\n".repeat(2);
        let read = |values| Yaml::with_values_max(&text, values).try_for_each(|it| it.map(drop));
        assert_eq!(read(15), Ok(()));
        assert_eq!(read(13), Err(YamlError::TooLarge { line: 2 }));
    }

    #[test]
    fn a_redacted_error_quotes_no_secret() {
        #[derive(Debug, serde::Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Key {
            _list: Option<Vec<String>>,
            #[serde(default, deserialize_with = "any_list")]
            _any: (),
        }
        fn any_list<'de, D: serde::Deserializer<'de>>(from: D) -> Result<(), D::Error> {
            let value: Value = serde::Deserialize::deserialize(from)?;
            <Vec<u8> as serde::Deserialize>::deserialize(value)
                .map(drop)
                .map_err(serde::de::Error::custom)
        }
        for secret in ["c2VjcmV0IGtleQ==", "1234567890", "1234567.891"] {
            for form in [
                "S",
                "_list: S",
                "_any: S",
                "a S: 1",
                "{a S: 1, a S: 2}",
                "_list: !S",
                "_list: *S",
                "{_list: &a S, _any: *a}",
            ] {
                let text = form.replace('S', secret);
                let whole = Yaml::parse::<Key>(&text);
                let part = parse(&text).and_then(|value| Document::part(value).parse::<Key>());
                for error in [whole, part].map(|parsed| parsed.expect_err(&text).redacted()) {
                    assert!(!error.to_string().contains(secret), "{text}: {error}");
                }
            }
        }
    }
}
