//! Compares the state machine with a plain map, and tests the rules that random operations do not reach.

use std::collections::BTreeMap;

use anabranch_domain::Timestamp;
use anabranch_queues::protocol::{
    Action, Command, Cursor, Detail, Entry, Extension, Handle, Identity, Mark, Move, OPERATION,
    Open, Outcome, Request, Response, Retain, Rewind, Settle, ShardCursor, Status, Take, Taken,
    Trim, Watermark,
};
use anabranch_queues::{IN_FLIGHT_MAX, STATE_BYTES_MAX, STATE_BYTES_RESERVED};
use anabranch_shard_api::StateRequest;
use anabranch_state::{Change, Restore, StateMachine, Values};
use prost::Message;

use crate::RestoreQueues;
use crate::stored::{Key, decode};

const HOUR: u64 = 3_600_000;

struct Replica {
    machine: Box<dyn StateMachine>,
    values: Values,
    clock: u64,
    identity: Identity,
    tokens: u64,
}

impl Replica {
    fn opened() -> Self {
        let values = Values::new();
        let mut replica = Self {
            machine: RestoreQueues.restore(&values).expect("empty"),
            values,
            clock: 10_000 * HOUR,
            identity: Identity {
                id: 1.into(),
                ..Identity::default()
            },
            tokens: 0,
        };
        assert_eq!(replica.open(1), Status::Open);
        replica
    }

    fn open(&mut self, created: u64) -> Status {
        let open = Open {
            created,
            ..Open::default()
        };
        self.send(Command::Open(open)).status()
    }

    /// Executes a command without storing its changes.
    fn execute(&mut self, command: Command) -> (Response, Vec<Change>) {
        let queue = self.identity;
        let command = Some(command);
        let request = StateRequest {
            operation: OPERATION.to_owned(),
            body: Request { queue, command }.encode_to_vec().into(),
        };
        let now = Timestamp::from_millis(self.clock);
        let executed = self.machine.execute(&request, &self.values, now);
        let executed = executed.expect("executed");
        let response = Response::decode(executed.response.body).expect("a response");
        (response, executed.changes)
    }

    fn store(&mut self, changes: Vec<Change>) {
        for Change { key, value } in changes {
            match value {
                Some(value) => self.values.insert(key, value),
                None => self.values.remove(&key),
            };
        }
    }

    fn send(&mut self, command: Command) -> Response {
        let (response, changes) = self.execute(command);
        self.store(changes);
        response
    }

    fn restart(&mut self) {
        self.machine = RestoreQueues.restore(&self.values).expect("restored");
    }

    fn expire(&mut self) {
        let now = Timestamp::from_millis(self.clock);
        let changes = self.machine.expire(&self.values, now);
        self.store(changes);
    }

    fn cursor_end(&self, shard: u32) -> u64 {
        let key = Key::Cursor(shard).encode(self.identity.id.into());
        let stored = self.values.get(&key);
        stored.map_or(0, |it| decode::<Cursor>(it).expect("a cursor").end)
    }

    /// Takes from shards that have `ends` records.
    fn take_of(&mut self, ends: &[u64], limit: u32, visibility: u64) -> Take {
        self.tokens += 1;
        let watermarks = (0..).zip(ends).map(|(shard, &end)| Watermark {
            shard,
            end,
            checked_end: self.cursor_end(shard),
            ..Watermark::default()
        });
        Take {
            limit,
            visibility,
            token: self.tokens,
            watermarks: watermarks.collect(),
            ..Take::default()
        }
    }

    fn take(&mut self, end: u64, limit: u32, visibility: u64) -> Vec<Taken> {
        let take = self.take_of(&[end], limit, visibility);
        self.send(Command::Take(take)).taken
    }

    fn settle(&mut self, handle: Handle, action: Action, visible_in: u64) -> Outcome {
        let entries = vec![Entry {
            handle,
            action: action.into(),
            visible_in,
            is_counted: false,
        }];
        let response = self.send(Command::Settle(Settle { entries }));
        response.outcomes().next().expect("an outcome")
    }

