//! Finds records that expired unread where no two records of a shard show the gap: before the first one and after the last.
//!
//! The owner of a new or moved pipe stores its [`PipeOrigin`], also if the pipe is paused. Ordinals count the records of a shard
//! without gaps, so the distance from there to the oldest record is the loss.

use std::collections::BTreeMap;
use std::future::pending;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::{CallError, Position, StreamStart, select_shards};
use anabranch_crds::DesiredPipe;
use anabranch_domain::{SequenceNumber, Timestamp};
use anabranch_pipe_api::pipe_state::{LEASES, ORIGINS, PipeEntries, PipeLease, PipeOrigin};
use anabranch_wire::Text;
use anabranch_wire::shapes::{Shard, StreamDescriptionSummary};
use anabranch_wire::versioned_json::decode;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::MutexGuard;
use serde_json::json;
use tokio::time::sleep;

use crate::configured::ConfiguredPipe;
use crate::model::assignment::parse_start;
use crate::progress::ledger::Ledger;
use crate::run::Run;
use crate::run::services::Services;
use crate::state::pipe_state::PipeState;
use crate::state::stored::input_key;
use crate::status::report::PipeReport;
use crate::tasks::Stop;

/// The most subscriptions at the same time. Each can receive 1 MiB.
const SUBSCRIPTIONS_MAX: usize = 8;
const BACKOFF: Duration = Duration::from_secs(5);
/// After this many failures in a row, the status has the error, and the pause is longer.
const QUIET_FAILURES: u32 = 3;
const BACKOFF_MAX: Duration = Duration::from_mins(1);

/// Stores the origin of a pipe, unless it has one.
pub(crate) struct OriginTask {
    pub(crate) configured: Arc<ConfiguredPipe>,
    pub(crate) lease: PipeLease,
    pub(crate) state: PipeState,
    pub(crate) services: Arc<dyn Services>,
    pub(crate) report: Arc<PipeReport>,
}

impl OriginTask {
    /// Runs `work` to its end, and this task meanwhile.
    pub(crate) async fn beside(self, work: impl Future<Output = ()>) {
        let storing = async {
            let mut failures = 0_u32;
            while let Err(Stop::Problem(problem)) = self.store(None).await {
                failures = failures.saturating_add(1);
                if failures < QUIET_FAILURES {
                    sleep(BACKOFF).await;
                    continue;
                }
                self.warn(&problem);
                sleep(BACKOFF_MAX).await;
            }
            pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = work => {}
            () = storing => {}
        }
    }

    /// Makes one attempt for a mirror, which has just described its source.
    pub(crate) async fn once(self, source: &StreamDescriptionSummary) {
        if let Err(Stop::Problem(problem)) = self.store(Some(source)).await {
            self.warn(&problem);
        }
    }

    fn warn(&self, problem: &str) {
        let what = format!(
            "records that expire before the pipe's first one are not counted yet: {problem}"
        );
        self.report.warning(&self.configured.pipe.name, &what);
    }

    async fn store(&self, described: Option<&StreamDescriptionSummary>) -> Result<(), Stop> {
        let pipe = &self.configured.pipe;
        let Ok(start) = parse_start(&self.lease.start) else {
            return Ok(());
        };
        if load(&self.state, pipe, &self.lease).await?.is_some() {
            return Ok(());
        }

        if let Position::Time(time) = start {
            let ahead = time.as_millis().saturating_sub(self.services.now());
            sleep(Duration::from_millis(ahead.try_into().unwrap_or(0))).await;
        }

        let summary = match described {
            Some(summary) => summary.clone(),
            None => self.services.summary(&pipe.stream).await?,
        };
        let listed = self.services.shards(&pipe.stream).await?;
        let consumer = format!(
            "{}/consumer/anabranch.origin.{}:0",
            summary.stream_arn, self.lease.generation
        );
        let selected = select_shards(&start, &listed);
        let start = StreamStart::new(&pipe.stream, start);
        let lookups: Vec<_> = selected
            .into_iter()
            .map(|shard| self.first(&consumer, &start, shard))
            .collect();
        let found: Vec<_> = stream::iter(lookups)
            .buffer_unordered(SUBSCRIPTIONS_MAX)
            .try_collect()
            .await?;

        let origin = PipeOrigin {
            generation: self.lease.generation,
            stream: input_key(pipe, &summary),
            newest: listed
                .into_iter()
                .map(|shard| shard.shard_id)
                .max()
                .unwrap_or_default(),
            ordinals: found.into_iter().flatten().collect::<BTreeMap<_, _>>(),
        };

        let conditions = PipeEntries::from([(format!("{LEASES}{}", pipe.name), json!(self.lease))]);
        let entries = PipeEntries::from([(format!("{ORIGINS}{}", pipe.name), json!(origin))]);
        self.state.store.write(conditions, entries).await?;
        Ok(())
    }

