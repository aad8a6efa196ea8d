//! The changes of one call: authorizes each, tries it on a copy of the snapshot, and commits them when all have passed.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_catalog::manifests::api::ObjectName;
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{
    Change, ConsumerStatus, Resource, Snapshot, StreamBecameActive, StreamMode, StreamStatus,
};
use anabranch_wire::{ApiError, ErrorKind};
use tokio::time::Instant;

use super::{about, permissions};
use crate::access::kinesis::ASSOCIATE_STREAMS_WITH_QUEUE;
use crate::access::{Access, Audit, Declaration, Target};
use crate::operations::check_no_channels;
use crate::request::errors::{ErrorContext, from_change_error, in_use};
use crate::request::{change, queues};
use crate::services::Services;

/// No change begins after this time. With [`COMPLETION_WAIT_MAX`], the call ends before its client times out.
const COMMIT_TIME_LIMIT: Duration = Duration::from_secs(15);
/// How long the call then waits for its streams and consumers to become active or to disappear.
const COMPLETION_WAIT_MAX: Duration = Duration::from_secs(5);

/// The object that changes are for.
#[derive(Clone)]
pub(super) struct Subject<'a> {
    pub name: ObjectName,
    /// The name of the stream, or of the stream that the object reads.
    pub stream: String,
    pub target: Target<'a>,
}

struct Step<'a> {
    subject: Subject<'a>,
    action: &'static str,
    change: Change,
}

pub(super) struct Plan<'a> {
    services: &'a Services,
    access: &'a Access<'a>,
    pub now: Timestamp,
    /// The catalog after all steps.
    pub snapshot: Snapshot,
    steps: Vec<Step<'a>>,
    /// The changes that record manifests as applied, by stream. They change no setting, so they have no audit line.
    pub completions: BTreeMap<String, Change>,
    /// The stream of each committed step.
    committed: Vec<String>,
    deadline: Instant,
}

impl<'a> Plan<'a> {
    pub(super) fn new(services: &'a Services, access: &'a Access<'a>) -> Self {
        Self {
            services,
            access,
            now: services.now(),
            snapshot: access.snapshot().clone(),
            steps: Vec::new(),
            completions: BTreeMap::new(),
            committed: Vec::new(),
            deadline: Instant::now() + COMMIT_TIME_LIMIT,
        }
    }

    /// Fails unless the caller may make the change, and the catalog would accept it.
    pub(super) async fn add(
        &mut self,
        subject: Subject<'a>,
        change: Change,
    ) -> Result<(), ApiError> {
        let step = self.authorize(subject, change)?;
        let ends_channels = match &step.change {
            Change::DeleteStream(_) => true,
            Change::UpdateStreamMode(update) => update.mode == StreamMode::Provisioned,
            _ => false,
        };
        if ends_channels && let Some(stream) = self.snapshot.stream(&step.subject.stream) {
            check_no_channels(self.services, stream).await?;
        }
        self.try_change(&step.change, &step.subject.stream)?;
        if let Change::CreateConfiguredStream(creation) = &step.change {
            let active = StreamBecameActive {
                name: creation.stream.name.clone(),
                uid: creation.stream.uid,
            };
            self.try_change(&active.into(), &step.subject.stream)?;
        }
        self.steps.push(step);
        Ok(())
    }

