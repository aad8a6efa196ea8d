//! Assigns the times of the dead letters of one pipe in one worker. Pure.
//!
//! A replay takes the dead letters before a time, and the next one those from that time on. So a replay may start only when no
//! worker can still finish a dead letter with an earlier time, whatever its clock says.

use parking_lot::Mutex;

/// All times are in milliseconds since 1970.
#[derive(Debug, Default)]
pub(crate) struct LetterClock(Mutex<Times>);

#[derive(Debug, Default)]
struct Times {
    /// No later dead letter gets an earlier time.
    floor: i64,
    /// The discarded records with an earlier time are stored.
    stored_until: i64,
    /// The times of the dead letters that are being written: at most one for each lane.
    writing: Vec<i64>,
}

/// The time of a dead letter. After a write without a confirmation, the pipe writes it again with a new one.
#[derive(Debug)]
pub(crate) struct Stamp<'a> {
    clock: &'a LetterClock,
    pub time: i64,
}

impl LetterClock {
    /// Takes the end of a replay. No later dead letter gets a time before it.
    pub(crate) fn raise(&self, floor: i64) {
        let mut times = self.0.lock();
        times.floor = times.floor.max(floor);
    }

    pub(crate) fn floor(&self) -> i64 {
        self.0.lock().floor
    }

    /// Notes a write of the journal that has begun after [`Self::floor`] had returned `floor`.
    pub(crate) fn note_stored(&self, floor: i64) {
        self.0.lock().stored_until = floor;
    }

    /// The time for a new dead letter. Keep the result until the write has ended.
    pub(crate) fn stamp(&self, now: i64) -> Stamp<'_> {
        let mut times = self.0.lock();
        let time = now.max(times.floor);
        times.writing.push(time);
        Stamp { clock: self, time }
    }

    /// All dead letters before this time are written.
    pub(crate) fn written_until(&self) -> i64 {
        let times = self.0.lock();
        times
            .writing
            .iter()
            .copied()
            .fold(times.stored_until, i64::min)
    }
}

impl Drop for Stamp<'_> {
    fn drop(&mut self) {
        let writing = &mut self.clock.0.lock().writing;
        if let Some(index) = writing.iter().position(|time| *time == self.time) {
            writing.swap_remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_waits_for_earlier_letters_and_gets_no_later_ones() {
        let clock = LetterClock::default();
        let earlier = clock.stamp(5);
        clock.raise(10);
        assert_eq!(clock.written_until(), 0);
        clock.note_stored(clock.floor());
        let behind = clock.stamp(7);
        assert_eq!((behind.time, clock.written_until()), (10, 5));
        drop(earlier);
        assert_eq!(clock.written_until(), 10);
    }
}
