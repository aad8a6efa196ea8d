//! One round over all shards: uploads, trims and checks. A shard that has nothing to do costs no request.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anabranch_domain::tiering::{Space, TierPolicy};
use anabranch_domain::{InitialState, ShardUid, Timestamp};
use anabranch_store::{LogError, run_blocking};
use futures_util::{StreamExt as _, stream};
use tokio::time::Instant;
use tracing::{info, warn};

use super::audit::Audit;
use super::lost::{Evidence, is_closed};
use super::offload::NextTrim;
use super::upload::{Stalled, Uploaded, has_local_records};
use super::{Tier, TierError};
use crate::{ShardHandle, ShardRegistry};

/// Shards that are worked on at the same time.
const CONCURRENCY: usize = 16;
/// After so many failures, the bucket is probably down, and the other shards wait for the next round.
const FAILURES_MAX: usize = 16;
/// A closed shard without local records only needs its checks, so rounds leave it out for this long.
const REST: Duration = Duration::from_mins(1);
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub struct TierTarget {
    pub shard: ShardUid,
    pub initial_state: InitialState,
    /// False for replicated state, which a start must be able to load without the bucket.
    pub may_leave_volume: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// Chunks that left the volume.
    pub trimmed: usize,
    /// Whether the next round can start at once.
    pub has_more: bool,
}

/// What is known of one shard. None of it is stored.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// `None` on a follower.
    pub uploaded: Option<Uploaded>,
    /// On a leader that is paused, or whose last round has failed.
    stalled: Option<Stalled>,
    pub next_trim: Option<NextTrim>,
    audit: Audit,
    failure: Option<Failure>,
    /// The start of its [`REST`].
    rests_since: Option<Timestamp>,
}

#[derive(Clone, Debug)]
struct Failure {
    error: TierError,
    attempts: u32,
    retry_at: Instant,
}

impl Progress {
    pub(super) fn is_resting(&self, now: Timestamp) -> bool {
        self.rests_since
            .is_some_and(|it| (it..it.plus(REST)).contains(&now))
    }

    /// The error, unless the first retry may still end it.
    pub(super) fn lasting_failure(&self) -> Option<&TierError> {
        let lasting = self.failure.as_ref().filter(|it| it.attempts > 1);
        lasting.map(|it| &it.error)
    }

    /// Measures what waits without a request to the bucket.
    async fn measure_stalled(&mut self, shard: &ShardHandle) {
        if shard.load().await.is_err() || !shard.group().leadership().is_here() {
            self.uploaded = None;
            self.stalled = None;
        } else if let Ok(stalled) = Stalled::of(shard.group(), self.uploaded, self.stalled).await {
            self.stalled = stalled;
        }
    }
}

impl Tier {
    /// Does a bounded amount of the work that is due. Rounds must not overlap.
    pub async fn round(
        &self,
        registry: &ShardRegistry,
        targets: &[TierTarget],
        now: Timestamp,
    ) -> Round {
        let usage = registry.store().usage().ok();
        let space = usage.map(|it| Space::of(it.disk_bytes, it.free_bytes, it.reserve_bytes));
        let space = space.unwrap_or(Space::Enough);
        let failures = AtomicUsize::new(0);
        let due: Vec<_> = {
            let progress = &self.lock().progress;
            let is_resting = |shard| progress.get(&shard).is_some_and(|it| it.is_resting(now));
            (0..targets.len())
                .filter(|at| !is_resting(targets[*at].shard))
                .collect()
        };
        let steps = stream::iter(due);
        let steps = steps.map(|at| self.step(registry, targets[at], (space, now), &failures));
        let mut steps = steps.buffer_unordered(CONCURRENCY);
        let mut round = Round::default();
        while let Some(step) = steps.next().await {
            round.trimmed += step.trimmed;
            round.has_more |= step.has_more;
        }
        self.tidy_up(registry, targets);
        if round.trimmed > 0 {
            let store = Arc::clone(registry.store());
            let released = run_blocking(&**registry.store(), move || store.release()).await;
            if let Err(error) = released.flatten() {
                warn!(%error, "failed to free the disk space of uploaded records");
            }
        }
        round
    }

    /// Forgets deleted shards, and measures what waits.
    fn tidy_up(&self, registry: &ShardRegistry, targets: &[TierTarget]) {
        let known: HashSet<_> = targets.iter().map(|it| it.shard).collect();
        let mut state = self.lock();
        state.progress.retain(|shard, _| known.contains(shard));
        state.losses.retain(|shard, _| known.contains(shard));
        state.rewound.retain(|shard, _| known.contains(shard));
        let backlog = |it: &Progress| match it.stalled {
            Some(stalled) => Some(stalled.backlog),
            None => it.uploaded?.backlog,
        };
        let led = state.progress.iter();
        let led: Vec<_> = led
            .filter_map(|(shard, it)| Some((*shard, backlog(it)?)))
            .collect();
        drop(state);
        let bytes = led
            .into_iter()
            .filter_map(|(shard, backlog)| Some(backlog.bytes(registry.get(shard)?.journal())));
        let waiting: u64 = bytes.sum();
        self.metrics
            .waiting_bytes
            .set(i64::try_from(waiting).unwrap_or(i64::MAX));
    }

