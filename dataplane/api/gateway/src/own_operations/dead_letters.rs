//! `ListDeadLetters`, `ReplayDeadLetters`, `DescribeReplay` and `DiscardDeadLetters`: the dead letters of a pipe.
//!
//! Reading them needs the permission for `GetRecords`. The others need that for `UpdatePipe`, which can repeat and skip records too.

mod bucket;
mod stream;

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_pipe_api::dead_letters::{
    DISCARDS_TOKEN, DescribeReplayInput, DescribeReplayOutput, DiscardDeadLettersOutput,
    HandleDeadLettersInput, Handled, IDS_MAX, LetterPage, ListDeadLettersInput, PageQuery,
    ReplayDeadLettersOutput, ReplayOrder, Selection, is_id_of,
};
use anabranch_pipe_api::pipe_state::{HANDLED, PipeEntries, REPLAYS};
use anabranch_status::shapes::{DeadLetterSummary, Pipe};
use anabranch_wire::versioned_json::{Unreadable, decode};
use anabranch_wire::{Action, ApiError, ErrorKind};
use serde_json::json;

use super::entries;
use super::{OwnOperation, find_stream, pipes};
use crate::access::Access;
use crate::pipe_content;
use crate::request::errors::invalid_argument;
use crate::services::Services;

/// How often a change is tried. Each failure is the success of another writer.
const CONFLICTS_MAX: usize = 20;
/// The action that replays and discards need.
pub(super) const HANDLE: &str = OwnOperation::UpdatePipe.permission();

pub(super) async fn list(
    services: &Services,
    access: &Access<'_>,
    input: ListDeadLettersInput,
) -> Result<LetterPage, ApiError> {
    let read = Action::GetRecords.permission();
    let pipe = find_pipe(services, access, &input.pipe_name, read).await?;
    let summary = summary_of(&pipe)?;
    if let Some(failures) = &summary.stream {
        access.require(read, &access.stream_named(failures))?;
    }
    let name = &pipe.pipe_name;
    let stored = entries::read(services, name, &[HANDLED]).await?;
    let mut query = PageQuery {
        id: random_id(services),
        limit: input.limit,
        next_token: input.next_token,
        handled: Handled::of(name, &stored).map_err(|error| unreadable(&error))?,
    };
    if let Some(page) = query.take_skipped() {
        return Ok(page);
    }
    let has_destination = summary.stream.is_some() || summary.bucket.is_some();
    if !has_destination {
        query
            .next_token
            .get_or_insert_with(|| DISCARDS_TOKEN.to_owned());
    }
    let discards_follow = summary.discarded > 0 && !query.is_for_discards();
    let mut page = if let Some(failures) =
        summary.stream.as_ref().filter(|_| !query.is_for_discards())
    {
        let snapshot = services.snapshot();
        let failures = Arc::clone(find_stream(&snapshot, failures)?);
        let shards = Arc::clone(&services.shards);
        let name = name.clone();
        let scan = Box::pin(async move { stream::page(&*shards, &failures, &name, &query).await });
        services.long_calls.run(access.caller(), 0, scan).await?
    } else {
        check_worker(&pipe)?;
        bucket::page(services, name, &query).await?
    };
    if discards_follow {
        page.next_token
            .get_or_insert_with(|| DISCARDS_TOKEN.to_owned());
    }
    Ok(page)
}

