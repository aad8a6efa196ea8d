//! Reads one shard, and gives its user records to the lanes.

use std::sync::Arc;
use std::time::Duration;

use anabranch_client::{CallError, Position, ShardEvent};
use anabranch_domain::{Backoff, SequenceNumber};
use anabranch_formats::SchemaError;
use anabranch_pipe_api::pipe_state::RecordId;
use anabranch_pipes_targets::{is_rejected_position, source_problem};
use anabranch_wire::shapes::{ChildShard, Record};
use anabranch_wire::{Aggregate, ErrorKind};
use futures_util::StreamExt as _;
use tokio::time::{sleep, timeout};
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::{info, warn};

use crate::deliver::lane::ShardHandle;
use crate::deliver::route::{Route, share};
use crate::memory::budget::{Held, Share, Use, memory};
use crate::mirror::hash_keys::CopyPlacement;
use crate::mirror::resent::ResentMembers;
use crate::mirror::source_reader::stands_for;
use crate::mirror::{read_failure, returned_copies};
use crate::model::intake::Decoded;
use crate::model::retry::RETRY_BACKOFF;
use crate::progress::ledger::ReadRecord;
use crate::read::earlier_discards::EarlierDiscards;
use crate::read::expiry::{Expiry, note_gap};
use crate::read::late_copies::{self, LateCopies, Timing};
use crate::run::Run;
use crate::run::services::Reading;
use crate::status::report::{Cause, Place};
use crate::tasks::Stop;

/// The memory of the user records that are handed over together. Decoding can make far more of one response.
const CHUNK_BYTES: usize = 1 << 20;
/// After this silence, the server is asked whether the records of the last worker's batch have expired.
const PLAN_SILENCE: Duration = Duration::from_secs(1);
/// The timeout of the question whether the shard has more records. The subscription waits meanwhile.
const ASK_TIMEOUT: Duration = Duration::from_secs(5);
/// The buffers of a subscription to a mirror's source grow with the link, typically up to 2 MiB.
const DISTANT_SUBSCRIPTION_WEIGHT: usize = 8;

pub(crate) struct ShardTask {
    pub(crate) run: Arc<Run>,
    pub(crate) shard: ShardHandle,
    pub(crate) route: Route,
    /// Where the next record is.
    pub(crate) position: Position,
    pub(crate) place: Place,
    pub(crate) expiry: Option<Expiry>,
    /// Held until the records that expired before this run are counted.
    pub(crate) first_check: Option<TaskTrackerToken>,
    /// Only for a mirror. The own server marks such aggregates.
    pub(crate) resent: Option<ResentMembers>,
    /// Only for a mirror.
    pub(crate) placement: Option<CopyPlacement>,
    pub(crate) late_copies: LateCopies,
    /// The last [`anabranch_pipes_records::UserRecord::serial`] that was given out.
    pub(crate) serial: u64,
    pub(crate) discarded: EarlierDiscards,
}

/// How much of a response the lanes have got.
#[derive(PartialEq, Eq)]
enum HandedOver {
    All,
    /// The rest has to be read again.
    UpToPosition,
}

impl ShardTask {
    /// Processes the shard to its end, and returns its children.
    pub(crate) async fn run(mut self) -> Result<Vec<ChildShard>, Stop> {
        let run = Arc::clone(&self.run);
        let children = run.tasks.unless_stopped(self.read()).await??;
        self.route.end().await?;
        Ok(children)
    }

