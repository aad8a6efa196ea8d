//! Finds records that expired unread where no two records of a shard show the gap: before the first one and after the last.
//!
//! The owner of a new or moved pipe stores its [`PipeOrigin`], also if the pipe is paused. Ordinals count the records of a shard
//! without gaps, so the distance from there to the oldest record is the loss.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::{CallError, Kinesis, Position, StreamStart, select_shards};
use anabranch_domain::{SequenceNumber, Timestamp};
use anabranch_wire::Action;
use anabranch_wire::pipe_state::{LEASES, PipeEntries, PipeLease};
use anabranch_wire::shapes::{
    GetRecordsInput, GetRecordsOutput, GetShardIteratorOutput, Shard, SubscribeToShardInput,
};
use anabranch_wire::versioned_json::decode;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;
use tokio::time::sleep;
use tracing::debug;

use super::pipe_task::{parse_start, stream_key};
use super::run::{Run, Stop};
use super::services::Services;
use crate::state::{ORIGINS, PipeState};
use crate::stored::PipeOrigin;

/// No record of a younger shard has expired, in seconds.
const YOUNG_SECS: u64 = 3600;
/// Each one can receive 1 MiB.
const SUBSCRIPTIONS_MAX: usize = 8;
const BACKOFF: Duration = Duration::from_secs(5);
const CONFLICTS_MAX: usize = 5;

/// Stores the origin of a pipe, unless it has one.
pub(super) struct OriginTask {
    pub(super) pipe: String,
    pub(super) stream: String,
    pub(super) lease: PipeLease,
    pub(super) state: PipeState,
    pub(super) services: Arc<dyn Services>,
}

impl OriginTask {
    /// Runs `work` to its end, and this task meanwhile.
    pub(super) async fn beside(self, work: impl Future<Output = ()>) {
        let storing = async {
            while let Err(error) = self.store().await {
                debug!(pipe = self.pipe, ?error, "origin not stored, retrying");
                sleep(BACKOFF).await;
            }
            pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = work => {}
            () = storing => {}
        }
    }

    async fn store(&self) -> Result<(), Stop> {
        let (Some(kinesis), Ok(start)) = (self.services.kinesis(), parse_start(&self.lease.start))
        else {
            return Ok(());
        };
        if load(&self.state, &self.pipe, &self.stream, &self.lease)
            .await?
            .is_some()
        {
            return Ok(());
        }
        if let Position::Time(time) = start {
            let ahead = time.as_millis().saturating_sub(self.services.now());
            sleep(Duration::from_millis(ahead.try_into().unwrap_or(0))).await;
        }
        let summary = self.services.summary(&self.stream).await?;
        let listed = self.services.shards(&self.stream).await?;
        let consumer = format!(
            "{}/consumer/anabranch.origin.{}:0",
            summary.stream_arn, self.lease.generation
        );
        let selected = select_shards(&start, &listed);
        let start = StreamStart::new(&self.stream, start);
        let finding = selected
            .into_iter()
            .map(|shard| self.first(kinesis, &consumer, &start, shard));
        let finding = stream::iter(finding.collect::<Vec<_>>()).buffer_unordered(SUBSCRIPTIONS_MAX);
        let found: Vec<_> = finding.try_collect().await?;
        let origin = PipeOrigin {
            generation: self.lease.generation,
            stream: stream_key(&self.stream, &summary),
            newest: (listed.into_iter().map(|it| it.shard_id).max()).unwrap_or_default(),
            ordinals: found.into_iter().flatten().collect::<BTreeMap<_, _>>(),
        };
        let conditions = PipeEntries::from([(format!("{LEASES}{}", self.pipe), json!(self.lease))]);
        let entries = PipeEntries::from([(format!("{ORIGINS}{}", self.pipe), json!(origin))]);
        self.state.store.write(conditions, entries).await?;
        Ok(())
    }

    /// The ordinal of the pipe's first record in a shard. `None` if the shard is closed, and has none.
    async fn first(
        &self,
        kinesis: &Kinesis,
        consumer: &str,
        start: &StreamStart,
        shard: Shard,
    ) -> Result<Option<(String, u64)>, Stop> {
        let position = start.in_shard(kinesis, &shard.shard_id).await?;
        let is_whole = |it| is_young(it, self.services.now()) && reads_all(&position, it);
        if starting_number(&shard).is_some_and(is_whole) {
            return Ok(Some((shard.shard_id, 0)));
        }
        // Only a subscription tells its position without a record.
        let input = SubscribeToShardInput {
            consumer_arn: consumer.to_owned(),
            shard_id: shard.shard_id.clone(),
            starting_position: position.starting_position(),
            ..Default::default()
        };
        let event = kinesis.subscribe(&input).await?.next().await;
        let event = event.map_err(|end| Stop::Problem(format!("{end:?}")))?;
        let ordinal = match (event.records.first(), &event.continuation_sequence_number) {
            (Some(first), _) => parse(&first.sequence_number).map(|it| it.ordinal()),
            (None, number) => {
                (number.as_ref().and_then(|it| parse(it))).map(|it| it.ordinal_after())
            }
        };
        Ok(ordinal.map(|it| (shard.shard_id, it)))
    }
}

