//! Tests the actor one event at a time, without a runtime, clock or disk.

use std::sync::Arc;
use std::time::Instant;

use anabranch_domain::Record;
use anabranch_domain::shard_state::AppendToken;
use anabranch_shard_api::Append;
use bytes::Bytes;
use tokio::sync::oneshot;

use super::*;
use crate::ShardLimits;
use crate::core::puts::budget::Unlimited;
use crate::core::puts::calls::Calls;
use crate::core::puts::event::Ticket;
use crate::core::puts::reply::Reply;
use crate::core::puts::shared::Time;
use crate::values::types::LeaderId;

type Answer = oneshot::Receiver<Outcome>;

/// An actor with a fixed clock.
struct Bench {
    actor: Actor,
    shared: Shared,
    calls: Calls,
    recent: RecentAppends,
    /// The number of proposed entries.
    end: u64,
}

fn started(phase: ShardPhase) -> Event {
    Event::Started(Ok(LeaderState {
        entry_position: EntryPosition {
            first_ordinal: 10,
            time: Timestamp::from_millis(500),
            phase,
            epoch: (phase == ShardPhase::Closed).into(),
        },
        children: Vec::new(),
        run: 1,
        leader: LeaderId::default(),
        random: 0,
    }))
}

impl Bench {
    fn new(limits: ShardLimits) -> Self {
        let time = Time {
            wall: Timestamp::from_millis(1_000),
            monotonic: Instant::now(),
        };
        Self {
            actor: Actor::new(ShardUid::from_bits(1), limits.restart_backoff_max),
            shared: Shared::new(limits, Arc::new(Unlimited), time),
            calls: Calls::default(),
            recent: RecentAppends::default(),
            end: 0,
        }
    }

    /// An actor that leads, with one applied record. The next ordinal is 11.
    fn leading(limits: ShardLimits) -> Self {
        let mut bench = Self::new(limits);
        let _answer = bench.append(1);
        assert!(matches!(
            bench.next(),
            Some(Action::Lifecycle(Transition::Start))
        ));
        bench.handle(started(ShardPhase::Open));
        let (end, _) = bench.proposal();
        bench.applied(end, 10);
        bench
    }

    fn deliver(&mut self) {
        for (ticket, outcome) in self.shared.answers.drain(..) {
            self.calls.answer(&ticket.place, outcome);
        }
    }

    fn handle(&mut self, event: Event) {
        self.actor.handle(event, &mut self.shared);
        self.deliver();
    }

    fn next(&mut self) -> Option<Action> {
        let context = Context {
            recent: Some(&self.recent),
            is_transferring: false,
            is_now_confirmed: &|| false,
        };
        let action = self.actor.next_action(&context, &mut self.shared);
        self.deliver();
        action
    }

    fn append(&mut self, records: usize) -> Answer {
        self.append_with(records, None)
    }

    fn append_with(&mut self, records: usize, token: Option<AppendToken>) -> Answer {
        let record = Record {
            partition_key: Some("key".to_owned().into()),
            explicit_hash_key: None,
            data: Bytes::from_static(b"data"),
        };
        let append = Append {
            records: vec![record; records],
            token,
            ..Append::default()
        };
        let (sender, answer) = oneshot::channel();
        let call = self.calls.begin(1);
        let place = self.calls.add(call, 0, Vec::new());
        self.calls.seal(call, |mut results| {
            let _ = sender.send(results.remove(0).1.outcome.expect("it was answered"));
        });
        let queued = QueuedAppend {
            append: append.pack().expect("it is small"),
            first_ordinal: None,
            ticket: Ticket {
                place,
                queued_at: self.shared.time.monotonic,
                traffic: None,
            },
        };
        self.actor.append(queued, &mut self.shared);
        self.deliver();
        answer
    }

    fn proposal(&mut self) -> (u64, EntryBuilder) {
        let action = self.next();
        let Some(Action::Propose(builder)) = action else {
            panic!("expected a proposal, got {action:?}");
        };
        self.end += 1;
        self.actor.note_proposed(self.end);
        (self.end, builder)
    }

