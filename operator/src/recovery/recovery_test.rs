//! Lets the catalog reshard a stream, and recovers it from the logs that this would have left.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use anabranch_domain::catalog::{
    Account, BeginOperations, Change, CreateStream, FinishOperations, FinishedOperation,
    NewOperation, SetShardBoundaries, Shard, ShardStatus, Snapshot, Stream, StreamBecameActive,
};
use anabranch_domain::quota::Limits;
use anabranch_domain::reshard::{ShardFacts, next_operations};
use anabranch_domain::tiering::Archive;
use anabranch_domain::{
    HashKey, PodName, ReplicaId, SequenceNumber, ShardId, ShardPhase, ShardUid, StreamName,
    StreamUid, Timestamp,
};
use anabranch_shard_api::{
    CatalogEntry, EntryId, LogsError, ShardLogs, ShardSummary, ShardTarget, StoredLog, StoredLogs,
};
use futures_util::future::BoxFuture;
use proptest::prelude::*;

use super::archived::{combine, may_lack_archive, missing_parents};
use super::incarnations::{Incarnation, incarnations};
use super::lineage::outdated_children;
use super::lineage::{Gap, Lineage, Sources, rebuild};
use super::majority::{NewLog, Step, TRIGGER, describe, lost_majorities, next_step};
use super::orphans::{Orphan, is_shown, listing, orphans};
use super::used_children::CheckedPlacements;
use super::volumes::Volumes;
use super::without_used_children;

const MIDDLE: u128 = 1 << 127;

fn name() -> StreamName {
    "orders".parse().expect("a name")
}

fn id(index: u32) -> ShardId {
    ShardId::new(index).expect("small")
}

fn replica(node: u64) -> ReplicaId {
    let pod = format!("p-{node}").parse().expect("a pod's name");
    ReplicaId { node, pod }
}

struct History {
    snapshot: Snapshot,
    now: Timestamp,
    next_uid: u128,
    /// The creation time with which the log of each shard was created.
    first_created: BTreeMap<ShardUid, Timestamp>,
}

impl History {
    fn new(uid: u128, shards: u128) -> Self {
        let account = "000000000000".parse();
        let region = "us-east-1".parse();
        let account = Account::new(account.expect("an account"), region.expect("a region"));
        let days = u64::try_from(uid).expect("small");
        let mut history = Self {
            snapshot: Snapshot::new(account, Limits::unlimited()),
            now: Timestamp::from_secs(1_700_000_000 + days * 86_400),
            next_uid: uid * 10_000 + shards,
            first_created: BTreeMap::new(),
        };
        let shard_uids = (0..shards).map(|it| ShardUid::from_bits(uid * 10_000 + it));
        history.apply(CreateStream::new(
            name(),
            StreamUid::from_bits(uid),
            shard_uids.collect(),
        ));
        let uid = StreamUid::from_bits(uid);
        history.apply(StreamBecameActive { name: name(), uid });
        history
    }

    fn stream(&self) -> &Stream {
        &self.snapshot.streams[&name()]
    }

    fn apply(&mut self, change: impl Into<Change>) {
        self.now = self.now.plus(Duration::from_millis(1_700));
        let applied = self.snapshot.apply(&change.into(), self.now);
        self.snapshot = applied.expect("accepted").0;
        for shard in self.stream().shards.clone().values() {
            self.first_created.entry(shard.uid).or_insert(shard.created);
        }
    }

    fn request(&mut self, added: Vec<HashKey>, removed: Vec<HashKey>, reason: &str) {
        self.apply(SetShardBoundaries {
            stream: name(),
            added,
            removed,
            decided_on: None,
            reason: reason.to_owned(),
        });
    }

    fn begin(&mut self) {
        let reshard = self.stream().running_reshard().expect("running").clone();
        let mut operations = Vec::new();
        for operation in next_operations(self.stream(), &reshard) {
            let first = self.next_uid;
            self.next_uid += operation.child_count() as u128;
            let child_uids = (first..self.next_uid).map(ShardUid::from_bits).collect();
            operations.push(NewOperation {
                operation,
                child_uids,
            });
        }
        let stream = name();
        let uid = self.stream().uid;
        let reshard = reshard.id;
        self.apply(BeginOperations {
            stream,
            uid,
            reshard,
            operations,
        });
    }

    fn finish(&mut self) {
        let reshard = self.stream().running_reshard().expect("running").clone();
        let finished = reshard.running.iter().map(|it| FinishedOperation {
            epoch: it.epoch,
            last_arrival: Timestamp::EPOCH,
        });
        let stream = name();
        let uid = self.stream().uid;
        let finished = finished.collect();
        self.apply(FinishOperations {
            stream,
            uid,
            reshard: reshard.id,
            finished,
        });
    }

    /// Adds the boundaries that the stream lacks, and removes the others.
    fn toggle(&mut self, keys: impl IntoIterator<Item = u128>) {
        let starts: Vec<_> = self
            .stream()
            .open_shards
            .iter()
            .map(|it| it.0.start())
            .collect();
        let keys = keys.into_iter().map(HashKey::new);
        let (removed, added) = keys.partition(|key| starts.contains(key));
        self.request(added, removed, "Test");
        while self.stream().running_reshard().is_some() {
            self.begin();
            self.finish();
        }
    }

