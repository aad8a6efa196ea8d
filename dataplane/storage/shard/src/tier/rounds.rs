//! Runs one round of tiering over all shards: it uploads chunks, trims uploaded entries, and audits the cold ranges.
//!
//! A shard that has nothing to do costs no request.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anabranch_domain::tiering::{Space, TierPolicy};
use anabranch_domain::{Backoff, InitialState, ShardUid, Timestamp};
use anabranch_store::{LogError, run_blocking};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use tokio::time::Instant;
use tracing::{info, warn};

use super::audit::Audit;
use super::lost::{Evidence, is_closed};
use super::offload::NextTrim;
use super::upload::{Stalled, Uploaded, has_local_records};
use super::{Tier, TierError};
use crate::metrics::Role;
use crate::{ShardHandle, ShardRegistry};

/// Shards that are worked on at the same time.
const CONCURRENCY: usize = 16;
/// After so many failures, the bucket is probably down, and the other shards wait for the next round.
const FAILURES_MAX: usize = 16;
/// A closed shard without local records only needs its checks, so rounds leave it out for this long.
const REST: Duration = Duration::from_mins(1);
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// A shard that takes part in tiering.
#[derive(Clone, Copy, Debug)]
pub struct TierTarget {
    pub shard: ShardUid,
    pub initial_state: InitialState,
    /// False for replicated state, which a start must be able to load without the bucket.
    pub may_leave_volume: bool,
}

/// The result of a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// Chunks that left the volume.
    pub trimmed: usize,
    /// Whether the next round can start at once.
    pub has_more: bool,
}

/// What the rounds remember of one shard. It is only in memory.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// `None` on a follower.
    pub uploaded: Option<Uploaded>,
    /// Set on a leader that is paused, or whose last round has failed.
    stalled: Option<Stalled>,
    pub next_trim: Option<NextTrim>,
    /// The time of the last round. `None` if the entries of the shard must not leave the volume.
    pub last_offload_round: Option<Timestamp>,
    audit: Audit,
    failure: Option<Failure>,
    /// Since when rounds leave the shard out, for the duration [`REST`].
    rests_since: Option<Timestamp>,
}

/// The last of consecutive failed steps of a shard.
#[derive(Clone, Debug)]
struct Failure {
    error: TierError,
    backoff: Backoff,
    retry_at: Instant,
}

impl Failure {
    /// Whether a retry has failed too.
    fn is_lasting(&self) -> bool {
        self.backoff.failures() > 1
    }
}

/// What all steps of one round share.
struct RoundContext<'a> {
    registry: &'a ShardRegistry,
    space: Space,
    now: Timestamp,
    /// The steps of this round that have failed.
    failures: AtomicUsize,
}

impl Progress {
    pub(super) fn is_resting(&self, now: Timestamp) -> bool {
        self.rests_since
            .is_some_and(|since| (since..since.plus(REST)).contains(&now))
    }

    /// The error, unless the first retry may still end it.
    pub(super) fn lasting_failure(&self) -> Option<&TierError> {
        let lasting = self.failure.as_ref().filter(|failure| failure.is_lasting());
        lasting.map(|failure| &failure.error)
    }