    async fn step(
        &self,
        registry: &ShardRegistry,
        target: TierTarget,
        (space, now): (Space, Timestamp),
        failures: &AtomicUsize,
    ) -> Round {
        // Most steps never wait, and thousands of them must not hold up a put.
        tokio::task::coop::consume_budget().await;
        let shard = registry.shard(target.shard, target.initial_state);
        let (mut progress, own_retention, is_stopped) = {
            let is_closed = is_closed(shard.group());
            let mut state = self.lock();
            if is_closed {
                state.losses.remove(&target.shard);
            }
            // Its chunks would mix with the tails of the restore points.
            let is_behind_point = state.losses.get(&target.shard) == Some(&Evidence::Round);
            (
                state
                    .progress
                    .get(&target.shard)
                    .cloned()
                    .unwrap_or_default(),
                state.local_retentions.get(&target.shard).copied(),
                state.paused.is_some() || is_behind_point,
            )
        };
        let is_waiting = progress
            .failure
            .as_ref()
            .is_some_and(|it| Instant::now() < it.retry_at);
        if is_stopped || is_waiting || failures.load(Ordering::Relaxed) >= FAILURES_MAX {
            progress.measure_stalled(&shard).await;
            self.lock().progress.insert(target.shard, progress);
            return Round::default();
        }
        let policy = TierPolicy {
            local_retention: own_retention.unwrap_or(self.settings.local_retention),
            space,
            now,
            chunk_bytes: self.settings.chunk_bytes,
        };
        let mut round = Round::default();
        let mut worked = self
            .work(&shard, target, policy, &mut progress, &mut round)
            .await;
        if let Err(error @ TierError::Diverged(_)) = worked {
            progress.uploaded = None;
            worked = self.after_divergence(&shard, target, error).await;
            round.has_more = worked.is_ok();
        }
        if worked.is_ok() {
            progress.stalled = None;
            let may_rest = !round.has_more
                && !progress.audit.is_running()
                && is_closed(shard.group())
                && matches!(has_local_records(shard.group()).await, Ok(false));
            progress.rests_since = may_rest.then_some(now);
        } else {
            progress.measure_stalled(&shard).await;
        }
        match worked {
            Ok(()) => {
                if progress.failure.take().is_some_and(|it| it.attempts > 1) {
                    info!(shard = %target.shard, "records move to the bucket again");
                }
            }
            // A trim, a deletion or an election came in between.
            Err(TierError::Log(
                LogError::Reloading | LogError::Destroyed | LogError::NotLeader { .. },
            )) => {}
            Err(error) => {
                failures.fetch_add(1, Ordering::Relaxed);
                self.metrics.failures.inc();
                let attempts = progress
                    .failure
                    .map_or(0, |it| it.attempts)
                    .saturating_add(1);
                if attempts.is_power_of_two() {
                    warn!(shard = %target.shard, attempts, %error, "failed to move records to the bucket, retrying");
                }
                let pause = BACKOFF_MIN.saturating_mul(2_u32.saturating_pow(attempts - 1));
                progress.failure = Some(Failure {
                    error,
                    attempts,
                    retry_at: Instant::now() + pause.min(BACKOFF_MAX),
                });
            }
        }
        self.lock().progress.insert(target.shard, progress);
        round
    }

    /// Succeeds if the shard can continue.
    async fn after_divergence(
        &self,
        shard: &ShardHandle,
        target: TierTarget,
        error: TierError,
    ) -> Result<(), TierError> {
        let group = shard.group();
        if target.may_leave_volume && !is_closed(group) {
            self.note_loss(target.shard, Evidence::Bucket);
        } else if group.leadership().is_here() {
            self.check_continues_backup(group).await?;
            return self.set_aside(group).await;
        }
        Err(error)
    }

    async fn work(
        &self,
        shard: &ShardHandle,
        target: TierTarget,
        policy: TierPolicy,
        progress: &mut Progress,
        round: &mut Round,
    ) -> Result<(), TierError> {
        // The status names a log that cannot be loaded.
        if shard.load().await.is_err() {
            return Ok(());
        }
        let is_leader = shard.group().leadership().is_here();
        let mut uploaded = Ok(false);
        if is_leader {
            uploaded = self
                .upload(shard.group(), policy, &mut progress.uploaded)
                .await;
            if uploaded.is_ok() && progress.uploaded.is_some_and(|it| it.is_listed()) {
                self.note_fitting_listing(target.shard);
            }
        } else {
            progress.uploaded = None;
        }
        // An entry that cannot be uploaded does not keep the chunks before it on the volume.
        if target.may_leave_volume
            && !matches!(uploaded, Err(TierError::Bucket(_) | TierError::Diverged(_)))
        {
            round.trimmed = self.offload(shard, policy, progress).await?;
        }
        round.has_more = uploaded? || round.trimmed > 0;
        self.audit(
            shard.journal(),
            (policy.now, is_leader),
            &mut progress.audit,
        )
        .await
    }
}