    fn applied(&mut self, end: u64, first_ordinal: u64) {
        let applied = Applied::Appended { first_ordinal };
        self.actor.on_applied(end, applied, &mut self.shared);
        self.deliver();
    }
}

fn numbers(answer: &mut Answer) -> Option<(u64, u64)> {
    let appended = answer.try_recv().ok()?.expect("it was accepted");
    Some((appended.first_ordinal, appended.arrival.as_millis()))
}

#[test]
fn appends_that_arrive_during_a_write_share_the_next_entry() {
    let mut bench = Bench::leading(ShardLimits::default());
    let mut first = bench.append(1);
    let (end, builder) = bench.proposal();
    assert_eq!(builder.envelope().record_count, 1);
    let mut second = bench.append(2);
    let mut third = bench.append(3);
    assert!(
        bench.next().is_none(),
        "small appends wait for the entry in flight"
    );
    bench.applied(end, 11);
    assert_eq!(numbers(&mut first), Some((11, 1_000)));
    bench.shared.time.wall = Timestamp::from_millis(1_250);
    let (end, builder) = bench.proposal();
    assert_eq!(
        (
            builder.envelope().record_count,
            builder.envelope().first_ordinal
        ),
        (5, 12)
    );
    assert_eq!(
        numbers(&mut second),
        None,
        "no reply before the entry is durable"
    );
    bench.applied(end, 12);
    assert_eq!(numbers(&mut second), Some((12, 1_250)));
    assert_eq!(numbers(&mut third), Some((14, 1_250)));
}

#[test]
fn large_appends_do_not_wait_for_the_entry_in_flight() {
    let limits = ShardLimits {
        pipeline_bytes_min: 1,
        pipeline_entries_max: 2,
        ..ShardLimits::default()
    };
    let mut bench = Bench::leading(limits);
    let _answers = [bench.append(1), bench.append(1), bench.append(1)];
    // All queued appends form one entry. Later ones are proposed before it completes, up to the limit.
    let (end, builder) = bench.proposal();
    assert_eq!(builder.envelope().record_count, 3);
    let _fourth = bench.append(1);
    let (_, builder) = bench.proposal();
    assert_eq!(builder.envelope().first_ordinal, 14);
    let _fifth = bench.append(1);
    assert!(bench.next().is_none(), "two entries are in flight");
    bench.applied(end, 11);
    let (_, builder) = bench.proposal();
    assert_eq!(builder.envelope().first_ordinal, 15);
}

#[test]
fn an_entry_respects_its_record_limit() {
    let limits = ShardLimits {
        entry_records_max: 4,
        ..ShardLimits::default()
    };
    let mut bench = Bench::leading(limits);
    let _answers = [bench.append(3), bench.append(2), bench.append(9)];
    for records in [3, 2, 9] {
        let (end, builder) = bench.proposal();
        assert_eq!(builder.envelope().record_count, records);
        bench.applied(end, builder.envelope().first_ordinal);
    }
}

#[test]
fn nothing_is_proposed_until_a_close_completes() {
    let mut bench = Bench::leading(ShardLimits {
        pipeline_bytes_min: 0,
        ..ShardLimits::default()
    });
    let _before = bench.append(1);
    let (before, _) = bench.proposal();
    let (sender, mut closed) = oneshot::channel();
    let reply = Reply::new(|result| _ = sender.send(result));
    let command = Control::Close {
        epoch: 1,
        children: Vec::new(),
    };
    bench.handle(Event::Control { command, reply });
    let mut after = bench.append(1);
    assert!(
        bench.next().is_none(),
        "a close waits for the entries in flight"
    );
    bench.applied(before, 11);
    let (close, builder) = bench.proposal();
    assert_eq!(
        (builder.envelope().phase, builder.envelope().first_ordinal),
        (ShardPhase::Closed, 12)
    );
    assert!(bench.next().is_none() && after.try_recv().is_err());
    (bench.actor).on_applied(close, Applied::Done, &mut bench.shared);
    assert_eq!(
        closed
            .try_recv()
            .expect("a reply")
            .expect("closed")
            .next_ordinal,
        12
    );
    assert!(
        bench.next().is_none(),
        "a follower may still need the group"
    );
    assert!(matches!(
        after.try_recv(),
        Ok(Err(AppendError::Closed { .. }))
    ));
}

