//! Reports the problems of servers and of their shards on the streams that they affect. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::health::BrokenLink;
use anabranch_domain::names::{QUEUES_STREAM, TABLES_STREAM};
use anabranch_domain::{ShardId, ShardUid};
use anabranch_shard_api::{KeyFile, ServerProblem};

use crate::health::sentence;
use crate::shapes::{Level, Problem, Screen};

const TABLES_ADVICE: &str = "Pipes and consumers with lease tables store their positions there. Puts and gets of streams do not need \
    the tables. If the log is damaged, replace the volume if another pod has an intact replica, and otherwise restore a backup. If most \
    volumes are lost, `kubectl describe datastream -l anabranch.dev/internal` names the command that recovers from the others.";

const QUEUES_ADVICE: &str = "Queues store there which records are in flight, acknowledged or dead letters. Each queue needs one of \
    its shards. Puts and gets of streams do not need them. `anabranch status --pods` shows all pods. If the log is damaged, replace \
    the volume if another pod has an intact replica, and otherwise restore a backup. If most volumes are lost, \
    `kubectl describe datastream -l anabranch.dev/internal` names the command that recovers from the others.";

const LINK_ADVICE: &str = "Both ends run. Check what is between them: routes, NetworkPolicies, firewalls, the MTU and the certificates.";

/// What is wrong outside the streams.
pub(crate) struct Servers {
    /// The problems of pods and shards.
    pub(crate) problems: Vec<ServerProblem>,
    /// The problems of the gateways, the tables, the backup and the operator. Every stream has them: only the tables know which streams have consumers.
    pub(crate) shared: Vec<Problem>,
    /// The problems of the internal stream of the queues. Only streams with queues have them.
    pub(crate) of_queues: Vec<Problem>,
    pub(crate) broken_links: BTreeSet<BrokenLink>,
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

/// A problem for each shard that still gets puts, although its log is `closed`. The catalog of a gateway shows completed handovers.
pub(crate) fn abandoned_handovers(
    catalog: &Snapshot,
    closed: &BTreeSet<ShardUid>,
) -> Vec<ServerProblem> {
    let problem = ServerProblem::error(
        "Puts fail or wait, because a reshard has closed the shard and its children are not open yet.".to_owned(),
        "The gateways open them when most of their pods answer. Check the shard pods and the operator.",
    );
    let shards = catalog.streams.values().flat_map(|it| it.shards.values());
    let parents = shards.filter(|shard| shard.status.is_routable() && closed.contains(&shard.uid));
    parents
        .map(|shard| problem.clone().in_shard(shard.uid))
        .collect()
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
    let problem = |level, text| Problem {
        level,
        text,
        advice: TABLES_ADVICE.to_owned(),
        screen: Screen::Stream,
        name: None,
    };

    let mut problems: Vec<_> = faults
        .map(|fault| {
            problem(
                level(fault),
                format!("Lease tables and pipes: {}", text(fault)),
            )
        })
        .collect();
    if let Some(why) = unavailable {
        problems.push(problem(
            Level::Error,
            format!("Consumers and pipes are unknown. {why}"),
        ));
    }
    problems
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
            replaced. Check the pods of the operator, and the Kubernetes API. With operator.enabled=false, the operator in \
            operator.elsewhere.namespace needs operator.watch=AllNamespaces."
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
    let worst = others
        .iter()
        .map(|it| it.level)
        .fold(Level::Warning, Ord::max);
    let has_replica = |pod| {
        stream
            .shards
            .values()
            .any(|shard| shard.replicas.contains(pod))
    };
    let of_processes = servers
        .problems
        .iter()
        .filter(|problem| problem.shard.is_none() && problem.pod.as_ref().is_none_or(has_replica));
    let mut found: Vec<_> = of_processes.map(|it| (it, text(it))).collect();
    for shards in by_cause(stream, &servers.problems) {
        if let Some((id, first)) = shards.first_key_value() {
            let place = match shards.len() {
                1 => id.to_string(),
                count => format!("{id} and {} more", count - 1),
            };
            found.push((*first, format!("{place}: {}", text(first))));
        }
    }
    let mut problems = Vec::new();
    let mut harmless = Vec::new();
    for (server, text) in found {
        let problem = |level| Problem {
            level,
            text,
            advice: server.advice.clone(),
            screen: Screen::Stream,
            name: None,
        };
        if server.is_error {
            problems.push(problem(Level::Error));
        } else if server.shard.is_some() || server.is_unknown_state() {
            // A shard that a missing pod stops has an error of its own.
            harmless.push(problem(Level::Warning));
        } else {
            // A wrong clock can be the cause of the others, so none of them hides it.
            problems.push(problem(worst));
        }
    }
    problems.extend(of_links(stream, &servers.broken_links));
    problems.extend(others);
    problems.extend(harmless);
    problems.extend(servers.shared.iter().cloned());
    problems.sort_by_key(|problem| std::cmp::Reverse(problem.level));
    problems
}

/// One problem for all broken links of the pods of `stream`.
fn of_links(stream: &Stream, broken: &BTreeSet<BrokenLink>) -> Option<Problem> {
    let pods = stream.shards.values().flat_map(|it| &it.replicas).collect();
    let links = BrokenLink::describe_all(broken.iter().filter(|it| it.is_among(&pods)))?;
    Some(Problem {
        level: Level::Warning,
        text: sentence(&links),
        advice: LINK_ADVICE.to_owned(),
        screen: Screen::Stream,
        name: None,
    })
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
        match causes
            .iter_mut()
            .find(|(advice, _)| *advice == server.advice)
        {
            Some((_, shards)) => {
                shards.entry(id).or_insert(server);
            }
            None => causes.push((server.advice.as_str(), BTreeMap::from([(id, server)]))),
        }
    }
    causes.into_iter().map(|(_, shards)| shards).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use anabranch_domain::catalog::{Account, CreateStream, StreamBecameActive};
    use anabranch_domain::quota::Limits;
    use anabranch_domain::{StreamName, StreamUid, Timestamp};