/// Stores the order for the worker, which marks the dead letters when it has delivered them.
pub(super) async fn replay(
    services: &Services,
    access: &Access<'_>,
    input: &HandleDeadLettersInput,
) -> Result<ReplayDeadLettersOutput, ApiError> {
    let pipe = find_pipe(services, access, &input.pipe_name, HANDLE).await?;
    summary_of(&pipe)?;
    check_choice(input)?;
    check_worker(&pipe)?;
    let name = &pipe.pipe_name;
    if pipe.is_standby {
        return Err(invalid_argument(format!(
            "Pipe {name} stands by at this site. Try again when `anabranch failover` has made it active here."
        )));
    }
    if pipe.is_paused {
        let message = format!("Pipe {name} is paused: resume it first.");
        return Err(invalid_argument(message));
    }

    let key = format!("{REPLAYS}{name}");
    for _ in 0..CONFLICTS_MAX {
        let stored = entries::read(services, name, &[HANDLED, REPLAYS]).await?;
        let handled = Handled::of(name, &stored).map_err(|error| unreadable(&error))?;
        let last = last_order(name, &stored)?;
        if let Some(running) = last.as_ref().filter(|last| last.result.is_none()) {
            let is_same = match &running.letters {
                Some(Selection::Only(ids)) => *ids == unhandled(input, &handled)?,
                Some(Selection::Except(_)) => input.all,
                None => false,
            };
            let output = ReplayDeadLettersOutput {
                replay_id: running.id,
                is_continued: true,
            };
            return is_same.then_some(output).ok_or_else(|| replay_runs(name));
        }
        if !input.all
            && last
                .as_ref()
                .is_some_and(|last| last.is_half_done(&handled))
        {
            return Err(invalid_argument(format!(
                "The last replay of all dead letters of pipe {name} has delivered some and failed: first replay or discard all."
            )));
        }
        // A dead letter can have the end of the last replay or discard as its time.
        let floor = handled.before.max(last.as_ref().map_or(0, |it| it.until));
        let mut order = ReplayOrder {
            from: handled.before,
            until: now(services).max(floor.saturating_add(1)),
            id: random_id(services),
            attempt: 0,
            overwrites: input.overwrite,
            letters: Some(selection(input, handled)?),
            result: None,
        };
        if let Some(last) = &last {
            order = order.continuing(last);
        }
        if entries::replace(services, stored, &key, json!(order)).await? {
            return Ok(ReplayDeadLettersOutput {
                replay_id: order.id,
                is_continued: order.attempt > 0,
            });
        }
    }
    Err(contended())
}

fn selection(input: &HandleDeadLettersInput, handled: Handled) -> Result<Selection, ApiError> {
    if input.all {
        return Ok(Selection::Except(handled.ids));
    }
    let ids = unhandled(input, &handled)?;
    if ids.is_empty() {
        let message = "These dead letters are replayed or discarded already.";
        return Err(invalid_argument(message));
    }
    Ok(Selection::Only(ids))
}

pub(super) async fn describe_replay(
    services: &Services,
    access: &Access<'_>,
    input: &DescribeReplayInput,
) -> Result<DescribeReplayOutput, ApiError> {
    let name = &input.pipe_name;
    find_pipe(services, access, name, HANDLE).await?;
    let mut stored = entries::read(services, name, &[REPLAYS]).await?;
    let may_read = |stream: &str| access.may_on_stream(Action::GetRecords, stream);
    pipe_content::withhold(services, &mut stored, may_read).await?;
    let replay = last_order(name, &stored)?.map(Into::into);
    Ok(DescribeReplayOutput { replay })
}

pub(super) async fn discard(
    services: &Services,
    access: &Access<'_>,
    input: &HandleDeadLettersInput,
) -> Result<DiscardDeadLettersOutput, ApiError> {
    let name = &input.pipe_name;
    summary_of(&find_pipe(services, access, name, HANDLE).await?)?;
    check_choice(input)?;
    let asked_at = now(services);
    for _ in 0..CONFLICTS_MAX {
        let mut stored = entries::read(services, name, &[HANDLED, REPLAYS]).await?;
        // The replay would still deliver what is discarded now.
        if last_order(name, &stored)?.is_some_and(|last| last.result.is_none()) {
            return Err(replay_runs(name));
        }
        let mut handled = Handled::of(name, &stored).map_err(|error| unreadable(&error))?;
        let already_handled = input.ids.iter().filter(|id| handled.contains(id)).count();
        if input.all {
            handled.add_before(asked_at);
            handled.skipped.clear();
        } else {
            let ids = unhandled(input, &handled)?;
            handled.add(&ids);
        }
        // A missing entry is a condition too.
        for prefix in [HANDLED, REPLAYS] {
            stored.entry(format!("{prefix}{name}")).or_default();
        }
        if entries::write(services, stored, handled.entries(name)).await? {
            return Ok(DiscardDeadLettersOutput { already_handled });
        }
    }
    Err(contended())
}

