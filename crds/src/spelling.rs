//! The spellings of durations, sizes and positions: the CEL rules that accept them, and their stored forms.
//!
//! Invariant: a rule accepts what the parsers of [`quantity`] and `anabranch_user_files` accept, and `rules.yaml` checks both.
//!
//! The fields of a `Pipe` are translated to their stored forms when they are parsed. **Invariant:** the stored form of a spelling never
//! changes. A worker compares the text of `from` with the one that it has stored, and a difference resets the pipe, which then delivers
//! its stream again.

use anabranch_user_files::{DURATION_UNITS, NamedPosition, is_ambiguous_size, parse_time};
use jiff::Timestamp;
use kube::core::Rule;
use serde::{Deserialize as _, Deserializer};
use serde_json::Value;

use crate::quantity::{self, SIZE_UNIT};

/// The spellings of [`NamedPosition::TrimHorizon`], as a regular expression.
pub(crate) const TRIM_HORIZON: &str = "(?i:trim[-_ ]?horizon|earliest|start|beginning)";
/// The spellings of [`NamedPosition::Latest`].
pub(crate) const LATEST: &str = "(?i:latest|now|end)";
pub(crate) const AT_TIMESTAMP: &str = "(?i:at[-_ ]?timestamp)";
/// What follows the year in a date or a time.
pub(crate) const AFTER_YEAR: &str = "-[0-9]{2}-[0-9]{2}([Tt ][0-9:.,]+([Zz]|[+-][0-9:]+))?";

/// The fields with a size that flags have too, as JSON pointers.
const SIZES: [&str; 5] = [
    "/spec/batch/size",
    "/spec/maxSize",
    "/spec/maxRecordSize",
    "/spec/shardLimits/writeBytesPerSecond",
    "/spec/shardLimits/readBytesPerSecond",
];

/// A rule for a duration. `condition` is CEL, with the variable `millis`. The function `duration` of CEL knows no days.
pub(crate) fn duration_rule(condition: &str) -> Rule {
    let form = ["d", "h", "m(in)?", "s", "ms"].map(|unit| format!("([0-9]{{1,9}} ?{unit} ?)?"));
    Rule::new(format!(
        "self != '' && self.matches('^{}$') && [{}].all(millis, {condition})",
        form.concat(),
        duration_millis("self")
    ))
}

/// The CEL expression for the milliseconds of the valid duration in `field`.
pub(crate) fn duration_millis(field: &str) -> String {
    let parts = DURATION_UNITS.map(|(name, millis)| {
        let unit = if name == "m" { "m($|[^s])" } else { name };
        format!("int('0' + {field}.find('[0-9]+ ?{unit}').find('[0-9]+')) * {millis}")
    });
    parts.join(" + ")
}

/// A rule for a size that is a text or a number. `condition` is CEL, with the variable `count` for the bytes.
pub(crate) fn size_rule(condition: &str) -> Rule {
    let factors = ["", "k", "m", "g", "t"].into_iter().zip(0..);
    let factors = factors.map(|(prefix, power)| {
        let decimal = 1000_u64.pow(power);
        let binary = 1024_u64.pow(power);
        let entries = format!("'{prefix}': {decimal}, '{prefix}b': {decimal}");
        match prefix {
            "" => entries,
            _ => format!("{entries}, '{prefix}i': {binary}, '{prefix}ib': {binary}"),
        }
    });
    Rule::new(format!(
        "string(self).matches('^[0-9]{{1,10}}{SIZE_UNIT}$') && [int(string(self).find('[0-9]+')) \
         * {{{}}}[string(self).find('[a-zA-Z]*$').lowerAscii()]].all(count, {condition})",
        factors.collect::<Vec<_>>().join(", ")
    ))
}

/// The rule for `from` of a pipe.
pub(crate) fn position_rule() -> Rule {
    Rule::new(format!(
        "self.matches('^({TRIM_HORIZON}|{LATEST}|[0-9]{{21,60}}|[0-9]{{4}}{AFTER_YEAR})$')"
    ))
}

/// A warning for each size of a manifest that a flag would read differently.
pub(crate) fn ambiguous_sizes(manifest: &Value) -> Vec<String> {
    let warning = |pointer: &str| {
        let text = manifest.pointer(pointer)?.as_str()?.trim();
        let path = pointer.trim_start_matches('/').replace('/', ".");
        let binary = text.replace('k', "K");
        is_ambiguous_size(text).then(|| {
            format!(
                "{path}: `{text}` is a decimal size here, but a binary one in a flag: write `{binary}iB` or `{text}B`"
            )
        })
    };
    SIZES.into_iter().filter_map(warning).collect()
}

