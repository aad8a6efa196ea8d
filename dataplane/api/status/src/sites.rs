//! Decides what is wrong with a pair of sites: consumers that both run, and positions that a failover would lack. Pure.

use anabranch_pipe_api::failover::PositionKind;

use crate::shapes::{Consumer, ConsumerKind, Level, Pipe, Problem, Screen, SiteRole};

pub(crate) const STANDBY_ADVICE: &str = "It stands by here, and follows its position at the other site. Check it there, and check the mirrors of both sites.";
pub(crate) const STANDBY_QUEUE_ADVICE: &str = "It stands by here, and follows its position at the other site. Dead letters stay here: \
    discard them, or replay them when the queue is active here again.";

/// The problems of the applications, pipes and mirrors of a stream.
pub(crate) fn problems(consumers: &[Consumer], pipes: &[Pipe]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for consumer in consumers {
        if consumer.kind == ConsumerKind::Application {
            let name = &consumer.consumer_name;
            problems.extend(conflict(PositionKind::Application, name, consumer.role));
        }
    }
    for pipe in pipes {
        problems.extend(conflict(PositionKind::Pipe, &pipe.pipe_name, pipe.role));
        problems.extend(lacking_positions(pipe));
    }
    problems
}

/// The problem of a consumer that both sites run, or may run.
pub(crate) fn conflict(kind: PositionKind, name: &str, role: Option<SiteRole>) -> Option<Problem> {
    let (state, advice) = match role? {
        SiteRole::Active | SiteRole::Standby => return None,
        SiteRole::StandbyButWorking => (
            "stands by, but processes records here that the other site gets too",
            "Stop its workers here. After a false alarm, run `anabranch failover` here instead.",
        ),
        SiteRole::ActiveAtBothSites => (
            "is active at both sites",
            "Check that each site mirrors the other, and run `anabranch failover` at the site that should have it.",
        ),
    };
    Some(Problem {
        level: Level::Warning,
        text: format!("The {kind} {name} {state}."),
        advice: advice.to_owned(),
        screen: match kind {
            PositionKind::Application => Screen::Consumers,
            PositionKind::Pipe => Screen::Pipes,
            PositionKind::Queue => Screen::Stream,
        },
        name: Some(name.to_owned()),
    })
}

/// The problem of a mirror whose failover would repeat much. A mirror that does not run has a problem of its own.
fn lacking_positions(pipe: &Pipe) -> Option<Problem> {
    let mirror = pipe.mirror.as_ref()?;
    let name = &pipe.pipe_name;
    let consumers = mirror.positions.iter().flat_map(|it| &it.consumers);
    let unknown: Vec<_> = (consumers.filter(|it| it.is_unknown))
        .map(|it| format!("{} {}", it.kind, it.name))
        .collect();
    let (text, advice) = if mirror.has_old_positions && pipe.level == Level::Ok && !pipe.is_paused {
        (
            format!("Mirror {name} has no recent positions of the consumers at its source."),
            "A failover would repeat records, or find no consumers. The key for the source needs kinesis:ListStreamConsumers, and \
             the lease tables of the source must work.",
        )
    } else if !unknown.is_empty() {
        let unknown = unknown.join(", ");
        (
            format!("The source of mirror {name} does not know the position of {unknown}."),
            "A failover would start at the last known position, or at the oldest record. `anabranch consumers` at the source shows \
             the shards. An application needs a checkpoint in each.",
        )
    } else {
        return None;
    };
    Some(Problem {
        level: Level::Warning,
        text,
        advice: advice.to_owned(),
        screen: Screen::Pipes,
        name: Some(name.clone()),
    })
}
