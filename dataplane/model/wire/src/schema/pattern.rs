//! A regular expression of the model, with the text that AWS prints for it.

use std::sync::OnceLock;

use regex::Regex;

/// A pattern that a whole string must match.
#[derive(Debug)]
pub struct Pattern {
    /// The pattern in AWS's newest model.
    pub model: &'static str,
    /// The pattern as AWS prints it in an error. It was recorded from the service where it differs from the model.
    pub display: &'static str,
    compiled: OnceLock<Regex>,
}

impl Pattern {
    pub(crate) const fn new(model: &'static str) -> Self {
        Pattern::displayed_as(model, model)
    }

    pub(crate) const fn displayed_as(model: &'static str, display: &'static str) -> Self {
        Pattern {
            model,
            display,
            compiled: OnceLock::new(),
        }
    }

    /// Whether all of `text` matches.
    pub fn matches(&self, text: &str) -> bool {
        self.compiled.get_or_init(|| self.compile()).is_match(text)
    }

    /// AWS's `\d` matches ASCII digits only, as in Java. `$` must not match before a final line break.
    fn compile(&self) -> Regex {
        let ascii_digits = self.model.replace(r"\d", "[0-9]");
        Regex::new(&format!(r"\A(?:{ascii_digits})\z"))
            .expect("every pattern of the tables is compiled by a test")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_the_whole_text_and_only_ascii_digits() {
        let pattern = Pattern::new(r"^(0|([1-9]\d{0,3}))$");
        for (text, expected) in [
            ("0", true),
            ("1234", true),
            ("12345", false),
            ("01", false),
            ("", false),
            ("1\n", false),
            ("١", false),
        ] {
            assert_eq!(pattern.matches(text), expected, "{text:?}");
        }
    }
}
