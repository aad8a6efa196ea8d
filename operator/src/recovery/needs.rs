//! Decides which streams may need a recovery, and keeps their condition `RecoveryNeeded`. It does no I/O.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use anabranch_crds::condition::{
    Condition, ConditionStatus, ConditionType, ConditionUpdate, Reason, find, holds, record,
};
use anabranch_crds::{DataStream, Time};
use anabranch_domain::catalog::{Shard, ShardStatus, Stream};
use anabranch_domain::{PodName, ShardId, ShardPhase, Timestamp};
use anabranch_shard_api::Disk;
use kube::ResourceExt as _;

use super::force_request::has_request;
use super::unread::never_read_text;
use super::volumes::Volumes;
use crate::failures::overrule;
use crate::health::conditions::list;

const KIND: ConditionType = ConditionType::RecoveryNeeded;
/// An ordinary reshard has opened its children by then.
const OPENING_TIME_MAX: Duration = Duration::from_secs(10);

/// A problem that a user must resolve before a stream can recover.
#[derive(Debug)]
pub(super) struct Need {
    pub(super) reason: Reason,
    pub(super) text: String,
    /// The shards to which puts are routed, but whose logs are closed. Those puts fail until the need is met.
    pub(super) closed: Vec<ShardId>,
}

impl Need {
    pub(super) const fn new(reason: Reason, text: String) -> Self {
        Self {
            reason,
            text,
            closed: Vec::new(),
        }
    }
}

/// The result of the last round. Streams are identified by the name of their `DataStream` object.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) at: Option<Instant>,
    pub(super) needs: BTreeMap<String, Need>,
    /// The streams with a volume that could not be read. Their earlier need may still exist.
    pub(super) unobserved: HashSet<String>,
    /// Claims of which nothing is known. `None` before the first list.
    pub(super) never_read: Option<Vec<String>>,
}

impl Findings {
    /// Whether `status.startedEmpty` is to be removed. Claims that appear later are no reason for the warning.
    pub(super) fn ends_empty_start(&self, object: &DataStream) -> bool {
        has_started_empty(object) && self.never_read.as_ref().is_some_and(Vec::is_empty)
    }

    /// Sets or removes `RecoveryNeeded` in `conditions`, which are about to be written for `object`.
    pub(super) fn amend(&self, object: &DataStream, conditions: &mut Vec<Condition>, now: Time) {
        let (Some(never_read), Some(_)) = (&self.never_read, self.at) else {
            return;
        };

        let name = object.name_any();
        let generation = object.metadata.generation;
        let before = find(conditions, KIND).cloned();
        let unread = never_read_text(never_read).filter(|_| has_started_empty(object));
        let may_last = before.is_some_and(|before| {
            before.status == ConditionStatus::True
                && (before.reason != Reason::DiskLost || holds(conditions, ConditionType::DataLost))
        });

        let need = self.needs.get(&name);
        match (need, unread) {
            (Some(need), unread) => {
                let text = unread.map_or(need.text.clone(), |unread| {
                    format!("{unread}\n{}", need.text)
                });
                let update = ConditionUpdate::holds(KIND, need.reason, text);
                record(conditions, update, generation, now);
            }
            (None, _) if may_last && self.unobserved.contains(&name) => {}
            (None, Some(text)) => record(conditions, unknown_need(text), generation, now),
            (None, None) => conditions.retain(|condition| condition.kind != KIND),
        }
        if let Some(need) = need.filter(|need| !need.closed.is_empty()) {
            let text = format!(
                "puts to {} fail, because their logs are closed: see the condition RecoveryNeeded",
                list(need.closed.iter().map(ToString::to_string))
            );
            let update = ConditionUpdate::does_not_hold(ConditionType::Ready, Reason::Unsafe, text);
            let stored = object
                .status
                .as_ref()
                .map_or(&[][..], |status| &status.conditions);
            overrule(conditions, stored, update, generation, now);
        }
    }
}

fn has_started_empty(object: &DataStream) -> bool {
    object
        .status
        .as_ref()
        .and_then(|status| status.started_empty)
        == Some(true)
}