    /// Three replicas of each shard. Without `has_entries`, they lack the copy of the catalog.
    fn logs(&self, has_entries: bool) -> Vec<StoredLog> {
        let stream = self.stream();
        let log = |shard: &Shard, node| {
            let children = stream.shards.values();
            let children = children.filter(|it| it.parents().any(|id| id == shard.id));
            let children = children.filter(|_| shard.status.is_closed());
            StoredLog {
                holder: replica(node),
                stream: name(),
                uid: shard.uid,
                id: shard.id,
                range: shard.range,
                created: self.first_created[&shard.uid],
                is_child: shard.parent.is_some(),
                has_joined: false,
                entry: CatalogEntry::of(stream, &stored(stream, shard)).filter(|_| has_entries),
                activated_at: None,
                summary: ShardSummary {
                    phase: match shard.status {
                        ShardStatus::Creating => ShardPhase::AwaitingActivation,
                        ShardStatus::Open | ShardStatus::Sealing => ShardPhase::Open,
                        ShardStatus::Closed { .. } => ShardPhase::Closed,
                    },
                    epoch: shard.epoch,
                    next_ordinal: u64::from(shard.opened_at.is_some()),
                    last_arrival: shard.closed_at().unwrap_or(self.now),
                    children: children.map(|child| child.id).collect(),
                },
                voters: (0..3).map(replica).collect(),
                last_entry: EntryId { term: 1, index: 5 },
            }
        };
        let shards = stream.shards.values();
        shards
            .flat_map(|shard| [0, 1, 2].map(|node| log(shard, node)))
            .collect()
    }

    fn objects(&self) -> Vec<Shard> {
        let shards = self.stream().shards.values();
        shards.map(|shard| stored(self.stream(), shard)).collect()
    }
}

/// A shard as its object has it, which keeps the epoch of its creation.
fn stored(stream: &Stream, shard: &Shard) -> Shard {
    let parent = shard.parent.and_then(|id| stream.shards.get(&id));
    Shard {
        epoch: parent.map_or(0, |parent| parent.epoch),
        status: if shard.status.is_closed() {
            shard.status
        } else {
            ShardStatus::Creating
        },
        replicas: (0..3).map(|node| replica(node).pod).collect(),
        ..shard.clone()
    }
}

fn without_status(shard: Shard) -> Shard {
    Shard {
        status: ShardStatus::Creating,
        opened_at: None,
        ..shard
    }
}

fn rebuilt_at(objects: &[Shard], logs: &[StoredLog], horizon: Timestamp) -> Result<Lineage, Gap> {
    rebuild(Sources {
        objects,
        logs: &logs.iter().collect::<Vec<_>>(),
        deleted: &HashSet::new(),
        horizon,
        accepts_minority: false,
        numbers: &[],
        accepts_estimates: true,
    })
}

/// Without the user's consent to other sequence numbers.
fn rebuilt_exactly(
    objects: &[Shard],
    logs: &[StoredLog],
    numbers: &[SequenceNumber],
) -> Result<Vec<String>, Gap> {
    let lineage = rebuild(Sources {
        objects,
        logs: &logs.iter().collect::<Vec<_>>(),
        deleted: &HashSet::new(),
        horizon: Timestamp::EPOCH,
        accepts_minority: false,
        numbers,
        accepts_estimates: false,
    });
    lineage.map(|it| listed(&it.shards[1..]))
}

fn rebuilt(objects: &[Shard], logs: &[StoredLog]) -> Result<Lineage, Gap> {
    rebuilt_at(objects, logs, Timestamp::EPOCH)
}

/// What `ListShards` shows, and the epoch that groups siblings.
fn listed(shards: &[Shard]) -> Vec<String> {
    let line = |it: &Shard| {
        let first = it.starting_sequence_number();
        let last = it.ending_sequence_number();
        let lineage = it
            .parent
            .map(|parent| (parent, it.adjacent_parent, it.epoch));
        format!(
            "{} {} {:?} {lineage:?} {first} {last:?}",
            it.id, it.uid, it.range
        )
    };
    shards.iter().map(line).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn the_shards_come_back_from_any_backup_and_from_none(
        changes in prop::collection::vec(prop::collection::btree_set(1_u128..32, 1..20), 1..4),
        backup_after in 0_usize..3,
        has_entries: bool,
        has_status: bool,
    ) {
        let mut history = History::new(1, 2);
        let mut backup = Vec::new();
        for (done, keys) in changes.iter().enumerate() {
            if done == backup_after {
                backup = history.objects();
            }
            history.toggle(keys.iter().map(|key| key << 123));
        }
        let (current, logs) = (history.objects(), history.logs(has_entries));
        for objects in [Vec::new(), backup, current.clone()] {
            let objects = objects.into_iter().map(|it| if has_status { it } else { without_status(it) });
            let lineage = rebuilt(&objects.collect::<Vec<_>>(), &logs).expect("complete");
            prop_assert_eq!(listed(&lineage.shards), listed(&current));
            prop_assert!(lineage.shards.iter().all(|it| it.replicas.len() == 3));
            prop_assert!(!has_entries || lineage.estimated.is_empty());
        }
    }
}

