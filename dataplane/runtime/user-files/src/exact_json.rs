//! Converts YAML to JSON, and rejects what the conversion would change.
//!
//! `serde_json` turns `.inf` into null, which stands for a default, a tagged value into an object, and the key `1.10` into `1.1`.

use serde_json::Value as Json;
use serde_yaml::Value;

use crate::YamlError;

/// A value that JSON lacks. It is not quoted, because it may be a secret.
struct Inexact {
    /// Each field follows a dot, also the first.
    path: String,
    advice: &'static str,
}

impl Inexact {
    const fn new(advice: &'static str) -> Self {
        Self {
            path: String::new(),
            advice,
        }
    }

    fn below(mut self, parent: &str) -> Self {
        self.path.insert_str(0, parent);
        self
    }
}

pub(crate) fn convert(value: &Value) -> Result<Json, YamlError> {
    check(value).map_err(|Inexact { path, advice }| {
        YamlError::Invalid(match path.strip_prefix('.').unwrap_or(&path) {
            "" => advice.to_owned(),
            field => format!("{field}: {advice}"),
        })
    })?;
    serde_json::to_value(value).map_err(|error| YamlError::Invalid(error.to_string()))
}

fn check(value: &Value) -> Result<(), Inexact> {
    match value {
        Value::Number(number) if !number.is_finite() => Err(Inexact::new(
            "the value is read as a number that is not finite: put it in quotes",
        )),
        Value::Tagged(_) => Err(Inexact::new(
            "a value that begins with `!` is read as a YAML tag: put it in quotes",
        )),
        Value::Sequence(items) => items.iter().enumerate().try_for_each(|(index, item)| {
            check(item).map_err(|found| found.below(&format!("[{index}]")))
        }),
        Value::Mapping(entries) => entries.iter().try_for_each(|(key, entry)| {
            let Value::String(name) = key else {
                return Err(Inexact::new("a key is not text: put it in quotes"));
            };
            check(entry).map_err(|found| found.below(&format!(".{name}")))
        }),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn converted(text: &str) -> Result<Json, String> {
        let value: Value = serde_yaml::from_str(text).expect(text);
        convert(&value).map_err(|error| error.to_string())
    }

    #[test]
    fn what_json_would_change_is_rejected_with_its_field() {
        for (text, beginning) in [
            ("a: {b: .inf}", "a.b: the value is read as a number"),
            ("a: [1, -.INF]", "a[1]: the value is read as a number"),
            ("- a: .nan", "[0].a: the value is read as a number"),
            ("a: !hidden", "a: a value that begins with `!`"),
            ("a: {1.10: b}", "a: a key is not text"),
            ("a: {0x10: b}", "a: a key is not text"),
            ("a: {True: b}", "a: a key is not text"),
            ("~: hidden", "a key is not text"),
        ] {
            let error = converted(text).expect_err(text);
            assert!(error.starts_with(beginning), "{error}");
            assert!(!error.contains("hidden"), "{error}");
        }
    }

    #[test]
    fn in_quotes_it_is_text() {
        let text = "{'1.10': ['.inf', '!a', 1.5, true, null]}";
        let expected = json!({ "1.10": [".inf", "!a", 1.5, true, null] });
        assert_eq!(converted(text), Ok(expected));
    }
}