pub(super) fn unknown_need(text: String) -> ConditionUpdate {
    ConditionUpdate::unknown(KIND, Reason::ReferenceNotFound, text)
}

/// The shards to which puts are routed although their logs are closed.
pub(super) fn closed_logs(stream: &Stream, volumes: &Volumes) -> Vec<ShardId> {
    let logs = volumes.logs_of(&stream.name);
    let closed: HashSet<_> = logs
        .filter(|log| log.summary.phase == ShardPhase::Closed)
        .map(|log| log.uid)
        .collect();
    let routable = stream
        .shards
        .values()
        .filter(|shard| shard.status.is_routable());
    let stuck = routable.filter(|shard| closed.contains(&shard.uid));
    stuck.map(|shard| shard.id).collect()
}

/// Whether the volumes of a stream are worth reading. `stream` is from before the pods have reported `disks`.
pub(super) fn may_need_recovery(
    object: &DataStream,
    stream: Option<&Stream>,
    disks: &BTreeMap<PodName, Disk>,
    now: Timestamp,
) -> bool {
    // A new disk can have an empty log of the shard, which the last voter has asked it to create.
    let status = object.status.as_ref();
    let has_lost_data =
        status.is_some_and(|status| holds(&status.conditions, ConditionType::DataLost));
    // A child has a log before it opens. That lasts a moment in any reshard, and forever if the objects are from a
    // backup.
    let recently = now.minus(OPENING_TIME_MAX)..now.plus(OPENING_TIME_MAX);
    let awaits_opening = |shard: &Shard| {
        shard.status == ShardStatus::Creating
            && shard.parent.is_some()
            && !recently.contains(&shard.created)
            && disks.values().any(|disk| disk.shards.contains(&shard.uid))
    };
    let mut shards = stream.iter().flat_map(|stream| stream.shards.values());
    has_request(object)
        || has_lost_data
        || shards.any(|shard| lacks_majority(shard, disks) || awaits_opening(shard))
}

/// Whether half of the assigned pods answer without the log. That is also so while replicas are added.
fn lacks_majority(shard: &Shard, disks: &BTreeMap<PodName, Disk>) -> bool {
    let assigned = shard.replicas.iter().filter_map(|pod| disks.get(pod));
    let without = assigned.filter(|disk| !disk.shards.contains(&shard.uid));
    shard.replicas.len() > 1 && without.count() * 2 >= shard.replicas.len()
}

#[cfg(test)]
mod tests {
    use anabranch_crds::DataStreamSpec;

    use super::*;
    use crate::health::fixture::{Observer, SHARD, pod};

    fn at(second: u64) -> Time {
        Time::from_millis(second * 1_000).expect("a time")
    }

    fn stream_with(updates: impl IntoIterator<Item = ConditionUpdate>) -> DataStream {
        let mut object = DataStream::new("clicks", DataStreamSpec::default());
        let conditions = &mut object.status.get_or_insert_default().conditions;
        for update in updates {
            record(conditions, update, None, at(1));
        }
        object
    }

    fn data_lost() -> ConditionUpdate {
        ConditionUpdate::holds(ConditionType::DataLost, Reason::DiskLost, "2 of 3")
    }

    fn findings(need: Option<Need>, never_read: &[&str]) -> Findings {
        Findings {
            at: Some(Instant::now()),
            needs: need
                .map(|it| ("clicks".to_owned(), it))
                .into_iter()
                .collect(),
            unobserved: HashSet::new(),
            never_read: Some(never_read.iter().map(ToString::to_string).collect()),
        }
    }

    /// Stores the conditions after a reconcile that finds the shards healthy. Returns `RecoveryNeeded`.
    fn amend(object: &mut DataStream, findings: &Findings, now: Time) -> Option<Condition> {
        let mut conditions = object.status.get_or_insert_default().conditions.clone();
        let ready = ConditionUpdate::holds(ConditionType::Ready, Reason::AsExpected, "");
        record(&mut conditions, ready, None, now);
        findings.amend(object, &mut conditions, now);
        if findings.ends_empty_start(object) {
            object.status.get_or_insert_default().started_empty = None;
        }
        let need = find(&conditions, KIND).cloned();
        object.status.get_or_insert_default().conditions = conditions;
        need
    }

