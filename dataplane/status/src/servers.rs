//! Reports the problems of servers and of their shards on the streams that they affect. Pure.

use std::collections::{BTreeMap, HashMap};

use anabranch_domain::ShardId;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::names::{QUEUES_STREAM, TABLES_STREAM};
use anabranch_shard_api::{KeyFile, ServerProblem};

use crate::shapes::{Level, Problem, Screen};

const TABLES_ADVICE: &str = "Pipes and consumers with lease tables store their positions there. Puts and gets of streams do not need \
    the tables. If the log is damaged, replace the volume if another pod has an intact replica, and otherwise restore a backup. If most \
    volumes are lost, `kubectl describe datastream -l anabranch.dev/internal` names the command that recovers from the others.";

const QUEUES_ADVICE: &str = "Queues store there which records are in flight, acknowledged or dead letters. Each queue needs one of \
    its shards. Puts and gets of streams do not need them. `anabranch status --pods` shows all pods. If most volumes are lost, \
    `kubectl describe datastream -l anabranch.dev/internal` names the command that recovers from the others.";

/// What is wrong outside the streams.
pub(crate) struct Servers {
    /// Of pods and shards.
    pub(crate) problems: Vec<ServerProblem>,
    /// Of the tables and the operator. Every stream has them: only the tables know which streams have consumers.
    pub(crate) shared: Vec<Problem>,
    /// Of the internal stream of the queues. Only streams with queues have them.
    pub(crate) of_queues: Vec<Problem>,
}

/// A problem for each open shard of the streams whose key id has no key in `keys`.
pub(crate) fn unknown_keys(catalog: &Snapshot, keys: &KeyFile) -> Vec<ServerProblem> {
    let mut problems = Vec::new();
    for stream in catalog.streams.values() {
        let id = stream.encryption.as_ref();
        let Some(id) = id.filter(|id| keys.encryption_key(id).is_none()) else {
            continue;
        };
        let problem = ServerProblem::error(
            format!("Puts fail, because the key file has no key for the key ID {id}."),
            "Add the key to the key file, or change the key ID of the stream.",
        );
        let open = stream.shards.values().filter(|it| it.status.is_routable());
        problems.extend(open.map(|shard| problem.clone().in_shard(shard.uid)));
    }
    problems
}

/// The problems of the tables among `servers`. `unavailable` says why they cannot be read.
pub(crate) fn of_tables(
    catalog: &Snapshot,
    servers: &[ServerProblem],
    unavailable: Option<&str>,
) -> Vec<Problem> {
    let tables = catalog.streams.get(TABLES_STREAM).into_iter();
    let causes = tables.flat_map(|stream| by_cause(stream, servers));
    let faults = causes.flat_map(BTreeMap::into_values);
    let faults = faults.map(|it| (level(it), format!("Lease tables and pipes: {}", text(it))));
    let unavailable = unavailable.map(|why| {
        (
            Level::Error,
            format!("Consumers and pipes are unknown. {why}"),
        )
    });
    let problems = faults.chain(unavailable).map(|(level, text)| Problem {
        level,
        text,
        advice: TABLES_ADVICE.to_owned(),
        screen: Screen::Stream,
        name: None,
    });
    problems.collect()
}

/// The problems of the state of queues among `servers`, one for each cause.
pub(crate) fn of_queues(catalog: &Snapshot, servers: &[ServerProblem]) -> Vec<Problem> {
    let queues = catalog.streams.get(QUEUES_STREAM).into_iter();
    let causes = queues.flat_map(|stream| by_cause(stream, servers));
    let faults = causes.filter_map(|shards| shards.into_values().next());
    let problems = faults.map(|fault| Problem {
        level: level(fault),
        text: format!("State of queues: {}", text(fault)),
        advice: QUEUES_ADVICE.to_owned(),
        screen: Screen::Stream,
        name: None,
    });
    problems.collect()
}

const fn level(server: &ServerProblem) -> Level {
    if server.is_error {
        Level::Error
    } else {
        Level::Warning
    }
}

pub(crate) fn operator_down() -> Problem {
    Problem {
        level: Level::Warning,
        text: "No operator is seen to run, so the conditions in Kubernetes are outdated.".to_owned(),
        advice: "Puts and gets continue, and this status is current. Streams are not created or scaled, and lost replicas are not \
            replaced. Check the pods of the operator, and the Kubernetes API."
            .to_owned(),
        screen: Screen::Stream,
        name: None,
    }
}

/// Adds the problems of the processes that store records of `stream` to `others`. The worst is first, and at each
/// level the shared ones are last.
pub(crate) fn with_problems(
    stream: &Stream,
    servers: &Servers,
    others: Vec<Problem>,
) -> Vec<Problem> {
    // A wrong clock or a silent pod can be the cause of the others, so none of them hides it.
    let level = others
        .iter()
        .map(|it| it.level)
        .fold(Level::Warning, Ord::max);
    let problem = |server: &ServerProblem, text| Problem {
        level: if server.is_error { Level::Error } else { level },
        text,
        advice: server.advice.clone(),
        screen: Screen::Stream,
        name: None,
    };
    let has_replica = |pod| stream.shards.values().any(|it| it.replicas.contains(pod));
    let of_processes = servers
        .problems
        .iter()
        .filter(|it| it.shard.is_none() && it.pod.as_ref().is_none_or(has_replica));
    let mut problems: Vec<_> = of_processes.map(|it| problem(it, text(it))).collect();
    for shards in by_cause(stream, &servers.problems) {
        if let Some((id, first)) = shards.first_key_value() {
            let place = match shards.len() {
                1 => id.to_string(),
                count => format!("{id} and {} more", count - 1),
            };
            problems.push(problem(first, format!("{place}: {}", text(first))));
        }
    }
    problems.extend(others);
    problems.extend(servers.shared.iter().cloned());
    problems.sort_by_key(|problem| std::cmp::Reverse(problem.level));
    problems
}

fn text(server: &ServerProblem) -> String {
    match &server.pod {
        Some(pod) => format!("Pod {pod}: {}", server.text),
        None => server.text.clone(),
    }
}

/// The problems of single shards of `stream`. Those with the same advice are together, because a wrong key file affects all.
fn by_cause<'a>(
    stream: &Stream,
    servers: &'a [ServerProblem],
) -> Vec<BTreeMap<ShardId, &'a ServerProblem>> {
    if servers.is_empty() {
        return Vec::new();
    }
    let ids: HashMap<_, _> = stream.shards.values().map(|it| (it.uid, it.id)).collect();
    let mut causes: Vec<(&str, BTreeMap<_, _>)> = Vec::new();
    for server in servers {
        let Some(&id) = server.shard.and_then(|uid| ids.get(&uid)) else {
            continue;
        };
        match causes.iter_mut().find(|(it, _)| *it == server.advice) {
            Some((_, shards)) => {
                shards.entry(id).or_insert(server);
            }
            None => causes.push((server.advice.as_str(), BTreeMap::from([(id, server)]))),
        }
    }
    causes.into_iter().map(|(_, shards)| shards).collect()
}
