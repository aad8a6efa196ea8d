//! Formats the tables that the commands print, and the cells that several tables share.

use anabranch_client::command::{align_columns, group_digits};
use anabranch_pipe_api::pipe_state::{PipePhase, single_line};
use anabranch_status::shapes::{Consumer, Lag, Level, Pipe, SiteRole};

/// Aligns `rows` below `header`. The text has no line feed at its end.
pub(crate) fn table(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let header = header.iter().map(ToString::to_string).collect();
    let lines = rows.map(|row| row.iter().map(|cell| single_line(cell)).collect());
    let rows: Vec<Vec<String>> = std::iter::once(header).chain(lines).collect();
    align_columns(&rows).trim_end().to_owned()
}

/// Like [`table`], with a last column ROLE if any row has a role.
pub(crate) fn table_with_roles(
    header: &[&str],
    rows: impl Iterator<Item = (Vec<String>, Option<SiteRole>)>,
) -> String {
    let rows: Vec<_> = rows.collect();
    if rows.iter().all(|(_, role)| role.is_none()) {
        return table(header, rows.into_iter().map(|(cells, _)| cells));
    }
    let rows = rows.into_iter().map(|(mut cells, role)| {
        cells.push(role.map_or("-", SiteRole::text).to_owned());
        cells
    });
    table(&[header, &["ROLE"]].concat(), rows)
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

/// Adds the lag of a mirror, or an open batch window, to the `state` of a pipe. Other pipes have their lag among the consumers.
pub(crate) fn state_with_lag(pipe: &Pipe, state: &str) -> String {
    match pipe.mirror.as_ref().map(|mirror| mirror.lag_seconds) {
        Some(Some(seconds)) => format!("{state} ({} s behind)", group_digits(seconds)),
        Some(None) => format!("{state} (lag unknown)"),
        None => match pipe.batch_due_in_seconds {
            Some(seconds) => format!(
                "{state} (its batch window ends in {} s)",
                group_digits(seconds)
            ),
            None => state.to_owned(),
        },
    }
}

/// The cell of the column RATE. The rate is rounded down, so 0 also stands for a few records a minute.
pub(crate) fn pipe_rate(pipe: &Pipe) -> String {
    match pipe.records_per_second {
        None => "-".to_owned(),
        Some(0) => "<1/s".to_owned(),
        Some(rate) => format!("{rate}/s"),
    }
}

/// A line for each pipe.
pub(crate) fn pipe_table(pipes: Vec<Pipe>) -> String {
    let rows = pipes.into_iter().map(|pipe| {
        let state = format!(
            "{}{}",
            level_prefix(pipe.level),
            state_with_lag(&pipe, &short_state(&pipe))
        );
        let rate = pipe_rate(&pipe);
        match pipe.mirror {
            Some(mirror) => {
                let target = format!("{} {}", pipe.target, pipe.stream_name);
                vec![pipe.pipe_name, mirror.source, target, rate, state]
            }
            None => vec![pipe.pipe_name, pipe.stream_name, pipe.target, rate, state],
        }
    });
    table(&["PIPE", "STREAM", "TO", "RATE", "STATE"], rows)
}

/// The state of a blocked pipe has a shard, a sequence number and a time before its error. `anabranch status STREAM` shows all of it.
fn short_state(pipe: &Pipe) -> String {
    match pipe
        .error
        .as_ref()
        .filter(|_| pipe.phase == Some(PipePhase::Blocked))
    {
        Some(error) => format!("blocked by a record: {}", one_line(error, 25)),
        None => one_line(&pipe.state, 150),
    }
}

/// Shortens a state, which may quote a whole document from a target. The end is kept too, because it says what to do.
fn one_line(state: &str, kept_chars: usize) -> String {
    let words: Vec<_> = state.split_whitespace().collect();
    let mut chars: Vec<_> = words.join(" ").chars().collect();
    if chars.len() > 2 * kept_chars {
        chars.splice(kept_chars..chars.len() - kept_chars, ['…']);
    }
    chars.into_iter().collect()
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
