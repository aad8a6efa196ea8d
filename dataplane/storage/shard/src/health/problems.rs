//! Collects the problems of this process and of its shards, for the status of their streams.

use anabranch_raft::Room;
use anabranch_shard_api::ServerProblem;
use anabranch_store::{Regrouping, Unwritable};

use crate::ShardRegistry;
use crate::health::faults::SUPERSEDED;
use crate::local::shards::is_closed;

/// A busy store that keeps up has a few segments that wait for regrouping, which is far less.
const REGROUP_WAITING_BYTES_MAX: u64 = 8 << 30;

/// The problems that stop the store from writing, or individual shards from working.
pub(crate) fn problems_of(registry: &ShardRegistry) -> Vec<ServerProblem> {
    let faults = registry.faults();
    let mut problems = Vec::new();

    problems.extend(registry.store().unwritable().as_ref().map(of_store));
    if registry.is_disk_stalled() {
        problems.push(ServerProblem::of_stalled_disk());
    } else {
        problems.extend(registry.budget().problem());
    }
    let space = registry.shared().space.lock().clone();
    problems.extend(space.and_then(|it| it.problem(registry.peers().is_some())));
    problems.extend(of_regrouping(registry.store().regrouping()));
    if faults.is_superseded() {
        let advice = "Send the clients to the installation that was restored from the bucket.";
        problems.push(ServerProblem::error(
            format!("Puts fail: {SUPERSEDED}."),
            advice,
        ));
    }
    if let Some(tier) = registry.tier() {
        problems.extend(tier.problems(registry));
    }

    let differences = faults.differences();
    for shard in registry.handles() {
        problems.extend(differences.problem_of(shard.group()));
        if shard.group().room() == Room::Nowhere && !is_closed(&shard) {
            problems.push(ServerProblem::of_shard_without_room().in_shard(shard.uid()));
        }
        if let Some(invariant) = shard.journal().broken_invariant() {
            problems.push(of_broken_invariant(invariant).in_shard(shard.uid()));
        }
    }

    let known = faults.known();
    problems.extend(known.of_process);
    for fault in known.of_shards {
        let shard = registry.get(fault.shard);
        let has_ended = shard.is_some_and(|shard| fault.has_ended_in(shard.group()));
        // A read that began before a key came back can note the missing key afterwards.
        if !has_ended && !fault.is_ended_by(&registry.shared().keys()) {
            problems.push(fault.problem);
        }
    }
    problems
}

fn of_broken_invariant(invariant: &str) -> ServerProblem {
    ServerProblem::error(
        format!("This replica has stopped, because an invariant was broken: {invariant}."),
        "This is a bug in Anabranch. Report it with the log of the process, and restart the process.",
    )
}

/// A single failure is no problem, because the next attempt follows within seconds.
fn of_regrouping(regrouping: Regrouping) -> Option<ServerProblem> {
    let (state, advice) = if regrouping.failures > 1 && regrouping.waiting_bytes > 0 {
        (
            "keeps failing",
            "No record is lost. Read the cause in the log. The store tries again with each full segment, and at least hourly.",
        )
    } else if regrouping.waiting_bytes > REGROUP_WAITING_BYTES_MAX {
        (
            "is more than 8 GiB behind",
            "It catches up when the disk has spare bandwidth and free space.",
        )
    } else {
        return None;
    };
    let text = format!(
        "Sorting the records on the disk by shard {state}, so older records are slower to read."
    );
    Some(ServerProblem::warning(text, advice))
}

fn of_store(why: &Unwritable) -> ServerProblem {
    let advice = match (why.error.is_retryable(), why.needs_restart) {
        (true, true) => "Raise the limit of open files or of memory. Writes then continue.",
        (true, false) => "Add disk space or quota. Writes then continue.",
        (false, true) => {
            "Check the disk. Writes continue after a restart, which is automatic for a shard pod."
        }
        (false, false) => {
            "The file system accepts no changes. Stop the process, repair the file system, and start it again."
        }
    };
    let text = format!("The store cannot write, so puts fail ({}).", why.error);
    ServerProblem::error(text, advice)
}
