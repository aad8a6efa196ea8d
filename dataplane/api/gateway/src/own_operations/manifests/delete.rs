//! `DeleteManifests`: deletes objects, and says in a dry run what goes with them.

use anabranch_catalog::manifests::StreamSettings;
use anabranch_catalog::manifests::api::{
    DeleteManifestsInput, DeleteManifestsOutput, DeleteOutcome, DeletedObject, Kind, ObjectName,
};
use anabranch_catalog::pipes::PipeCatalogError;
use anabranch_consumers::{ConsumerLag, Kind as ConsumerKind};
use anabranch_crds::Secrets;
use anabranch_domain::catalog::{
    Change, DeleteQueue, DeleteStream, DeregisterConsumer, Queue, Stream,
};
use anabranch_status::shapes::Pipe;
use anabranch_wire::{Action, ApiError};
use futures_util::future::join_all;
use tokio::time::timeout;

use super::formats::{self, StreamFormat};
use super::found::{Found, Part, missing_target};
use super::pipes::{Pipes, is_of_pipes};
use super::plan::{Plan, Subject, interrupted};
use super::{MEASURE_TIMEOUT, about, check_no_owner};
use crate::access::Access;
use crate::own_operations::pipes::list as list_pipes;
use crate::request::errors::of_pipe_catalog;
use crate::request::errors::{in_use, validation};
use crate::services::Services;

pub(super) async fn delete(
    services: &Services,
    access: &Access<'_>,
    input: DeleteManifestsInput,
) -> Result<DeleteManifestsOutput, ApiError> {
    let mut names = input.objects;
    names.sort_by(|left, right| right.kind.cmp(&left.kind).then(left.name.cmp(&right.name)));
    names.dedup();
    let pipes = Pipes::open_for(services, access, &names, "delete")?;
    let mut plan = Plan::new(services, access);
    let mut objects = Vec::new();
    let is_deleted = |stream: &str| names.contains(&ObjectName::new(Kind::DataStream, stream));
    let formats = formats::stored(services, access.snapshot(), is_deleted);
    for name in &names {
        let planned = match &pipes {
            Some(pipes) if is_of_pipes(name.kind) => {
                check_pipe_or_secret(pipes, name, &names, &formats)
            }
            _ => plan_deletion(services, access, &mut plan, name).await,
        };
        objects.push(DeletedObject {
            kind: name.kind,
            name: name.name.clone(),
            outcome: planned.map_err(|error| about(name, error))?,
            losses: Vec::new(),
        });
    }

    if input.dry_run {
        add_losses(services, access, &mut objects, &names).await;
        return Ok(DeleteManifestsOutput { objects });
    }
    if let Some(pipes) = &pipes {
        // The pipes come first.
        for (earlier, pipe) in objects.iter().enumerate() {
            if pipe.kind != Kind::Pipe {
                break;
            }
            match pipes.catalog.delete(pipe.name.clone()).await {
                Ok(()) | Err(PipeCatalogError::NotFound(_)) => {}
                Err(error) => return Err(interrupted(of_pipe_catalog(error), earlier)),
            }
        }
    }
    plan.commit().await?;
    if let Some(pipes) = pipes {
        // Any change removes the objects that only the deleted streams have named.
        let removing = pipes.catalog.apply(Vec::new(), Secrets::new());
        removing
            .await
            .map_err(|error| interrupted(of_pipe_catalog(error), objects.len()))?;
    }
    Ok(DeleteManifestsOutput { objects })
}

/// A Secret is stored while a pipe or a stream names it, so it goes with the last of them. So does a `ConfigMap`.
fn check_pipe_or_secret(
    pipes: &Pipes<'_>,
    object: &ObjectName,
    deleted: &[ObjectName],
    formats: &[StreamFormat],
) -> Result<DeleteOutcome, ApiError> {
    let Some(stored) = pipes.find(object) else {
        return Ok(DeleteOutcome::NotFound);
    };
    check_no_owner(stored.owner.as_deref())?;
    if object.kind == Kind::Pipe {
        return Ok(DeleteOutcome::Deleted);
    }
    if let Some(user) = formats.iter().find(|it| it.names(object)) {
        return Err(in_use(format!("the stream {} needs it", user.stream)));
    }
    for pipe in &pipes.before.pipes {
        let name = &pipe.name;
        // A pipe that this release cannot read may name any Secret.
        let may_use = pipe.desired.as_ref().map_or(true, |desired| {
            desired.secret_names().contains(&object.key().as_str())
        });
        if may_use && !deleted.contains(&ObjectName::new(Kind::Pipe, name)) {
            return Err(in_use(format!("the pipe {name} needs it")));
        }
    }
    Ok(DeleteOutcome::Deleted)
}

