//! Errors of YAML files, also without the values that they quote.

use std::borrow::Cow;

use serde_path_to_error::Path;
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{Error, MessageFormatter as _, UserMessageFormatter};

use crate::limits::{DEPTH_MAX, TEXT_BYTES_MAX, VALUES_MAX};
use crate::plain_words::{in_plain_words, plain_kind};

/// The text of one document.
pub(crate) struct Source<'a> {
    pub(crate) text: Cow<'a, str>,
    pub(crate) lines_before: usize,
}

/// Why a YAML or JSON text is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum YamlError {
    #[error("more than {DEPTH_MAX} levels of nesting at line {line}")]
    TooDeep { line: usize },
    #[error(
        "more than {VALUES_MAX} values or {} MiB of text at line {line}, with aliases expanded",
        TEXT_BYTES_MAX >> 20
    )]
    TooLarge { line: usize },
    #[error("the file has more than one document: remove the `---` between them")]
    SeveralDocuments,
    /// Invalid syntax, or a value of the wrong type. The text has the field and the line, if they are known.
    #[error("{0}")]
    Invalid(String),
}

impl YamlError {
    pub(crate) fn of(error: &Error, field: Option<&Path>, source: &Source<'_>) -> Self {
        let at = error.location();
        let line = at.map_or(1, |at| usize::try_from(at.line()).unwrap_or(usize::MAX));
        let line = source.lines_before.saturating_add(line);
        let reason = match error {
            Error::AliasError { error, .. } => return Self::of(error, field, source),
            Error::Budget {
                breach: BudgetBreach::Depth { .. },
                ..
            } => return Self::TooDeep { line },
            Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. } => {
                return Self::TooLarge { line };
            }
            Error::InvalidScalar { ty: kind, .. } | Error::Unexpected { expected: kind, .. } => {
                format!("expected {}", plain_kind(kind))
            }
            // The library would quote the next two, which may be a part of a secret.
            Error::UnsupportedTag { .. } => {
                "a value that begins with `!` is read as a YAML tag: put it in quotes".to_owned()
            }
            Error::DuplicateMappingKey { .. } => "a key is there twice".to_owned(),
            _ => in_plain_words(&UserMessageFormatter.format_message(error)),
        };
        let place = at.map(|at| format!(" at line {line} column {}", at.column()));
        // The parser notices some causes one line later.
        let mut near = (source.lines_before + 1..=line)
            .zip(source.text.lines())
            .filter(|(number, _)| number + 1 >= line);
        let cause =
            near.find_map(|(number, text)| Some(format!("; line {number} {}", cause(text)?)));
        Self::in_field(
            field,
            &[reason, place.unwrap_or_default(), cause.unwrap_or_default()].concat(),
        )
    }

    pub(crate) fn of_part(error: &serde_path_to_error::Error<serde_json::Error>) -> Self {
        let reason = in_plain_words(&error.inner().to_string());
        let needs_quotes = reason.ends_with("expected a string")
            && ["integer", "number", "boolean"]
                .iter()
                .any(|it| reason.starts_with(&format!("invalid type: {it}")));
        let advice = if needs_quotes {
            ": put the value in quotes"
        } else {
            ""
        };
        Self::in_field(Some(error.path()), &format!("{reason}{advice}"))
    }

    fn in_field(field: Option<&Path>, reason: &str) -> Self {
        let mut segments: Vec<String> = field
            .into_iter()
            .flatten()
            .map(ToString::to_string)
            .collect();
        if reason.starts_with("unknown field") {
            // Only the reason can be redacted, and it has the name too.
            segments.pop();
        }
        Self::Invalid(match segments.join(".").replace(".[", "[").as_str() {
            "" => reason.to_owned(),
            field => format!("{field}: {reason}"),
        })
    }

    /// Removes values that may contain a secret. With a missing quotation mark or line break, the name of a field can contain
    /// the rest of the line. With a missing colon, an entry becomes a string.
    #[must_use]
    pub fn redacted(self) -> Self {
        let Self::Invalid(text) = self else {
            return self;
        };
        let text = redact_value(&text, "unknown field `", "`, expected ");
        let text = redact_value(&text, "unknown value `", "`, expected ");
        let text = redact_value(&text, "string \"", "\", expected ");
        let text = redact_value(&text, "integer `", ", expected ");
        Self::Invalid(redact_value(&text, "number `", "`, expected "))
    }
}

fn cause(line: &str) -> Option<&'static str> {
    let content = line.trim_start();
    if content.starts_with("```") {
        Some("is a code fence of Markdown: remove it")
    } else if content.starts_with("//") {
        Some("is a comment of JavaScript: remove it")
    } else if line.contains('\u{a0}') {
        Some("has a no-break space: replace it with a space")
    } else if line.trim_start_matches(' ').starts_with('\t') && !content.starts_with('"') {
        // JSON, with its quoted names, may have tabs.
        Some("is indented with a tab: use spaces")
    } else if line.as_bytes().windows(3).any(is_colon_without_space) {
        Some("lacks a space after a colon: add it")
    } else {
        None
    }
}

/// As in `type:[card]`. After a name in quotes, as in JSON, the space is optional.
fn is_colon_without_space(bytes: &[u8]) -> bool {
    matches!(bytes, [before, b':', b'[' | b'{'] if before.is_ascii_alphanumeric())
}

const NOT_SHOWN: &str = "(not shown: may contain a secret)";

/// Removes the value between `opening` and the last `closing` from `text`. Keeps names, and values too short for a
/// secret.
fn redact_value(text: &str, opening: &str, closing: &str) -> String {
    let Some((before, rest)) = text.split_once(opening) else {
        return text.to_owned();
    };
    // The message ends with the expected value, so the last `closing` ends the actual value, whatever it contains.
    let Some((value, expected)) = rest.rsplit_once(closing) else {
        return format!("{before}{NOT_SHOWN}");
    };
    let is_a_name = opening.ends_with('`')
        && value.len() <= 32
        && value.bytes().all(|byte| byte.is_ascii_alphabetic());
    // The password of a database can be as short as six characters.
    if is_a_name || value.len() < 6 {
        return text.to_owned();
    }
    let kind = opening.trim_end_matches(['`', '"']);
    format!("{before}{kind}{NOT_SHOWN}, expected {expected}")
}