/// Finds the pipe, if the caller may perform `action` on it.
async fn find_pipe(
    services: &Services,
    access: &Access<'_>,
    name: &str,
    action: &str,
) -> Result<Pipe, ApiError> {
    let all = pipes::all(services, access, &[]).await?;
    let found = all.into_iter().find(|pipe| pipe.pipe_name == name);
    let stream = found.as_ref().map(|pipe| pipe.stream_name.as_str());
    access.require(action, &access.pipe(name, stream))?;
    found.ok_or_else(|| {
        let message = format!("Pipe {name} does not exist: `anabranch pipe list` lists the pipes.");
        ApiError::new(ErrorKind::ResourceNotFoundException, message)
    })
}

fn summary_of(pipe: &Pipe) -> Result<&DeadLetterSummary, ApiError> {
    pipe.dead_letters.as_ref().ok_or_else(|| {
        let name = &pipe.pipe_name;
        invalid_argument(if pipe.counts.is_some() {
            format!("Pipe {name} keeps no dead letters: its `onFailure` has no payloads.")
        } else {
            format!("Pipe {name} has not started yet.")
        })
    })
}

fn check_worker(pipe: &Pipe) -> Result<(), ApiError> {
    if pipe.has_lost_worker {
        let name = &pipe.pipe_name;
        let message = format!("No worker runs pipe {name}: start one first.");
        return Err(invalid_argument(message));
    }
    Ok(())
}

fn check_choice(input: &HandleDeadLettersInput) -> Result<(), ApiError> {
    if input.all != input.ids.is_empty() {
        return Err(invalid_argument("Set either Ids or All."));
    }
    let name = &input.pipe_name;
    match input.ids.iter().find(|id| !is_id_of(name, id)) {
        Some(id) => Err(invalid_argument(format!(
            "{id:.64} is not the ID of a dead letter of pipe {name}."
        ))),
        None => Ok(()),
    }
}

/// The IDs of the request that are not marked yet. Fails if their marks would not fit.
fn unhandled(
    input: &HandleDeadLettersInput,
    handled: &Handled,
) -> Result<BTreeSet<String>, ApiError> {
    let unmarked = input.ids.iter().filter(|id| !handled.contains(id));
    let ids: BTreeSet<String> = unmarked.cloned().collect();
    if handled.ids.len() + ids.len() > IDS_MAX {
        return Err(invalid_argument(format!(
            "A pipe remembers at most {IDS_MAX} dead letters that were handled by their IDs: replay or discard all the rest."
        )));
    }
    Ok(ids)
}

fn last_order(pipe: &str, stored: &PipeEntries) -> Result<Option<ReplayOrder>, ApiError> {
    let key = format!("{REPLAYS}{pipe}");
    let order = stored.get(&key).map(|order| decode(&key, order));
    order.transpose().map_err(|error| unreadable(&error))
}

/// Milliseconds since 1970.
fn now(services: &Services) -> i64 {
    services.now().as_millis().cast_signed()
}

fn random_id(services: &Services) -> u64 {
    let mut bytes = [0; 8];
    services.entropy.fill(&mut bytes);
    // JSON numbers of up to 53 bits are exact everywhere.
    u64::from_be_bytes(bytes) >> 11
}

fn unreadable(error: &Unreadable) -> ApiError {
    invalid_argument(error.to_string())
}

fn replay_runs(pipe: &str) -> ApiError {
    invalid_argument(format!(
        "A replay of pipe {pipe} is running: wait for its end. `anabranch pipe list` shows whether the pipe waits for its target."
    ))
}

fn contended() -> ApiError {
    let message = "Others keep changing the dead letters of this pipe. Try again.";
    ApiError::new(ErrorKind::ServiceUnavailable, message)
}
