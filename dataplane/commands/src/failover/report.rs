//! The plan and the result of a failover in words. Pure.

use anabranch_client::command::group_digits;
use anabranch_client::rfc3339;
use anabranch_pipe_api::failover::{FailoverAction, FailoverPlan, FailoverStep, LocalTime};
use anabranch_wire::Timestamp;

use crate::table::{counted, table};

/// A line for each stream, and then one for each consumer.
pub(super) fn plan(plans: &[FailoverPlan]) -> String {
    let streams = plans.iter().map(|plan| {
        let missing = match plan.copied_until {
            Some(until) => format!("all since {} ({})", time(until), ago(plan, until)),
            None => "unknown".to_owned(),
        };
        let more = if plan.gaps.is_empty() {
            ""
        } else {
            ", see the warning"
        };
        vec![plan.stream_name.clone(), format!("{missing}{more}")]
    });
    let consumers = steps(plans).map(|(plan, step)| {
        vec![
            plan.stream_name.clone(),
            format!("{} {}", step.kind, step.name),
            ago(plan, step.seen_at),
            step.repeated_seconds.map_or("-".to_owned(), seconds),
            action(step),
        ]
    });
    let header = ["STREAM", "CONSUMER", "LAST SEEN", "REPEATS", "PLAN"];
    let streams = table(&["STREAM", "MISSING RECORDS"], streams);
    format!("{streams}\n\n{}", table(&header, consumers))
}

fn time(time: LocalTime) -> String {
    rfc3339(Timestamp(time.0))
}

fn seconds(seconds: u64) -> String {
    format!("{} s", group_digits(seconds))
}

fn ago(plan: &FailoverPlan, time: LocalTime) -> String {
    let millis = u64::try_from(plan.time.millis_since(time)).unwrap_or(0);
    format!("{} ago", seconds(millis / 1_000))
}

fn action(step: &FailoverStep) -> String {
    let start = match step.start {
        LocalTime::OLDEST => "the oldest record".to_owned(),
        start => time(start),
    };
    match step.action {
        FailoverAction::Create => format!("create it at {start}"),
        FailoverAction::Move => format!("continue at {start}"),
        FailoverAction::Activate => "continue at its own position".to_owned(),
        FailoverAction::Keep => "nothing: it has failed over already".to_owned(),
        FailoverAction::Leave => "nothing: no such pipe stands by here".to_owned(),
        FailoverAction::Fail => "nothing: see the warning".to_owned(),
    }
}

/// A sentence about each stream that lacks records, and each consumer that is not prepared or may skip records.
pub(super) fn problems(plans: &[FailoverPlan]) -> Vec<String> {
    let without_positions = plans.iter().filter(|plan| plan.positions_at.is_none());
    let of_mirrors = without_positions.map(|plan| {
        format!(
            "the mirror {} has no positions or no target, so no consumer of {} is prepared",
            plan.pipe_name, plan.stream_name
        )
    });
    // An application with ambiguous leases is listed for each stream that it may read.
    let is_taken_elsewhere = |failed: &FailoverStep| {
        let mut all = steps(plans).map(|(_, step)| step);
        failed.is_ambiguous
            && all.any(|it| it.name == failed.name && it.kind == failed.kind && is_here(it))
    };
    let of_steps = steps(plans)
        .filter(|(_, step)| !is_taken_elsewhere(step))
        .filter_map(|(plan, step)| Some(about(plan, step, step.problem.as_ref()?)));
    let of_streams = plans.iter().flat_map(|plan| {
        let gaps = plan.gaps.iter();
        gaps.map(|gap| format!("{}: {gap}", plan.stream_name))
    });
    of_mirrors.chain(of_streams).chain(of_steps).collect()
}

fn about(plan: &FailoverPlan, step: &FailoverStep, text: &str) -> String {
    let stream = &plan.stream_name;
    format!("{} {} of {stream}: {text}", step.kind, step.name)
}

/// A sentence about each stream whose new records stay at this site, and the warnings of the consumers.
pub(super) fn notes(plans: &[FailoverPlan]) -> Vec<String> {
    let one_way = |plan: &&FailoverPlan| plan.positions_at.is_some() && !plan.has_way_back;
    let note = |plan: &FailoverPlan| {
        format!(
            "no mirror copies {} back to the other site, so the records that are put here stay here",
            plan.stream_name
        )
    };
    let of_steps = steps(plans).flat_map(|(plan, step)| {
        let warnings = step.warnings.iter();
        warnings.map(move |warning| about(plan, step, warning))
    });
    let of_streams = plans.iter().filter(one_way).map(note);
    of_streams.chain(of_steps).collect()
}

pub(super) fn summary(plans: &[FailoverPlan]) -> String {
    let consumers = steps(plans).filter(|(_, step)| is_here(step)).count();
    let advice = match consumers {
        _ if !problems(plans).is_empty() => "see the warnings",
        0 => "is it the site that should take over?",
        _ => "start the applications and the producers here",
    };
    format!(
        "this site has taken {} of {}: {advice}",
        counted(consumers as u64, "consumer"),
        counted(plans.len() as u64, "stream")
    )
}

fn is_here(step: &FailoverStep) -> bool {
    !matches!(step.action, FailoverAction::Leave | FailoverAction::Fail)
}

fn steps(plans: &[FailoverPlan]) -> impl Iterator<Item = (&FailoverPlan, &FailoverStep)> {
    let all = plans.iter();
    all.flat_map(|plan| plan.steps.iter().map(move |step| (plan, step)))
}