    /// The ID of a shard, and the ordinal of the pipe's first record in it. `None` if the shard is closed, and has no such record.
    async fn first(
        &self,
        consumer: &str,
        start: &StreamStart,
        shard: Shard,
    ) -> Result<Option<(String, u64)>, Stop> {
        let position = self.services.start_in(start, &shard.shard_id).await?;
        // Even a new shard need not begin with ordinal 0, because its stream may have been purged.
        let ordinal = self
            .services
            .ordinal_at(
                &self.configured.pipe.stream,
                consumer,
                &shard.shard_id,
                &position,
            )
            .await?;
        Ok(ordinal.map(|ordinal| (shard.shard_id, ordinal)))
    }
}

/// The origin of the pipe since its last move.
pub(crate) async fn load(
    state: &PipeState,
    pipe: &DesiredPipe,
    lease: &PipeLease,
) -> Result<Option<PipeOrigin>, CallError> {
    let key = format!("{ORIGINS}{}", pipe.name);
    let stored = state.entry(&key).await?;
    let origin = stored.and_then(|value| decode::<PipeOrigin>(&key, &value).ok());
    let name = match &pipe.source {
        Some(source) => &format!("{}@{}", source.stream_name(), source.region()),
        None => &pipe.stream,
    };
    Ok(origin.filter(|origin| origin.is_current(lease.generation, name)))
}

/// Looks for the expired records of one shard.
#[derive(Debug)]
pub(crate) struct Expiry {
    starting: SequenceNumber,
    /// The ordinal from the pipe's origin.
    first: Option<u64>,
}

impl Expiry {
    pub(crate) fn new(shard: &Shard, first: Option<u64>) -> Option<Self> {
        Some(Self {
            starting: starting_number(shard)?,
            first,
        })
    }

    /// The ordinal of the first record that a reader from `position` must get, unless it has expired.
    pub(crate) fn expected(&self, position: &Position) -> Option<u64> {
        // A start time that is ahead of the server's clock skips records that have not expired.
        let skips = matches!(position, Position::Time(_)) && !reads_all(position, self.starting);
        self.first.filter(|_| !skips)
    }

    /// Reports the records behind the last one that was read, if they have expired.
    pub(crate) async fn check(&self, run: &Run) -> Result<(), CallError> {
        let shard = self.starting.shard().to_string();
        let id = shard.as_str().into();
        let next = run.journal.ledger().next_ordinal(&id).max(self.first);
        let Some(next) = next else {
            return Ok(());
        };

        let end = self.expired_until(run, next).await?;
        if end > next {
            note_gap(run, run.journal.ledger(), &id, next..end);
        }
        Ok(())
    }

    /// The first ordinal from `next` on that is not that of an expired record.
    async fn expired_until(&self, run: &Run, next: u64) -> Result<u64, CallError> {
        if !self.may_have_expired(run, next).await? {
            return Ok(next);
        }
        let shard = self.starting.shard().to_string();
        if let Some(oldest) = run.services.oldest(&run.pipe().stream, &shard).await? {
            return Ok(oldest.ordinal());
        }
        // No response names the last record of a closed shard, so this is an exponential search.
        let mut last = next;
        let mut step = 1_u64;
        let mut grows = true;
        while step > 0 {
            let has_expired = self.may_have_expired(run, last + step).await?;
            last += if has_expired { step } else { 0 };
            grows &= has_expired && step < 1 << 60;
            step = if grows { step * 2 } else { step / 2 };
        }
        Ok(last + 1)
    }

    /// Whether the record with this ordinal may have expired. The server accepts any time in the number of an expired record. It
    /// rejects an ordinal behind the end, and a time before the arrival of a record that it has. So the answer is wrong only for
    /// records from the first seconds of the shard.
    async fn may_have_expired(&self, run: &Run, ordinal: u64) -> Result<bool, CallError> {
        let created = Timestamp::from_secs(self.starting.shard_created_secs());
        let number = SequenceNumber::record(created, self.starting.shard(), ordinal, created);
        run.services.accepts(&run.pipe().stream, number).await
    }
}

/// Counts the records with the ordinals of `gap` as expired, and reports those that no earlier run has counted.
pub(crate) fn note_gap(
    run: &Run,
    mut ledger: MutexGuard<'_, Ledger>,
    shard: &Text,
    gap: Range<u64>,
) {
    let end = gap.end;
    let count = ledger.expire(shard, gap);
    drop(ledger);
    if count > 0 {
        let now = run.services.server_now();
        (run.report).update_mirror(|progress| progress.lost_at = Some(now));
    }
    run.report
        .expired(&run.source.pipe, shard, Some(&(end - count..end)));
}

fn starting_number(shard: &Shard) -> Option<SequenceNumber> {
    let range = &shard.sequence_number_range;
    range.starting_sequence_number.parse().ok()
}

/// Whether `position` is before all records of the shard.
fn reads_all(position: &Position, starting: SequenceNumber) -> bool {
    match position {
        Position::TrimHorizon => true,
        Position::Time(time) => {
            u64::try_from(time.as_millis() / 1000).unwrap_or(0) < starting.shard_created_secs()
        }
        _ => false,
    }
}