    fn describe(&mut self) -> Response {
        self.send(Command::describe(Detail::Cursors))
    }
}

fn ordinals(taken: &[Taken]) -> Vec<u64> {
    taken.iter().map(|it| it.handle.ordinal).collect()
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    count: u32,
    due: u64,
    token: u64,
    is_dead: bool,
    is_new: bool,
}

/// All records that are neither acknowledged nor expired.
#[derive(Default)]
struct Model {
    records: BTreeMap<(u32, u64), Record>,
    ends: [u64; 3],
    handles: Vec<Handle>,
    expired: u64,
    /// Unlike the clock, it never goes back.
    now: u64,
}

const RECEIVES_MAX: u32 = 3;

impl Model {
    fn take(&mut self, replica: &mut Replica, is_dead: bool, limit: u32, visibility: u64) {
        let mut take = replica.take_of(&self.ends, limit, visibility);
        take.is_dead = is_dead;
        take.max_receive_count = Some(RECEIVES_MAX);
        let token = take.token;
        let now = self.now;
        let response = replica.send(Command::Take(take));
        let is_visible = |it: &Record| it.due <= now;
        let is_spent = |it: &Record| it.is_dead || it.count >= RECEIVES_MAX;
        let records = self.records.values();
        let available = records.filter(|it| is_visible(it) && !is_spent(it)).count();
        assert!(response.taken.len() <= limit as usize);
        assert!(is_dead || available == 0 || !response.taken.is_empty());
        for taken in response.taken {
            let key = (taken.handle.shard, taken.handle.ordinal);
            let record = self.records.get_mut(&key).expect("not acknowledged");
            assert!(is_visible(record) && record.token != token, "{record:?}");
            assert_eq!(is_spent(record), is_dead);
            *record = Record {
                count: record.count + 1,
                due: now + visibility,
                token,
                is_dead,
                is_new: false,
            };
            assert_eq!(taken.receive_count, record.count);
            self.handles.push(taken.handle);
        }
    }

    fn settle(&mut self, replica: &mut Replica, handle: Handle, action: Action, time: u64) {
        let outcome = replica.settle(handle, action, time);
        let key = (handle.shard, handle.ordinal);
        let Some(record) = self.records.get_mut(&key) else {
            assert_eq!(outcome == Outcome::Done, action == Action::Acknowledge);
            return;
        };
        let is_last = record.token == handle.token;
        match (action, outcome == Outcome::Done) {
            (Action::Acknowledge, true) => drop(self.records.remove(&key)),
            (Action::Acknowledge, false) => assert!(handle.is_dead && !record.is_dead),
            (Action::SetVisibility, is_done) => {
                assert_eq!(is_done, is_last && record.due > self.now);
                record.due = if is_done { self.now + time } else { record.due };
            }
            (Action::Release, true) => {
                assert!(is_last);
                record.count -= 1;
                record.due = self.now + time;
                record.token = 0;
            }
            // It may have become a dead letter.
            (Action::Release, false) => assert!(!is_last || record.count >= RECEIVES_MAX),
            (Action::Restore, is_done) => {
                assert!(is_done);
                *record = Record::default();
            }
        }
    }

