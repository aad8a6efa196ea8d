//! The scenarios: the offered load over time, in shards, and how the producers and the consumer behave.

use std::ops::Range;

use anabranch_domain::{HashKey, HashKeyRange};

use crate::consumer::Speed;
use crate::keys::{Front, Shape};
use crate::producers::Habits;

const MINUTE: usize = 60;
const HOUR: usize = 60 * MINUTE;
/// Every stream runs this long before anything counts: each rule begins with the shards that it wants.
pub(crate) const WARM_UP: usize = HOUR;
/// When the load or the consumer changes, after the warm-up.
const ONSET: usize = 10 * MINUTE;

/// A load over time, with its producers and its consumer.
#[derive(Clone)]
pub(crate) struct Scenario {
    pub(crate) name: String,
    /// The length without the warm-up.
    pub(crate) seconds: usize,
    /// The load at the beginning, in shards.
    pub(crate) base: f64,
    pub(crate) habits: Habits,
    /// Whether the scenario runs with the least skew only, because a heavy key would hide what it shows.
    pub(crate) has_even_keys: bool,
    /// From this second on, a rule has had the time to adapt.
    pub(crate) adapted_from: usize,
    pub(crate) window: Option<Window>,
    /// The consumer's speed from the onset on.
    speed: Speed,
    kind: Kind,
}

/// A scheduled minimum.
#[derive(Clone)]
pub(crate) struct Window {
    /// Counted from the start of the warm-up.
    pub(crate) seconds: Range<usize>,
    pub(crate) shards: u32,
}

#[derive(Clone)]
enum Kind {
    Steady,
    /// A factor, for some minutes from the onset on.
    Step(f64, usize),
    Ramp,
    Square,
    Diurnal,
    /// From the onset on, the load of this many seconds comes in one.
    Batches(usize),
    /// One key has this share.
    HotKey(f64),
    Front,
    Trace(Vec<f64>),
}

impl Scenario {
    fn new(name: &str, seconds: usize, base: f64, kind: Kind) -> Self {
        Self {
            name: name.to_owned(),
            seconds,
            base,
            habits: Habits::default(),
            has_even_keys: false,
            adapted_from: 0,
            window: None,
            speed: Speed::FAST,
            kind,
        }
    }

    /// The synthetic scenarios.
    pub(crate) fn generated() -> Vec<Self> {
        let even = |name: &str, base, kind| Self {
            has_even_keys: true,
            ..Self::new(name, HOUR, base, kind)
        };
        let mut all = vec![
            Self::new("step ×4", 2 * HOUR, 3.0, Kind::Step(4.0, 60)),
            Self::new("flash ×10, 30 min", 2 * HOUR, 2.0, Kind::Step(10.0, 30)),
            Self::new("ramp ×12 in 1 h", 90 * MINUTE, 2.0, Kind::Ramp),
            Self::new("square wave, 10 min", 3 * HOUR, 3.0, Kind::Square),
            Self::new("diurnal", 24 * HOUR, 3.0, Kind::Diurnal),
            Self::new("one key with 12 %", 2 * HOUR, 8.0, Kind::HotKey(0.12)),
            Self::new("moving front, 60 % in 2 %", 2 * HOUR, 6.0, Kind::Front),
        ];
        all.extend([(10, 0.3), (45, 0.2)].map(|(period, base)| Self {
            adapted_from: ONSET + MINUTE,
            ..Self::new(
                &format!("a batch every {period} s"),
                6 * HOUR,
                base,
                Kind::Batches(period),
            )
        }));
        for (name, base, factor) in [("0.3 to 1.3", 0.3, 1.3 / 0.3), ("2 to 20", 2.0, 10.0)] {
            let plain = even(name, base, Kind::Step(factor, 50));
            let mut retried = plain.clone();
            retried.name += ", with retries";
            retried.habits.retries_a_second = 10;
            all.extend([plain, retried]);
        }
        let mut large = even("large records, one key with 60 %", 2.5, Kind::HotKey(0.6));
        large.habits.large_records = Some(0.3);
        let mut scheduled = even("2 to 20, scheduled", 2.0, Kind::Step(10.0, 30));
        scheduled.window = Some(Window {
            seconds: WARM_UP + ONSET..WARM_UP + ONSET + 30 * MINUTE,
            shards: 40,
        });
        all.extend([large, scheduled]);
        let consumers = [
            ("four polling readers", 2.0, 4.0),
            ("a reader of a third of a shard", 1.0 / 3.0, 1.0),
        ];
        all.extend(consumers.map(|(name, per_shard, readers)| Self {
            adapted_from: ONSET + 5 * MINUTE,
            speed: Speed { per_shard, readers },
            ..even(name, 2.55, Kind::Steady)
        }));
        all
    }

    /// A scenario from a trace with one load for each second, in shards.
    pub(crate) fn of_trace(name: &str, trace: Vec<f64>) -> Self {
        let base = trace.first().copied().unwrap_or(0.0).max(1.0);
        Self::new(name, trace.len(), base, Kind::Trace(trace))
    }

    pub(crate) fn is_trace(&self) -> bool {
        matches!(self.kind, Kind::Trace(_))
    }

    /// The offered load without noise. `second` counts from the start of the warm-up.
    pub(crate) fn load(&self, second: usize) -> f64 {
        let Some(second) = second.checked_sub(WARM_UP) else {
            return self.base;
        };
        let minutes = second as f64 / 60.0;
        self.base
            * match &self.kind {
                Kind::Step(factor, minutes)
                    if (ONSET..ONSET + minutes * MINUTE).contains(&second) =>
                {
                    *factor
                }
                Kind::Ramp => 1.0 + 11.0 * (minutes / 60.0).min(1.0),
                Kind::Square if (minutes / 10.0) as u64 % 2 == 1 => 3.0,
                // From the least to six times as much and back.
                Kind::Diurnal => {
                    let phase = minutes / (24.0 * 60.0) * std::f64::consts::TAU;
                    3.5 - 2.5 * phase.cos()
                }
                Kind::Batches(period) if second >= ONSET => {
                    *period as f64 * f64::from((second - ONSET).is_multiple_of(*period))
                }
                Kind::Trace(trace) => return trace[second],
                _ => 1.0,
            }
    }

    pub(crate) fn speed(&self, second: usize) -> Speed {
        if second < WARM_UP + ONSET {
            Speed::FAST
        } else {
            self.speed
        }
    }

    /// How the load is distributed over the hash keys.
    pub(crate) fn shape(&self, second: usize) -> Shape {
        match self.kind {
            Kind::HotKey(hot_share) => Shape {
                hot_share,
                front: None,
            },
            Kind::Front => {
                let width = u128::MAX / 50;
                // The front moves by its own width every ten minutes.
                let start = width / 600 * (second as u128 % (49 * 600));
                let range = HashKeyRange::new(HashKey::new(start), HashKey::new(start + width));
                Shape {
                    hot_share: 0.0,
                    front: range.ok().map(|range| Front { share: 0.6, range }),
                }
            }
            _ => Shape::default(),
        }
    }
}