/// The duration with one unit, the largest that keeps the number whole. An invalid text stays, for the validation to report.
pub(crate) fn with_one_unit(text: String) -> String {
    let Some(millis) = quantity::duration(&text).map(|duration| duration.as_millis()) else {
        return text;
    };
    let mut units = DURATION_UNITS.into_iter();
    match units.find(|(_, factor)| millis.is_multiple_of(u128::from(*factor))) {
        Some((unit, factor)) if millis > 0 => format!("{}{unit}", millis / u128::from(factor)),
        _ => "0s".to_owned(),
    }
}

/// What follows the first digits of `text`.
fn unit_of(text: &str) -> &str {
    text.trim_start_matches(|character: char| character.is_ascii_digit())
}

/// A duration with one unit.
fn stored_duration(text: String) -> String {
    match unit_of(&text) {
        "ms" | "s" | "m" | "h" => text,
        "d" if !text.starts_with('0') => text,
        _ => with_one_unit(text),
    }
}

fn stored_size(text: String) -> String {
    let is_stored_form = matches!(unit_of(&text), "" | "k" | "M" | "G" | "Ki" | "Mi" | "Gi");
    match quantity::parse(&text).filter(|_| !is_stored_form) {
        Some(bytes) if bytes.is_multiple_of(1 << 20) => format!("{}Mi", bytes >> 20),
        Some(bytes) if bytes.is_multiple_of(1 << 10) => format!("{}Ki", bytes >> 10),
        Some(bytes) => bytes.to_string(),
        None => text,
    }
}

fn stored_position(text: String) -> String {
    match NamedPosition::parse(&text) {
        Some(NamedPosition::TrimHorizon) => "TrimHorizon".to_owned(),
        Some(NamedPosition::Latest) => "Latest".to_owned(),
        None if text.parse::<Timestamp>().is_ok() => text,
        None => parse_time(&text).map_or(text, |time| time.to_string()),
    }
}

pub(crate) fn duration<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    String::deserialize(from).map(stored_duration)
}

pub(crate) fn optional_duration<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(from)?.map(stored_duration))
}

pub(crate) fn optional_size<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<String>, D::Error> {
    Ok(quantity::optional_text(from)?.map(stored_size))
}

pub(crate) fn position<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(from)?.map(stored_position))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::PipeSpec;

    #[test]
    fn each_spelling_of_a_pipe_keeps_its_stored_form() {
        for (pointer, written, stored) in [
            ("/from", "TRIM_HORIZON", "TrimHorizon"),
            ("/from", "latest", "Latest"),
            ("/from", "2026-01-31", "2026-01-31T00:00:00Z"),
            ("/from", "2026-01-31 13:00+01:00", "2026-01-31 13:00+01:00"),
            ("/batch/size", "5MiB", "5Mi"),
            ("/batch/size", "5 MB", "5000000"),
            ("/batch/size", "5M", "5M"),
            ("/batch/window", "1m30s", "90s"),
            ("/batch/window", "60s", "60s"),
            ("/batch/window", "0 min", "0s"),
            ("/retry/maxAge", "1d12h", "36h"),
            ("/transform/timeout", "1s500ms", "1500ms"),
            ("/to/alertmanager/resolveAfter", "1h30m", "90m"),
            ("/to/alertmanager/resolveAfter", "86400s", "1d"),
        ] {
            let mut spec = json!({
                "stream": "a",
                "from": "Latest",
                "batch": { "size": "1", "window": "1s" },
                "retry": { "maxAge": "1h" },
                "transform": { "timeout": "1s" },
                "to": { "alertmanager": { "url": "http://a", "resolveAfter": "1h" } },
            });
            *spec.pointer_mut(pointer).expect("a field") = json!(written);
            let parsed: PipeSpec = serde_json::from_value(spec).expect("a spec");
            assert_eq!(json!(parsed).pointer(pointer), Some(&json!(stored)));
        }
    }

    #[test]
    fn only_a_size_with_two_meanings_gets_a_warning() {
        let warnings = |size| ambiguous_sizes(&json!({ "spec": { "batch": { "size": size } } }));
        let warning = "spec.batch.size: `10M` is a decimal size here, but a binary one in a flag: write `10MiB` or `10MB`";
        assert_eq!(warnings("10M"), [warning]);
        assert_eq!(["10Mi", "10MB", "10"].map(warnings).concat(), [""; 0]);
    }
}
