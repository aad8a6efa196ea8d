//! Gives the clock of a shard pod its history (ADR 14): from its volume, from a restore, from another pod, or else from the catalog.
//!
//! **Invariant:** a new volume never trusts the system clock. It gets records that are older than it, and would let them expire at once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::Catalog;
use anabranch_catalog_kube::{BucketState, BucketStates};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::health::pods_with_replicas;
use anabranch_domain::{PodName, Timestamp};
use anabranch_process::{Clock, ClockHistory, GuardedClock};
use anabranch_shard::{ShardRegistry, StoredShard};
use anabranch_shard_api::{KnownAddresses, PodBucket, PodCallError, RemoteBackup, ShardPods};
use anyhow::Context as _;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::ShardOptions;
use crate::shards::ClockKeeper;

const READ_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a new volume waits for a silent pod, if no other has a history. Enough for the start of a whole cluster.
const SILENCE_MAX: Duration = Duration::from_mins(5);

/// The state of the bucket, for [`resume`]. Only a volume without a history needs the Kubernetes API for it.
pub(super) async fn bucket_state(
    options: &ShardOptions,
    keeper: &ClockKeeper,
) -> anyhow::Result<BucketState> {
    if options.storage.bucket.object_store.is_none() || !keeper.lacks_history() {
        return Ok(BucketState::default());
    }
    let states = BucketStates::new(super::client().await?, &options.cluster.namespace);
    let reading = async {
        loop {
            match states.read().await {
                Ok(stored) => return stored.state,
                Err(failure) => warn!(%failure, "state of the bucket not read, retrying"),
            }
            sleep(RETRY_DELAY).await;
        }
    };
    let read = timeout(READ_TIMEOUT, reading).await;
    read.context("ask the Kubernetes API whether the records are from a backup")
}

/// Gives the clock the history of this volume. Call it before the first write. Outside a restore, a new volume is left to [`inherit`].
pub(super) async fn resume(
    keeper: &ClockKeeper,
    shards: &ShardRegistry,
    stored: &[StoredShard],
    state: &BucketState,
) {
    if keeper.is_new_volume(stored) {
        note_running_restore(keeper, state);
        keeper.save().await;
    } else {
        keeper.resume(shards, stored, state.restore_stop()).await;
    }
}

/// Tells the clock of a restore that is still running. The stop of a completed restore says nothing about the stops and jumps since then.
fn note_running_restore(keeper: &ClockKeeper, state: &BucketState) {
    if let Some((from, to)) = state.restore.and(state.restore_stop()) {
        keeper.note_restore(from, to);
    }
}

/// Tells the clock of restores, for a pod that has started while the operator was still choosing the point. Runs until dropped.
pub(super) async fn follow_restores(states: BucketStates, keeper: ClockKeeper) {
    let note = |state: BucketState| note_running_restore(&keeper, &state);
    states.follow(&note).await;
}

/// The history of `clock`, as this pod sends it to the [`inherit`] of another pod.
pub(super) fn history_text(clock: &dyn Clock) -> String {
    let text = clock
        .history()
        .map(|history| serde_json::to_string(&history));
    text.and_then(Result::ok).unwrap_or_default()
}

/// Asks the other pods for their history until `clock` has one. An empty catalog may be unknown or lost, so it decides nothing.
pub(super) async fn inherit(
    clock: Arc<GuardedClock>,
    catalog: Arc<dyn Catalog>,
    own: PodName,
    addresses: Arc<KnownAddresses>,
    pods: Arc<ShardPods>,
) {
    let remote = RemoteBackup::new(pods);
    let mut first_asked = None;
    while clock.history().is_none() {
        let snapshot = catalog.snapshot();
        if let Some(created) = first_creation(&snapshot) {
            let mut others: BTreeSet<_> = pods_with_replicas(&snapshot).cloned().collect();
            others.extend(addresses.pods());
            others.remove(&own);
            let waited = first_asked.get_or_insert_with(Instant::now).elapsed();
            let questions: Vec<_> = others.iter().map(|pod| remote.bucket_of(pod)).collect();
            take_answers(&clock, &join_all(questions).await, created, waited);
        }
        sleep(RETRY_DELAY).await;
    }
}

/// When the oldest stream or shard was created.
fn first_creation(catalog: &Snapshot) -> Option<Timestamp> {
    let streams = || catalog.streams.values();
    let shards = streams().flat_map(|stream| stream.shards.values());
    let times = streams().map(|it| it.created);
    times.chain(shards.map(|it| it.created)).min()
}

/// Gives `clock` the histories in `answers`. If no pod has one, the time from `created` to the start of this pod counts as a stop,
/// which is very short in a new installation.
fn take_answers(
    clock: &GuardedClock,
    answers: &[Result<PodBucket, PodCallError>],
    created: Timestamp,
    waited: Duration,
) {
    let parse =
        |answer: &PodBucket| serde_json::from_str::<ClockHistory>(&answer.clock_history).ok();
    clock.inherit(answers.iter().flatten().filter_map(parse));
    if clock.history().is_some() {
        info!("continuing the clock history of the other shard pods");
    } else if answers.iter().all(Result::is_ok) || waited >= SILENCE_MAX {
        info!("no shard pod has told a clock history: records age from the start of this one");
        clock.note_restore(created, Timestamp::MAX);
    }
}

#[cfg(test)]
mod tests {
    use anabranch_process::{ClockRules, SystemClock};

    use super::*;

    const DAY: Duration = Duration::from_hours(24);

    #[test]
    fn a_new_volume_takes_a_history_or_waits_for_silent_pods_or_counts_no_earlier_time() {
        let new_volume = || GuardedClock::new(Arc::new(SystemClock), ClockRules::default());
        let answer = |clock: &GuardedClock| {
            Ok(PodBucket {
                clock_history: history_text(clock),
                ..PodBucket::default()
            })
        };
        let stopped = SystemClock.now().minus(100 * DAY);
        let created = stopped.minus(100 * DAY);
        let old = new_volume();
        old.resume(ClockHistory::starting_at(stopped));
        let old = answer(&old);
        let new = answer(&new_volume());
        let silent = Err(PodCallError::Unassigned);
        for (answers, waited, earliest) in [
            (vec![&new, &silent, &old], Duration::ZERO, stopped),
            (vec![&new, &silent], Duration::ZERO, Timestamp::EPOCH),
            (vec![&new, &silent], SILENCE_MAX, created),
            (vec![&new], Duration::ZERO, created),
            (vec![], Duration::ZERO, created),
        ] {
            let clock = new_volume();
            let answers: Vec<_> = answers.into_iter().cloned().collect();
            take_answers(&clock, &answers, created, waited);
            let range = earliest..earliest.plus(Duration::from_mins(1));
            assert!(range.contains(&clock.earliest()), "{answers:?}");
            assert!(clock.horizon(DAY) <= earliest, "{answers:?}");
        }
    }
}