    fn authorize(&self, mut subject: Subject<'a>, change: Change) -> Result<Step<'a>, ApiError> {
        let access = self.access;
        let action = permissions::action(&change)
            .ok_or_else(|| ApiError::bare(ErrorKind::InternalFailure))?
            .permission();
        let stream = access.stream_named(&subject.stream);
        if matches!(change, Change::CreateQueue(_)) {
            access.require(ASSOCIATE_STREAMS_WITH_QUEUE, &stream)?;
        } else if matches!(change, Change::RegisterConsumer(_)) {
            subject.target = stream;
        }
        access.require(action, &subject.target)?;
        for further in permissions::further_actions(&change) {
            access.require(further.permission(), &subject.target)?;
        }
        let current = self.snapshot.stream(&subject.stream);
        if let Some(action) = permissions::of_size(&change, current.map(|it| &**it)) {
            access.require(action.permission(), &subject.target)?;
        }
        Ok(Step {
            subject,
            action,
            change,
        })
    }

    fn try_change(&mut self, change: &Change, resource: &str) -> Result<(), ApiError> {
        let account = &self.snapshot.account;
        let (next, _) = self
            .snapshot
            .apply(change, self.now)
            .map_err(|refusal| from_change_error(&refusal, ErrorContext { account, resource }))?;
        self.snapshot = next;
        Ok(())
    }

    /// Leaves the shorter retentions to [`Self::commit`]. They delete records, so they wait until all else has succeeded.
    pub(super) async fn commit_all_but_decreases(&mut self) -> Result<(), ApiError> {
        for step in std::mem::take(&mut self.steps) {
            if matches!(step.change, Change::DecreaseRetention(_)) {
                self.steps.push(step);
            } else {
                self.commit_step(step).await?;
            }
        }
        Ok(())
    }

    /// Commits the remaining steps, and waits for their completion.
    pub(super) async fn commit(mut self) -> Result<(), ApiError> {
        for step in std::mem::take(&mut self.steps) {
            self.commit_step(step).await?;
        }
        for (stream, completion) in self.completions {
            commit_change(self.services, completion, &stream, self.deadline)
                .await
                .map_err(|error| interrupted(error, self.committed.len()))?;
        }
        let streams = self.committed;
        let is_complete =
            |snapshot: &Snapshot| streams.iter().all(|stream| is_settled(snapshot, stream));
        change::wait_before(
            self.services,
            Instant::now() + COMPLETION_WAIT_MAX,
            is_complete,
        )
        .await;
        Ok(())
    }

    /// Commits one change, with the audit line of its operation.
    async fn commit_step(&mut self, step: Step<'a>) -> Result<(), ApiError> {
        let Subject {
            name,
            stream,
            target,
        } = step.subject;
        let audit = Audit::Always(format!("the manifest of {name}").into_bytes());
        let declaration = Declaration::new(step.action, audit, step.action, target);
        let admitted = self.access.admit(&declaration)?;
        let result = commit_change(self.services, step.change, &stream, self.deadline).await;
        admitted
            .finish(result)
            .map_err(|error| interrupted(about(&name, error), self.committed.len()))?;
        self.committed.push(stream);
        Ok(())
    }
}

/// Says that a failed call has made some of its changes.
pub(super) fn interrupted(error: ApiError, committed: usize) -> ApiError {
    if committed == 0 {
        return error;
    }
    let message = error.message.unwrap_or_default();
    let cause = message.trim_end_matches('.');
    let advice = "The changes before this one are made. Repeat the request for the rest.";
    ApiError::new(error.kind, format!("{cause}. {advice}"))
}

async fn commit_change(
    services: &Services,
    mut change: Change,
    stream: &str,
    deadline: Instant,
) -> Result<(), ApiError> {
    change::wait_before(services, deadline, |it| is_ready(it, &change, stream)).await;
    if Instant::now() >= deadline {
        return Err(in_use(format!(
            "the stream {stream} did not become ready within the time of one request"
        )));
    }
    let before = services.snapshot();
    // A consumer that this call has registered is younger than that of the trial.
    if let Change::PutResourcePolicy(put) = &mut change
        && let Resource::Consumer {
            consumer,
            created_secs,
            ..
        } = &mut put.resource
        && let Some(registered) = before
            .stream(stream)
            .and_then(|it| it.consumers.get(&*consumer))
    {
        *created_secs = registered.created.as_secs();
    }
    let after = change::commit(services, change.clone(), stream).await?;
    if let Change::CreateQueue(creation) = &change
        && let Some((source, queue)) = after.queue(creation.id)
    {
        queues::open_new(services, source, queue).await;
    }
    if let Change::DeleteQueue(deletion) = &change
        && let Some((source, queue)) = before.queue(deletion.id)
    {
        queues::remove_state(services, source, queue).await;
    }
    Ok(())
}

/// Whether the streams that earlier steps have created no longer keep the catalog from accepting `change`.
fn is_ready(snapshot: &Snapshot, change: &Change, stream: &str) -> bool {
    if matches!(change, Change::CreateConfiguredStream(_)) {
        let limit = snapshot.limits.creating_streams;
        return limit.is_none_or(|max| snapshot.totals().creating_streams < max);
    }
    let found = snapshot.stream(stream);
    matches!(
        change,
        Change::DeleteStream(_) | Change::SetManifestValues(_)
    ) || found.is_none_or(|it| it.status != StreamStatus::Creating)
}

fn is_settled(snapshot: &Snapshot, stream: &str) -> bool {
    snapshot.stream(stream).is_none_or(|found| {
        let mut consumers = found.consumers.values();
        found.status == StreamStatus::Active
            && consumers.all(|consumer| consumer.status == ConsumerStatus::Active)
    })
}
