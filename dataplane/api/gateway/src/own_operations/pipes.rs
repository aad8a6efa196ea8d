//! What pipes do, and how users control them: `ListPipes` and `UpdatePipe`. Their workers keep leases and positions with
//! `ListPipeState` and `WritePipeState`.

use anabranch_consumers::{ConsumerLag, Retention, Roles, leases, measure, missed_records};
use anabranch_crds::desired_pipe::is_in_future;
use anabranch_crds::refusal::RESET_TO_FUTURE;
use anabranch_domain::names::TABLES_STREAM;
use anabranch_pipe_api::failover::PositionKind;
use anabranch_pipe_api::pipe_state::{
    HANDLED, LEASES, ListPipeStateInput, ListPipeStateOutput, ORIGINS, PAUSED, PipeEntries,
    PipeLease, PipeOrigin, TOTALS, UPDATE_PIPE, UpdatePipeInput, WINDOWS, WORKERS,
};
use anabranch_status::shapes::{Level, Pipe, PipeList};
use anabranch_wire::versioned_json::decode;
use anabranch_wire::{Action, ApiError, ErrorKind};
use bytes::Bytes;
use serde::Deserialize;

use super::{OwnOperation, PipeWrite, parse};
use crate::access::{Access, denied};
use crate::pipe_content;
use crate::replicated_state::send_to_state;
use crate::request::errors::of_pipe_catalog;
use crate::request::errors::{invalid_argument, tables_unavailable};
use crate::services::Services;
use anabranch_catalog::pipes::PipeCatalog as _;

/// Executes `WritePipeState`.
pub(super) async fn write_state(
    services: &Services,
    access: &Access<'_>,
    write: &PipeWrite,
    body: &Bytes,
) -> Result<Bytes, ApiError> {
    if write.has_sign_out && !access.is_unlimited() {
        return Err(denied("Only the console changes sign-outs."));
    }
    pipe_content::write(services, body.clone()).await
}

/// Executes `ListPipeState`, without the record content that the caller may not read.
pub(super) async fn list_state(
    services: &Services,
    access: &Access<'_>,
    body: &Bytes,
) -> Result<ListPipeStateOutput, ApiError> {
    let mut listed = pipe_content::list(services, body.clone()).await?;
    let may_read = |stream: &str| {
        [Action::GetRecords, Action::SubscribeToShard]
            .into_iter()
            .any(|action| access.may_on_stream(action, stream))
    };
    // The name of a window ends with `ACCOUNT:STREAM:CREATED:SHARD#GENERATION`.
    let mut windows = listed.entries.keys().filter(|it| it.starts_with(WINDOWS));
    if windows.any(|name| !may_read(name.rsplit(':').nth(2).unwrap_or_default())) {
        return Err(denied(
            "The state of a window needs the permission to read its stream.",
        ));
    }
    pipe_content::withhold(services, &mut listed.entries, may_read).await?;
    withhold_errors(access, &mut listed.entries);
    Ok(listed)
}