    fn step(&mut self, replica: &mut Replica, random: &mut fastrand::Rng) {
        let shard = random.u32(..3);
        let end = self.ends[shard as usize];
        match random.u32(..20) {
            0..2 => {
                self.ends[shard as usize] += random.u64(..40);
                let new = Record {
                    is_new: true,
                    ..Record::default()
                };
                let ordinals = end..self.ends[shard as usize];
                self.records.extend(ordinals.map(|it| ((shard, it), new)));
            }
            kind @ 2..9 => self.take(
                replica,
                kind == 2,
                random.u32(1..=10),
                random.u64(..3) * 500,
            ),
            9..16 if !self.handles.is_empty() => {
                let recent = self.handles.len().saturating_sub(60)..self.handles.len();
                let handle = self.handles[random.usize(recent)];
                let record = self.records.get(&(handle.shard, handle.ordinal));
                let action = match random.u32(..6) {
                    0 => Action::SetVisibility,
                    1 => Action::Release,
                    2 if record.is_some_and(|it| it.is_dead) => Action::Restore,
                    _ => Action::Acknowledge,
                };
                self.settle(replica, handle, action, random.u64(..2) * 700);
            }
            16 if random.u32(..8) == 0 => {
                let first = random.u64(..=end);
                let before = self.records.len();
                self.records.retain(|it, _| it.0 != shard || it.1 >= first);
                self.expired += (before - self.records.len()) as u64;
                let first = Some(first);
                replica.send(Command::Trim(Trim {
                    shard,
                    first,
                    purged_end: 0,
                }));
            }
            17 if random.u32(..8) == 0 => {
                // A new leader knows only the time of the last receive.
                replica.describe();
                replica.clock -= random.u64(2000..HOUR);
            }
            18 => {
                // The leader stops before the changes are committed.
                let take = replica.take_of(&self.ends, 10, HOUR);
                replica.execute(Command::Take(take));
                replica.restart();
            }
            _ => {
                let time = random.u64(..400);
                replica.clock += time;
                self.now += time;
            }
        }
    }

    fn check(&self, replica: &mut Replica) {
        let state = replica.describe();
        let kept = || self.records.iter().filter(|it| !it.1.is_new);
        let in_flight = |is_dead| {
            let flying = kept().filter(|it| it.1.due > self.now && it.1.is_dead == is_dead);
            flying.count() as u64
        };
        assert_eq!(state.normal.in_flight, in_flight(false));
        assert_eq!(state.dead.in_flight, in_flight(true));
        let visible = kept().filter(|it| it.1.due <= self.now).count() as u64;
        assert_eq!(state.normal.visible + state.dead.visible, visible);
        assert_eq!(state.expired, self.expired);
        for at in state.cursors {
            let first = kept().find(|it| it.0.0 == at.shard).map(|it| it.0.1);
            assert_eq!(at.first_kept, first);
        }
    }
}

#[test]
fn random_operations_agree_with_a_plain_map() {
    let is_nightly = std::env::var_os("ANABRANCH_NIGHTLY").is_some();
    for seed in 0..if is_nightly { 40 } else { 8 } {
        let mut replica = Replica::opened();
        let mut model = Model::default();
        let mut random = fastrand::Rng::with_seed(seed);
        for _ in 0..1500 {
            model.step(&mut replica, &mut random);
            model.check(&mut replica);
            if seed % 4 == 0 {
                replica.restart();
            }
        }
        for _ in 0..5000 {
            replica.clock += 1000;
            model.now += 1000;
            model.handles.clear();
            model.take(&mut replica, false, 10, 1);
            model.take(&mut replica, true, 10, 1);
            for handle in model.handles.clone() {
                model.settle(&mut replica, handle, Action::Acknowledge, 0);
            }
            if model.records.is_empty() {
                break;
            }
        }
        assert!(model.records.is_empty(), "seed {seed}: {:?}", model.records);
        assert_eq!(replica.describe().state_bytes, 0);
        assert_eq!(replica.values.len(), 4, "the header and the cursors");
    }
}

#[test]
fn records_in_flight_are_limited_and_small() {
    let mut replica = Replica::opened();
    while !replica.take(1_000_000, 10, HOUR).is_empty() {
        replica.clock += 1;
    }
    let state = replica.describe();
    assert_eq!(state.normal.in_flight, IN_FLIGHT_MAX);
    assert!(state.state_bytes < 10 * IN_FLIGHT_MAX, "{state:?}");
    replica.clock += HOUR;
    let taken = replica.take(1_000_000, 10, HOUR);
    let returned = taken.iter().filter(|it| it.receive_count == 2).count();
    assert_eq!((taken.len(), returned), (10, 5));
}

