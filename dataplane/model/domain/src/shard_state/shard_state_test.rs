//! Tests which commands a shard accepts in which phase, and that replicas agree.

use proptest::prelude::*;

use super::*;

fn append(first_ordinal: u64, record_count: u32, token: u128) -> ShardCommand {
    ShardCommand::Append {
        first_ordinal,
        arrival: Timestamp::from_millis(1_000),
        record_count,
        tokens: vec![TokenOfAppend {
            token: AppendToken::from_bits(token),
            first_record: 0,
        }],
        runs: Vec::new(),
    }
}

fn close(epoch: u64, children: &[u32]) -> ShardCommand {
    ShardCommand::Close {
        epoch,
        children: children
            .iter()
            .map(|index| ShardId::new(*index).unwrap())
            .collect(),
    }
}

#[test]
fn ordinals_follow_each_other_without_gaps() {
    let mut state = ShardState::new(ShardPhase::Open);
    assert_eq!(
        state.apply(&append(0, 3, 1)),
        Applied::Appended { first_ordinal: 0 }
    );
    assert_eq!(
        state.apply(&append(3, 2, 2)),
        Applied::Appended { first_ordinal: 3 }
    );
    assert_eq!(
        state.apply(&append(4, 1, 3)),
        Applied::Refused(Refusal::StaleOrdinal { expected: 5 })
    );
    assert_eq!(state.next_ordinal, 5);
}

#[test]
fn a_retry_gets_the_ordinals_of_the_first_attempt() {
    let mut state = ShardState::new(ShardPhase::Open);
    let _ = state.apply(&append(0, 3, 1));
    let _ = state.apply(&append(3, 2, 2));
    let first = state.recent.find(AppendToken::from_bits(1));
    assert_eq!(first.map(|it| it.first_ordinal), Some(0));
}

#[test]
fn replicas_that_know_different_tokens_agree_on_the_ordinals() {
    let mut follower = ShardState::new(ShardPhase::Open);
    let _ = follower.apply(&append(0, 3, 1));
    let mut restarted = follower.clone();
    restarted.recent.clear();
    for state in [&mut restarted, &mut follower] {
        assert_eq!(
            state.apply(&append(3, 3, 1)),
            Applied::Appended { first_ordinal: 3 }
        );
        assert_eq!(state.next_ordinal, 6);
    }
}

#[test]
fn each_append_of_an_entry_has_its_own_first_ordinal() {
    let mut state = ShardState::new(ShardPhase::Open);
    let token = |bits, first_record| TokenOfAppend {
        token: AppendToken::from_bits(bits),
        first_record,
    };
    let _ = state.apply(&ShardCommand::Append {
        first_ordinal: 0,
        arrival: Timestamp::EPOCH,
        record_count: 7,
        tokens: vec![token(1, 0), token(2, 4)],
        runs: Vec::new(),
    });
    let second = AppendNumbers {
        first_ordinal: 4,
        arrival: Timestamp::EPOCH,
    };
    assert_eq!(state.recent.find(AppendToken::from_bits(2)), Some(second));
}

#[test]
fn a_closed_shard_refuses_appends_and_accepts_a_repeated_close() {
    let mut state = ShardState::new(ShardPhase::Open);
    assert_eq!(state.apply(&close(1, &[1, 2])), Applied::Done);
    assert_eq!(state.apply(&close(1, &[1, 2])), Applied::Done);
    assert_eq!(
        state.apply(&close(2, &[3])),
        Applied::Refused(Refusal::Closed)
    );
    assert_eq!(
        state.apply(&append(0, 1, 1)),
        Applied::Refused(Refusal::Closed)
    );
    assert_eq!(
        state.apply(&ShardCommand::Activate { epoch: 2 }),
        Applied::Refused(Refusal::Closed)
    );
}

#[test]
fn a_child_accepts_records_only_after_activation() {
    let mut state = ShardState::new(ShardPhase::AwaitingActivation);
    assert_eq!(
        state.apply(&append(0, 1, 1)),
        Applied::Refused(Refusal::NotActive)
    );
    assert_eq!(
        state.apply(&close(1, &[])),
        Applied::Refused(Refusal::NotActive)
    );
    assert_eq!(
        state.apply(&ShardCommand::Activate { epoch: 1 }),
        Applied::Done
    );
    assert_eq!(
        state.apply(&ShardCommand::Activate { epoch: 1 }),
        Applied::Done
    );
    assert_eq!(
        state.apply(&append(0, 1, 1)),
        Applied::Appended { first_ordinal: 0 }
    );
}

