//! Reduces a log in either format to times, levels, messages and the fields that are names or counts. Pure.
//!
//! A message is a fixed phrase, but an error in a field may quote a record, and other libraries put anything into their messages.

use anabranch_client::Position;
use serde_json::Value;

const LEVELS: [&str; 5] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR"];
const KEPT_FIELDS: [&str; 21] = [
    "attempts",
    "bytes",
    "claim",
    "count",
    "entries",
    "epoch",
    "namespace",
    "operation",
    "outcome",
    "pipe",
    "pod",
    "pool",
    "queue",
    "records",
    "replicas",
    "reshard",
    "shard",
    "shards",
    "stream",
    "took",
    "version",
];
/// How the targets of Anabranch's own lines begin.
const OWN_TARGET: &str = "anabranch";

struct Line<'a> {
    time: &'a str,
    level: &'a str,
    target: &'a str,
    message: &'a str,
    /// As `name=value`.
    fields: Vec<String>,
}

/// The lines of `log` as text. Lines in no known format are counted.
pub(super) fn redact(log: &str) -> String {
    let mut lines: Vec<String> = log.lines().filter_map(redact_line).collect();
    let unknown = log.lines().count() - lines.len();
    if unknown > 0 {
        lines.push(format!("(lines in another format, removed: {unknown})"));
    }
    lines.push(String::new());
    lines.join("\n")
}

fn redact_line(line: &str) -> Option<String> {
    // The text of a panic is on the next line.
    if line.starts_with("thread '") && line.ends_with(':') {
        let (_, place) = line.rsplit_once(" panicked at ")?;
        return Some(format!("panicked at {place}"));
    }
    // A collector such as journald puts its own words before a line.
    let brace = line.find('{').unwrap_or(line.len());
    if let Some(start) = start_of_text(&line[..brace]) {
        return from_text(&line[start..])?.redacted();
    }
    let object: Value = serde_json::from_str(&line[brace..]).ok()?;
    from_json(&object)?.redacted()
}

fn is_time(word: &str) -> bool {
    matches!(word.parse(), Ok(Position::Time(_)))
}

/// The position of the first time that a level follows.
fn start_of_text(line: &str) -> Option<usize> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let pair = words
        .windows(2)
        .find(|pair| LEVELS.contains(&pair[1]) && is_time(pair[0]))?;
    line.find(pair[0])
}

/// Reads `TIME LEVEL span{…}: target: message name=value`.
fn from_text(line: &str) -> Option<Line<'_>> {
    let (time, after_time) = line.split_once(' ')?;
    let (level, after_level) = after_time.trim_start().split_once(' ')?;
    let (first, after_first) = after_level.split_once(": ")?;
    let (target, text) = if first.ends_with('}') {
        after_first.split_once(": ")?
    } else {
        (first, after_first)
    };
    let first_field = text.find('=').map_or(text.len(), |equals| {
        text[..equals].rfind(' ').unwrap_or_default()
    });
    let (message, fields) = text.split_at(first_field);
    // Values have no quotes, so all that follows the first removed field may be a part of its value.
    // The user, with which an audit line begins, has no spaces.
    let without_user = fields
        .split_whitespace()
        .skip_while(|field| field.starts_with("user="));
    let kept = without_user.take_while(|field| {
        let name = field.split_once('=').map(|(name, _)| name);
        name.is_some_and(|name| KEPT_FIELDS.contains(&name))
    });
    Some(Line {
        time,
        level,
        target,
        message,
        fields: kept.map(str::to_owned).collect(),
    })
}

fn from_json(object: &Value) -> Option<Line<'_>> {
    let field = |name: &str| {
        let value = object["fields"].get(name).or(object["span"].get(name))?;
        Some(format!("{name}={value}"))
    };
    Some(Line {
        time: object["timestamp"].as_str().filter(|time| is_time(time))?,
        level: object["level"]
            .as_str()
            .filter(|level| LEVELS.contains(level))?,
        target: object["target"].as_str()?,
        message: object["fields"]["message"].as_str().unwrap_or_default(),
        fields: KEPT_FIELDS.into_iter().filter_map(field).collect(),
    })
}

impl Line<'_> {
    /// `None` if the target is not the path of a module.
    fn redacted(self) -> Option<String> {
        let Self {
            time,
            level,
            target,
            message,
            fields,
        } = self;
        if target
            .contains(|character: char| !character.is_alphanumeric() && !"_:".contains(character))
        {
            return None;
        }
        if !target.starts_with(OWN_TARGET) {
            return Some(format!("{time} {level} {target}: (removed)"));
        }
        // A few messages are errors. Their details follow a colon, or stand in quotes.
        let ends_phrase =
            |character: char| !character.is_alphanumeric() && !" ,.-".contains(character);
        let phrase = message.split(ends_phrase).next().unwrap_or_default();
        let line = format!("{time} {level} {target}: {phrase} {}", fields.join(" "));
        Some(line.trim_end().to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_keeps_no_error_and_no_message_of_a_library() {
        let log = r#"Jan 31 host anabranch[7]: 2026-01-31T12:00:00.1Z  WARN batch{pipe=a}: anabranch_pipes: rejected pipe=a error=x stream=secret
{"timestamp":"2026-01-31T12:00:01Z","level":"WARN","target":"anabranch_pipes","fields":{"message":"failed: secret","key":"secret"},"span":{"pipe":"a"}}
2026-01-31T12:00:02Z  INFO tokio_postgres::connection: NOTICE: anabranch: secret
thread 'main' panicked at src/a.rs:1:2:
secret
{"secret":1}"#;
        let expected = r#"2026-01-31T12:00:00.1Z WARN anabranch_pipes: rejected pipe=a
2026-01-31T12:00:01Z WARN anabranch_pipes: failed pipe="a"
2026-01-31T12:00:02Z INFO tokio_postgres::connection: (removed)
panicked at src/a.rs:1:2:
(lines in another format, removed: 2)
"#;
        assert_eq!(redact(log), expected);
    }
}