async fn plan_deletion<'a>(
    services: &Services,
    access: &'a Access<'a>,
    plan: &mut Plan<'a>,
    object: &ObjectName,
) -> Result<DeleteOutcome, ApiError> {
    let action = match object.kind {
        Kind::Queue => Action::DeleteQueue,
        Kind::StreamConsumer => Action::DeregisterStreamConsumer,
        Kind::DataStream | Kind::ConfigMap | Kind::Secret | Kind::Pipe => Action::DeleteStream,
    };
    let Some(found) = Found::named(access.snapshot(), object) else {
        access.require(action.permission(), &missing_target(access, object))?;
        return Ok(DeleteOutcome::NotFound);
    };
    let subject = Subject {
        name: object.clone(),
        stream: found.stream.name.to_string(),
        target: found.target(access),
    };
    // Only a caller who may delete the object learns why it has to stay.
    access.require(action.permission(), &subject.target)?;
    let origin = services.status.origin(object);
    check_no_owner(origin.owner.as_deref())?;
    if origin.retains_records() {
        return Err(validation(
            "its deletionPolicy is Retain: use `kubectl delete`, which keeps its records, or DeleteStream, which deletes them",
        ));
    }
    if object.kind == Kind::DataStream && StreamSettings::stored(found.stream).is_retained {
        return Err(validation(
            "its deletionPolicy is Retain: apply it with `deletionPolicy: Delete` first, or use DeleteStream, which deletes its records",
        ));
    }
    let stream = found.stream.name.clone();
    let change: Change = match found.part {
        Part::Queue(queue) => DeleteQueue { id: queue.id }.into(),
        Part::Consumer(consumer) => {
            let consumer = consumer.name.clone();
            DeregisterConsumer { stream, consumer }.into()
        }
        Part::Stream => {
            check_parts(services, access, plan, found)?;
            let deletion = DeleteStream {
                name: stream,
                enforce_consumer_deletion: true,
            };
            deletion.into()
        }
    };
    plan.add(subject, change).await?;
    Ok(DeleteOutcome::Deleted)
}

/// The consumers of a stream go with it, but its queues must be deleted by name.
fn check_parts(
    services: &Services,
    access: &Access<'_>,
    plan: &Plan<'_>,
    stream: Found<'_>,
) -> Result<(), ApiError> {
    for consumer in Found::parts(stream.stream, Kind::StreamConsumer) {
        let name = consumer.name();
        let owner = services.status.origin(&name).owner;
        check_no_owner(owner.as_deref()).map_err(|error| about(&name, error))?;
    }
    let remaining = plan.snapshot.stream(stream.stream.name.as_str());
    let queues: Vec<_> = remaining
        .into_iter()
        .flat_map(|it| it.queues.values())
        .filter(|queue| {
            access.may(
                Action::DescribeQueue.permission(),
                &access.queue(stream.stream, queue),
            )
        })
        .map(|it| it.name.as_str())
        .collect();
    if queues.is_empty() {
        return Ok(());
    }
    let list = queues.join(", ");
    Err(in_use(format!("first delete its queues: {list}")))
}

async fn add_losses(
    services: &Services,
    access: &Access<'_>,
    objects: &mut [DeletedObject],
    deleted: &[ObjectName],
) {
    let mut pipes = Some(Vec::new());
    if (objects.iter()).any(|it| matches!(it.kind, Kind::DataStream | Kind::Pipe)) {
        let listed = timeout(MEASURE_TIMEOUT, list_pipes(services, access)).await;
        pipes = listed.ok().and_then(Result::ok).map(|it| it.pipes);
    }
    for object in objects.iter_mut().filter(|it| it.kind == Kind::Pipe) {
        let pipe = pipes
            .iter()
            .flatten()
            .find(|it| it.pipe_name == object.name);
        let count = pipe.and_then(|pipe| pipe.dead_letters.as_ref()?.count);
        object
            .losses
            .extend(count.filter(|count| *count > 0).map(|count| {
                format!("Dead letters that can no longer be listed or replayed: {count}.")
            }));
    }
    if let Some(pipes) = &mut pipes {
        pipes.retain(|pipe| !deleted.contains(&ObjectName::new(Kind::Pipe, &pipe.pipe_name)));
    }
    let mut pending = Vec::new();
    for object in objects {
        if object.outcome == DeleteOutcome::Deleted {
            pending.push(add_losses_of(services, access, object, pipes.as_deref()));
        }
    }
    join_all(pending).await;
}

