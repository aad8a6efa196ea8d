//! No check inside a replica fails. A replica that finds a broken invariant only logs it and stops, and the others continue,
//! so clients may never notice.

use std::io::{self, Write};

use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::{Layer, Registry};

use crate::trace;

/// Makes a violation of each error in the log that names an invariant.
pub(crate) fn replicas_check_themselves() -> impl Layer<Registry> {
    let names_invariant = filter_fn(|event| event.fields().field("invariant").is_some());
    tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .without_time()
        .with_writer(|| Violations)
        .with_filter(names_invariant.with_max_level_hint(LevelFilter::ERROR))
}

/// Gets one line with each write.
struct Violations;

impl Write for Violations {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        trace::violated(
            "replicas check themselves",
            String::from_utf8_lossy(line).trim(),
        );
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
