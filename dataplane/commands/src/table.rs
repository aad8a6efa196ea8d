//! Formats the tables that the commands print, and the cells that several tables share.

use anabranch_client::command::{align_columns, group_digits};
use anabranch_status::shapes::{Consumer, Lag, Level, Pipe};
use anabranch_wire::pipe_state::single_line;

/// Aligns `rows` below `header`. The text has no line feed at its end.
pub(crate) fn table(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let header = header.iter().map(ToString::to_string).collect();
    let lines = rows.map(|row| row.iter().map(|cell| single_line(cell)).collect());
    let rows: Vec<Vec<String>> = std::iter::once(header).chain(lines).collect();
    align_columns(&rows).trim_end().to_owned()
}

/// A count with its noun, such as `1 record` or `1,000 records`.
pub(crate) fn counted(count: u64, singular: &str) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{} {singular}{ending}", group_digits(count))
}

/// The prefix of a text that describes a state of this `level`.
pub(crate) fn level_prefix(level: Level) -> &'static str {
    match level {
        Level::Ok => "",
        Level::Warning => "warning: ",
        Level::Error => "ERROR: ",
    }
}

/// Adds the lag of a mirror to its `state`. Other pipes have their lag among the consumers.
pub(crate) fn state_with_lag(pipe: &Pipe, state: &str) -> String {
    match pipe.mirror.as_ref().map(|mirror| mirror.lag_seconds) {
        Some(Some(seconds)) => format!("{state} ({} s behind)", group_digits(seconds)),
        Some(None) => format!("{state} (lag unknown)"),
        None => state.to_owned(),
    }
}

/// The cells of the columns BEHIND and RECORDS.
pub(crate) struct LagCells {
    pub behind: String,
    pub records: String,
}

impl LagCells {
    pub(crate) fn of(lag: Option<Lag>) -> Self {
        match lag {
            Some(lag) => Self {
                behind: format!("{} s", group_digits(lag.seconds)),
                records: group_digits(lag.records),
            },
            None => Self {
                behind: "unknown".to_owned(),
                records: "unknown".to_owned(),
            },
        }
    }

    /// The lag over all shards. If it is unknown in some shards, the lag of the others is shown as a lower bound.
    pub(crate) fn of_consumer(consumer: &Consumer) -> Self {
        let known = consumer.lower_bound();
        if consumer.lag.is_some() || known.records == 0 {
            return Self::of(consumer.lag);
        }
        let Self { behind, records } = Self::of(Some(known));
        Self {
            behind: format!(">= {behind}"),
            records: format!(">= {records}"),
        }
    }
}
