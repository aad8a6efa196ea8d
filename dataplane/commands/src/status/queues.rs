//! The queues in `anabranch status`.

use anabranch_client::command::group_digits;
use anabranch_status::shapes::{Backlog, QueueStatus, StreamStatus};

use crate::table::table_with_roles;

/// The most queues in the status of all streams.
const QUEUES_MAX: usize = 40;

/// One row of the table.
struct QueueOfStream<'a> {
    queue: &'a QueueStatus,
    stream: &'a str,
}

/// The queues of all `streams`, the worst first, then those with the oldest record. `None` if there is none.
pub(super) fn overview(streams: &[StreamStatus]) -> Option<String> {
    let mut queues: Vec<_> = streams.iter().flat_map(with_stream).collect();
    queues.sort_by_key(|QueueOfStream { queue, .. }| {
        let oldest_seconds = queue.backlog.map(|backlog| backlog.oldest_seconds);
        std::cmp::Reverse((queue.level, oldest_seconds))
    });
    let left_out = queues.len().saturating_sub(QUEUES_MAX) as u64;
    queues.truncate(QUEUES_MAX);
    let text = rows(&queues)?;
    Some(match left_out {
        0 => text,
        _ => format!(
            "{text}\n… and {} more; `--output json` shows all",
            group_digits(left_out)
        ),
    })
}

/// All queues of one stream. `None` if there is none.
pub(super) fn describe(stream: &StreamStatus) -> Option<String> {
    rows(&with_stream(stream).collect::<Vec<_>>())
}

fn with_stream(stream: &StreamStatus) -> impl Iterator<Item = QueueOfStream<'_>> {
    let name = stream.stream_name.as_str();
    stream.queues.iter().map(move |queue| QueueOfStream {
        queue,
        stream: name,
    })
}

fn rows(queues: &[QueueOfStream<'_>]) -> Option<String> {
    let header = [
        "QUEUE",
        "STREAM",
        "VISIBLE",
        "IN FLIGHT",
        "DEAD LETTERS",
        "OLDEST",
        "STATUS",
    ];
    let rows = queues.iter().map(|QueueOfStream { queue, stream }| {
        let unknown = || "unknown".to_owned();
        let figures = queue
            .backlog
            .map_or_else(|| std::array::from_fn(|_| unknown()), figures);
        let mut row = vec![queue.queue_name.clone(), (*stream).to_owned()];
        row.extend(figures);
        row.push(queue.status.clone().unwrap_or_else(unknown));
        (row, queue.role)
    });
    (!queues.is_empty()).then(|| table_with_roles(&header, rows))
}

fn figures(backlog: Backlog) -> [String; 4] {
    [
        group_digits(backlog.visible),
        group_digits(backlog.in_flight),
        group_digits(backlog.dead_letters),
        match backlog.unacknowledged() {
            0 => "-".to_owned(),
            _ => format!("{} s", group_digits(backlog.oldest_seconds)),
        },
    ]
}

#[cfg(test)]
mod tests {
    use anabranch_status::shapes::Level;

    use super::*;

    #[test]
    fn a_queue_that_is_not_measured_is_unknown() {
        let queue = QueueStatus {
            queue_name: "jobs".to_owned(),
            queue_arn: String::new(),
            status: None,
            level: Level::Error,
            backlog: None,
            allowed: Vec::new(),
            role: None,
        };
        let text = rows(&[QueueOfStream {
            queue: &queue,
            stream: "orders",
        }])
        .expect("one queue");
        assert_eq!(text.matches("unknown").count(), 5, "{text}");
        assert_eq!(rows(&[]), None);
    }
}
