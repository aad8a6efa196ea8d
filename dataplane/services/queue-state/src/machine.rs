//! Manages the queues of one internal shard: opens and removes them, and passes each command to its queue.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::Timestamp;
use anabranch_queues::protocol::{
    Command, Detail, Id, Identity, OPERATION, Open, Request, Response, Retain, Status,
};
use anabranch_queues::{STATE_BYTES_MAX, STATE_BYTES_RESERVED};
use anabranch_shard_api::{StateError, StateRequest, StateResponse};
use anabranch_state::{Change, Executed, Restore, StateMachine, Values};
use prost::Message as _;

use crate::commands::{self, Capacity};
use crate::edit::{Applied, QueueState};
use crate::page::PageId;
use crate::stored::{Header, Key, QueueKey, decode, decode_page, invalid};

/// The number of earlier incarnations that a queue remembers.
const REPLACED_MAX: usize = 8;
/// For this time, an incarnation that an outdated catalog may name cannot be opened: a deleted one, or one that is older than the
/// open one. Afterwards it is more likely that a clock was wrong, or that a restore has brought the queue back.
const OUTDATED_CATALOG_MAX_MS: u64 = 10 * 60 * 1000;
/// How long the state of a queue that is not in the catalog, and the cursor of an expired shard, are kept. A restore creates the
/// state before the queue, and an outdated catalog may still have the shard.
const GRACE_MS: u64 = 24 * 60 * 60 * 1000;

/// Restores the state of the queues.
#[derive(Clone, Copy, Debug)]
pub struct RestoreQueues;

#[derive(Default)]
struct Machine {
    /// By the ID of the queue.
    queues: BTreeMap<u128, QueueState>,
}