/// Archives the closed shards whose bit is set in `chosen`. One pod has not deleted their logs yet if `has_leftovers`.
fn archive(history: &History, chosen: u64, has_leftovers: bool) -> (Vec<Shard>, Vec<StoredLog>) {
    let mut archived = history.objects();
    archived.retain(|it| it.status.is_closed() && chosen & (1 << (it.id.index() % 64)) != 0);
    for shard in &mut archived {
        shard.replicas = Vec::new();
        shard.archive = Some(Archive::default());
    }
    let mut logs = history.logs(true);
    logs.retain(|log| {
        (has_leftovers && log.holder.node == 0) || archived.iter().all(|it| it.uid != log.uid)
    });
    (archived, logs)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn archived_shards_come_back_without_logs_and_get_no_replicas(
        changes in prop::collection::vec(prop::collection::btree_set(1_u128..32, 1..12), 1..4),
        backup_after in 0_usize..3,
        chosen: u64,
        has_leftovers: bool,
        has_status: bool,
    ) {
        let mut history = History::new(1, 2);
        let mut backup = Vec::new();
        for (done, keys) in changes.iter().enumerate() {
            if done == backup_after {
                backup = history.objects();
            }
            history.toggle(keys.iter().map(|key| key << 123));
        }
        let (current, (archived, logs)) = (history.objects(), archive(&history, chosen, has_leftovers));
        let is_noticed = may_lack_archive(&current, &logs.iter().collect::<Vec<_>>());
        prop_assert_eq!(is_noticed, !archived.is_empty());
        for objects in [Vec::new(), backup, current.clone()] {
            let objects = objects.into_iter().map(|it| if has_status { it } else { without_status(it) });
            let objects = combine(&objects.collect::<Vec<_>>(), archived.iter().cloned(), &HashSet::new());
            // The operator's clock expires none of them.
            let lineage = rebuilt_at(&objects, &logs, Timestamp::MAX).expect("complete");
            prop_assert_eq!(listed(&lineage.shards), listed(&current));
            let without_pods = lineage.shards.iter().filter(|it| it.replicas.is_empty());
            prop_assert_eq!(&without_pods.cloned().collect::<Vec<_>>(), &archived);
        }
    }
}

#[test]
fn a_deleted_object_of_an_archived_shard_is_noticed_and_an_expired_one_stays_away() {
    let mut history = History::new(1, 1);
    history.toggle([MIDDLE]);
    let (archived, _) = archive(&history, 1, false);
    let children = &history.objects()[1..];
    let missing = |horizon| Vec::from_iter(missing_parents(children.iter(), horizon));
    assert_eq!(missing(Timestamp::EPOCH), [id(0)]);
    assert_eq!(missing(history.now.plus(Duration::from_secs(1))), []);
    let deleted = HashSet::from([archived[0].uid]);
    assert_eq!(combine(children, archived.into_iter(), &deleted), children);
}

#[test]
fn a_split_into_sixteen_comes_back_and_says_which_times_are_estimated() {
    let mut history = History::new(1, 1);
    history.toggle((1..16).map(|key| key << 124));
    let lineage = rebuilt(&[], &history.logs(false)).expect("complete");
    assert_eq!(listed(&lineage.shards), listed(&history.objects()));
    assert_eq!(lineage.estimated, (1..=16).map(id).collect::<Vec<_>>());

    let mut logs = history.logs(false);
    for log in logs.iter_mut().filter(|log| !log.is_child) {
        log.summary.last_arrival = history.now.minus(Duration::from_secs(1));
    }
    let shards = |logs: &[StoredLog]| listed(&rebuilt(&[], logs).expect("complete").shards[1..]);
    assert_ne!(shards(&logs), listed(&history.objects()[1..]));
    for log in logs.iter_mut().filter(|log| log.id == id(16)) {
        log.activated_at = Some(history.now);
    }
    assert_eq!(shards(&logs), listed(&history.objects()[1..]));
}

#[test]
fn records_without_catalog_entries_never_get_other_numbers_unasked() {
    let mut history = History::new(1, 1);
    history.toggle([MIDDLE]);
    let objects = history.objects();
    let mut logs = history.logs(false);
    // The catalog opened the children in a later second than the logs show.
    for log in logs.iter_mut().filter(|log| !log.is_child) {
        log.summary.last_arrival = history.now.minus(Duration::from_secs(1));
    }
    let same = Ok(listed(&objects[1..]));
    let unknown = Err(Gap::UnknownTime(id(1), 2));
    assert_eq!(rebuilt_exactly(&[], &logs, &[]), unknown);

    let of_sibling = objects[2].starting_sequence_number();
    assert_eq!(rebuilt_exactly(&[], &logs, &[of_sibling]), same);
    for uid in [0, 2] {
        let mut other = History::new(uid, 1);
        other.toggle([MIDDLE]);
        let number = other.objects()[1].starting_sequence_number();
        assert_eq!(rebuilt_exactly(&[], &logs, &[number]), unknown);
    }

    let restored: Vec<_> = objects.iter().cloned().map(without_status).collect();
    for log in logs.iter_mut().filter(|log| log.is_child) {
        log.activated_at = Some(history.now.plus(Duration::from_secs(5)));
    }
    assert_eq!(rebuilt_exactly(&restored, &logs, &[]), unknown);
    let estimate = rebuilt(&restored, &logs).map(|it| listed(&it.shards[1..]));
    assert_eq!(estimate, same, "a pod's clock was ahead");

    for log in &mut logs {
        log.summary.next_ordinal = 0;
    }
    assert!(
        rebuilt_exactly(&[], &logs, &[]).is_ok(),
        "no record has a number"
    );
}

/// A split that is finished `delay` after its children were activated. With the objects from that time.
fn slow_split(delay: Duration) -> (History, Vec<Shard>) {
    let mut history = History::new(1, 1);
    history.request(vec![HashKey::new(MIDDLE)], Vec::new(), "Test");
    history.begin();
    let backup = history.objects();
    history.now = history.now.plus(delay);
    history.finish();
    (history, backup)
}