/// `pipes` are those that stay. `None` if they are not known.
async fn add_losses_of(
    services: &Services,
    access: &Access<'_>,
    object: &mut DeletedObject,
    pipes: Option<&[Pipe]>,
) {
    let Some(found) = Found::named(
        access.snapshot(),
        &ObjectName::new(object.kind, &object.name),
    ) else {
        let loss = if object.kind == Kind::Pipe {
            "The pipe stops, and its position is lost. What it has delivered stays."
        } else {
            "The values of the Secret are lost."
        };
        object.losses.insert(0, loss.to_owned());
        return;
    };
    object.losses = match found.part {
        Part::Stream => {
            let mut losses = stream_losses(access, found.stream, pipes);
            losses.extend(application_losses(services, access, found.stream).await);
            losses
        }
        Part::Queue(queue) => queue_losses(services, access, found.stream, queue).await,
        Part::Consumer(_) => vec!["Its subscriptions end, and its ARN becomes invalid.".to_owned()],
    };
}

fn stream_losses(access: &Access<'_>, stream: &Stream, pipes: Option<&[Pipe]>) -> Vec<String> {
    let name = stream.name.as_str();
    let mut losses = vec![format!("All records of the stream {name} are lost.")];
    if access.may_on_stream(Action::ListStreamConsumers, name) {
        let consumers = stream.consumers.keys();
        losses.extend(
            consumers.map(|consumer| format!("Its registered consumer {consumer} is deleted.")),
        );
    } else if !stream.consumers.is_empty() {
        losses.push("Its registered consumers are deleted.".to_owned());
    }
    let Some(pipes) = pipes else {
        losses.push("Pipes that use it lose their source, their target or their dead letters. They cannot be listed now.".to_owned());
        return losses;
    };
    for pipe in pipes {
        let parts = pipe.parts_in_stream(name);
        losses.extend(parts.map(|part| format!("The pipe {} loses its {part}.", pipe.pipe_name)));
    }
    losses
}

async fn application_losses(
    services: &Services,
    access: &Access<'_>,
    stream: &Stream,
) -> Vec<String> {
    let name = stream.name.as_str();
    if !access.may_on_stream(Action::ListStreamConsumers, name) {
        return Vec::new();
    }
    let Ok(Ok(lags)) = timeout(MEASURE_TIMEOUT, services.lags()).await else {
        return vec![
            "KCL applications that read it lose their checkpoints. They cannot be listed now."
                .to_owned(),
        ];
    };
    let readers = lags.iter().filter(|lag| {
        lag.kind == ConsumerKind::LeaseTable && lag.stream.as_ref() == Some(&stream.name)
    });
    let loss = |lag: &ConsumerLag| {
        let application = &lag.consumer;
        format!(
            "The application {application} loses its checkpoints. To read a new stream of this name, it needs `anabranch consumers reset {application} --stream {name} --to trim-horizon`."
        )
    };
    readers.map(loss).collect()
}

async fn queue_losses(
    services: &Services,
    access: &Access<'_>,
    stream: &Stream,
    queue: &Queue,
) -> Vec<String> {
    let mut losses = vec![
        "The queue forgets which records are unacknowledged or dead letters. The records stay in the stream."
            .to_owned(),
    ];
    if access.may(
        Action::DescribeQueue.permission(),
        &access.queue(stream, queue),
    ) && let Ok(Ok(Some(backlog))) =
        timeout(MEASURE_TIMEOUT, services.queues.backlog(stream, queue)).await
    {
        let unacknowledged = backlog.visible + backlog.in_flight;
        let dead = backlog.dead_visible + backlog.dead_in_flight;
        losses.push(format!(
            "Unacknowledged records: {unacknowledged}. Dead letters: {dead}."
        ));
    }
    losses
}
