//! The queues of one internal shard: opens and removes them, and passes each command to its queue.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::Timestamp;
use anabranch_queues::protocol::{
    Command, Identity, OPERATION, Open, Request, Response, Retain, Standing,
};
use anabranch_queues::{STATE_BYTES_MAX, STATE_BYTES_RESERVED};
use anabranch_shard_api::{StateError, StateRequest, StateResponse};
use anabranch_state::{Change, Executed, Restore, StateMachine, Values};
use prost::Message as _;

use crate::commands;
use crate::edit::QueueState;
use crate::page::{PageId, Runs};
use crate::stored::{Header, Key, decode, invalid};

const REPLACED_MAX: usize = 8;
/// For this time, an incarnation is safe from an older one. Afterwards it is more likely that a clock was wrong.
const OUTDATED_CATALOG_MAX_MS: u64 = 10 * 60 * 1000;
/// How long the state of a queue that is not in the catalog, and the cursor of an expired shard, are kept. A restore creates the
/// state before the queue, and an outdated catalog may still have the shard.
const GRACE_MS: u64 = 24 * 60 * 60 * 1000;

/// Restores the state of the queues.
#[derive(Clone, Copy, Debug)]
pub struct RestoreQueues;

#[derive(Default)]
struct Machine {
    queues: BTreeMap<u128, QueueState>,
}

type Changed = (Response, Vec<Change>);

impl Restore for RestoreQueues {
    fn restore(&self, values: &Values) -> Result<Box<dyn StateMachine>, StateError> {
        let mut machine = Machine::default();
        for (key, value) in values {
            let (id, key) = Key::decode(key)?;
            let queue = machine.queues.entry(id).or_default();
            match key {
                Key::Header => queue.header = decode(value)?,
                Key::Cursor(shard) => drop(queue.cursors.insert(shard, decode(value)?)),
                Key::Page(id) => {
                    let page = Runs::read(Some(value))?;
                    let received = page.runs.iter().map(|it| it.slot.received).max();
                    queue.index.advance(received.unwrap_or(0));
                    queue.index.add(id, &page, page.encoded_len());
                    queue.index.note_receives(id, &page, 0);
                }
            }
        }
        for (id, queue) in &machine.queues {
            if u128::from(queue.header.identity.id) != *id {
                return Err(invalid("a queue has no header"));
            }
        }
        Ok(Box::new(machine))
    }

    fn is_short(&self, request: &StateRequest) -> bool {
        let command = Request::decode(request.body.clone()).map(|it| it.command);
        matches!(
            command,
            Ok(Some(
                Command::Take(_) | Command::Settle(_) | Command::Describe(false)
            ))
        )
    }
}

impl StateMachine for Machine {
    fn execute(
        &mut self,
        request: &StateRequest,
        values: &Values,
        now: Timestamp,
    ) -> Result<Executed, StateError> {
        let decoded = Request::decode(request.body.clone()).ok();
        let Some(Request {
            queue,
            command: Some(command),
        }) = decoded.filter(|_| request.operation == OPERATION)
        else {
            let text = "the request is invalid, or from a newer release".to_owned();
            return Err(StateError::Failed(text));
        };
        let (response, changes) = self.command(queue, &command, values, now.as_millis())?;
        let response = StateResponse {
            is_ok: true,
            body: response.encode_to_vec().into(),
        };
        Ok(Executed { response, changes })
    }

    fn expire(&mut self, values: &Values, now: Timestamp) -> Vec<Change> {
        let is_over = |it: Option<u64>| it.is_some_and(|it| it + GRACE_MS <= now.as_millis());
        let mut changes = Vec::new();
        self.queues.retain(|id, queue| {
            if is_over(queue.header.orphaned) {
                changes.extend(deletions(*id, values));
                return false;
            }
            queue.cursors.retain(|shard, cursor| {
                let [first, last] = [0, u64::MAX].map(|it| Key::Page(PageId::of(*shard, it)));
                let has_pages = || {
                    let mut pages = values.range(first.encode(*id)..=last.encode(*id));
                    pages.next().is_some()
                };
                let is_kept = !is_over(cursor.expired_at) || has_pages();
                if !is_kept {
                    let key = Key::Cursor(*shard).encode(*id);
                    changes.push(Change { key, value: None });
                }
                is_kept
            });
            true
        });
        changes
    }
}