/// The logs of [`slow_split`] without catalog entries. They do not show when it was finished.
fn logs_of_slow_split(history: &History, backup: &[Shard]) -> Vec<StoredLog> {
    let activated = backup[1].created.minus(Duration::from_millis(1));
    let mut logs = history.logs(false);
    for log in &mut logs {
        if log.is_child {
            log.activated_at = Some(activated);
        } else {
            log.summary.last_arrival = activated;
        }
    }
    logs
}

#[test]
fn objects_from_any_write_of_a_split_prove_no_time() {
    let (history, backup) = slow_split(Duration::from_mins(1));
    let current = history.objects();
    let logs = logs_of_slow_split(&history, &backup);
    // An earlier attempt to finish the split was interrupted after one child, or after both.
    let attempt = slow_split(Duration::ZERO).0.objects();
    let after = |children: usize| {
        [
            &backup[..1],
            &attempt[1..=children],
            &backup[children + 1..],
        ]
        .concat()
    };
    for objects in [backup.clone(), after(1), after(2)] {
        let statusless = objects.iter().cloned().map(without_status).collect();
        for objects in [objects[1..].to_vec(), objects, statusless] {
            assert_eq!(
                rebuilt_exactly(&objects, &logs, &[]),
                Err(Gap::UnknownTime(id(1), 2))
            );
            let number = current[1].starting_sequence_number();
            let same = Ok(listed(&current[1..]));
            assert_eq!(rebuilt_exactly(&objects, &logs, &[number]), same);
            assert_eq!(rebuilt_exactly(&objects, &history.logs(true), &[]), same);
        }
    }
}

#[test]
fn a_closed_parent_or_an_added_replica_proves_the_time() {
    let (history, backup) = slow_split(Duration::from_mins(1));
    let current = history.objects();
    let mut logs = logs_of_slow_split(&history, &backup);
    let same = Ok(listed(&current[1..]));
    for log in logs.iter_mut().filter(|log| log.is_child) {
        log.created = log.created.plus(Duration::from_mins(5));
    }
    assert_eq!(
        rebuilt_exactly(&current, &logs, &[]),
        same,
        "the clock went back during the split"
    );
    let mut logs = logs_of_slow_split(&history, &backup);
    (logs[3].has_joined, logs[3].created) = (true, current[1].created);
    for objects in [&backup[..], &[]] {
        assert_eq!(rebuilt_exactly(objects, &logs, &[]), same);
    }
}

#[test]
fn only_a_majority_of_intact_logs_shows_that_a_child_has_no_record() {
    let (history, backup) = slow_split(Duration::from_mins(1));
    let mut logs = logs_of_slow_split(&history, &backup);
    for log in &mut logs {
        log.summary.next_ordinal = 0;
    }
    assert!(rebuilt_exactly(&backup, &logs, &[]).is_ok());
    let unknown = Err(Gap::UnknownTime(id(2), 1));
    assert_eq!(rebuilt_exactly(&backup, &logs[..7], &[]), unknown);
    (logs[8].voters, logs[8].last_entry) = (Vec::new(), EntryId::default());
    assert_eq!(rebuilt_exactly(&[], &logs, &[]), unknown, "damaged");
}

#[test]
fn a_running_stream_notices_objects_from_the_middle_of_a_split() {
    let (history, mut backup) = slow_split(Duration::from_mins(1));
    let outdated =
        |objects: &[Shard], logs: &[StoredLog]| outdated_children(objects, &Vec::from_iter(logs));
    let mut logs = history.logs(true);
    assert_eq!(outdated(&backup, &logs), [id(1), id(2)]);
    assert_eq!(outdated(&history.objects(), &logs), []);

    for log in logs.iter_mut().filter(|log| log.is_child) {
        log.entry = None;
        log.summary.next_ordinal = 0;
        log.summary.phase = ShardPhase::AwaitingActivation;
    }
    assert_eq!(outdated(&backup, &logs), [], "the split is running");
    backup[1].replicas.clear();
    assert_eq!(outdated(&backup, &logs), [id(1)]);
    assert_eq!(
        outdated(&rebuilt(&backup, &logs).expect("complete").shards, &logs),
        []
    );
}

/// A split in a cluster, whose children keep their creation time.
fn begun_split() -> History {
    split_begun_for("Test")
}

fn split_begun_for(reason: &str) -> History {
    let mut history = History::new(1, 1);
    let mut stream = history.stream().clone();
    stream.shards[&id(0)] = Shard {
        replicas: vec![replica(0).pod],
        ..Shard::clone(&stream.shards[&id(0)])
    }
    .into();
    history.snapshot = history.snapshot.with_stream(stream).expect("complete");
    history.request(vec![HashKey::new(MIDDLE)], Vec::new(), reason);
    history.begin();
    history
}

#[test]
fn a_forced_recovery_neither_closes_before_the_children_exist_nor_continues_an_active_child() {
    let history = begun_split();
    let mut logs = history.logs(true);
    let step = |logs: &[StoredLog]| {
        let left = volumes(logs, &[0, 1, 2], &[1, 2]);
        match next_step(history.stream(), &left) {
            Step::Force(forced) => forced.iter().map(|it| it.lost.shard.id).collect(),
            _ => Vec::new(),
        }
    };
    assert_eq!(step(&logs[..3]), []);
    assert_eq!(step(&logs), [id(0)]);
    for log in &mut logs[3..] {
        log.summary.phase = ShardPhase::Open;
    }
    assert_eq!(step(&logs), [id(0)]);
}