    async fn read(&mut self) -> Result<Vec<ChildShard>, Stop> {
        let run = Arc::clone(&self.run);
        let shard = self.shard.clone();
        let read = |from| match run.report.returns_copies_until() {
            Some(until) => returned_copies::read(&run, &shard.id, from, until),
            None => run.read(&shard.id, from, Reading::Live),
        };

        if let Some(expiry) = &self.expiry
            && let Err(error) = expiry.check(&run).await
        {
            // The next record shows the gap too.
            warn!(pipe = run.source.pipe, %error, "cannot look for expired records");
        }
        self.first_check = None;

        let mut events = read(self.position.clone());
        let budget = share(&run);
        let _subscription = budget.hold(Use::Subscription, self.subscription_weight());
        let mut admitted = None;
        let mut backoff = RETRY_BACKOFF;
        let mut had_records = false;

        loop {
            let event = tokio::select! {
                biased;
                event = events.next() => event,
                () = shard.ask.notified() => {
                    self.ask().await?;
                    continue;
                }
                () = sleep(PLAN_SILENCE), if self.route.planned_end.is_some() => {
                    self.ask().await?;
                    continue;
                }
            };
            let event = match event.transpose() {
                Ok(event) => event,
                Err(error) => {
                    admitted = None;
                    if error.is_lost_shard() {
                        self.pass_lost_records();
                    } else {
                        self.wait_for_source(error, &mut backoff).await?;
                    }
                    events = read(self.position.clone());
                    continue;
                }
            };
            match event {
                // The connection was lost during the wait. The shard stays admitted.
                Some(ShardEvent::Announced { .. }) if admitted.is_some() => {}
                Some(ShardEvent::Announced { bytes }) => {
                    admitted = Some(self.admit(&budget, bytes).await);
                }
                Some(ShardEvent::Records(records)) => {
                    had_records = !records.is_empty();
                    if had_records {
                        run.standby_gate.pass().await;
                    }
                    let response = admitted
                        .take()
                        .unwrap_or_else(|| budget.hold(Use::Response, 0));
                    if self.hand_over_readable(records, &budget, response).await? != HandedOver::All
                    {
                        events = read(self.position.clone());
                    }
                }
                Some(ShardEvent::ReadUntil(time)) => {
                    run.journal.ledger().read_until(&shard.id, time);
                    if had_records {
                        run.journal.ledger().was_open_at(&shard.id, time);
                    }
                    run.report.clear(self.place);
                    backoff = RETRY_BACKOFF;
                }
                Some(ShardEvent::Ended { children }) => {
                    if let Some(expiry) = &self.expiry {
                        match expiry.check(&run).await {
                            Err(error) if error.is_lost_shard() => self.pass_lost_records(),
                            checked => checked?,
                        }
                    }
                    run.report.clear(self.place);
                    return Ok(children);
                }
                Some(ShardEvent::CaughtUp) | None => {
                    let problem = format!("the reader of {} has failed: see the log", shard.id);
                    return Err(Stop::Problem(problem));
                }
            }
        }
    }

    /// Reports that the shard has lost all its records, and continues at its start, which is its end.
    fn pass_lost_records(&mut self) {
        self.position = Position::TrimHorizon;
        self.expiry = None;
        let what = format!(
            "{} has lost all its records with its volumes, also any that the pipe had not read",
            self.shard.id
        );
        self.run.report.lost(&self.run.source.pipe, &what);
    }

    /// How many subscriptions to the own server take as much memory as the reader of this shard.
    fn subscription_weight(&self) -> usize {
        match &self.run.pipe().source {
            Some(source) if source.consumer_arn.is_some() => DISTANT_SUBSCRIPTION_WEIGHT,
            _ => 1,
        }
    }

    /// Reports an error of a mirror's source, and waits while the other shards continue. Any other pipe starts again, and so does a
    /// mirror whose stream or shard is gone.
    async fn wait_for_source(&self, error: CallError, backoff: &mut Backoff) -> Result<(), Stop> {
        let pipe = self.run.pipe();
        if pipe.source.is_none() || error.is(ErrorKind::ResourceNotFoundException) {
            return Err(read_failure(pipe, error));
        }
        let problem = source_problem(&pipe.stream, &error);
        let cause = if is_rejected_position(&error) {
            Cause::Position
        } else {
            Cause::Source
        };
        self.run.report.trouble(self.place, cause, &problem);
        self.run.pause(backoff).await
    }

