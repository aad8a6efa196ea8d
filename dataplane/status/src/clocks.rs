//! Reports wrong clocks on the streams that they affect. Pure.

use anabranch_domain::catalog::Stream;
use anabranch_shard_api::ClockProblem;

use crate::shapes::{Level, Problem, Screen};

/// The problems of the processes that store records of `stream`.
pub(crate) fn problems(stream: &Stream, clocks: &[ClockProblem]) -> Vec<Problem> {
    let problems = clocks.iter().filter_map(|clock| {
        let text = match &clock.pod {
            None => clock.text.clone(),
            Some(pod) if stream.shards.values().any(|it| it.replicas.contains(pod)) => {
                format!("Pod {pod}: {}", clock.text)
            }
            Some(_) => return None,
        };
        Some(Problem {
            level: Level::Warning,
            text,
            advice: clock.advice.clone(),
            screen: Screen::Stream,
            name: None,
        })
    });
    problems.collect()
}