/// The stream of a split whose second child has a pod that does not answer.
fn with_placed_children(history: &History) -> Stream {
    let mut stream = history.stream().clone();
    for (child, nodes) in [(id(1), [0, 1, 2]), (id(2), [1, 2, 3])] {
        stream.shards[&child] = Shard {
            replicas: nodes.map(|node| replica(node).pod).to_vec(),
            ..Shard::clone(&stream.shards[&child])
        }
        .into();
    }
    stream
}

#[test]
fn a_forced_recovery_gives_ordinary_logs_to_the_children_of_its_own_split() {
    let history = split_begun_for(TRIGGER);
    let left = volumes(&history.logs(true)[..3], &[0, 1, 2], &[1, 2]);
    let without_pods = next_step(history.stream(), &left);
    assert_eq!(without_pods, Step::Wait);
    let stream = with_placed_children(&history);
    let empty = NewLog::Empty(&stream.shards[&id(1)]);
    assert_eq!(next_step(&stream, &left), Step::CreateLogs(vec![empty]));
}

#[test]
fn a_child_that_may_have_had_records_counts_as_lost_and_does_not_start_again() {
    for (reason, phase) in [
        ("Test", ShardPhase::Open),
        ("Test", ShardPhase::Closed),
        (TRIGGER, ShardPhase::Closed),
    ] {
        let history = split_begun_for(reason);
        let mut stream = with_placed_children(&history);
        stream.shards[&id(2)] = Shard {
            replicas: vec![replica(1).pod],
            ..Shard::clone(&stream.shards[&id(2)])
        }
        .into();
        let mut logs = history.logs(true);
        logs[0].summary.phase = phase;
        let left = volumes(&logs[..3], &[0, 1, 2], &[1, 2]);
        let lost = |child, node| NewLog::Lost {
            shard: &stream.shards[&id(child)],
            holder: replica(node),
        };
        let both = Step::CreateLogs(vec![lost(1, 2), lost(2, 1)]);
        assert_eq!(next_step(&stream, &left), both);
        let text = describe(&lost_majorities(&stream, &left));
        assert!(text.contains("may be lost"), "{text}");
    }
}

/// With the objects from before its end, and the logs of children that have records.
fn handed_over_split() -> (History, Vec<Shard>, Vec<StoredLog>) {
    let mut history = begun_split();
    let objects = history.objects();
    history.now = history.now.plus(Duration::from_mins(1));
    history.finish();
    let logs = history.logs(false);
    (history, objects, logs)
}

#[test]
fn records_after_a_handover_are_no_sign_of_a_restore_but_a_catalog_entry_is() {
    let (history, objects, logs) = handed_over_split();
    assert_eq!(outdated_children(&objects, &Vec::from_iter(&logs)), []);
    let later = history.logs(true);
    let outdated = outdated_children(&objects, &Vec::from_iter(&later));
    assert_eq!(outdated, [id(1), id(2)]);
}

#[test]
fn children_that_only_gateways_have_opened_keep_their_sequence_numbers() {
    let (history, objects, logs) = handed_over_split();
    let same = Ok(listed(&history.objects()[1..]));
    for objects in [&objects[..], &[]] {
        assert_eq!(rebuilt_exactly(objects, &logs, &[]), same);
    }
}

/// Logs in one phase. `None` if their pods do not answer.
struct InPhase(Option<ShardPhase>);

type Answer<'a, T> = BoxFuture<'a, Result<T, LogsError>>;

impl ShardLogs for InPhase {
    fn facts<'a>(&'a self, _: ShardTarget<'a>) -> Answer<'a, Option<ShardFacts>> {
        Box::pin(async move {
            let phase = self.0.ok_or(LogsError::Failed("no answer".into()))?;
            let last_arrival = Timestamp::EPOCH;
            Ok(Some(ShardFacts {
                phase,
                last_arrival,
            }))
        })
    }

    fn has_records<'a>(&'a self, _: ShardTarget<'a>) -> Answer<'a, bool> {
        unreachable!()
    }

    fn create<'a>(&'a self, _: ShardTarget<'a>) -> Answer<'a, ()> {
        unreachable!()
    }

    fn close<'a>(&'a self, _: ShardTarget<'a>, _: u64, _: &'a [ShardId]) -> Answer<'a, ()> {
        unreachable!()
    }

    fn activate<'a>(&'a self, _: ShardTarget<'a>, _: u64, _: Timestamp) -> Answer<'a, ()> {
        unreachable!()
    }

    fn destroy<'a>(&'a self, _: ShardTarget<'a>) -> Answer<'a, ()> {
        unreachable!()
    }
}

#[tokio::test]
async fn children_get_their_first_pods_only_while_the_log_of_their_parent_is_open() {
    let mut history = History::new(1, 1);
    history.request(vec![HashKey::new(MIDDLE)], Vec::new(), "Test");
    history.begin();
    let shards = history.stream().shards.values();
    let all: Vec<_> = shards.map(|it| (it.uid, vec![replica(7).pod])).collect();
    for (phase, count, problem) in [
        (Some(ShardPhase::Open), 3, None),
        (Some(ShardPhase::Closed), 1, Some("is closed")),
        (None, 1, Some("does not answer")),
    ] {
        let CheckedPlacements {
            allowed: placed,
            held,
        } = without_used_children(&InPhase(phase), &history.snapshot, &all).await;
        assert_eq!(placed, all[..count]);
        assert_eq!(held.len(), usize::from(problem.is_some()));
        for (held, problem) in held.iter().zip(problem) {
            let start = format!("their parent {} {problem}", id(0));
            assert!(
                held.stream == name() && held.reason.starts_with(&start),
                "{held:?}"
            );
        }
    }
}

