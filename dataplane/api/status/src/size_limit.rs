//! Warns of a stream that is about to reject puts for its maximum size.

use std::sync::Arc;

use anabranch_catalog::manifests::WhenFull;
use anabranch_domain::catalog::Stream;
use anabranch_domain::size::bytes_text;

use crate::Sources;
use crate::shapes::{Level, Problem, Screen};

/// A stream that drops its oldest records has no problem, because it is meant to be full.
pub(crate) async fn problem(sources: Sources<'_>, stream: &Stream) -> Option<Problem> {
    let limit = sources.status.size_limit(stream);
    let bytes_max = limit.filter(|it| it.when_full == WhenFull::Reject)?.bytes;
    let bytes = sources
        .shards
        .spans(&Arc::new(stream.clone()))
        .await
        .bytes();
    let size = format!(
        "{} of its maxSize of {}",
        bytes_text(bytes),
        bytes_text(bytes_max)
    );
    let (level, text) = if bytes >= bytes_max {
        (
            Level::Error,
            format!("Puts are throttled, because the stream has {size}."),
        )
    } else if bytes >= bytes_max / 10 * 9 {
        (
            Level::Warning,
            format!("The stream has {size}, at which puts are throttled."),
        )
    } else {
        return None;
    };
    let name = &stream.name;
    Some(Problem {
        level,
        text,
        advice: format!(
            "Remove records with `anabranch streams purge {name} --before 1h`, or change --max-size or --when-full with \
             `anabranch streams update {name}`."
        ),
        screen: Screen::Stream,
        name: None,
    })
}
