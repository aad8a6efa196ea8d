//! `FailOver`: takes the consumers of a mirror's source, with the positions that the mirror has carried. It never calls the source.
//!
//! **Invariant:** a consumer gets its active role only after it has moved, so an interrupted call can be repeated. A repeated call
//! renews the role, because the source may have taken the consumer back without this site's knowledge.

use std::sync::Arc;
use std::time::Duration;

use anabranch_consumers::{Application, SiteConsumers};
use anabranch_domain::catalog::{QueueAttributes, Snapshot, Stream};
use anabranch_pipe_api::failover::rules::{self, Movement, Twin};
use anabranch_pipe_api::failover::{
    CarriedConsumer, CarriedPositions, ConsumerDetail, ConsumerPosition, FailOverInput,
    FailoverAction, FailoverPlan, FailoverStep, LocalTime, PositionKind, Role, SOURCE_CONSUMERS,
    Work,
};
use anabranch_pipe_api::pipe_state::{
    HEALTH, LEASES, MirrorProgress, PAUSED, PipeEntries, PipePhase, StoredPipeHealth,
};
use anabranch_queues::Direction;
use anabranch_wire::dynamodb::TableOperation;
use anabranch_wire::versioned_json::decode;
use anabranch_wire::{Action, ApiError, ErrorKind};
use serde_json::json;
use tracing::info;

use super::gaps::{MirrorFacts, gaps};
use super::moves::{self, Destination, LocalApplication};
use super::originals::OriginalSearch;
use super::positions::{consumers_of, local};
use crate::access::Access;
use crate::access::kinesis::ASSOCIATE_STREAMS_WITH_QUEUE;
use crate::own_operations::{OwnOperation, entries, find_stream};
use crate::request::errors::{invalid_argument, tables_unavailable};
use crate::services::Services;

const NO_TWIN: &str =
    "it has no twin here, so nothing delivers its records while the other site is lost";
const UNKNOWN_POSITION: &str = "the other site has never known its position";
const NOT_REPORTED: &str =
    "the other site has not reported it, so it continues at its own position";
const OLD_POSITION: &str = "it repeats everything since it was last seen";
const OLD_START: &str =
    "it starts within a backlog that the mirror has copied, and may repeat all of it";
const BEFORE_ORIGINALS: &str =
    "it starts early, because the other site has not got the records that were put here";
/// The mirror stores its positions every few seconds, so a write of that entry rarely meets another one.
const WRITE_ATTEMPTS: usize = 5;
/// The plan does not count the repeats of a consumer whose position is older than the copy by more than this.
const POSITION_AGE_MAX_MILLIS: i64 = 60_000;

pub(in crate::own_operations) async fn fail_over(
    services: &Services,
    access: &Access<'_>,
    input: &FailOverInput,
) -> Result<FailoverPlan, ApiError> {
    let name = &input.pipe_name;
    let stored = entries::read(services, name, &[HEALTH, SOURCE_CONSUMERS]).await?;
    let key = format!("{HEALTH}{name}");
    let health: Option<StoredPipeHealth> = stored.get(&key).and_then(|it| decode(&key, it).ok());
    let pipe = access.pipe(name, health.as_ref().map(|it| it.stream.as_str()));
    access.require(OwnOperation::UpdatePipe.permission(), &pipe)?;
    let Some(
        health @ StoredPipeHealth {
            mirror: Some(progress),
            ..
        },
    ) = &health
    else {
        return Err(invalid_argument(format!("No mirror {name} has run.")));
    };

    let snapshot = services.snapshot();
    let mut plan = FailoverPlan {
        pipe_name: name.clone(),
        stream_name: health.stream.clone(),
        time: local(services.now()),
        positions_at: None,
        copied_until: progress.copied_until.map(LocalTime),
        gaps: Vec::new(),
        caught_up_until: None,
        is_settling: false,
        has_way_back: false,
        steps: Vec::new(),
    };
    let Some(carried) = CarriedPositions::stored(&stored, name) else {
        return Ok(plan);
    };
    // A mirror whose target was deleted must not hold up the other streams.
    let Ok(stream) = find_stream(&snapshot, &plan.stream_name) else {
        return Ok(plan);
    };
    let measuring = SiteConsumers::of_stream(
        stream,
        &snapshot,
        &*services.shards,
        &*services.states,
        &*services.clock,
    );
    let site = measuring
        .await
        .map_err(|error| tables_unavailable(&error))?;
    let takeover = Takeover {
        services,
        access,
        input,
        snapshot: &snapshot,
        stream,
        twins: consumers_of(services, &site, stream).await,
        site,
        carried: &carried,
        progress,
    };
    plan.positions_at = Some(carried.asked_at);
    plan.caught_up_until = plan.copied_until.min(carried.copied_back_until());
    plan.has_way_back = carried.report.way_back.is_some();
    if !input.dry_run {
        note_failover(services, name).await?;
    }
    takeover.add_steps(&mut plan).await;
    if !input.dry_run {
        // A source that returns now must learn of the failover with its first report.
        services.positions.expire().await;
    }

    let is_paused = takeover.site.has_pause(name) || health.phase == Some(PipePhase::Paused);
    plan.gaps = gaps(&MirrorFacts {
        name,
        health,
        carried: &carried,
        copied_until: plan.copied_until,
        dead_letters: takeover.site.dead_letters(name),
        is_paused: is_paused && (plan.steps.iter()).any(|it| it.action != FailoverAction::Keep),
    });
    Ok(plan)
}

