//! Command output as text or JSON. Results go to standard output, status messages to standard error.

use std::io::{self, IsTerminal as _, Write as _};

use clap::{Args, ValueEnum};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::Value;

use super::Destination;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    Text,
    Json,
}

/// Output format and verbosity of a command.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Output")]
pub struct OutputArgs {
    /// Output format: text, or one JSON document (for records: one JSON object per line)
    #[arg(
        long,
        short,
        value_name = "text|json",
        default_value = "text",
        hide_possible_values = true
    )]
    pub output: Output,

    /// Print only results and errors
    #[arg(long, short)]
    pub quiet: bool,
}

impl OutputArgs {
    /// Prints a status message to standard error, unless the output is JSON or `--quiet` is set.
    pub fn print_status(&self, text: &str) {
        if !self.quiet && self.output == Output::Text {
            print_message(text);
        }
    }

    /// A progress bar over `total` steps, or a spinner without a total. Hidden unless standard error is a terminal.
    pub fn progress(&self, total: Option<u64>, unit: &str) -> ProgressBar {
        if self.quiet || self.output == Output::Json || !io::stderr().is_terminal() {
            return ProgressBar::hidden();
        }
        let (bar, template) = match total {
            Some(total) => (
                ProgressBar::new(total),
                "{wide_bar} {human_pos}/{human_len} UNIT  {per_sec}  {eta} left {msg}",
            ),
            None => (
                ProgressBar::new_spinner(),
                "{spinner} {human_pos} UNIT  {per_sec} {msg}",
            ),
        };
        let template = template.replace("UNIT", unit);
        bar.with_style(
            ProgressStyle::with_template(&template).expect("the templates above are well-formed"),
        )
    }
}

/// Prints one line to standard output. A terminal gets control characters escaped.
pub fn print_line(text: &str) -> io::Result<()> {
    writeln!(io::stdout().lock(), "{}", Destination::stdout().text(text))
}

/// Prints one line to standard error. A terminal gets control characters escaped.
pub fn print_message(text: &str) {
    // A closed standard error must not end a command, or change its exit code.
    let _ = writeln!(io::stderr().lock(), "{}", Destination::stderr().text(text));
}

/// Prints one JSON document, indented, to standard output.
pub fn print_json(value: &Value) -> io::Result<()> {
    print_line(&format!("{value:#}"))
}

/// Formats rows as aligned columns for standard output. The last cell of a row does not widen its column.
pub fn align_columns(rows: &[Vec<String>]) -> String {
    let destination = Destination::stdout();
    let rows: Vec<Vec<_>> = rows
        .iter()
        .map(|row| row.iter().map(|cell| destination.field(cell)).collect())
        .collect();
    let count = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        let cells = rows
            .iter()
            .filter(|row| column + 1 < row.len())
            .map(|row| row[column].chars().count());
        cells.max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..count).map(width).collect();
    let mut text = String::new();
    for row in &rows {
        let padded = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell:<width$}  "));
        text.push_str(padded.collect::<String>().trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = [["NAME", "SHARDS"], ["orders", "4"], ["a", "12"]]
            .map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(
            align_columns(&rows),
            "NAME    SHARDS\norders  4\na       12\n"
        );
    }
}
