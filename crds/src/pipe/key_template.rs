//! The template for the keys of files, such as `clicks/!{yyyy}/!{MM}/part!{extension}`. Pure.
//!
//! Source: <https://docs.aws.amazon.com/streams/latest/dev/data-delivery-s3-key-template.html>

use jiff::civil::DateTime;

/// With the unique suffix, a key has at most the 1,024 bytes of Amazon S3.
const FILLED_BYTES_MAX: usize = 986;
/// Each variable with its conversion of `strftime`.
const TIMES: [(&str, &str); 6] = [
    ("yyyy", "%Y"),
    ("yy", "%y"),
    ("MM", "%m"),
    ("dd", "%d"),
    ("HH", "%H"),
    ("mm", "%M"),
];

/// A valid template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyTemplate {
    /// Everything before the extension, as a format of `strftime`. Literals have no `%`.
    format: String,
    extension: Option<Extension>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Extension {
    OfEncoding,
    Literal(String),
}

impl KeyTemplate {
    /// Parses a template. The error says what to write instead.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let mut pieces = text.split("!{");
        let mut template = Self {
            format: literal(pieces.next().unwrap_or_default())?.to_owned(),
            extension: None,
        };
        for piece in pieces {
            let (variable, rest) = piece.split_once('}').ok_or(UNCLOSED)?;
            if template.extension.is_some() {
                return Err(EXTENSION_NOT_LAST);
            }
            match TIMES.iter().find(|(name, _)| *name == variable) {
                Some((_, conversion)) => template.format.extend([*conversion, literal(rest)?]),
                None => template.extension = Some(extension(variable, rest)?),
            }
        }
        let filled = template.stem(DateTime::constant(2026, 1, 1, 0, 0, 0, 0));
        let is_relative = |segment| matches!(segment, "." | "..");
        if filled.starts_with('/') || filled.contains("//") || filled.split('/').any(is_relative) {
            return Err(SEGMENT);
        }
        if filled.len() + template.extension(".zst").len() > FILLED_BYTES_MAX {
            return Err(TOO_LONG);
        }
        Ok(template)
    }

    /// Whether the template ends with an extension.
    pub fn has_extension(&self) -> bool {
        self.extension.is_some()
    }

    /// The key of a file that is written at `time`. `suffix` makes the key unique. It comes before the extension, by which readers
    /// choose a decoder. `of_encoding` is the extension that the variable `!{extension}` stands for.
    pub fn key(&self, time: DateTime, suffix: &str, of_encoding: &str) -> String {
        let stem = self.stem(time);
        let has_name = !stem.is_empty() && !stem.ends_with('/');
        let separator = if has_name { "-" } else { "" };
        format!("{stem}{separator}{suffix}{}", self.extension(of_encoding))
    }

    fn stem(&self, time: DateTime) -> String {
        time.strftime(&self.format).to_string()
    }

    fn extension<'a>(&'a self, of_encoding: &'a str) -> &'a str {
        match &self.extension {
            None => "",
            Some(Extension::OfEncoding) => of_encoding,
            Some(Extension::Literal(text)) => text,
        }
    }
}

const UNCLOSED: &str = "a variable of the key template is not closed: add }";
const UNKNOWN: &str =
    "the key template has an unknown variable: the times are yyyy, yy, MM, dd, HH and mm";
const LITERAL: &str =
    "outside of variables, a key template may have letters, digits and ! - _ ' . * ( ) / =";
const EXTENSION: &str = "an extension starts with a period, and has lower-case letters and periods, as in !{extension:.json}";
const EXTENSION_NOT_LAST: &str = "a key template may have one extension, at its end";
const SEGMENT: &str =
    "a key template must not start with /, and must not have //, or . or .. as a folder";
const TOO_LONG: &str = "a key template may have 986 characters when it is filled in";

fn literal(text: &str) -> Result<&str, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!-_'.*()/=".contains(&byte);
    text.bytes().all(is_allowed).then_some(text).ok_or(LITERAL)
}

fn extension(variable: &str, rest: &str) -> Result<Extension, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte == b'.';
    let extension = match variable.strip_prefix("extension:") {
        None if variable == "extension" => Extension::OfEncoding,
        None => return Err(UNKNOWN),
        Some(text) if text.len() > 1 && text.starts_with('.') && text.bytes().all(is_allowed) => {
            Extension::Literal(text.to_owned())
        }
        Some(_) => return Err(EXTENSION),
    };
    rest.is_empty()
        .then_some(extension)
        .ok_or(EXTENSION_NOT_LAST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_the_time_and_then_the_suffix_and_the_extension() {
        let time = DateTime::constant(2026, 2, 3, 4, 5, 6, 0);
        for (template, expected) in [
            (
                "y=!{yyyy}/!{yy}!{MM}!{dd}/!{HH}!{mm}!{extension}",
                "y=2026/260203/0405-X.gz",
            ),
            ("a/b!{extension:.json.gz}", "a/b-X.json.gz"),
            ("a!/(*)'/", "a!/(*)'/X"),
            ("!{extension}", "X.gz"),
        ] {
            let parsed = KeyTemplate::parse(template).expect(template);
            assert_eq!(parsed.key(time, "X", ".gz"), expected);
        }
    }

    #[test]
    fn each_rule_has_its_sentence() {
        let longest = format!("!{{yyyy}}{}", "a".repeat(982));
        assert!(KeyTemplate::parse(&longest).is_ok());
        for (template, expected) in [
            ("a/!{yyyy", UNCLOSED),
            ("!{ss}", UNKNOWN),
            ("a:b", LITERAL),
            ("!{dd}%Y", LITERAL),
            ("a}", LITERAL),
            ("a!{extension:json}", EXTENSION),
            ("a!{extension:.JSON}", EXTENSION),
            ("a!{extension}/b", EXTENSION_NOT_LAST),
            ("a!{extension}!{extension}", EXTENSION_NOT_LAST),
            ("/a", SEGMENT),
            ("a//b", SEGMENT),
            ("a/../b", SEGMENT),
            ("./b", SEGMENT),
            (&format!("{longest}a"), TOO_LONG),
        ] {
            assert_eq!(KeyTemplate::parse(template), Err(expected), "{template}");
        }
    }
}