/// Lets the pipes of the mirror's target recognise late copies. That has to come before any of them runs.
async fn note_failover(services: &Services, mirror: &str) -> Result<(), ApiError> {
    let key = format!("{SOURCE_CONSUMERS}{mirror}");
    for _ in 0..WRITE_ATTEMPTS {
        let seen = entries::read(services, mirror, &[SOURCE_CONSUMERS]).await?;
        let Some(mut carried) = CarriedPositions::stored(&seen, mirror) else {
            return Ok(());
        };
        carried.note_failover(local(services.now()));
        if entries::replace(services, seen, &key, json!(carried)).await? {
            return Ok(());
        }
    }
    let message = format!("The positions of the mirror {mirror} keep changing. Try again.");
    Err(ApiError::new(ErrorKind::ServiceUnavailable, message))
}

/// The failover of one mirror.
struct Takeover<'a> {
    services: &'a Services,
    access: &'a Access<'a>,
    input: &'a FailOverInput,
    snapshot: &'a Snapshot,
    stream: &'a Arc<Stream>,
    site: SiteConsumers,
    /// The consumers of `stream`.
    twins: Vec<ConsumerPosition>,
    carried: &'a CarriedPositions,
    progress: &'a MirrorProgress,
}

impl Takeover<'_> {
    /// Takes the consumers, unless the call is a dry run. A failure does not stop the other consumers.
    async fn add_steps(&self, plan: &mut FailoverPlan) {
        let behind_at = self.progress.behind_at.map(LocalTime);
        let sources: Vec<_> = self.carried.consumers().collect();
        for source in &sources {
            let step = self.step(source).await;
            let is_taken = matches!(
                step.action,
                FailoverAction::Create | FailoverAction::Move | FailoverAction::Activate
            );
            plan.is_settling |= is_taken && self.carried.is_settling(source, behind_at);
            plan.steps.push(step);
        }
        for twin in &self.twins {
            if !sources
                .iter()
                .any(|it| it.position.is(twin.kind, &twin.name))
            {
                plan.steps.extend(self.keep_here(twin).await);
            }
        }
    }

    async fn step(&self, reported: &CarriedConsumer) -> FailoverStep {
        let there = &reported.position;
        let here = self.position_here(there);
        let originals = OriginalSearch::new(self.services, self.stream, self.progress);
        let source = &originals.limit(reported.clone(), here.as_ref()).await;
        let mut step = FailoverStep {
            start: source.start,
            is_ambiguous: there.detail == ConsumerDetail::IsAmbiguous,
            ..FailoverStep::new(there, FailoverAction::Fail, source.seen_at)
        };
        let action = match rules::action(source, self.twin(there, here.as_ref())) {
            Ok(action) => action,
            Err(obstacle) => {
                step.problem = Some(obstacle.to_string());
                return step;
            }
        };
        if action == FailoverAction::Leave {
            step.action = action;
            step.warnings
                .extend(here.is_none().then(|| NO_TWIN.to_owned()));
            return step;
        }
        if let Err(error) = self.take(source, here.as_ref(), action).await {
            step.problem = Some(error.to_string());
            return step;
        }

        step.action = action;
        step.problem = self.pause(there).map(str::to_owned);
        if action == FailoverAction::Keep {
            return step;
        }
        // The position of an idle twin says nothing about a consumer that stays where it is.
        if action != FailoverAction::Activate || there.work != Work::None {
            step.problem = self.gap(reported).map(str::to_owned).or(step.problem);
        }
        let start = match action {
            FailoverAction::Activate => here.and_then(|it| it.processed_until),
            _ => Some(source.start),
        };
        if there.processed_until.is_none() {
            step.warnings.push(UNKNOWN_POSITION.to_owned());
        } else if let Some(warning) = self.uncounted_repeats(source, action) {
            step.warnings.push(warning.to_owned());
        } else {
            step.repeated_seconds = start.and_then(|start| self.repeated_seconds(there, start));
        }
        if source.start < reported.start {
            step.warnings.push(BEFORE_ORIGINALS.to_owned());
        }
        step
    }

    /// Takes a consumer that the source did not have at its last report. A false alarm may have created it there since, and this
    /// site would stand by for it when the link returns. `None` if it is a pipe that runs, or if the caller may not change it.
    async fn keep_here(&self, twin: &ConsumerPosition) -> Option<FailoverStep> {
        let is_pipe = twin.kind == PositionKind::Pipe;
        if (is_pipe && !twin.is_standby()) || twin.detail == ConsumerDetail::IsAmbiguous {
            return None;
        }
        let action = if Role::is_taken(twin.role, None) {
            FailoverAction::Keep
        } else {
            FailoverAction::Activate
        };
        self.authorize(twin, action).ok()?;
        let mut step = FailoverStep::new(twin, action, self.carried.asked_at);
        step.problem = is_pipe.then(|| NOT_REPORTED.to_owned());
        if !self.input.dry_run
            && let Err(error) = self.activate(twin, None, PipeEntries::new()).await
        {
            step.action = FailoverAction::Fail;
            step.problem = Some(error.to_string());
        }
        Some(step)
    }

    fn role(&self, consumer: &ConsumerPosition) -> Option<Role> {
        let stream = self.stream.name.as_str();
        self.site.role(consumer.kind, stream, &consumer.name)
    }

    fn application(&self, name: &str) -> LocalApplication<'_> {
        moves::find_application(self.snapshot, &self.site.leases, self.stream, name)
    }

    /// The position of a consumer at this site, if it exists here.
    fn position_here(&self, there: &ConsumerPosition) -> Option<ConsumerPosition> {
        let ConsumerPosition { kind, name, .. } = there;
        let measured = self.twins.iter().find(|it| it.is(*kind, name)).cloned();
        // The leases of an earlier stream say nothing.
        measured.or_else(|| {
            let has_leases = *kind == PositionKind::Application
                && matches!(self.application(name), LocalApplication::Found(_));
            has_leases.then(|| ConsumerPosition {
                work: Work::None,
                ..ConsumerPosition::new(*kind, name)
            })
        })
    }

    fn twin<'a>(&self, there: &ConsumerPosition, here: Option<&'a ConsumerPosition>) -> Twin<'a> {
        let name = &there.name;
        let is_application = there.kind == PositionKind::Application;
        match here {
            Some(here) if is_application && self.input.running.contains(name) => {
                Twin::Running(here)
            }
            Some(here) => Twin::Found(here),
            None if is_application
                && matches!(self.application(name), LocalApplication::ReadsOthers) =>
            {
                Twin::ReadsOthers
            }
            None => Twin::Missing,
        }
    }

    /// Why the consumer repeats more than the times of the records here can tell.
    fn uncounted_repeats(
        &self,
        source: &CarriedConsumer,
        action: FailoverAction,
    ) -> Option<&'static str> {
        let limit = source.seen_at.plus(POSITION_AGE_MAX_MILLIS);
        if self.progress.copied_until.map(LocalTime) > Some(limit) {
            return Some(OLD_POSITION);
        }
        let behind_at = self.progress.behind_at.map_or(LocalTime::OLDEST, LocalTime);
        let has_worked = source.position.work != Work::None;
        (action != FailoverAction::Activate && has_worked && source.start <= behind_at)
            .then_some(OLD_START)
    }

    /// The span of the records from `start` on that the consumer has got at the source.
    fn repeated_seconds(&self, there: &ConsumerPosition, start: LocalTime) -> Option<u64> {
        let end = match there.work {
            Work::Until(time) => time,
            Work::None => return Some(0),
            Work::Unknown => return None,
        };
        let millis = end.millis_since(start.max(local(self.stream.created)));
        Some(u64::try_from(millis).unwrap_or(0).div_ceil(1_000))
    }

    /// Why a pipe that this site has taken does not run.
    fn pause(&self, there: &ConsumerPosition) -> Option<&'static str> {
        let is_paused = there.kind == PositionKind::Pipe && self.site.has_pause(&there.name);
        (is_paused && there.detail != ConsumerDetail::IsPaused)
            .then_some("it is paused here: run `anabranch pipe resume`")
    }

    /// Why this site may lack records that the consumer has not processed.
    fn gap(&self, source: &CarriedConsumer) -> Option<&'static str> {
        let position = source.position.processed_until?;
        if Some(position) < self.progress.copied_since.map(LocalTime) {
            return Some("the mirror has not copied all records that it has yet to process");
        }
        let retention = Duration::from_hours(self.stream.retention_hours.into());
        let horizon = self.services.now().minus(retention);
        let start = Destination::new(self.stream, source.start).time;
        // A mirror that was moved after the purge has copied the records again.
        let first_copy = Some(source.start).max(self.progress.started_at.map(LocalTime));
        let purged_at = self.stream.purge.as_ref().map(|purge| local(purge.time));
        if first_copy <= purged_at {
            return Some("records that it has yet to process may have been purged here");
        }
        (start.max(self.stream.created) < horizon)
            .then_some("records that it has yet to process may have expired here")
    }

    async fn take(
        &self,
        source: &CarriedConsumer,
        here: Option<&ConsumerPosition>,
        action: FailoverAction,
    ) -> Result<(), ApiError> {
        let there = &source.position;
        self.authorize(there, action)?;
        if self.input.dry_run {
            return Ok(());
        }
        if matches!(action, FailoverAction::Create | FailoverAction::Move) {
            let direction = match here.map(|here| rules::movement(source, here)) {
                Some(Movement::Forward) => Direction::Forward,
                _ => Direction::Any,
            };
            let to = Destination::new(self.stream, source.start);
            self.place(there, to, direction).await?;
        }
        let mut pause = PipeEntries::new();
        if there.detail == ConsumerDetail::IsPaused && action != FailoverAction::Keep {
            pause.insert(format!("{PAUSED}{}", there.name), json!(true));
        }
        self.activate(there, there.role, pause).await
    }

    /// Stores the active role of a consumer, together with `entries`. The role outranks that at the `source`.
    async fn activate(
        &self,
        consumer: &ConsumerPosition,
        source: Option<Role>,
        mut entries: PipeEntries,
    ) -> Result<(), ApiError> {
        let ConsumerPosition { kind, name, .. } = consumer;
        let stream = self.stream.name.as_str();
        let source_id = self.carried.report.origin_id;
        let now = local(self.services.now());
        let mut role = Role::active(self.role(consumer), source, source_id, now);
        if *kind == PositionKind::Pipe {
            let stored = entries::read(self.services, name, &[LEASES]).await?;
            let lease = stored.get(&format!("{LEASES}{name}"));
            role.lease_generation = lease.and_then(|lease| lease["generation"].as_u64());
        }
        entries.insert(Role::key(*kind, stream, name), json!(role));
        entries::write(self.services, PipeEntries::new(), entries).await?;
        info!(stream, consumer = name, "consumer is active at this site");
        Ok(())
    }

    /// Requires the permissions that the same change would need by itself.
    fn authorize(&self, source: &ConsumerPosition, action: FailoverAction) -> Result<(), ApiError> {
        let access = self.access;
        let name = &source.name;
        let stream = || access.stream_named(self.stream.name.as_str());
        match source.kind {
            PositionKind::Application => {
                let table = access.table(name).unless_denied_by(stream());
                if action == FailoverAction::Create {
                    access.require(TableOperation::CreateTable.permission(), &table)?;
                }
                access.require(TableOperation::BatchWriteItem.permission(), &table)
            }
            PositionKind::Pipe => {
                let pipe = access.pipe(name, Some(self.stream.name.as_str()));
                access.require(OwnOperation::UpdatePipe.permission(), &pipe)
            }
            PositionKind::Queue => {
                if let Some(queue) = moves::find_queue(self.stream, name) {
                    let queue = access.queue(self.stream, queue);
                    return access.require(Action::UpdateQueue.permission(), &queue);
                }
                access.require(
                    Action::CreateQueue.permission(),
                    &access.new_queue(stream()),
                )?;
                access.require(ASSOCIATE_STREAMS_WITH_QUEUE, &stream())
            }
        }
    }

    /// Moves the consumer, or creates it.
    async fn place(
        &self,
        source: &ConsumerPosition,
        to: Destination<'_>,
        direction: Direction,
    ) -> Result<(), ApiError> {
        let services = self.services;
        let name = &source.name;
        match source.kind {
            PositionKind::Application => {
                let application = match self.application(name) {
                    LocalApplication::Found(application) => application,
                    _ => Application::without_leases(name, self.stream),
                };
                moves::move_application(services, &application, to).await
            }
            PositionKind::Pipe => moves::move_pipe(services, name, to).await,
            PositionKind::Queue => match moves::find_queue(self.stream, name) {
                Some(queue) => moves::move_queue(services, queue, to, direction).await,
                None => moves::create_queue(services, name, attributes(source.detail), to).await,
            },
        }
    }
}

fn attributes(detail: ConsumerDetail) -> QueueAttributes {
    match detail {
        ConsumerDetail::Queue {
            visibility_timeout_seconds,
            max_receive_count,
        } => QueueAttributes {
            visibility_timeout_secs: visibility_timeout_seconds,
            max_receive_count,
        },
        _ => QueueAttributes::default(),
    }
}