/// Deletes all keys of a queue. The header is last, because only a first part may be stored.
fn deletions(id: u128, values: &Values) -> Vec<Change> {
    let [first, header, last] = [
        Key::Cursor(0),
        Key::Header,
        Key::Page(PageId::of(u32::MAX, u64::MAX)),
    ]
    .map(|it| it.encode(id));
    let keys = values.range(first..=last).map(|it| it.0.clone());
    let keys = keys.filter(|it| *it != header).chain([header.clone()]);
    keys.map(|key| Change { key, value: None }).collect()
}

fn unchanged(standing: Standing) -> Changed {
    let mut response = Response::default();
    response.set_standing(standing);
    (response, Vec::new())
}

impl Machine {
    fn command(
        &mut self,
        identity: Identity,
        command: &Command,
        values: &Values,
        clock: u64,
    ) -> Result<Changed, StateError> {
        let id = u128::from(identity.id);
        let is_full = matches!(command, Command::Take(_)) && self.is_full(id);
        let queue = match (command, self.queues.get_mut(&id)) {
            (Command::Retain(retain), _) => return Ok(self.retain(retain, clock)),
            (_, Some(queue)) if queue.header.identity == identity => queue,
            (_, Some(queue)) if queue.header.replaced.contains(&identity) => {
                return Ok(unchanged(Standing::Replaced));
            }
            (Command::Open(open), _) => return Ok(self.open(identity, open, values, clock)),
            _ => return Ok(unchanged(Standing::NotOpen)),
        };
        if matches!(command, Command::Remove(())) {
            self.queues.remove(&id);
            return Ok((Response::default(), deletions(id, values)));
        }
        let (mut response, changes) = queue.execute(values, clock, |edit| match command {
            Command::Take(take) => commands::take(edit, take, is_full),
            Command::Settle(settle) => commands::settle(edit, settle),
            Command::Abandon(token) => commands::abandon(edit, *token),
            Command::Trim(trim) => commands::trim(edit, trim),
            Command::Rewind(rewind) => commands::rewind(edit, rewind),
            Command::Describe(true) => commands::list_cursors(edit),
            _ => Ok(Response::default()),
        })?;
        response.is_full = self.is_full(id);
        Ok((response, changes))
    }

    /// One limit for all queues bounds the memory of the leader. A small queue does not suffer for a large one.
    fn is_full(&self, id: u128) -> bool {
        let bytes = |queue: &QueueState| queue.index.bytes();
        self.queues.get(&id).map_or(0, bytes) >= STATE_BYTES_RESERVED
            && self.queues.values().map(bytes).sum::<u64>() >= STATE_BYTES_MAX
    }

    /// Opens an incarnation that is not open. The state of an earlier one is continued after a restore, and otherwise deleted.
    fn open(&mut self, identity: Identity, open: &Open, values: &Values, clock: u64) -> Changed {
        let id = u128::from(identity.id);
        let earlier = self.queues.get(&id).map(|it| it.header.clone());
        let mut changes = Vec::new();
        let mut replaced = Vec::new();
        let mut is_restored = false;
        if let Some(earlier) = earlier {
            let is_recent = clock.abs_diff(earlier.opened) < OUTDATED_CATALOG_MAX_MS;
            if is_recent && open.created < earlier.created {
                return unchanged(Standing::NotOpen);
            }
            let before = earlier.identity;
            is_restored = before.stream == identity.stream && before.scope != identity.scope;
            let all = [before].into_iter().chain(earlier.replaced);
            replaced = all.take(REPLACED_MAX).collect();
            if !is_restored {
                self.queues.remove(&id);
                changes = deletions(id, values);
            }
        }
        let queue = self.queues.entry(id).or_default();
        queue.header = Header {
            identity,
            began: if is_restored {
                queue.header.began
            } else {
                open.began
            },
            created: open.created,
            opened: clock,
            replaced,
            orphaned: None,
            ..queue.header
        };
        changes.push(queue.header_change());
        for start in open.cursors.iter().filter(|_| !is_restored) {
            changes.push(queue.set_cursor(start.shard, start.cursor));
        }
        let (mut response, _) = unchanged(Standing::Open);
        response.began = queue.header.began;
        (response, changes)
    }

    fn retain(&mut self, retain: &Retain, clock: u64) -> Changed {
        let listed: BTreeSet<u128> = retain.ids.iter().copied().map(u128::from).collect();
        let mut changes = Vec::new();
        for (id, queue) in &mut self.queues {
            let is_orphan = !listed.contains(id);
            if is_orphan != queue.header.orphaned.is_some() {
                queue.header.orphaned = is_orphan.then_some(clock);
                changes.push(queue.header_change());
            }
        }
        (Response::default(), changes)
    }
}