impl Restore for RestoreQueues {
    fn restore(&self, values: &Values) -> Result<Box<dyn StateMachine>, StateError> {
        let mut machine = Machine::default();
        for (key, value) in values {
            let stored = QueueKey::decode(key)?;
            let queue = machine.queues.entry(stored.queue).or_default();
            match stored.key {
                Key::Header => queue.header = decode(value)?,
                Key::Cursor(shard) => drop(queue.cursors.insert(shard, decode(value)?)),
                Key::Page(id) => {
                    let page = decode_page(Some(value))?;
                    let received = page.slots().map(|slot| slot.received).max();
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
        match Request::decode(request.body.clone()).map(|decoded| decoded.command) {
            Ok(Some(Command::Take(_) | Command::Settle(_))) => true,
            Ok(Some(command)) => command.detail() == Some(Detail::Counts),
            Ok(None) | Err(_) => false,
        }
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
        let applied = self.command(queue, &command, values, now.as_millis())?;
        let response = StateResponse {
            is_ok: true,
            body: applied.response.encode_to_vec().into(),
        };
        Ok(Executed {
            response,
            changes: applied.changes,
        })
    }

    fn expire(&mut self, values: &Values, now: Timestamp) -> Vec<Change> {
        let is_grace_over =
            |since: Option<u64>| since.is_some_and(|time| time + GRACE_MS <= now.as_millis());
        let mut changes = Vec::new();
        self.queues.retain(|id, queue| {
            let is_forgotten = is_tombstone(&queue.header)
                && now.as_millis().abs_diff(queue.header.opened) >= OUTDATED_CATALOG_MAX_MS;
            if is_forgotten || is_grace_over(queue.header.orphaned) {
                changes.extend(deletions(*id, values));
                return false;
            }
            queue.cursors.retain(|shard, cursor| {
                let is_kept = !is_grace_over(cursor.expired_at) || has_pages(*id, *shard, values);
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

/// The incarnation that replaces a deleted queue. No catalog has it, and it has no state but its header.
fn tombstone(id: Id) -> Identity {
    let none = u128::MAX.into();
    Identity {
        id,
        uid: none,
        scope: none,
        stream: none,
    }
}

fn is_tombstone(header: &Header) -> bool {
    header.identity == tombstone(header.identity.id)
}

fn has_pages(id: u128, shard: u32, values: &Values) -> bool {
    let key = |ordinal| Key::Page(PageId::of(shard, ordinal)).encode(id);
    values.range(key(0)..=key(u64::MAX)).next().is_some()
}

/// Deletes all keys of a queue. The header is deleted last, because the log may store only the first changes.
fn deletions(id: u128, values: &Values) -> Vec<Change> {
    let first = Key::Cursor(0).encode(id);
    let last = Key::Page(PageId::of(u32::MAX, u64::MAX)).encode(id);
    let header = Key::Header.encode(id);
    values
        .range(first..=last)
        .map(|(key, _)| key.clone())
        .filter(|key| *key != header)
        .chain([header.clone()])
        .map(|key| Change { key, value: None })
        .collect()
}

fn unchanged(status: Status) -> Applied {
    let mut applied = Applied::default();
    applied.response.set_status(status);
    applied
}

impl Machine {
    fn command(
        &mut self,
        identity: Identity,
        command: &Command,
        values: &Values,
        clock: u64,
    ) -> Result<Applied, StateError> {
        let id = u128::from(identity.id);
        let capacity = if matches!(command, Command::Take(_)) && self.is_full(id) {
            Capacity::Full
        } else {
            Capacity::Available
        };
        let queue = match (command, self.queues.get_mut(&id)) {
            (Command::Retain(retain), _) => return Ok(self.retain(retain, clock)),
            (_, Some(queue)) if queue.header.identity == identity => queue,
            (_, Some(queue)) if queue.header.replaced.contains(&identity) => {
                return Ok(unchanged(Status::Replaced));
            }
            (Command::Open(open), _) => return Ok(self.open(identity, open, values, clock)),
            (Command::Remove(()), None) => return Ok(self.remove(identity, values, clock)),
            _ => return Ok(unchanged(Status::NotOpen)),
        };
        if matches!(command, Command::Remove(())) {
            return Ok(self.remove(identity, values, clock));
        }

        let mut applied = queue.execute(values, clock, |edit| match command {
            Command::Take(take) => commands::take(edit, take, capacity),
            Command::Settle(settle) => commands::settle(edit, settle),
            Command::Abandon(token) => commands::abandon(edit, *token),
            Command::Trim(trim) => commands::trim(edit, trim),
            Command::Rewind(rewind) => commands::rewind(edit, rewind),
            Command::Move(cursors) => commands::move_cursors(edit, cursors),
            Command::Describe(_) if command.detail() == Some(Detail::Cursors) => {
                commands::list_cursors(edit)
            }
            _ => Ok(Response::default()),
        })?;
        applied.response.is_full = self.is_full(id);
        Ok(applied)
    }

    /// Whether the queue may deliver no new records. One limit for all queues bounds the memory of the leader. A queue with
    /// little state is exempt, so that a large queue cannot block it.
    fn is_full(&self, id: u128) -> bool {
        let bytes = |queue: &QueueState| queue.index.bytes();
        self.queues.get(&id).map_or(0, bytes) >= STATE_BYTES_RESERVED
            && self.queues.values().map(bytes).sum::<u64>() >= STATE_BYTES_MAX
    }

    /// Opens an incarnation that is not open. The state of an earlier incarnation is continued after a restore, and
    /// otherwise deleted.
    fn open(&mut self, identity: Identity, open: &Open, values: &Values, clock: u64) -> Applied {
        let id = u128::from(identity.id);
        let earlier = self.queues.get(&id).map(|queue| queue.header.clone());
        let mut changes = Vec::new();
        let mut replaced = Vec::new();
        let mut is_restored = false;
        if let Some(earlier) = earlier {
            let is_recent = clock.abs_diff(earlier.opened) < OUTDATED_CATALOG_MAX_MS;
            if is_recent && open.created < earlier.created {
                return unchanged(Status::NotOpen);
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
        if !is_restored {
            for start in &open.cursors {
                changes.push(queue.set_cursor(start.shard, &start.cursor));
            }
        }

        let response = Response {
            status: Status::Open.into(),
            began: queue.header.began,
            ..Response::default()
        };
        Applied { response, changes }
    }

    /// Replaces the state of a deleted queue with a [`tombstone`], so that a gateway that still lists the queue cannot open it again.
    fn remove(&mut self, identity: Identity, values: &Values, clock: u64) -> Applied {
        let id = u128::from(identity.id);
        let earlier = self.queues.remove(&id).into_iter();
        let replaced = [identity]
            .into_iter()
            .chain(earlier.flat_map(|queue| queue.header.replaced));
        let queue = self.queues.entry(id).or_default();
        queue.header = Header {
            identity: tombstone(identity.id),
            opened: clock,
            replaced: replaced.take(REPLACED_MAX).collect(),
            ..Header::default()
        };
        let mut changes = deletions(id, values);
        changes.push(queue.header_change());
        Applied {
            response: Response::default(),
            changes,
        }
    }

    /// Marks the queues that the catalog lacks as orphans, and removes the mark from the others.
    fn retain(&mut self, retain: &Retain, clock: u64) -> Applied {
        let listed: BTreeSet<u128> = retain.ids.iter().copied().map(u128::from).collect();
        let mut changes = Vec::new();
        for (id, queue) in &mut self.queues {
            let is_orphan = !listed.contains(id);
            if is_orphan != queue.header.orphaned.is_some() {
                queue.header.orphaned = is_orphan.then_some(clock);
                changes.push(queue.header_change());
            }
        }
        Applied {
            response: Response::default(),
            changes,
        }
    }
}
