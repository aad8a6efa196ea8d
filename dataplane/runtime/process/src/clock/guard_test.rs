use super::*;
use crate::clock::vote::vote;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);
const YEAR: Duration = Duration::from_hours(24 * 365);
const START: Timestamp = Timestamp::from_secs(1_800_000_000);
const RULES: ClockRules = ClockRules {
    downtime_max: Duration::from_hours(96),
    wait: Duration::from_mins(10),
};

/// A process and the system clock of its machine.
struct Machine {
    guard: Guard,
    wall: Timestamp,
}

impl Machine {
    /// It has run for two days.
    fn new() -> Self {
        let mut machine = Self {
            guard: Guard::new(START.minus(2 * DAY), RULES),
            wall: START.minus(2 * DAY),
        };
        machine.run(2 * DAY);
        machine
    }

    fn run(&mut self, time: Duration) {
        self.guard.advance_to(self.guard.uptime + millis(time));
        self.set(self.wall.plus(time));
    }

    fn set(&mut self, wall: Timestamp) {
        self.wall = wall;
        self.guard.read(wall, Reading::Unconfirmed);
    }

    fn restart_at(&mut self, wall: Timestamp) {
        let saved = serde_json::to_string(&self.guard.saved()).expect("JSON");
        self.guard = Guard::new(wall, RULES);
        self.guard
            .resume(serde_json::from_str(&saved).expect("a history"));
        self.set(wall);
    }

    /// Whether a record of `START` with a retention of a day has expired.
    fn has_expired(&self) -> bool {
        START < self.guard.horizon(DAY)
    }
}

#[test]
fn the_time_between_a_point_and_its_restore_does_not_count_on_a_new_volume() {
    let restored = START.plus(YEAR);
    // During the restore, an hour after it, and with an operator whose clock is ahead.
    for (to, since) in [
        (Timestamp::MAX, Duration::ZERO),
        (restored, HOUR),
        (restored.plus(YEAR), Duration::ZERO),
    ] {
        let wall = restored.plus(since);
        let guard = Guard::new(wall, RULES);
        let mut machine = Machine { guard, wall };
        machine.guard.history.prepend_stop(START, to);
        let once = machine.guard.saved();
        machine.guard.history.prepend_stop(START, to);
        assert_eq!(machine.guard.saved(), once);
        assert_eq!(machine.guard.now(), wall);
        assert_eq!(machine.guard.earliest(), START.plus(since));
        machine.run(DAY.saturating_sub(since));
        assert!(!machine.has_expired());
        machine.run(SECOND);
        assert!(machine.has_expired());
    }
}

#[test]
fn a_short_jump_in_either_direction_leaves_no_trace() {
    for wrong in [START.plus(HOUR), START.plus(YEAR), START.minus(YEAR)] {
        let mut machine = Machine::new();
        machine.set(wrong);
        machine.run(5 * SECOND);
        let right = START.plus(5 * SECOND);
        assert_eq!(machine.guard.now(), right);
        assert!(machine.guard.doubt().is_some() && machine.guard.earliest() <= right);
        machine.set(right);
        assert_eq!(machine.guard.horizon(DAY), right.minus(DAY));
        assert_eq!(machine.guard.doubt(), None);
    }
}

#[test]
fn a_small_jump_ahead_is_followed_at_once_and_makes_nothing_older() {
    let mut machine = Machine::new();
    machine.set(START.plus(5 * MINUTE));
    assert_eq!(machine.guard.now(), machine.wall);
    assert_eq!(machine.guard.horizon(DAY), START.minus(DAY));
    assert_eq!(machine.guard.doubt(), None);
}

#[test]
fn a_lasting_jump_ahead_is_followed_but_makes_nothing_older() {
    for jump in [HOUR, 2 * DAY, YEAR] {
        let mut machine = Machine::new();
        machine.set(START.plus(jump));
        machine.run(MINUTE);
        assert_eq!(machine.guard.now(), machine.wall);
        machine.run(23 * HOUR);
        machine.restart_at(machine.wall);
        assert!(!machine.has_expired());
        assert_eq!(machine.guard.doubt(), Some(ClockDoubt::Ahead(jump)));
        machine.run(HOUR + MINUTE);
        machine.guard.history.forget(DAY);
        assert_eq!(machine.guard.horizon(DAY), machine.wall.minus(DAY));
        assert_eq!(machine.guard.doubt(), None);
    }
}

#[test]
fn a_plausible_stop_counts_after_the_wait_even_over_several_starts() {
    let mut machine = Machine::new();
    machine.restart_at(START.plus(3 * DAY));
    assert_eq!(machine.guard.now(), machine.wall);
    assert_eq!(machine.guard.doubt(), Some(ClockDoubt::Stopped(3 * DAY)));
    machine.run(9 * MINUTE);
    machine.restart_at(machine.wall.plus(MINUTE));
    assert!(!machine.has_expired());
    machine.run(MINUTE);
    assert!(machine.has_expired());
    machine.run(9 * MINUTE);
    assert_eq!(machine.guard.earliest(), machine.wall);
    assert_eq!(machine.guard.doubt(), None);
}

#[test]
fn a_stop_that_must_not_count_is_reported_only_during_the_wait() {
    let rules = ClockRules {
        downtime_max: Duration::ZERO,
        ..RULES
    };
    let mut machine = Machine::new();
    machine.restart_at(START.plus(2 * DAY));
    machine.guard.rules = rules;
    assert_eq!(
        machine.guard.doubt(),
        Some(ClockDoubt::UncountedStop(2 * DAY))
    );
    machine.run(HOUR);
    assert_eq!(machine.guard.doubt(), None);
    assert!(!machine.has_expired());
}

