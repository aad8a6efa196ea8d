//! Decides which shards to ask the pods about, and which answers to record. Pure.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::retention::{CLOCK_SKEW_MAX, trim_horizon};
use anabranch_domain::shard_state::RecentCalls;
use anabranch_domain::tiering::Archive;
use anabranch_domain::{ShardUid, StreamUid, Timestamp};

/// How far the recorded horizon of a shard may lag. Each step costs a listing and a write, and lets chunks be deleted.
const EXPIRY_STEP: Duration = Duration::from_hours(6);
/// Each archived shard is checked for missing chunks once in this time, at a moment that follows from its UID.
const AUDIT_INTERVAL_SECS: u64 = 86_400;
/// Questions of one round that wait for the bucket.
const LISTINGS_MAX: usize = 256;

/// The most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Question {
    /// Whether a closed shard can do without its replicas.
    Archivable,
    /// What had expired when the retention period was raised.
    ExpiredEarlier,
    Expired,
    Audit,
}

pub(super) struct Due {
    pub(super) stream: Arc<Stream>,
    pub(super) shard: Arc<Shard>,
    pub(super) question: Question,
}

#[derive(Default)]
pub(super) struct Schedule {
    /// The time and the retention periods of the last round.
    last: Option<(Timestamp, HashMap<StreamUid, u32>)>,
    /// What a round has found to be due, and no pod has answered yet.
    owed: HashSet<(ShardUid, Question)>,
}

impl Schedule {
    pub(super) fn round(&mut self, catalog: &Snapshot, now: Timestamp) -> Vec<Due> {
        let (since, before) = self.last.take().unwrap_or((now, HashMap::new()));
        let earlier = std::mem::take(&mut self.owed);
        let mut all = Vec::new();
        let streams = || catalog.streams.values().filter(|it| it.is_serving());
        for stream in streams().filter(|it| !it.name.is_internal()) {
            let horizon = trim_horizon(now, stream.retention_hours);
            let shorter = before
                .get(&stream.uid)
                .filter(|it| **it < stream.retention_hours);
            let former = shorter.map(|hours| trim_horizon(now, *hours));
            for shard in stream.shards.values() {
                let mut question = periodic_question(shard, horizon, now);
                let is_new = [
                    (
                        Question::ExpiredEarlier,
                        former.is_some_and(|it| oldest(shard) < it),
                    ),
                    (Question::Audit, has_audit_between(shard.uid, since, now)),
                ];
                for (owed, is_new) in is_new {
                    let is_owed = is_new || earlier.contains(&(shard.uid, owed));
                    if is_owed && shard.archive.is_some_and(Archive::has_records) {
                        self.owed.insert((shard.uid, owed));
                        question = Some(question.map_or(owed, |it| it.min(owed)));
                    }
                }
                all.extend(question.map(|question| Due {
                    stream: Arc::clone(stream),
                    shard: Arc::clone(shard),
                    question,
                }));
            }
        }
        let retentions = streams().map(|it| (it.uid, it.retention_hours));
        self.last = Some((now, retentions.collect()));
        all.sort_by_key(|it| it.question);
        let from_memory = all.partition_point(|it| it.question == Question::Archivable);
        all.truncate(from_memory + LISTINGS_MAX);
        all
    }

    pub(super) fn note_answered(&mut self, due: &Due) {
        self.owed.remove(&(due.shard.uid, due.question));
    }
}

/// No unexpired record of the shard is older.
fn oldest(shard: &Shard) -> Timestamp {
    let expired_before = shard.archive.map(|it| it.expired_before);
    (shard.created.minus(CLOCK_SKEW_MAX)).max(expired_before.unwrap_or_default())
}

fn periodic_question(shard: &Shard, horizon: Timestamp, now: Timestamp) -> Option<Question> {
    let closed_at = shard.closed_at()?;
    let Some(archive) = shard.archive else {
        // Until then, the retry of a put looks for its first attempt in the log.
        let is_settled = closed_at.plus(RecentCalls::AGE_MAX) < now && horizon <= closed_at;
        return (is_settled && !shard.replicas.is_empty()).then_some(Question::Archivable);
    };
    let is_due = oldest(shard).plus(EXPIRY_STEP) <= horizon || closed_at < horizon;
    (is_due && archive.has_records()).then_some(Question::Expired)
}

fn has_audit_between(shard: ShardUid, since: Timestamp, now: Timestamp) -> bool {
    let offset = u64::try_from(shard.to_bits() % u128::from(AUDIT_INTERVAL_SECS)).unwrap_or(0);
    let day = |time: Timestamp| time.as_secs().saturating_add(offset) / AUDIT_INTERVAL_SECS;
    day(since) < day(now)
}

/// The archive of a shard, if each of its replicas has reported one with the same records.
pub(super) fn agreed(answers: &[Option<Archive>]) -> Option<Archive> {
    let (first, others) = answers.split_first()?;
    (others.iter()).try_fold((*first)?, |all, answer| all.merge((*answer)?))
}

/// What to record after a pod has reported `answer` for a shard with the archive `known`.
pub(super) fn advanced(known: Archive, answer: Archive, question: Question) -> Option<Archive> {
    let merged = known.merge(answer).filter(|it| *it != known)?;
    let is_worth_a_write = match question {
        Question::ExpiredEarlier => true,
        Question::Expired => known.expired_before.plus(EXPIRY_STEP) <= merged.expired_before,
        Question::Archivable | Question::Audit => return None,
    };
    (is_worth_a_write || !merged.has_records()).then_some(merged)
}

#[cfg(test)]
#[path = "plan_test.rs"]
mod tests;
