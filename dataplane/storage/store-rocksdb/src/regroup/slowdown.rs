//! Decides how long regrouping pauses after a job, so that puts keep their rate.
//!
//! No measure of the disk shows whether puts need it. Group commit keeps the commit thread busy at any rate, a slow commit may be
//! normal for the volume, and puts that lack CPU time leave the disk idle. So the store compares the rate of the puts during a job
//! with their rate after it. Producers below the capacity have the same rate in both. Producers that take all they can get are
//! slower during the job, and the pause lasts until that loss is a small share of the whole.
//!
//! A cheap job is worth its cost, because what a pause leaves behind is slow to read, and costs more to regroup later. On a saturated
//! volume, puts lose a byte for each byte of a job. If they only lack CPU time, they lose about a fifth of that. So a loss of up to
//! half of the job's bytes does not count.

use std::time::{Duration, Instant};

/// The share of their rate that puts keep over a job and its pause. With the loss that does not count, it is 92 % on a saturated
/// volume.
const KEPT_PERCENT: u128 = 96;
/// A job that has waited for a hanging disk must not stop regrouping for hours.
const PAUSE_MAX: Duration = Duration::from_mins(2);
/// Up to this rate, puts are too few for a comparison: one checkpoint after a job without any would look like a total loss.
const QUIET_BYTES_PER_SEC: u128 = 64 << 10;

/// The bytes that were committed in some time.
#[derive(Clone, Copy, Debug, Default)]
struct Period {
    time: Duration,
    bytes: u64,
}

impl Period {
    fn is_quiet(self) -> bool {
        u128::from(self.bytes) * 1_000 <= QUIET_BYTES_PER_SEC * self.time.as_millis()
    }
}

/// Whether the `pause` since the last `job` has been long enough.
fn is_pause_over(job: Period, pause: Period, accepted_loss: u64) -> bool {
    // A shorter pause would not show the rate of undisturbed puts.
    let is_measured = pause.time >= job.time / 4;
    // These are the rates over both periods and over the pause, each multiplied by both durations.
    let achieved = u128::from(job.bytes + accepted_loss + pause.bytes) * pause.time.as_micros();
    let undisturbed = u128::from(pause.bytes) * (job.time + pause.time).as_micros();
    let is_rate_kept = pause.is_quiet() || achieved * 100 >= undisturbed * KEPT_PERCENT;
    pause.time >= PAUSE_MAX || (is_measured && is_rate_kept)
}

/// Counts the commits during the last job and after it.
pub(super) struct Slowdown {
    job: Period,
    pause: Period,
    /// The bytes that the puts may lose without a longer pause.
    accepted_loss: u64,
    counted_until: Instant,
}

impl Slowdown {
    /// Call it when a job starts that regroups `job_bytes`.
    pub(super) fn new(job_bytes: u64, now: Instant) -> Self {
        Self {
            job: Period::default(),
            pause: Period::default(),
            accepted_loss: job_bytes / 2,
            counted_until: now,
        }
    }

    /// Counts the time since the last call, in which `bytes` were committed, for the job.
    pub(super) fn count_job(&mut self, bytes: u64, now: Instant) {
        let time = self.advance(now);
        self.job.time += time;
        self.job.bytes += bytes;
    }

    /// Like [`Slowdown::count_job`], after the job has ended.
    pub(super) fn count_pause(&mut self, bytes: u64, now: Instant) {
        let time = self.advance(now);
        self.pause.time += time;
        self.pause.bytes += bytes;
    }

    fn advance(&mut self, now: Instant) -> Duration {
        now.saturating_duration_since(std::mem::replace(&mut self.counted_until, now))
    }

    pub(super) fn allows_job(&self) -> bool {
        is_pause_over(self.job, self.pause, self.accepted_loss)
    }

    /// Whether there have been almost no puts since the last job.
    pub(super) fn is_quiet(&self) -> bool {
        self.pause.is_quiet()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(10);

    /// The pause after a job of `job_ms`. Takes the bytes of the puts in each millisecond, during the job and after it. The job
    /// has written what the puts have lost, as on a saturated volume.
    fn pause_ms(job_ms: u64, during: u64, after: u64) -> u64 {
        pause_ms_after(after.saturating_sub(during) * job_ms, job_ms, during, after)
    }

    fn pause_ms_after(job_bytes: u64, job_ms: u64, during: u64, after: u64) -> u64 {
        let mut now = Instant::now();
        let mut slowdown = Slowdown::new(job_bytes, now);
        now += Duration::from_millis(job_ms);
        slowdown.count_job(during * job_ms, now);
        let mut pause_ms = 0;
        while !slowdown.allows_job() {
            now += STEP;
            pause_ms += 10;
            slowdown.count_pause(after * 10, now);
        }
        pause_ms
    }

    #[test]
    fn the_first_job_starts_at_once() {
        assert!(Slowdown::new(0, Instant::now()).allows_job());
    }

    #[test]
    fn puts_that_keep_their_rate_or_end_cause_the_shortest_pause() {
        for (during, after) in [(0, 0), (1, 1), (55_000, 55_000), (95, 100), (55_000, 0)] {
            assert_eq!(pause_ms(1_000, during, after), 250, "{during}, {after}");
        }
    }

    #[test]
    fn a_job_that_costs_puts_a_small_part_of_its_size_causes_the_shortest_pause() {
        assert_eq!(pause_ms_after(64 << 20, 200, 100_000, 200_000), 50);
    }

    #[test]
    fn a_few_puts_after_a_job_without_any_are_no_slowdown() {
        assert_eq!(pause_ms(4_000, 0, 1), 1_000);
    }

    #[test]
    fn slowed_puts_keep_nine_tenths_at_any_speed_and_regrouping_gets_the_rest() {
        for undisturbed in [100, 125_000, 4_000_000] {
            for percent in [0, 10, 53, 74, 85] {
                let during = undisturbed * percent / 100;
                let pause = pause_ms(1_000, during, undisturbed);
                let achieved = during * 1_000 + undisturbed * pause;
                let kept = achieved * 100 / (undisturbed * (1_000 + pause));
                assert_eq!(kept, 92, "{percent} % of {undisturbed}");
            }
        }
    }

    #[test]
    fn a_job_that_has_hung_causes_a_bounded_pause() {
        assert_eq!(pause_ms(3_600_000, 0, 1_000), 120_000);
    }
}