/// The origin of the pipe since its last move.
pub(super) async fn load(
    state: &PipeState,
    pipe: &str,
    stream: &str,
    lease: &PipeLease,
) -> Result<Option<PipeOrigin>, CallError> {
    let key = format!("{ORIGINS}{pipe}");
    let stored = state.entry(&key).await?;
    let origin = stored.and_then(|it| decode::<PipeOrigin>(&key, &it).ok());
    Ok(origin.filter(|it| it.generation == lease.generation && it.is_in(stream)))
}

/// Looks for the expired records of one shard.
#[derive(Debug)]
pub(super) struct Expiry {
    state: PipeState,
    starting: SequenceNumber,
    /// The ordinal from the pipe's origin.
    first: Option<u64>,
}

impl Expiry {
    pub(super) fn new(state: &PipeState, shard: &Shard, first: Option<u64>) -> Option<Self> {
        Some(Self {
            state: state.clone(),
            starting: starting_number(shard)?,
            first,
        })
    }

    /// The ordinal before which a reader from `position` gets no record, and from which it skips none.
    pub(super) fn expected(&self, position: &Position) -> Option<u64> {
        // A start time that is ahead of the server's clock skips records that have not expired.
        let skips = matches!(position, Position::Time(_)) && !reads_all(position, self.starting);
        self.first.filter(|_| !skips)
    }

    /// Reports the records behind the last one that was read, if they have expired.
    pub(super) async fn check(&self, run: &Run) -> Result<(), CallError> {
        let shard = self.starting.shard().to_string();
        let id = shard.as_str().into();
        let next = run.journal.ledger().next_ordinal(&id).max(self.first);
        let (Some(kinesis), Some(next)) = (run.services.kinesis(), next) else {
            return Ok(());
        };
        if is_young(self.starting, run.services.now()) {
            return Ok(());
        }
        let end = self
            .expired_until(kinesis, &run.pipe().stream, next)
            .await?;
        if end <= next {
            return Ok(());
        }
        run.report
            .expired(&run.source.pipe, &shard, Some(&(next..end)));
        run.journal.ledger().expect(&id, Some(end));
        // So that the next worker does not count them again.
        let key = format!("{ORIGINS}{}", run.source.pipe);
        for _ in 0..CONFLICTS_MAX {
            let before = json!(self.state.entry(&key).await?);
            let Ok(mut origin) = decode::<PipeOrigin>(&key, &before) else {
                break;
            };
            origin.ordinals.insert(shard.clone(), end);
            if self
                .state
                .replace(key.clone(), before, json!(origin))
                .await?
            {
                break;
            }
        }
        Ok(())
    }

    /// The first ordinal from `next` on that is not that of an expired record.
    async fn expired_until(
        &self,
        kinesis: &Kinesis,
        stream: &str,
        next: u64,
    ) -> Result<u64, CallError> {
        if !self.may_have_expired(kinesis, stream, next).await? {
            return Ok(next);
        }
        let input = GetRecordsInput {
            shard_iterator: self
                .iterator(kinesis, stream, Position::TrimHorizon)
                .await?,
            limit: Some(1),
            ..GetRecordsInput::default()
        };
        let output: GetRecordsOutput = kinesis.call(Action::GetRecords, &input).await?;
        if let Some(oldest) = output.records.first() {
            return Ok(parse(&oldest.sequence_number).map_or(next, |it| it.ordinal()));
        }
        // No response names the last record of a closed shard, so this is an exponential search.
        let (mut last, mut step, mut grows) = (next, 1_u64, true);
        while step > 0 {
            let has_expired = self.may_have_expired(kinesis, stream, last + step).await?;
            last += if has_expired { step } else { 0 };
            grows &= has_expired && step < 1 << 60;
            step = if grows { step * 2 } else { step / 2 };
        }
        Ok(last + 1)
    }

    /// The server accepts any time in the number of an expired record. It rejects an ordinal behind the end, and a time
    /// before the arrival of a record that it has. So this is wrong only for records from the first seconds of the shard.
    async fn may_have_expired(
        &self,
        kinesis: &Kinesis,
        stream: &str,
        ordinal: u64,
    ) -> Result<bool, CallError> {
        let created = Timestamp::from_secs(self.starting.shard_created_secs());
        let number = SequenceNumber::record(created, self.starting.shard(), ordinal, created);
        match self
            .iterator(kinesis, stream, Position::At(number.to_string()))
            .await
        {
            Err(error) if error.kind() == Some("InvalidArgumentException") => Ok(false),
            found => found.map(|_| true),
        }
    }

    async fn iterator(
        &self,
        kinesis: &Kinesis,
        stream: &str,
        at: Position,
    ) -> Result<String, CallError> {
        let input = at.shard_iterator_input(stream, &self.starting.shard().to_string());
        let output: GetShardIteratorOutput = kinesis.call(Action::GetShardIterator, &input).await?;
        Ok(output.shard_iterator.unwrap_or_default())
    }
}

fn parse(number: &str) -> Option<SequenceNumber> {
    number.parse().ok()
}

fn starting_number(shard: &Shard) -> Option<SequenceNumber> {
    parse(&shard.sequence_number_range.starting_sequence_number)
}

fn is_young(starting: SequenceNumber, now_millis: i64) -> bool {
    u64::try_from(now_millis / 1000).unwrap_or(0) < starting.shard_created_secs() + YOUNG_SECS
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
