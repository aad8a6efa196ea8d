//! Separates the error in the state of a pipe from the words before it, because an error can quote a record.
//!
//! A state is `SUMMARY` or `SUMMARY: ERROR`, and workers store the summary beside it. The error gets no stored member of its own: a
//! gateway neither encrypts nor withholds a member that it does not know.

/// Replaces the error of a target.
const HIDDEN_ERROR: &str = "(`anabranch status` shows the error to those who may read the records)";

/// The state of a pipe, and the beginning of it that quotes no record.
#[derive(Clone, Copy, Debug)]
pub struct StateSentence<'a> {
    state: &'a str,
    pub summary: &'a str,
}

impl<'a> StateSentence<'a> {
    /// In a state that was stored without a `summary`, the error follows `since TIME: `.
    pub fn new(state: &'a str, summary: Option<&'a str>) -> Self {
        let summary = summary.unwrap_or_else(|| match state.find(" since ") {
            Some(since) => &state[..since + state[since..].find(": ").unwrap_or(0)],
            None => state,
        });
        Self { state, summary }
    }

    pub fn error(self) -> Option<&'a str> {
        self.state.strip_prefix(self.summary)?.strip_prefix(": ")
    }

    /// The state for someone who may not read records.
    pub fn without_content(self) -> String {
        if self.state == self.summary {
            return self.summary.to_owned();
        }
        format!("{}: {HIDDEN_ERROR}", self.summary)
    }
}

/// [`last_error`](super::StoredPipeHealth::last_error) for someone who may not read records.
pub fn error_without_content(error: &str) -> String {
    match error.split_once(": ") {
        Some((time, _)) => format!("{time}: {HIDDEN_ERROR}"),
        None => HIDDEN_ERROR.to_owned(),
    }
}

/// Replaces each kind of line break by a space, so that a quoted record cannot pass for another line of a status.
pub fn single_line(text: &str) -> String {
    let is_break = |character| matches!(character, '\n'..='\r' | '\u{1c}'..='\u{1e}' | '\u{85}' | '\u{2028}' | '\u{2029}');
    text.replace(is_break, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_summary_is_shown_whatever_its_words() {
        for state in ["stuck: private since T: private", "private"] {
            let shown = StateSentence::new(state, Some("stuck")).without_content();
            assert_eq!(shown, format!("stuck: {HIDDEN_ERROR}"));
        }
        let problem = "the table is gone since its creation: create it";
        let sentence = StateSentence::new(problem, Some(problem));
        assert_eq!(sentence.without_content(), problem);
    }

    #[test]
    fn a_state_without_a_summary_is_split_after_its_time() {
        let summary = "worker a: waiting for the target since 2026-01-01T10:00:00Z";
        let state = format!("{summary}: 503: down since 9: private");
        let sentence = StateSentence::new(&state, None);
        assert_eq!(sentence.summary, summary);
        assert_eq!(sentence.error(), Some("503: down since 9: private"));
        assert_eq!(StateSentence::new("running", None).error(), None);
    }

    #[test]
    fn no_line_break_is_left() {
        assert_eq!(single_line("a\nb\rc\u{b}d\u{85}e\u{2028}ü"), "a b c d e ü");
    }
}
