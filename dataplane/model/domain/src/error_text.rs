//! Formats an error with its causes, for a status or a log. The `Display` of a library's error usually omits them.

use std::error::Error;
use std::fmt::Display;
use std::iter::successors;

/// The text of an error, followed by those of its causes.
pub fn with_causes(error: &dyn Error) -> String {
    join_causes(successors(Some(error), |it| (*it).source()))
}

/// Joins the texts of an error and its causes. Some errors repeat the text of their cause, which is then left out.
pub fn join_causes(causes: impl Iterator<Item = impl Display>) -> String {
    let mut texts: Vec<String> = causes.map(|it| it.to_string()).collect();
    texts.dedup_by(|later, earlier| earlier.contains(later.as_str()));
    texts.join(": ")
}