#[test]
fn a_command_deletes_no_more_logs_than_its_author_could_see() {
    let mut history = History::new(1, 1);
    history.toggle([MIDDLE]);
    let logs = history.logs(true);
    let no_origins = BTreeMap::new();
    let volumes = volumes(&logs, &[0, 1, 2], &[]);
    let in_use = logs.iter().filter(|it| it.is_child).map(|it| it.uid);
    let leftover = orphans(&volumes, &in_use.collect(), &no_origins);
    let shown = listing(&leftover, &[], &BTreeSet::new(), &BTreeSet::new());
    assert!(is_shown(&leftover[0].incarnation, &shown));
    let all = orphans(&volumes, &HashSet::new(), &no_origins);
    assert!(
        !is_shown(&all[0].incarnation, &shown),
        "the DataStream is lost since"
    );
    assert!(
        !is_shown(&all[0].incarnation, &[]),
        "the pool is restored with the annotation"
    );
    let changed = |change: fn(&mut StoredLog)| {
        let mut logs: Vec<_> = leftover[0]
            .incarnation
            .logs
            .iter()
            .copied()
            .cloned()
            .collect();
        logs.iter_mut().for_each(change);
        let uid = leftover[0].incarnation.uid;
        let logs = logs.iter().collect();
        is_shown(&Incarnation { uid, logs }, &shown)
    };
    assert!(changed(|_| {}));
    assert!(
        !changed(|log| log.uid = ShardUid::from_bits(77)),
        "as many shards, but others"
    );
    let write = |log: &mut StoredLog| {
        log.summary.next_ordinal += 1;
        log.summary.last_arrival = Timestamp::from_secs(4_000_000_000);
    };
    assert!(!changed(write), "a stream has used them since");
    let mut one_answers = leftover[0].incarnation.clone();
    one_answers.logs.truncate(1);
    assert!(is_shown(&one_answers, &shown));
}

#[test]
fn a_full_list_has_the_logs_that_a_stream_waits_for_and_allows_no_others_to_be_deleted() {
    let logs = History::new(1, 1).logs(true);
    let name = name();
    let wanted = "zulu".parse().expect("a name");
    let found = |number| Incarnation {
        uid: StreamUid::from_bits(number),
        logs: logs.iter().collect(),
    };
    let mut all: Vec<_> = (0..100)
        .map(|number| Orphan {
            stream: &name,
            incarnation: found(number),
        })
        .collect();
    all.push(Orphan {
        stream: &wanted,
        incarnation: found(100),
    });
    let listed = listing(&all, &[], &BTreeSet::new(), &["zulu".to_owned()].into());
    let hidden = all.iter().filter(|it| !is_shown(&it.incarnation, &listed));
    assert_eq!(hidden.map(|it| it.stream).collect::<Vec<_>>(), [&name]);
}

#[test]
fn a_loss_names_the_open_shards_and_one_time_for_producers() {
    let mut history = History::new(1, 1);
    for _ in 0..4 {
        history.toggle([MIDDLE]);
    }
    let left = volumes(&history.logs(true), &[0, 1, 2], &[1, 2]);
    let text = describe(&lost_majorities(history.stream(), &left));
    let time = anabranch_crds::Time::from_millis(history.now.as_millis()).expect("a time");
    assert!(
        text.starts_with("p-0 has the first 1 records of shardId-000000000006"),
        "{text}"
    );
    assert!(
        text.contains(&format!("Records from {time} on may be lost")),
        "{text}"
    );
}

#[test]
fn a_stream_with_a_gap_is_not_rebuilt() {
    let mut history = History::new(1, 2);
    history.toggle([MIDDLE / 2]);
    let without = |is_gone: fn(&StoredLog) -> bool| {
        let mut logs = history.logs(true);
        logs.retain(|log| !is_gone(log));
        rebuilt(&[], &logs).err()
    };
    assert_eq!(without(|it| it.id == id(1)), Some(Gap::MissingHashKeys));
    assert_eq!(
        without(|it| it.id == id(3)),
        Some(Gap::MissingChildren(id(0)))
    );
    assert_eq!(without(|it| it.is_child), Some(Gap::MissingChildren(id(0))));
    assert_eq!(without(|it| it.holder.node > 0), Some(Gap::Minority(id(1))));
    assert_eq!(without(|it| it.holder.node > 1), None);
    assert_eq!(without(|it| it.id == id(0)), None, "the parent has expired");
}

#[test]
fn an_interrupted_split_continues_only_if_its_parent_is_closed() {
    let mut history = History::new(1, 1);
    history.request(vec![HashKey::new(MIDDLE)], Vec::new(), "Test");
    history.begin();
    let statuses = |logs: &[StoredLog]| -> Vec<_> {
        let shards = rebuilt(&[], logs).expect("complete").shards;
        shards.iter().map(|it| (it.parent, it.status)).collect()
    };
    let mut logs = history.logs(false);
    assert_eq!(statuses(&logs), [(None, ShardStatus::Open)]);
    logs[0].summary.phase = ShardPhase::Closed;
    logs[0].summary.children = vec![id(1), id(2)];
    let child = (Some(id(0)), ShardStatus::Creating);
    assert_eq!(statuses(&logs), [(None, ShardStatus::Open), child, child]);
}