    #[test]
    fn empty_logs_on_new_volumes_do_not_hide_a_lost_majority() {
        let disk = Disk {
            shards: [SHARD].into(),
            ..Disk::default()
        };
        let disks = (0..3).map(|ordinal| (pod(ordinal), disk.clone())).collect();
        let observer = Observer::new();
        let is_read =
            |object| may_need_recovery(&object, Some(observer.stream()), &disks, Timestamp::EPOCH);
        assert!(!is_read(stream_with([])));
        assert!(is_read(stream_with([data_lost()])));
    }

    #[test]
    fn only_a_reshard_that_lasts_is_a_reason_to_read_the_volumes() {
        let mut observer = Observer::new();
        observer.begin_split();
        let stream = observer.stream();
        let disk = Disk {
            shards: stream.shards.values().map(|it| it.uid).collect(),
            ..Disk::default()
        };
        let disks = (0..3).map(|ordinal| (pod(ordinal), disk.clone())).collect();
        let child = stream.shards.values().next_back().expect("a child");
        let is_read = |now| may_need_recovery(&stream_with([]), Some(stream), &disks, now);
        assert!(!is_read(child.created));
        assert!(is_read(child.created.plus(OPENING_TIME_MAX * 2)));
        assert!(is_read(Timestamp::EPOCH), "the clock was ahead");
    }

    #[test]
    fn a_need_outlasts_a_pod_that_does_not_answer() {
        let silent = Findings {
            unobserved: ["clicks".to_owned()].into(),
            ..findings(None, &[])
        };
        let need = |reason| ConditionUpdate::holds(KIND, reason, "a command");
        for mut object in [
            stream_with([need(Reason::OrphanedLogs)]),
            stream_with([need(Reason::DiskLost), data_lost()]),
        ] {
            assert!(amend(&mut object, &silent, at(2)).is_some());
            assert_eq!(amend(&mut object, &findings(None, &[]), at(3)), None);
        }
        let mut restored = stream_with([need(Reason::DiskLost)]);
        assert_eq!(amend(&mut restored, &silent, at(2)), None);
    }

    #[test]
    fn an_empty_start_is_reported_until_no_claim_is_unread() {
        let both = ["a", "b"];
        let text = never_read_text(&["a".to_owned()]);
        assert_eq!(
            amend(&mut stream_with([]), &findings(None, &both), at(2)),
            None
        );
        let mut object = stream_with(text.map(unknown_need));
        object.status.get_or_insert_default().started_empty = Some(true);
        let mut status = |findings| amend(&mut object, &findings, at(2)).map(|it| it.status);
        let lost = Need::new(Reason::DiskLost, "a command".to_owned());
        assert_eq!(status(Findings::default()), Some(ConditionStatus::Unknown));
        assert_eq!(
            status(findings(Some(lost), &both)),
            Some(ConditionStatus::True)
        );
        assert_eq!(
            status(findings(None, &both)),
            Some(ConditionStatus::Unknown)
        );
        assert_eq!(status(findings(None, &[])), None);
        assert_eq!(status(findings(None, &both)), None, "these came later");
    }

    #[test]
    fn a_stream_whose_puts_go_to_a_closed_log_is_not_ready() {
        let need = Need {
            closed: vec![ShardId::FIRST],
            ..Need::new(Reason::Unsafe, "a command".to_owned())
        };
        let mut object = stream_with([]);
        let findings = findings(Some(need), &[]);
        for second in [2, 3] {
            amend(&mut object, &findings, at(second));
            let conditions = &object.status.get_or_insert_default().conditions;
            let ready = find(conditions, ConditionType::Ready).expect("a condition");
            assert_eq!(ready.status, ConditionStatus::False);
            assert_eq!(ready.last_transition_time, at(2));
        }
    }
}
