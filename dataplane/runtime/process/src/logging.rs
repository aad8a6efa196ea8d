//! Log output. It goes to standard error, because commands print their results to standard output.

use std::fmt;
use std::io::IsTerminal;

use anyhow::Context;
use strum::Display;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::outage_log::OutageLimit;
pub use crate::outage_log::{ApiState, note_kubernetes_api};

/// Format and filter of log lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogOptions {
    pub format: LogFormat,
    /// A `tracing` filter, such as `info` or `info,anabranch_gateway=debug`.
    pub filter: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Display)]
#[strum(serialize_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable: time, level, message, fields.
    Text,
    /// One JSON object for each line.
    Json,
}

/// Installs the global `tracing` subscriber, unless there is one already.
pub fn install(options: &LogOptions) -> anyhow::Result<()> {
    let filter: EnvFilter = options
        .filter
        .parse()
        .with_context(|| format!("log filter `{}`", options.filter))?;
    // This library logs the notices of triggers and the parameters of statements, which both can quote records.
    let without_records = filter.add_directive("tokio_postgres=off".parse()?);
    let builder = tracing_subscriber::fmt()
        .with_env_filter(without_records)
        // Colors are for terminals, not for files and log collectors.
        .with_ansi(std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none())
        .with_writer(std::io::stderr);
    let limit = OutageLimit::default();
    // Tests may call this several times in one process. The first subscriber stays.
    let _ = match options.format {
        LogFormat::Text => builder
            .fmt_fields(EscapedFields)
            .finish()
            .with(limit)
            .try_init(),
        LogFormat::Json => builder.json().finish().with(limit).try_init(),
    };
    Ok(())
}

/// Escapes control characters in log fields. Fields can quote requests and the errors of other servers, which must not be able to
/// forge a log line or control a terminal.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        text.chars().try_for_each(|character| {
            if character.is_control() {
                write!(writer, "{}", character.escape_default())
            } else {
                writer.write_char(character)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_contains_no_control_characters() {
        let log = tempfile::NamedTempFile::new().expect("a file");
        let builder = tracing_subscriber::fmt().with_ansi(false);
        let builder = builder.with_writer(log.reopen().expect("open"));
        let subscriber = builder.fmt_fields(EscapedFields).finish();
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(key = %"a\u{1b}[2J\nb", "rejected");
        });
        let line = std::fs::read_to_string(&log).expect("text");
        assert!(line.ends_with("rejected key=a\\u{1b}[2J\\nb\n"), "{line}");
    }
}