#[test]
fn an_object_whose_log_has_expired_since_the_backup_is_dropped() {
    let mut history = History::new(1, 1);
    let backup = history.objects();
    history.toggle([MIDDLE]);
    let mut logs = history.logs(true);
    logs.retain(|log| log.is_child);
    let ids = |horizon| -> Vec<_> {
        let shards = rebuilt_at(&backup, &logs, horizon)
            .expect("complete")
            .shards;
        shards
            .iter()
            .map(|it| (it.id, it.status.is_closed()))
            .collect()
    };
    assert_eq!(ids(Timestamp::MAX), [(id(1), false), (id(2), false)]);
    assert_eq!(
        ids(Timestamp::EPOCH)[0],
        (id(0), true),
        "its loss must be reported"
    );
}

#[test]
fn streams_with_one_name_are_kept_apart() {
    let mut old = History::new(1, 2);
    let mut new = History::new(2, 1);
    old.toggle([MIDDLE]);
    new.toggle([MIDDLE / 2]);
    for (old_entries, new_entries) in [(false, false), (false, true), (true, true)] {
        let logs = [new.logs(new_entries), old.logs(old_entries)].concat();
        let found = incarnations(&logs, &[]);
        let of = |log: &&StoredLog| log.uid.to_bits() / 10_000;
        let streams = found.iter().map(|it| it.logs.iter().map(of).collect());
        assert_eq!(streams.collect::<Vec<Vec<_>>>(), [[1; 9], [2; 9]]);
        assert_eq!(found[1].uid == StreamUid::from_bits(2), new_entries);
    }
}

/// The volumes of the pods `answering`. Those in `lost` are new and empty.
fn volumes(logs: &[StoredLog], answering: &[u64], lost: &[u64]) -> Volumes {
    let volume = |node: &u64| {
        let own = logs
            .iter()
            .filter(|it| it.holder.node == *node && !lost.contains(node));
        let volume = StoredLogs {
            node: *node,
            logs: own.cloned().collect(),
            ..StoredLogs::default()
        };
        (replica(*node).pod, volume)
    };
    Volumes::new(answering.iter().map(volume).collect())
}

#[test]
fn a_replica_that_missed_the_deletion_is_listed_but_not_recovered() {
    let logs = History::new(1, 1).logs(true);
    let mut by_pod = volumes(&logs, &[0, 1, 2], &[0, 1]).by_pod;
    by_pod
        .values_mut()
        .next()
        .expect("a volume")
        .deleted
        .insert(logs[0].uid);
    let volumes = Volumes::new(by_pod);
    assert_eq!(volumes.logs_of(&name()).count(), 0);
    let found = orphans(&volumes, &HashSet::new(), &BTreeMap::new());
    let listed = listing(&found, &[], &BTreeSet::new(), &BTreeSet::new());
    assert_eq!(
        (listed[0].shards, &listed[0].pods[..]),
        (1, &["p-2".to_owned()][..])
    );
    let silent: BTreeSet<PodName> = [replica(2).pod].into();
    assert_eq!(listing(&[], &listed, &silent, &BTreeSet::new()), listed);
    assert_eq!(
        listing(&[], &listed, &BTreeSet::new(), &BTreeSet::new()),
        []
    );
    assert_eq!(
        orphans(&volumes, &[logs[0].uid].into(), &BTreeMap::new()),
        []
    );
}

#[test]
fn a_majority_is_lost_only_if_its_pods_answer_without_the_log() {
    let history = History::new(1, 1);
    let logs = history.logs(true);
    let count = |answering: &[u64], lost: &[u64]| {
        lost_majorities(history.stream(), &volumes(&logs, answering, lost)).len()
    };
    assert_eq!(count(&[0, 1, 2], &[]), 0);
    assert_eq!(count(&[0, 1, 2], &[1]), 0);
    assert_eq!(count(&[0], &[]), 0, "the others may come back");
    assert_eq!(count(&[0, 1], &[1]), 0);
    assert_eq!(count(&[0, 1, 2], &[1, 2]), 1);
    let left = volumes(&logs, &[0, 1, 2], &[1, 2]);
    let text = describe(&lost_majorities(history.stream(), &left));
    assert!(
        text.starts_with("p-0 has the first 1 records of shardId-000000000000"),
        "{text}"
    );
}

#[test]
fn an_open_shard_is_closed_when_it_is_forced_and_its_range_gets_a_new_shard() {
    let mut history = History::new(1, 1);
    let left = volumes(&history.logs(true), &[0, 1, 2], &[1, 2]);
    let middle = vec![HashKey::new(MIDDLE)];
    let none = Vec::new();
    let split = Step::Reshard {
        added: middle.clone(),
        removed: none.clone(),
    };
    assert_eq!(next_step(history.stream(), &left), split);
    history.request(middle.clone(), none.clone(), TRIGGER);
    assert_eq!(next_step(history.stream(), &left), Step::Wait);
    history.begin();
    let Step::Force(forced) = next_step(history.stream(), &left) else {
        panic!("the parent is closing");
    };
    let closing = forced[0].closing.as_ref().expect("no record may follow");
    assert_eq!(
        (closing.epoch, &closing.children[..]),
        (1, &[id(1), id(2)][..])
    );
    history.finish();
    let healed = volumes(&history.logs(true), &[0, 1, 2], &[]);
    let merge = Step::Reshard {
        added: none.clone(),
        removed: middle.clone(),
    };
    assert_eq!(next_step(history.stream(), &healed), merge);
    history.request(none, middle, TRIGGER);
    history.begin();
    history.finish();
    assert_eq!(next_step(history.stream(), &healed), Step::Done);
}

