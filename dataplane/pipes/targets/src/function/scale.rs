//! Decides how many pods a function needs. Pure.
//!
//! A pod processes one batch at a time, as an instance of a function in AWS Lambda. So the number of pods follows the average
//! number of batches that are processed at the same time, which includes those that wait for a pod.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anabranch_crds::pipe::FunctionScale;

/// Pods are removed after the load has been lower for this time.
const SCALE_DOWN_AFTER: Duration = Duration::from_mins(5);

/// The load of one function.
#[derive(Debug)]
pub struct FunctionScaler {
    last: Measurement,
    /// The needs within the last [`SCALE_DOWN_AFTER`].
    needs: VecDeque<Need>,
}

#[derive(Debug)]
struct Measurement {
    at: Instant,
    /// The processing time of all batches until then.
    batch_time: Duration,
}

/// The pods that the function needed at one measurement.
#[derive(Debug)]
struct Need {
    at: Instant,
    pods: u32,
}

impl FunctionScaler {
    /// `replicas` is the number of pods so far.
    pub fn new(replicas: u32, now: Instant, batch_time: Duration) -> Self {
        Self {
            last: Measurement {
                at: now,
                batch_time,
            },
            needs: VecDeque::from([Need {
                at: now,
                pods: replicas,
            }]),
        }
    }

    /// The number of pods that the function needs. `batch_time` is the sum of the processing times of all batches so far.
    pub fn replicas(&mut self, now: Instant, batch_time: Duration, scale: FunctionScale) -> u32 {
        let before = std::mem::replace(
            &mut self.last,
            Measurement {
                at: now,
                batch_time,
            },
        );
        // Two clocks are read one after the other, so a constant load may seem to be a little more than it is.
        let busy = batch_time.saturating_sub(before.batch_time).as_micros() * 95 / 100;
        let elapsed = now.saturating_duration_since(before.at).as_micros().max(1);
        let pods = u32::try_from(busy.div_ceil(elapsed)).unwrap_or(u32::MAX);

        self.needs.push_back(Need { at: now, pods });
        while let Some(oldest) = self.needs.front()
            && now.saturating_duration_since(oldest.at) > SCALE_DOWN_AFTER
        {
            self.needs.pop_front();
        }

        let need = self.needs.iter().map(|need| need.pods).max();
        need.unwrap_or_default().clamp(scale.min, scale.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_follow_the_batches_and_leave_five_minutes_later() {
        let start = Instant::now();
        let scale = FunctionScale { min: 0, max: 5 };
        let mut scaler = FunctionScaler::new(1, start, Duration::ZERO);
        let mut batch_time = Duration::ZERO;
        // Seconds since the start, average number of batches since the last measurement, pods.
        for (second, batches, expected) in [
            (10, 0.0, 1),
            (20, 0.01, 1),
            (30, 3.01, 3),
            (40, 100.0, 5),
            (50, 0.0, 5),
            (339, 0.0, 5),
            (341, 0.5, 1),
            (640, 0.0, 1),
            (642, 0.0, 0),
            (652, 0.001, 1),
        ] {
            let now = start + Duration::from_secs(second);
            batch_time += (now - scaler.last.at).mul_f64(batches);
            let replicas = scaler.replicas(now, batch_time, scale);
            assert_eq!(replicas, expected, "after {second} s");
        }
    }
}