    /// Tells the lanes if the server confirms that they have all records.
    async fn ask(&mut self) -> Result<(), Stop> {
        let run = &self.run;
        let asked = run.services.now();
        let answer = run
            .services
            .is_caught_up(&run.pipe().stream, &self.shard.id, &self.position);
        let answer = match timeout(ASK_TIMEOUT, answer).await {
            Ok(answer) => answer.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no response within {} s", ASK_TIMEOUT.as_secs())),
        };

        match &answer {
            Ok(_) => run.report.clear(self.place),
            Err(error) => run.report.trouble(self.place, Cause::Stream, error),
        }
        if answer == Ok(true) {
            self.route.caught_up(asked).await?;
        }
        Ok(())
    }

    /// Waits for the memory of a response: of its bytes, and of the records that are copied from them.
    async fn admit(&self, share: &Arc<Share>, bytes: usize) -> Held {
        match self.route.planned_end {
            Some(_) => share.admit_for_plan(bytes * 2).await,
            None => share.admit(bytes * 2).await,
        }
    }

    /// Adds the user records of `record` to `found`, and counts those that it skips.
    fn take_in(&mut self, mut record: Record, found: &mut Vec<Decoded>) {
        let skipped = &self.run.report.skipped;
        // A range of discarded records must not span a record that only this reader knows to skip.
        self.serial +=
            u64::from(record.omitted_copies.is_some() || record.is_misrouted == Some(true));
        if let Some(copies) = record.omitted_copies {
            skipped.omitted.add(copies.unsigned_abs());
            return;
        }
        if let Some(resent) = &self.resent {
            resent.remove(&mut record, skipped);
        }
        if record.is_misrouted != Some(true) {
            let intake = &self.run.intake;
            let before = found.len();
            let hash_key = self.placement.as_ref().and_then(|placement| {
                placement.hash_key(&record, &mut self.run.report.witnesses.lock().spread_keys)
            });
            let mut filtered = 0;
            let unreadable = intake.split(&self.shard.id, record, found, |_, _| filtered += 1);
            for decoded in &mut found[before..] {
                decoded.record.hash_key.clone_from(&hash_key);
                self.serial += 1;
                decoded.record.serial = self.serial;
            }
            filtered += u64::from(intake.keeps_whole() && found.len() == before);
            self.run.report.filtered(filtered);
            skipped.unreadable.add(unreadable);
            let is_discarded =
                |decoded: &mut Decoded| !self.discarded.leaves_any(&mut decoded.record);
            found.extract_if(before.., is_discarded).for_each(drop);
            return;
        }
        let members =
            Aggregate::parse(&record.data).map_or(1, |aggregate| aggregate.records().len());
        skipped.misrouted.add(members as u64);
        info!(
            pipe = self.run.source.pipe,
            shard = &*self.shard.id,
            sequence_number = &*record.sequence_number,
            members,
            "aggregate skipped, because the KPL resends it after a split"
        );
    }

    /// Hands over the records before the first one whose schema is not available, and then waits for that schema.
    async fn hand_over_readable(
        &mut self,
        mut records: Vec<Record>,
        share: &Arc<Share>,
        response: Held,
    ) -> Result<HandedOver, Stop> {
        let mut readable = 0;
        while let Some(record) = records.get(readable)
            && self.lacks_schema(record).await.is_none()
        {
            readable += 1;
        }
        let unreadable = records.drain(readable..).next();
        let handed_over = self.hand_over(records, share, response).await?;
        let Some(record) = unreadable.filter(|_| handed_over == HandedOver::All) else {
            return Ok(handed_over);
        };

        let id = RecordId {
            shard_id: self.shard.id.to_string(),
            sequence_number: record.sequence_number.to_string(),
        };
        self.position = Position::At(id.sequence_number.clone());
        let mut backoff = RETRY_BACKOFF;
        while let Some(error) = self.lacks_schema(&record).await {
            let report = &self.run.report;
            report.trouble_at(self.place, Cause::Schema, &error.to_string(), id.clone());
            self.run.pause(&mut backoff).await?;
        }
        self.run.report.clear(self.place);
        Ok(HandedOver::UpToPosition)
    }