#[test]
fn a_jump_just_before_a_stop_is_not_taken_for_the_stop() {
    let mut machine = Machine::new();
    machine.set(START.plus(2 * DAY));
    machine.restart_at(machine.wall);
    machine.run(HOUR);
    assert!(!machine.has_expired());
    assert_eq!(machine.guard.doubt(), Some(ClockDoubt::Ahead(2 * DAY)));
}

#[test]
fn a_longer_stop_frees_the_disk_after_one_retention_period() {
    let mut machine = Machine::new();
    machine.restart_at(START.plus(YEAR));
    machine.run(DAY);
    assert!(!machine.has_expired());
    machine.run(SECOND);
    assert!(machine.has_expired());
}

#[test]
fn a_start_with_a_wrong_clock_that_is_corrected_never_counts() {
    for (error, is_restarted) in [(2 * DAY, false), (2 * DAY, true), (YEAR, true)] {
        let mut machine = Machine::new();
        machine.restart_at(START.plus(error));
        machine.run(5 * MINUTE);
        let right = START.plus(5 * MINUTE);
        if is_restarted {
            machine.restart_at(right);
        } else {
            machine.set(right);
        }
        assert_eq!(machine.guard.now(), right);
        machine.run(HOUR);
        assert_eq!(machine.guard.horizon(DAY), machine.wall.minus(DAY));
        assert_eq!(machine.guard.doubt(), None);
    }
}

#[test]
fn a_clock_that_is_far_behind_is_followed_only_after_a_day() {
    let mut machine = Machine::new();
    machine.restart_at(START.minus(YEAR));
    machine.run(23 * HOUR);
    assert_eq!(machine.guard.now(), START.plus(23 * HOUR));
    assert_eq!(machine.guard.doubt(), Some(ClockDoubt::Behind(YEAR)));
    machine.run(HOUR);
    let stamped = machine.guard.now();
    assert_eq!(stamped, machine.wall);
    machine.set(START.plus(DAY));
    machine.run(23 * HOUR);
    assert!(machine.guard.horizon(DAY) <= stamped);
}

#[test]
fn without_a_history_the_stored_times_show_the_stop() {
    let mut guard = Guard::new(START.plus(YEAR), RULES);
    guard.resume_after(&[START.minus(HOUR), START]);
    assert_eq!(guard.horizon(DAY), START.minus(DAY));
    assert!(guard.is_confirmed());
    assert_eq!(guard.doubt(), Some(ClockDoubt::Idle(YEAR)));
    let wall = START.plus(YEAR);
    let mut machine = Machine { guard, wall };
    machine.run(HOUR);
    machine.restart_at(machine.wall);
    assert_eq!(machine.guard.doubt(), None, "no jump was observed");
    assert!(!machine.has_expired());
    let mut guard = Guard::new(START, RULES);
    guard.resume_after(&[START, START.plus(YEAR)]);
    assert_eq!((guard.now(), guard.horizon(DAY)), (START, START.minus(DAY)));
    assert!(!guard.is_confirmed());
}

#[test]
fn no_sequence_of_jumps_expires_a_time_early() {
    let mut random = 1_u64;
    let mut below = |limit: u64| {
        random = random.wrapping_mul(6_364_136_223_846_793_005) ^ 0x0016_0387;
        (random >> 33) % limit
    };
    let mut machine = Machine::new();
    let mut shown = Vec::new();
    let mut passed = Duration::ZERO;
    for _ in 0..1_500 {
        // Never a plausible stop, which would count.
        let wall = START.plus(Duration::from_hours(24 * 30 * below(20)));
        match below(4) {
            0 => machine.restart_at(wall.plus(passed)),
            1 => machine.set(wall.plus(passed)),
            _ => {}
        }
        shown.push((machine.guard.now(), passed));
        let time = Duration::from_secs(below(600));
        machine.run(time);
        passed += time;
        machine.guard.history.forget(DAY);
        shown.retain(|(_, at)| *at + DAY >= passed);
        let horizon = machine.guard.horizon(DAY);
        assert!(shown.iter().all(|(time, _)| *time >= horizon));
    }
}

#[test]
fn the_history_has_golden_bytes_and_a_version() {
    let golden = r#"{"version":1,"spans":[{"from":1799827200000,"millis":172800000,"isAfterStop":false},{"from":1800003600000,"millis":0,"isAfterStop":true}]}"#;
    let mut machine = Machine::new();
    machine.restart_at(START.plus(HOUR));
    let written = serde_json::to_string(&machine.guard.history).expect("JSON");
    assert_eq!(written, golden);
    let read = serde_json::from_str::<ClockHistory>;
    assert_eq!(read(golden).expect("a history"), machine.guard.history);
    let newer = golden.replace(r#""version":1"#, r#""version":2"#);
    let error = serde_json::from_str::<ClockHistory>(&newer).expect_err("newer");
    assert!(error.to_string().contains("version 2"));
}

#[test]
fn the_majority_decides_and_the_history_breaks_a_tie() {
    let wrong = START.plus(YEAR);
    let decide = |own, others: &[Option<Timestamp>], expected| {
        let vote = vote(own, others, expected);
        (vote.correction, vote.has_majority, vote.is_complete)
    };
    let right = Some(START);
    let other = Some(wrong);
    assert_eq!(decide(wrong, &[right, right], wrong), (right, true, true));
    assert_eq!(decide(START, &[right, other], START), (None, true, true));
    assert_eq!(decide(wrong, &[right], START), (right, false, true));
    assert_eq!(decide(START, &[other], START), (None, false, true));
    assert_eq!(decide(START, &[None], START), (None, true, false));
    assert_eq!(decide(wrong, &[], START), (None, true, true));
}