#[test]
fn an_older_reshard_cannot_close_a_shard() {
    let mut state = ShardState::new(ShardPhase::AwaitingActivation);
    let _ = state.apply(&ShardCommand::Activate { epoch: 5 });
    assert_eq!(
        state.apply(&close(4, &[9])),
        Applied::Refused(Refusal::StaleEpoch { current: 5 })
    );
    assert_eq!(state.phase, ShardPhase::Open);
}

#[test]
fn arrival_times_never_decrease() {
    let mut state = ShardState::new(ShardPhase::Open);
    let _ = state.apply(&append(0, 1, 1));
    assert_eq!(
        state.arrival_at(Timestamp::from_millis(10)),
        Timestamp::from_millis(1_000)
    );
    assert_eq!(
        state.arrival_at(Timestamp::from_millis(2_000)),
        Timestamp::from_millis(2_000)
    );
}

#[test]
fn tokens_are_dropped_by_age_and_never_by_count() {
    let mut recent = RecentAppends::default();
    for number in 0..100_000 {
        let token = AppendToken::from_bits(u128::from(number) << 7);
        recent.insert(Timestamp::EPOCH, token, number);
    }
    assert!(recent.bytes() < 100_000 * 31);
    let numbers = recent.find(AppendToken::from_bits(10 << 7));
    assert_eq!(numbers.map(|numbers| numbers.first_ordinal), Some(10));
    let mut later = Timestamp::EPOCH;
    for number in 0..=RecentAppends::AGE_MAX.as_secs() {
        later = later.plus(RecentAppends::STEP_MAX);
        let token = AppendToken::from_bits(u128::MAX - u128::from(number));
        recent.insert(later, token, 7);
    }
    assert_eq!(recent.find(AppendToken::from_bits(12 << 7)), None);
    assert_eq!(recent.len() as u64, RecentAppends::AGE_MAX.as_secs() + 1);
}

#[test]
fn a_closed_shard_keeps_its_tokens_for_the_shortest_window_and_then_frees_them() {
    let mut state = ShardState::new(ShardPhase::Open);
    let _ = state.apply(&append(0, 3, 1));
    let _ = state.apply(&close(1, &[1, 2]));
    let mut tick = || {
        let mut ages = BytesByAge::default();
        state.recent.tick(std::time::Duration::ZERO, &mut ages);
        (state.recent.len(), state.recent.bytes())
    };
    for _ in 0..=RetryWindow::MIN.as_secs() {
        assert_eq!(tick().0, 1);
    }
    assert_eq!(tick(), (0, 0));
}

#[test]
fn a_clock_jump_drops_no_tokens() {
    let mut recent = RecentAppends::default();
    let mut time = Timestamp::EPOCH;
    for token in 0..20 {
        recent.insert(time, AppendToken::from_bits(token), 7);
        time = time.plus(std::time::Duration::from_hours(7));
    }
    assert_eq!(recent.len(), 20);
}

#[test]
fn phase_codes_never_change() {
    for (code, phase) in [
        (0, ShardPhase::AwaitingActivation),
        (1, ShardPhase::Open),
        (2, ShardPhase::Closed),
    ] {
        assert_eq!(
            (phase.code(), ShardPhase::from_code(code)),
            (code, Some(phase))
        );
    }
    assert_eq!(ShardPhase::from_code(3), None);
}

fn any_command() -> impl Strategy<Value = ShardCommand> {
    prop_oneof![
        8 => (0_u64..20, 0_u32..4, 0_u128..8).prop_map(|(first, count, token)| append(first, count, token)),
        1 => (0_u64..3).prop_map(|epoch| close(epoch, &[1, 2])),
        1 => (0_u64..3).prop_map(|epoch| ShardCommand::Activate { epoch }),
        1 => Just(ShardCommand::Blank),
    ]
}

proptest! {
    #[test]
    fn replicas_that_apply_the_same_log_agree(log in prop::collection::vec(any_command(), 0..60)) {
        let mut one = ShardState::new(ShardPhase::Open);
        let mut other = one.clone();
        for command in &log {
            prop_assert_eq!(one.apply(command), other.apply(command));
        }
        prop_assert_eq!(one, other);
    }

    #[test]
    fn the_next_ordinal_is_the_number_of_accepted_records(log in prop::collection::vec(any_command(), 0..60)) {
        let mut state = ShardState::new(ShardPhase::Open);
        let mut accepted = 0;
        for command in &log {
            let is_appended = matches!(state.apply(command), Applied::Appended { .. });
            if let (true, ShardCommand::Append { record_count, .. }) = (is_appended, command) {
                accepted += u64::from(*record_count);
            }
        }
        prop_assert_eq!(state.next_ordinal, accepted);
    }
}