#[test]
fn a_record_that_returns_at_once_waits_behind_the_others() {
    let mut replica = Replica::opened();
    replica.take(200, 200, 0);
    let mut delivered = Vec::new();
    for _ in 0..200 {
        replica.clock += 1;
        delivered.extend(ordinals(&replica.take(200, 1, 0)));
    }
    assert_eq!(delivered, (0..200).collect::<Vec<_>>());
}

#[test]
fn a_last_attempt_has_a_receive_for_itself_and_new_records_still_come() {
    let mut replica = Replica::opened();
    replica.take(3, 10, 0);
    let mut batches = Vec::new();
    for _ in 0..5 {
        let mut take = replica.take_of(&[7], 2, HOUR);
        take.max_receive_count = Some(2);
        batches.push(ordinals(&replica.send(Command::Take(take)).taken));
    }
    assert_eq!(batches, [&[3, 4][..], &[0], &[5, 6], &[1], &[2]]);
}

/// Makes dead letters until the queue is full. Each has a page for itself, which needs the fewest commands.
fn fill(replica: &mut Replica) -> Response {
    let mut shards = 0..;
    loop {
        let mut take = replica.take_of(&[1; 30], 1000, 0);
        take.max_receive_count = Some(1);
        for (watermark, shard) in take.watermarks.iter_mut().zip(&mut shards) {
            watermark.shard = shard;
            watermark.checked_end = replica.cursor_end(shard);
        }
        let response = replica.send(Command::Take(take));
        assert!(response.state_bytes < STATE_BYTES_MAX + 30_000);
        if response.taken.is_empty() {
            return response;
        }
    }
}

#[test]
fn queues_share_the_limit_of_the_state_and_each_has_a_reserve() {
    let mut replica = Replica::opened();
    let large = replica.identity;
    let state = fill(&mut replica);
    assert!(state.is_full && state.state_bytes >= STATE_BYTES_MAX);
    replica.identity.id = 2.into();
    replica.open(1);
    assert!(!replica.describe().is_full);
    let state = fill(&mut replica);
    assert!(state.is_full);
    assert!((STATE_BYTES_RESERVED..STATE_BYTES_RESERVED + 30_000).contains(&state.state_bytes));
    let mut dead = replica.take_of(&[], 1, HOUR);
    dead.is_dead = true;
    assert_eq!(replica.send(Command::Take(dead)).taken.len(), 1);
    let small = std::mem::replace(&mut replica.identity, large);
    replica.send(Command::Remove(()));
    replica.identity = small;
    assert_eq!(ordinals(&replica.take(2, 1, HOUR)), [1]);
}

#[test]
fn a_lost_response_is_abandoned_at_the_next_leader() {
    let mut replica = Replica::opened();
    let token = replica.take(3, 2, HOUR)[0].handle.token;
    assert_eq!(ordinals(&replica.take(3, 2, HOUR)), [2]);
    replica.restart();
    replica.send(Command::Abandon(token));
    let again = replica.take(3, 10, HOUR);
    assert_eq!((ordinals(&again), again[0].receive_count), (vec![0, 1], 1));
}

#[test]
fn ordinals_that_a_shard_uses_again_are_delivered_again() {
    let mut replica = Replica::opened();
    let lost = replica.take(4, 10, HOUR)[3].handle;
    replica.clock += 5000;
    let watermark = |replica: &mut Replica, checked_end| {
        let mut take = replica.take_of(&[6], 10, HOUR);
        take.watermarks[0].checked_end = checked_end;
        ordinals(&replica.send(Command::Take(take)).taken)
    };
    assert!(watermark(&mut replica, 0).is_empty(), "unchecked");
    let shard = 0;
    let epoch = 0;
    for end in [2, 1] {
        replica.send(Command::Rewind(Rewind {
            shard,
            epoch,
            end,
            unverified: None,
        }));
    }
    assert_eq!(watermark(&mut replica, 2), [2, 3, 4, 5]);
    assert_eq!(replica.settle(lost, Action::Acknowledge, 0), Outcome::Done);
    assert_eq!(replica.describe().normal.in_flight, 6);
}