    /// Estimates the entries that wait for their upload, without a request to the bucket.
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
    pub fn round<'a>(
        &'a self,
        registry: &'a ShardRegistry,
        targets: &'a [TierTarget],
        now: Timestamp,
    ) -> BoxFuture<'a, Round> {
        Box::pin(async move {
            let space = match registry.store().usage() {
                Ok(usage) => Space::of(usage.disk_bytes, usage.free_bytes, usage.reserve_bytes),
                Err(_) => Space::Enough,
            };
            let context = RoundContext {
                registry,
                space,
                now,
                failures: AtomicUsize::new(0),
            };

            let due: Vec<TierTarget> = {
                let progress = &self.state.lock().progress;
                let is_resting = |shard| {
                    progress
                        .get(&shard)
                        .is_some_and(|known| known.is_resting(now))
                };
                targets
                    .iter()
                    .copied()
                    .filter(|target| !is_resting(target.shard))
                    .collect()
            };
            let mut steps = stream::iter(due)
                .map(|target| self.step(&context, target))
                .buffer_unordered(CONCURRENCY);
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
        })
    }

    pub(super) fn policy(&self, shard: ShardUid, space: Space, now: Timestamp) -> TierPolicy {
        let own_retention = self.state.lock().local_retentions.get(&shard).copied();
        TierPolicy {
            local_retention: own_retention.unwrap_or(self.settings.local_retention),
            space,
            now,
            chunk_bytes: self.settings.chunk_bytes,
        }
    }

    /// Forgets the shards that are not among `targets`, and updates the metric of the bytes that wait for their upload.
    fn tidy_up(&self, registry: &ShardRegistry, targets: &[TierTarget]) {
        let known: HashSet<_> = targets.iter().map(|it| it.shard).collect();
        let mut state = self.state.lock();
        state.progress.retain(|shard, _| known.contains(shard));
        state.entry_keys.retain(|shard, _| known.contains(shard));
        state.losses.retain(|shard, _| known.contains(shard));
        state
            .unverified_gaps
            .retain(|shard, _| known.contains(shard));
        state.rewound.retain(|shard, _| known.contains(shard));

        let backlog = |progress: &Progress| match progress.stalled {
            Some(stalled) => Some(stalled.backlog),
            None => progress.uploaded?.backlog,
        };
        let led: Vec<_> = state
            .progress
            .iter()
            .filter_map(|(shard, progress)| Some((*shard, backlog(progress)?)))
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

    /// Does the work of one shard, unless the shard is paused or waits after a failure.
    async fn step(&self, context: &RoundContext<'_>, target: TierTarget) -> Round {
        // Most steps never wait, and thousands of them must not hold up a put.
        tokio::task::coop::consume_budget().await;
        let shard = context.registry.shard(target.shard, target.initial_state);

        let mut progress;
        let is_stopped;
        {
            let is_closed = is_closed(shard.group());
            let mut state = self.state.lock();
            if is_closed {
                state.losses.remove(&target.shard);
            }
            progress = state
                .progress
                .get(&target.shard)
                .cloned()
                .unwrap_or_default();
            // The chunks of a log that is behind a restore point would mix with the tails of that point.
            let is_behind_point = state.losses.get(&target.shard) == Some(&Evidence::Round);
            is_stopped = state.paused.is_some() || is_behind_point;
        }

        let is_waiting = progress
            .failure
            .as_ref()
            .is_some_and(|failure| Instant::now() < failure.retry_at);
        if is_stopped || is_waiting || context.failures.load(Ordering::Relaxed) >= FAILURES_MAX {
            progress.measure_stalled(&shard).await;
            self.state.lock().progress.insert(target.shard, progress);
            return Round::default();
        }

        progress.last_offload_round = target.may_leave_volume.then_some(context.now);
        let policy = self.policy(target.shard, context.space, context.now);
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
            progress.rests_since = may_rest.then_some(context.now);
        } else {
            progress.measure_stalled(&shard).await;
        }

        self.note_result(context, target.shard, worked, &mut progress);
        self.state.lock().progress.insert(target.shard, progress);
        round
    }

    /// Ends the backoff of a shard after a success, and extends it after a failure.
    fn note_result(
        &self,
        context: &RoundContext<'_>,
        shard: ShardUid,
        result: Result<(), TierError>,
        progress: &mut Progress,
    ) {
        match result {
            Ok(()) => {
                if progress
                    .failure
                    .take()
                    .is_some_and(|failure| failure.is_lasting())
                {
                    info!(%shard, "records move to the bucket again");
                }
            }
            // A trim, a deletion or an election came in between. The next round starts again without a pause.
            Err(TierError::Log(
                LogError::Reloading | LogError::Destroyed | LogError::NotLeader { .. },
            )) => {}
            Err(error) => {
                context.failures.fetch_add(1, Ordering::Relaxed);
                self.metrics.failures.inc();

                let mut backoff = match progress.failure.take() {
                    Some(earlier) => earlier.backoff,
                    None => Backoff::new(BACKOFF_MIN, BACKOFF_MAX),
                };
                let pause = backoff.next_delay();
                let attempts = backoff.failures();
                if attempts.is_power_of_two() {
                    warn!(%shard, attempts, %error, "failed to move records to the bucket, retrying");
                }
                progress.failure = Some(Failure {
                    error,
                    backoff,
                    retry_at: Instant::now() + pause,
                });
            }
        }
    }

    /// Handles a bucket that has other entries than the log. An open shard with records then refuses puts. The leader of a closed
    /// or internal shard sets the other chunks aside. Succeeds if the shard can continue.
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

    /// Uploads, offloads and audits what is due in one shard. `round` has the result, also after an error.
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
        let role = if shard.group().leadership().is_here() {
            Role::Leader
        } else {
            Role::Follower
        };

        let mut uploaded = Ok(false);
        if role == Role::Leader {
            uploaded = self
                .upload(shard.group(), policy, &mut progress.uploaded)
                .await;
            if uploaded.is_ok() && progress.uploaded.is_some_and(|it| it.is_listed()) {
                self.note_matching_listing(target.shard);
            }
        } else {
            progress.uploaded = None;
        }

        // An entry that cannot be uploaded does not keep the chunks before it on the volume.
        if target.may_leave_volume
            && !matches!(uploaded, Err(TierError::Bucket(_) | TierError::Diverged(_)))
        {
            round.trimmed = self
                .offload(
                    shard,
                    policy,
                    &mut progress.next_trim,
                    &mut progress.uploaded,
                )
                .await?;
        }
        round.has_more = uploaded? || round.trimmed > 0;
        self.audit(shard.journal(), policy.now, role, &mut progress.audit)
            .await
    }
}
