//! What `put` says at its end, and its exit code.

use std::collections::BTreeMap;

use anabranch_client::command::{
    Outcome, Output, OutputArgs, group_digits, print_json, print_message,
};
use serde_json::json;

use super::Stop;
use super::batch::Pending;
use super::entries::Warning;
use super::writer::Tally;
use crate::table::counted;

pub(super) struct Summary<'a> {
    pub(super) tally: &'a Tally,
    pub(super) warnings: &'a BTreeMap<Warning, u64>,
    /// The records that were read and are not known to be written.
    pub(super) pending: &'a [Pending],
    /// The first line that did not get into a batch. `None` if the input has ended.
    pub(super) next_line: Option<u64>,
    pub(super) stop: Option<Stop>,
}

impl Summary<'_> {
    pub(super) fn outcome(&self) -> Outcome {
        let is_any_written =
            self.tally.written > 0 || self.pending.iter().any(|record| record.may_be_written);
        match self.stop {
            None => Outcome::Done,
            Some(Stop::Interrupted) => Outcome::Interrupted,
            Some(Stop::Failed { .. }) if is_any_written => Outcome::Partly,
            Some(Stop::Failed { .. }) => Outcome::Failed,
        }
    }

    pub(super) fn print(&self, output: &OutputArgs) {
        let tally = self.tally;
        let unwritten_records = self.pending.iter().filter(|record| !record.may_be_written);
        let unwritten = ranges(unwritten_records.map(|record| record.line), self.next_line);
        let unknown_records = self.pending.iter().filter(|record| record.may_be_written);
        let unknown = ranges(unknown_records.map(|record| record.line), None);
        let (reason, hint) = match &self.stop {
            Some(Stop::Failed { reason, hint }) => (Some(reason), hint.as_ref()),
            _ => (None, None),
        };

        if output.output == Output::Json {
            // A closed output must not change the exit code.
            let _ = print_json(&json!({
                "written": tally.written, "bytes": tally.bytes, "retried": tally.retried, "lost": self.pending.len(),
                "reason": reason.or(tally.reason.as_ref()), "maybeTwice": tally.maybe_twice,
                "unwrittenLines": unwritten, "unknownLines": unknown,
            }));
        }

        let written = counted(tally.written, "record");
        let bytes = counted(tally.bytes, "byte");
        output.print_status(&format!("{written} written ({bytes})"));
        for (warning, lines) in self.warnings.iter().filter(|(_, lines)| **lines > 1) {
            let lines = group_digits(*lines);
            let text = warning.text();
            print_message(&format!("warning: {lines} lines in all: {text}"));
        }
        if tally.maybe_twice > 0 {
            let records = group_digits(tally.maybe_twice);
            print_message(&format!(
                "warning: {records} records may be written twice: they were sent again after a failure with an unknown outcome"
            ));
        }
        for (label, text) in [
            ("error", reason),
            (" hint", hint),
            ("lines not written", unwritten.as_ref()),
            ("lines that may or may not be written", unknown.as_ref()),
        ] {
            if let Some(text) = text {
                print_message(&format!("{label}: {text}"));
            }
        }
    }
}

/// Formats ascending line numbers, and all lines from `rest` on, as `3,5-7,9-end`. Returns `None` if there are none.
fn ranges(lines: impl Iterator<Item = u64>, rest: Option<u64>) -> Option<String> {
    let mut ranges: Vec<(u64, u64)> = Vec::new();
    for line in lines.chain(rest) {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == line => *last = line,
            _ => ranges.push((line, line)),
        }
    }
    let texts = ranges.into_iter().map(|(first, last)| {
        if Some(last) == rest {
            format!("{first}-end")
        } else if first == last {
            first.to_string()
        } else {
            format!("{first}-{last}")
        }
    });
    Some(texts.collect::<Vec<_>>().join(",")).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbouring_lines_form_a_range() {
        let text = |lines: &[u64], rest| ranges(lines.iter().copied(), rest);
        assert_eq!(
            text(&[3, 5, 6, 7, 9], Some(10)).expect("lines"),
            "3,5-7,9-end"
        );
        assert_eq!(text(&[3], Some(5)).expect("lines"), "3,5-end");
        assert_eq!(text(&[3, 4], None).expect("lines"), "3-4");
        assert_eq!(text(&[], None), None);
    }
}
