//! Clocks of new volumes, on machines whose system clocks are all a year ahead of the records.

use tokio::time::advance;

use super::*;

const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);
const ARRIVAL: Timestamp = Timestamp::from_secs(1_800_000_000);

struct YearAhead(Instant);

impl Clock for YearAhead {
    fn now(&self) -> Timestamp {
        ARRIVAL.plus(365 * DAY + self.0.elapsed())
    }
}

fn new_volumes() -> impl Fn() -> GuardedClock {
    let system = Arc::new(YearAhead(Instant::now()));
    move || GuardedClock::new(system.clone(), ClockRules::default())
}

#[tokio::test(start_paused = true)]
async fn a_record_expires_on_time_although_the_volume_is_replaced_every_hour() {
    let new_volume = new_volumes();
    let mut clock = new_volume();
    clock.resume(ClockHistory::starting_at(ARRIVAL));
    for hours in 1..=25 {
        advance(HOUR).await;
        let next = new_volume();
        next.inherit(clock.history());
        clock = next;
        assert_eq!(ARRIVAL < clock.horizon(DAY), hours > 24, "{hours} hours");
        assert_eq!(clock.earliest(), ARRIVAL.plus(hours * HOUR));
    }
    clock.forget(DAY);
    assert_eq!((clock.earliest(), clock.doubt()), (clock.now(), None));
}

#[tokio::test(start_paused = true)]
async fn a_clock_without_a_history_expires_nothing_and_passes_none_on() {
    let new_volume = new_volumes();
    let one = new_volume();
    let other = new_volume();
    advance(2 * DAY).await;
    one.inherit(other.history());
    assert_eq!(one.history(), None);
    assert_eq!(one.horizon(DAY), Timestamp::EPOCH);
    assert_eq!(one.earliest(), Timestamp::EPOCH);
}

#[tokio::test(start_paused = true)]
async fn the_history_that_keeps_records_longest_is_inherited_once() {
    let new_volume = new_volumes();
    let trusting = new_volume();
    let doubting = new_volume();
    let new = new_volume();
    trusting.resume_after(&[]);
    doubting.note_restore(ARRIVAL, Timestamp::MAX);
    let all = [&trusting, &doubting, &trusting];
    new.inherit(all.into_iter().filter_map(Clock::history));
    new.inherit(trusting.history());
    assert_eq!(new.horizon(DAY), ARRIVAL.minus(DAY));
}