    use super::*;

    pub(crate) const SHARD: ShardUid = ShardUid::from_bits(1);
    pub(crate) const NOW: Timestamp = Timestamp::from_secs(1_700_000_000);

    pub(crate) fn catalog() -> Snapshot {
        let id = "000000000000".parse().expect("an account");
        let account = Account::new(id, "us-east-1".parse().expect("a region"));
        let name: StreamName = "clicks".parse().expect("a name");
        let uid = StreamUid::from_bits(1);
        let create = CreateStream::new(name.clone(), uid, vec![SHARD]);
        let empty = Snapshot::new(account, Limits::unlimited());
        let created = empty.apply(&create.into(), NOW).expect("accepted").0;
        let active = StreamBecameActive { name, uid };
        created.apply(&active.into(), NOW).expect("accepted").0
    }

    /// The problems of a stream that has one of its own at `level`.
    fn shown(problems: Vec<ServerProblem>, level: Level) -> Vec<Problem> {
        let servers = Servers {
            problems,
            shared: Vec::new(),
            of_queues: Vec::new(),
            broken_links: BTreeSet::new(),
        };
        let own = Problem {
            level,
            text: "own".to_owned(),
            ..operator_down()
        };
        let catalog = catalog();
        let stream = catalog.streams.get("clicks").expect("the stream");
        with_problems(stream, &servers, vec![own])
    }

    #[test]
    fn a_restarting_pod_does_not_hide_the_problem_of_a_stream() {
        for level in [Level::Warning, Level::Error] {
            let replica = ServerProblem::warning("2 of 3".to_owned(), "Wait.").in_shard(SHARD);
            let pod = ServerProblem::of_unknown_state("no address");
            let problems = shown(vec![pod, replica], level);
            assert_eq!(problems[0].text, "own");
            let levels: Vec<_> = problems.iter().map(|it| it.level).collect();
            assert_eq!(levels, [level, Level::Warning, Level::Warning]);
        }
    }

    #[test]
    fn the_advice_for_a_missing_operator_covers_a_namespace_without_its_own() {
        let advice = operator_down().advice;
        assert!(advice.contains("operator.enabled=false"));
        assert!(advice.contains("operator.watch=AllNamespaces"));
    }

    #[test]
    fn a_wrong_clock_comes_before_the_problems_that_it_may_cause() {
        let clock = ServerProblem::warning("clock".to_owned(), "Set it.");
        let problems = shown(vec![clock], Level::Error);
        assert_eq!(problems[0].text, "clock");
        assert_eq!(problems[0].level, Level::Error);
    }

    #[test]
    fn a_closed_shard_that_still_gets_puts_is_an_error() {
        assert_eq!(abandoned_handovers(&catalog(), &BTreeSet::new()), []);
        let abandoned = abandoned_handovers(&catalog(), &BTreeSet::from([SHARD]));
        let first = &shown(abandoned, Level::Warning)[0];
        assert_eq!(first.level, Level::Error);
        assert!(first.text.starts_with("shardId-000000000000: Puts fail"));
    }
}