/// The stream of `history`, with each shard on the pods `nodes`.
fn placed_on(history: &History, nodes: &[u64]) -> Stream {
    let mut stream = history.stream().clone();
    for shard in history.stream().shards.values() {
        stream.shards[&shard.id] = Shard {
            replicas: nodes.iter().map(|node| replica(*node).pod).collect(),
            ..Shard::clone(shard)
        }
        .into();
    }
    stream
}

/// The step that gives the shard `index` a log without a majority, on the pod `node`.
fn replacement_of(stream: &Stream, index: u32, node: u64) -> Step<'_> {
    Step::CreateLogs(vec![NewLog::Lost {
        shard: &stream.shards[&id(index)],
        holder: replica(node),
    }])
}

#[test]
fn only_a_shard_without_any_replica_gets_a_log_without_a_majority() {
    let mut history = History::new(1, 1);
    history.toggle([MIDDLE]);
    // The first shard is closed, and the second is open.
    for (nodes, lost) in [(&[2][..], 0), (&[2], 1), (&[0, 1, 2], 0), (&[0, 1, 2], 1)] {
        let stream = placed_on(&history, nodes);
        let mut logs = history.logs(true);
        logs.retain(|log| log.id != id(lost));
        let left = volumes(&logs, &[0, 1, 2], &[]);
        assert_eq!(next_step(&stream, &left), replacement_of(&stream, lost, 2));

        let silent = replica(2).pod;
        let waiting = Step::WaitForPods([&silent].into());
        assert_eq!(next_step(&stream, &volumes(&logs, &[0, 1], &[])), waiting);

        let mut expired = left.clone();
        expired.deleted.insert(stream.shards[&id(lost)].uid);
        assert_eq!(next_step(&stream, &expired), Step::Done);
    }
}

#[test]
fn a_log_that_was_never_filled_is_no_replica_but_an_unreadable_one_is() {
    let history = History::new(1, 1);
    let stream = placed_on(&history, &[0, 1, 2]);
    let mut logs = history.logs(true);
    logs[0].summary.next_ordinal = 0;
    logs[0].voters.clear();
    let unreadable = volumes(&logs, &[0, 1, 2], &[1, 2]);
    assert_eq!(next_step(&stream, &unreadable), Step::Done);
    logs[0].has_joined = true;
    let unfilled = volumes(&logs, &[0, 1, 2], &[1, 2]);
    assert_eq!(next_step(&stream, &unfilled), replacement_of(&stream, 0, 2));
}

#[test]
fn a_child_without_a_log_is_lost_only_if_its_parent_has_closed() {
    let history = begun_split();
    let stream = placed_on(&history, &[0, 1, 2]);
    let mut logs = history.logs(true);
    logs.retain(|log| log.id != id(2));
    let before = volumes(&logs, &[0, 1, 2], &[]);
    assert_eq!(next_step(&stream, &before), Step::Wait);
    logs[0].summary.phase = ShardPhase::Closed;
    let after = volumes(&logs, &[0, 1, 2], &[]);
    assert_eq!(next_step(&stream, &after), replacement_of(&stream, 2, 2));
}

#[test]
fn a_shard_is_unused_only_if_a_volume_knows_its_deletion_or_the_objects_explain_all_volumes() {
    use anabranch_catalog_kube::ShardOrigin;

    use super::unread::Inventory;
    use super::unused::unused;
    use crate::pools::claim_fixture::{made_by_hand, provisioned, with_streams};

    let history = History::new(1, 1);
    let logs = history.logs(true);
    let retained = ShardOrigin {
        shard: logs[0].uid,
        stream: history.stream().uid,
        created: logs[0].created,
    };
    let [deleted, unknown] = [u128::MAX - 1, u128::MAX].map(ShardUid::from_bits);
    let volume = StoredLogs {
        node: 1,
        logs,
        deleted: [deleted].into(),
    };
    let mut volumes = Volumes::new([(replica(1).pod, volume)].into());
    let found = |volumes: &Volumes, objects: &[ShardOrigin], claims| {
        let inventory = Inventory {
            claims,
            ..Inventory::default()
        };
        let shards = [retained.shard, deleted, unknown].into();
        let by_stream = [("retained".to_owned(), objects.to_vec())].into();
        Vec::from_iter(unused(shards, &inventory, volumes, &by_stream))
    };

    let explained = vec![with_streams("gone-shards-0", &["retained"])];
    assert_eq!(found(&volumes, &[retained], explained), [deleted, unknown]);
    assert_eq!(found(&volumes, &[], Vec::new()), [deleted], "lost objects");
    for unread in [
        with_streams("gone-shards-0", &["other"]),
        provisioned("gone-shards-0"),
        made_by_hand("gone-shards-0"),
    ] {
        assert_eq!(found(&volumes, &[retained], vec![unread]), [deleted]);
    }
    volumes.errors.insert(replica(2).pod, "timeout".to_owned());
    assert_eq!(found(&volumes, &[retained], Vec::new()), [deleted]);
}