#[test]
fn a_closed_shard_refuses_new_appends_but_not_retries() {
    let mut bench = Bench::new(ShardLimits::default());
    let known = AppendToken::from_bits(7);
    let mut retried = bench.append_with(1, Some(known));
    let mut new = bench.append_with(1, Some(AppendToken::from_bits(8)));
    bench.recent.insert(Timestamp::from_millis(400), known, 3);
    assert!(matches!(
        bench.next(),
        Some(Action::Lifecycle(Transition::Start))
    ));
    bench.handle(started(ShardPhase::Closed));
    assert!(bench.next().is_none());
    assert_eq!(numbers(&mut retried), Some((3, 400)));
    assert!(matches!(
        new.try_recv(),
        Ok(Err(AppendError::Closed { .. }))
    ));
}

#[test]
fn a_failure_reaches_all_callers_and_restarts_the_group() {
    let mut bench = Bench::leading(ShardLimits::default());
    let mut in_flight = bench.append(1);
    let _ = bench.proposal();
    let mut queued = bench.append(1);
    bench.handle(Event::Failed(Failure::OutcomeUnknown));
    for answer in [&mut in_flight, &mut queued] {
        assert!(matches!(
            answer.try_recv(),
            Ok(Err(AppendError::OutcomeUnknown(_)))
        ));
    }
    assert!(matches!(
        bench.next(),
        Some(Action::Lifecycle(Transition::StopFailed))
    ));
    let mut later = bench.append(1);
    assert!(bench.next().is_none(), "the group is still stopping");
    bench.handle(Event::Stopped);
    assert!(
        bench.next().is_none(),
        "the restart backoff has not elapsed"
    );
    assert!(matches!(
        later.try_recv(),
        Ok(Err(AppendError::OutcomeUnknown(_)))
    ));
    bench.shared.time.wall = Timestamp::from_millis(9_000);
    let _again = bench.append(1);
    assert!(matches!(
        bench.next(),
        Some(Action::Lifecycle(Transition::Start))
    ));
}

#[test]
fn an_idle_group_stops_and_starts_again_with_the_next_append() {
    let mut bench = Bench::leading(ShardLimits::default());
    bench.handle(Event::Idle);
    assert!(matches!(
        bench.next(),
        Some(Action::Lifecycle(Transition::Stop))
    ));
    let _answer = bench.append(1);
    assert!(bench.next().is_none(), "the group is still stopping");
    bench.handle(Event::Stopped);
    assert!(matches!(
        bench.next(),
        Some(Action::Lifecycle(Transition::Start))
    ));
}

#[test]
fn a_busy_group_is_not_idle() {
    let mut bench = Bench::leading(ShardLimits::default());
    let _answer = bench.append(1);
    let _ = bench.proposal();
    bench.handle(Event::Idle);
    assert!(bench.next().is_none());
}

#[test]
fn a_full_queue_refuses_appends_until_its_entry_is_applied() {
    let mut bench = Bench::leading(ShardLimits {
        shard_inflight_bytes_max: 1,
        ..ShardLimits::default()
    });
    let _alone = bench.append(1);
    let (end, _) = bench.proposal();
    let refused = bench.append(1).try_recv();
    assert!(matches!(
        refused,
        Ok(Err(AppendError::Overloaded { limit_bytes: 1, .. }))
    ));
    bench.applied(end, 11);
    let _next = bench.append(1);
    assert_eq!(bench.proposal().1.envelope().first_ordinal, 12);
}