    /// A record that a user has skipped goes on without its schema, and is rejected.
    async fn lacks_schema(&self, record: &Record) -> Option<SchemaError> {
        let error = self.run.intake.fetch_schemas(&record.data).await.err()?;
        (!self.run.report.is_skipped(&record.sequence_number)).then_some(error)
    }

    /// Decodes the records of a response, and gives them to the lanes in chunks. `response` counts their memory until they are decoded.
    async fn hand_over(
        &mut self,
        records: Vec<Record>,
        share: &Arc<Share>,
        mut response: Held,
    ) -> Result<HandedOver, Stop> {
        let Some(last) = records.last() else {
            return Ok(HandedOver::All);
        };
        self.late_copies.admit(&self.run, &records).await?;
        self.count_gap_before(&records);
        self.position = Position::After(last.sequence_number.to_string());
        self.run.report.clear(self.place);
        let mut undecoded: usize = records.iter().map(record_memory).sum();
        response.resize(undecoded);

        let mut found = Vec::new();
        let mut late = Vec::new();
        let mut read = Vec::new();
        let mut bytes = 0;
        let mut records = records.into_iter().peekable();
        while let Some(record) = records.next() {
            if read.is_empty() && self.route.planned_end.is_none() {
                share.wait_to_decode().await;
            }

            let number = record.sequence_number.clone();
            let before = found.len();
            undecoded -= record_memory(&record);
            let timing = self.late_copies.timing(&record);
            if timing == Timing::Written {
                self.serial += 1;
            } else {
                self.take_in(record, &mut found);
            }
            let added = found[before..].iter();
            bytes += added.map(|decoded| memory(&decoded.record)).sum::<usize>();

            let is_past_plan = self
                .route
                .planned_end
                .as_ref()
                .is_some_and(|end| number >= *end);
            let after_plan = is_past_plan.then(|| Position::After(number.to_string()));
            read.push(ReadRecord {
                sequence_number: number,
                user_records: found.len() - before,
            });
            if timing == Timing::Late {
                let decoded = found.extract_if(before.., |it| it.error.is_none());
                late.extend(decoded.map(|it| it.record));
            }

            let is_last = records.peek().is_none();
            if is_past_plan || bytes >= CHUNK_BYTES || is_last {
                (self.run.journal.ledger()).read(&self.shard.id, std::mem::take(&mut read));
                let _decoded = share.hold(Use::Records, std::mem::take(&mut bytes));
                response.resize(undecoded);
                late_copies::dead_letter(&self.run, self.place, std::mem::take(&mut late)).await?;
                self.route.send(std::mem::take(&mut found)).await?;
            }

            if let Some(position) = after_plan {
                self.route.caught_up(i64::MIN).await?;
                // The response was admitted beyond the limit, and its rest would wait until all shards have passed.
                if !is_last && share.room() == 0 {
                    self.position = position;
                    return Ok(HandedOver::UpToPosition);
                }
            }
        }
        Ok(HandedOver::All)
    }

    /// Counts the expired records before a response. That comes first, because no later run sees a gap that a position has passed.
    fn count_gap_before(&self, records: &[Record]) -> Option<()> {
        let last = records
            .last()
            .filter(|_| self.run.services.has_ordinals())?;
        let last: SequenceNumber = last.sequence_number.parse().ok()?;
        // The copies that the source of a mirror leaves out can come before the first record.
        let first = (last.ordinal() + 1).checked_sub(records.iter().map(stands_for).sum())?;
        let ledger = self.run.journal.ledger();
        let gap = ledger.next_ordinal(&self.shard.id)?..first;
        (!gap.is_empty()).then(|| note_gap(&self.run, ledger, &self.shard.id, gap))
    }
}

fn record_memory(record: &Record) -> usize {
    // The sequence number and a typical partition key.
    const TEXTS: usize = 128;
    size_of::<Record>() + TEXTS + record.data.len()
}