/// The error of a target can quote a record, so it needs the permission for `GetRecords`.
fn withhold_errors(access: &Access<'_>, entries: &mut PipeEntries) {
    let may_read = |stream: &str| access.may_on_stream(Action::GetRecords, stream);
    pipe_content::withhold_from_reports(entries, may_read);
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ListPipesInput {
    wants_current: bool,
    /// A pipe whose count of expired records is to include those that it has not noticed yet.
    count_missed_by: Option<String>,
}

/// Executes `ListPipes`. Only a single server knows all orders to its pipes, so a cluster always answers with the cached lags.
pub(super) async fn list_as_asked(
    services: &Services,
    access: &Access<'_>,
    body: &[u8],
) -> Result<PipeList, ApiError> {
    let input: ListPipesInput = parse(body).unwrap_or_default();
    if let Some(name) = input.count_missed_by {
        let mut pipes = visible(services, access, &[]).await?;
        pipes.retain(|pipe| pipe.pipe_name == name);
        for pipe in &mut pipes {
            count_missed(services, pipe).await?;
        }
        return Ok(PipeList {
            pipes,
            is_current: false,
        });
    }
    if !input.wants_current || services.pipes.is_none() || services.pipe_orders.may_be_pending() {
        return list(services, access).await;
    }
    let lags = measure(
        &services.snapshot(),
        &*services.shards,
        &*services.states,
        &*services.clock,
    )
    .await;
    let lags = lags.map_err(|error| tables_unavailable(&error))?;
    Ok(PipeList {
        pipes: visible(services, access, &lags).await?,
        is_current: true,
    })
}

/// A pipe that is paused, or waits for the end of a batch window, does not see that its next records are gone.
async fn count_missed(services: &Services, pipe: &mut Pipe) -> Result<(), ApiError> {
    let snapshot = services.snapshot();
    let Some(stream) = snapshot.streams.get(pipe.stream_name.as_str()) else {
        return Ok(());
    };
    let name = &pipe.pipe_name;
    let lease_key = format!("{LEASES}{name}");
    let origin_key = format!("{ORIGINS}{name}");
    let stored = entries(services, &[&lease_key, &origin_key]).await?;
    let lease = (stored.get(&lease_key)).and_then(|it| decode::<PipeLease>(&lease_key, it).ok());
    let origin = (stored.get(&origin_key))
        .and_then(|it| decode::<PipeOrigin>(&origin_key, it).ok())
        .filter(|it| lease.is_some_and(|lease| it.is_current(lease.generation, &pipe.stream_name)));

    let listed = leases(&snapshot, &*services.states).await;
    let listed = listed.map_err(|error| tables_unavailable(&error))?;
    let missed = missed_records(
        &snapshot,
        stream,
        name,
        &listed,
        origin.as_ref(),
        &*services.shards,
    )
    .await
    .map_err(|error| ApiError::new(ErrorKind::ServiceUnavailable, error.to_string()))?;
    let counts = pipe.counts.get_or_insert_default();
    counts.expired = counts.expired.max(missed);
    Ok(())
}

pub(super) async fn list(services: &Services, access: &Access<'_>) -> Result<PipeList, ApiError> {
    Ok(PipeList {
        pipes: visible(services, access, &services.lags().await?).await?,
        is_current: false,
    })
}

/// The pipes of all streams whose consumers the caller may list.
async fn visible(
    services: &Services,
    access: &Access<'_>,
    lags: &[ConsumerLag],
) -> Result<Vec<Pipe>, ApiError> {
    let mut pipes = all(services, access, lags).await?;
    pipes.retain(|pipe| access.may_on_stream(Action::ListStreamConsumers, &pipe.stream_name));
    Ok(pipes)
}

/// Pauses, moves or unblocks a pipe. Needs the permission `anabranch:UpdatePipe` for its stream.
pub(super) async fn update(
    services: &Services,
    access: &Access<'_>,
    input: &UpdatePipeInput,
    body: &Bytes,
) -> Result<Bytes, ApiError> {
    let pipes = all(services, access, &[]).await?;
    let found = pipes.iter().find(|pipe| pipe.pipe_name == input.pipe_name);
    let stream = found.map(|pipe| pipe.stream_name.as_str());
    let target = access.pipe(&input.pipe_name, stream);
    access.require(OwnOperation::UpdatePipe.permission(), &target)?;
    if let Some(stream) = stream.filter(|_| input.start.is_some() || input.skip_record.is_some()) {
        refuse_on_standby(services, PositionKind::Pipe, stream, &input.pipe_name).await?;
    }
    let now = services.now().as_millis().cast_signed();
    if (input.start.as_ref()).is_some_and(|start| is_in_future(start, now)) {
        let name = &input.pipe_name;
        let message = format!("Pipe {name} stays where it is: {RESET_TO_FUTURE}.");
        return Err(invalid_argument(message));
    }
    send_to_state(services, UPDATE_PIPE, body.clone()).await
}

/// What workers have stored about themselves and their pipes.
pub(crate) async fn reports(
    services: &Services,
    access: &Access<'_>,
) -> Result<PipeEntries, ApiError> {
    let prefixes = [
        &[HANDLED, LEASES, PAUSED, TOTALS, WORKERS][..],
        &Roles::PREFIXES,
    ];
    let mut entries = entries(services, &prefixes.concat()).await?;
    withhold_errors(access, &mut entries);
    Ok(entries)
}

/// The entries with these prefixes, decrypted.
pub(super) async fn entries(
    services: &Services,
    prefixes: &[&str],
) -> Result<PipeEntries, ApiError> {
    // A request would create the stream of the state.
    if !services.snapshot().streams.contains_key(TABLES_STREAM) {
        return Ok(PipeEntries::new());
    }
    let input = ListPipeStateInput {
        prefixes: prefixes.iter().map(|it| (*it).to_owned()).collect(),
    };
    let body = serde_json::to_vec(&input).unwrap_or_default();
    Ok(pipe_content::list(services, body.into()).await?.entries)
}

/// Rejects a command that changes what a consumer has yet to process, if the consumer would forget the change because it stands by.
pub(crate) async fn refuse_on_standby(
    services: &Services,
    kind: PositionKind,
    stream: &str,
    name: &str,
) -> Result<(), ApiError> {
    let entries = entries(services, &Roles::PREFIXES).await?;
    if Roles::of(&entries, services.now()).follows(kind, stream, name) {
        return Err(invalid_argument(format!(
            "The {kind} {name} stands by at this site and follows the other one, so it would forget this change. \
             Try again when `anabranch failover` has made it active here."
        )));
    }
    Ok(())
}

/// All pipes that have ever run, or are in the catalog.
pub(super) async fn all(
    services: &Services,
    access: &Access<'_>,
    lags: &[ConsumerLag],
) -> Result<Vec<Pipe>, ApiError> {
    of_reports(services, &reports(services, access).await?, lags).await
}

/// Like [`all`], for a caller that has read the [`reports`] already.
pub(super) async fn of_reports(
    services: &Services,
    entries: &PipeEntries,
    lags: &[ConsumerLag],
) -> Result<Vec<Pipe>, ApiError> {
    let snapshot = services.snapshot();
    let now = services.now();
    let retention = |name: &str| Some(Retention::of(snapshot.streams.get(name)?, now));
    let mut reported = anabranch_status::pipes(entries, lags, retention, now);
    for pipe in &mut reported {
        warn_of_missing_stream(pipe, |name| snapshot.streams.contains_key(name));
        if let Some(mirror) = &mut pipe.mirror {
            let target = snapshot.streams.get(pipe.stream_name.as_str());
            let purge = target.and_then(|stream| stream.purge.as_ref());
            mirror.purged_at = purge.map(|it| it.time.as_millis().cast_signed());
        }
    }
    let Some(catalog) = &services.pipes else {
        return Ok(reported);
    };
    let objects = catalog.list().await.map_err(of_pipe_catalog)?;
    Ok(anabranch_status::with_pipe_objects(reported, &objects))
}

/// A worker notices that its dead-letter stream is missing only when a record fails. A pipe with another problem shows that first.
fn warn_of_missing_stream(pipe: &mut Pipe, exists: impl Fn(&str) -> bool) {
    let letters = pipe.dead_letters.as_ref();
    let stream = letters.and_then(|letters| letters.stream.as_deref());
    let Some(missing) = stream.filter(|name| !exists(name)) else {
        return;
    };
    let conjunction = match pipe.level {
        Level::Ok => "but",
        _ if pipe.has_only_rejections => "and",
        _ => return,
    };
    pipe.state = format!(
        "{}, {conjunction} its dead-letter stream {missing} does not exist, so a rejected record would block it",
        pipe.state
    );
    pipe.level = Level::Warning;
    pipe.has_only_rejections = false;
}