fn move_to(replica: &mut Replica, cursor: Cursor, may_go_back: bool) -> Response {
    let cursors = vec![ShardCursor {
        cursor,
        ..ShardCursor::default()
    }];
    replica.send(Command::Move(Move {
        cursors,
        may_go_back,
    }));
    replica.restart();
    replica.describe()
}

fn at(ordinal: u64) -> Cursor {
    Cursor {
        next: ordinal,
        end: ordinal,
        ..Cursor::default()
    }
}

/// A queue that has delivered four records. The first is a dead letter, and the third is acknowledged.
fn with_dead_letter() -> Replica {
    let mut replica = Replica::opened();
    for _ in 0..2 {
        let mut take = replica.take_of(&[1], 1, 0);
        take.max_receive_count = Some(1);
        replica.send(Command::Take(take));
    }
    let taken = replica.take(4, 10, HOUR);
    assert_eq!(ordinals(&taken), [1, 2, 3]);
    replica.settle(taken[1].handle, Action::Acknowledge, 0);
    replica
}

#[test]
fn a_move_turns_a_replayed_record_that_it_passes_into_a_dead_letter_again() {
    let mut replica = with_dead_letter();
    let mut take = replica.take_of(&[4], 1, HOUR);
    take.is_dead = true;
    let letter = replica.send(Command::Take(take)).taken[0].handle;
    assert_eq!(replica.settle(letter, Action::Restore, 0), Outcome::Done);
    assert_eq!(replica.describe().dead.visible, 0);
    assert!(replica.describe().last_receive.is_some());

    let state = move_to(&mut replica, at(4), false);
    assert_eq!((state.dead.visible, state.normal.visible), (1, 0));
    assert_eq!(state.last_receive, None);
}

#[test]
fn a_move_forward_passes_records_but_keeps_dead_letters_and_later_acknowledgements() {
    let mut replica = with_dead_letter();
    let state = move_to(&mut replica, at(2), false);
    assert_eq!(state.normal.in_flight, 1);
    assert_eq!(ordinals(&replica.take(5, 10, HOUR)), [4]);

    let state = move_to(&mut replica, at(7), false);
    assert_eq!(state.normal.in_flight, 0);
    assert_eq!(ordinals(&replica.take(9, 10, HOUR)), [7, 8]);

    let closed = Cursor {
        is_closed: true,
        ..Cursor::default()
    };
    let state = move_to(&mut replica, closed, false);
    assert!(state.cursors[0].cursor.is_drained());
    assert_eq!(state.normal.in_flight, 0);
    assert_eq!(state.dead.visible, 1);
    assert_eq!(state.expired, 0);
}

#[test]
fn a_move_back_delivers_acknowledged_records_again() {
    let mut replica = with_dead_letter();
    let state = move_to(&mut replica, at(2), true);
    assert_eq!(state.dead.visible, 1);
    assert_eq!(ordinals(&replica.take(4, 10, HOUR)), [2, 3]);
}

#[test]
fn a_watermark_extends_only_the_cursor_that_it_was_compared_with() {
    let mut replica = Replica::opened();
    let mark = |end, checksum| Mark {
        end,
        checksum: Some(checksum),
    };
    let mut offer = |epoch, from, to: Mark| {
        let mut take = replica.take_of(&[to.end], 10, HOUR);
        take.watermarks[0].extension = Some(Extension {
            epoch,
            from,
            to,
            before: None,
        });
        replica.restart();
        ordinals(&replica.send(Command::Take(take)).taken)
    };
    assert_eq!(offer(0, Mark::default(), mark(2, 7)), [0, 1]);
    for (epoch, from) in [(0, Mark::default()), (0, mark(2, 8)), (1, mark(2, 7))] {
        assert!(offer(epoch, from, mark(3, 9)).is_empty());
    }
    assert_eq!(offer(0, mark(2, 7), mark(3, 9)), [2]);

    // A later release must read these bytes.
    let stored = replica.describe().cursors[0].cursor.encode_to_vec();
    assert_eq!(
        stored,
        b"\x08\x03\x10\x03\x3a\x07\x08\x02\x15\x07\0\0\0\x3a\x07\x08\x03\x15\x09\0\0\0"
    );
}

