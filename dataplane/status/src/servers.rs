//! Reports wrong clocks and low disks on the streams that they affect. Pure.

use anabranch_domain::catalog::Stream;
use anabranch_shard_api::ServerProblem;

use crate::shapes::{Level, Problem, Screen};

/// Adds the problems of the processes that store records of `stream` to `others`. The worst is first.
pub(crate) fn with_problems(
    stream: &Stream,
    servers: &[ServerProblem],
    others: Vec<Problem>,
) -> Vec<Problem> {
    // A wrong clock can be the cause of the others, so none of them hides it.
    let level = others
        .iter()
        .map(|it| it.level)
        .fold(Level::Warning, Ord::max);
    let problems = servers.iter().filter_map(|server| {
        let text = match &server.pod {
            None => server.text.clone(),
            Some(pod) if stream.shards.values().any(|it| it.replicas.contains(pod)) => {
                format!("Pod {pod}: {}", server.text)
            }
            Some(_) => return None,
        };
        Some(Problem {
            level: if server.rejects_records {
                Level::Error
            } else {
                level
            },
            text,
            advice: server.advice.clone(),
            screen: Screen::Stream,
            name: None,
        })
    });
    let mut problems: Vec<_> = problems.collect();
    problems.extend(others);
    problems.sort_by_key(|problem| std::cmp::Reverse(problem.level));
    problems
}
