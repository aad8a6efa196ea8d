//! The current rule of Anabranch: the product's own meter and decision, as the operator connects them. Reports are scraped every five seconds.

use anabranch_autoscale::{
    Headroom, History, Policy, Reading, ScheduledMinimum, ShardLoad, StreamLoads, WriteLimits,
    decide, shards_to_sketch,
};
use anabranch_domain::load_meter::LoadReport;

use super::{DELAY_SECS, SCRAPE_SECS};
use crate::scenario::Window;
use crate::shard::{LIMITS, at};
use crate::stream::SimulatedStream;

/// A scheduled window takes effect this long before its start.
const LEAD_SECS: usize = 600;

pub(crate) struct Anabranch {
    /// The second within each five at which the stream is scraped.
    phase: usize,
    policy: Policy,
    window: Option<Window>,
    history: History,
}

impl Anabranch {
    pub(crate) fn new(seed: u64, window: Option<Window>) -> Self {
        Self {
            phase: (seed % SCRAPE_SECS as u64) as usize,
            policy: Policy::new(1, 10_000),
            window,
            history: History::default(),
        }
    }
}

impl super::Policy for Anabranch {
    fn tick(&mut self, stream: &mut SimulatedStream, second: usize) {
        if second % SCRAPE_SECS != self.phase {
            return;
        }
        let window = self.window.as_ref().filter(|window| {
            (window.seconds.start - LEAD_SECS..window.seconds.end).contains(&second)
        });
        self.policy.scheduled = window.map(|window| ScheduledMinimum {
            name: "peak".to_owned(),
            shards: window.shards,
        });
        // The records of a second arrive at its start, and the scrape is at its end.
        let now = at(second).plus(std::time::Duration::from_millis(999));
        let shards = stream.shards.iter().map(|shard| ShardLoad {
            id: shard.id,
            range: shard.range,
            opened_at: at(shard.opened_at),
            reading: Reading::new(now, shard.meter.report(now).unwrap_or(LoadReport::IDLE)).ok(),
        });
        let loads = StreamLoads {
            shards: shards.collect(),
            limits: WriteLimits::of(&LIMITS),
            is_resharding: stream.is_resharding(),
            headroom: Headroom::default(),
        };
        self.history.observe(&self.policy, &loads, now);

        let wanted = shards_to_sketch(&self.policy, &loads, &self.history, now);
        let sketches = stream
            .shards
            .iter_mut()
            .filter(|shard| wanted.contains(&shard.id))
            .map(|shard| (shard.id, shard.sketch(&stream.keys).clone()))
            .collect();
        let plan = decide(&self.policy, &loads, &sketches, &self.history, now);
        if !plan.is_empty() {
            let added = plan.added_boundaries();
            let removed = plan.removed_boundaries();
            stream.reshard(&added, &removed, second, DELAY_SECS);
        }
    }
}