#[test]
fn a_new_incarnation_starts_afresh_and_a_restored_one_continues() {
    let mut replica = Replica::opened();
    replica.take(3, 10, HOUR);
    let first = replica.identity;
    replica.identity.uid = 2.into();
    replica.identity.scope = 2.into();
    assert_eq!(replica.describe().status(), Status::NotOpen);
    assert_eq!(replica.open(2), Status::Open);
    assert_eq!(replica.describe().normal.in_flight, 3);
    replica.identity.uid = 3.into();
    assert_eq!(replica.open(1), Status::NotOpen, "an older one");
    assert_eq!(replica.open(3), Status::Open);
    replica.restart();
    assert_eq!(replica.describe().normal.in_flight, 0);
    let last = std::mem::replace(&mut replica.identity, first);
    assert_eq!(replica.open(4), Status::Replaced);
    replica.send(Command::Remove(()));
    replica.identity = last;
    assert_eq!(ordinals(&replica.take(3, 10, HOUR)), [0, 1, 2]);
}

#[test]
fn an_outdated_catalog_cannot_open_a_deleted_queue_for_ten_minutes() {
    let mut replica = Replica::opened();
    replica.take(3, 10, HOUR);
    replica.send(Command::Remove(()));
    replica.restart();
    replica.expire();
    assert_eq!(replica.open(1), Status::Replaced);

    replica.clock += HOUR / 6;
    replica.expire();
    assert!(replica.values.is_empty());

    // The deletion can also overtake the first opening.
    replica.send(Command::Remove(()));
    assert_eq!(replica.open(1), Status::Replaced);
    replica.identity.uid = 2.into();
    assert_eq!(replica.open(1), Status::Open);
    assert_eq!(ordinals(&replica.take(3, 10, HOUR)), [0, 1, 2]);
}

#[test]
fn expired_shards_and_orphans_are_forgotten_after_a_day() {
    let mut replica = Replica::opened();
    while !replica.take(50_000, 1000, HOUR).is_empty() {}
    while replica.send(Command::Trim(Trim::default())).has_more {}
    assert!(replica.take(50_001, 1, HOUR).is_empty());
    let state = replica.describe();
    assert_eq!((state.expired, state.state_bytes), (50_000, 0));
    let ids = vec![replica.identity.id];
    for (ids, hours, keys) in [
        (vec![], 23, 2),
        (ids, 2, 1),
        (vec![], 23, 1),
        (vec![], 2, 0),
    ] {
        replica.send(Command::Retain(Retain { ids }));
        replica.clock += hours * HOUR;
        replica.expire();
        assert_eq!(replica.values.len(), keys);
    }
}

/// A later release must read these bytes.
#[test]
fn the_stored_bytes_do_not_change() {
    let mut replica = Replica::opened();
    replica.identity.uid = 2.into();
    let cursor = Cursor {
        next: 130,
        end: 131,
        arrival: 7,
        ..Cursor::default()
    };
    replica.send(Command::Open(Open {
        began: 5,
        created: 6,
        cursors: vec![ShardCursor {
            cursor,
            ..ShardCursor::default()
        }],
    }));
    replica.take(133, 2, 1000);
    let hex = |it: &[u8]| {
        it.iter()
            .fold(String::new(), |all, it| format!("{all}{it:02x}"))
    };
    let values = replica.values.iter();
    let lines = values.map(|(key, value)| [hex(key), hex(value)].join(" "));
    let expected: Vec<_> = include_str!("stored.golden").lines().collect();
    assert_eq!(lines.collect::<Vec<_>>(), expected);
}
