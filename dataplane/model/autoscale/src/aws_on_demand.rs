//! Scales like AWS's on-demand mode: splits a shard in even halves when it is more than half full, and keeps enough
//! shards for twice the peak load of the last 30 days. Ignores skew, hot keys and slow consumers, as AWS does.
//!
//! Source: <https://docs.aws.amazon.com/streams/latest/dev/how-do-i-size-a-stream.html>

use std::time::Duration;

use crate::history::{History, share};
use crate::inputs::Inputs;
use crate::loads::{count, shards_for};
use crate::plan::{Plan, Split, SplitReason};
use crate::room::Room;
use crate::split_points;

/// Splits a shard above this fraction of its limit.
pub(crate) const HALF_FULL: f64 = 0.5;
/// Keeps capacity for this multiple of the peak load.
const PEAK_FACTOR: f64 = 2.0;
/// The minimum age of a shard for a split.
const AGE_MIN: Duration = Duration::from_mins(1);

/// Adds a split in halves to the plan for each shard that is more than half full, as far as there is room.
pub(crate) fn split(inputs: Inputs<'_>, room: &mut Room, plan: &mut Plan) {
    let splits = inputs.loads.shards.iter().filter_map(|shard| {
        let history = inputs.measured(shard)?;
        let averages = history.averages;
        let report = history.report();
        if inputs.now.saturating_since(shard.opened_at) < AGE_MIN || averages.slow <= HALF_FULL {
            return None;
        }
        let at = split_points::evenly(shard.range, 2);
        let why = SplitReason::Load {
            fast: averages.fast,
            slow: averages.slow,
            demand: averages.slow,
            refused_share: share(report.throttled, report.accepted + report.throttled),
            is_by_sketch: false,
        };
        (!at.is_empty()).then_some(Split {
            shard: shard.id,
            at,
            why,
        })
    });
    plan.splits = splits.collect();

    let wanted = count(plan.splits.len());
    plan.desired_shards = plan.desired_shards.saturating_add(wanted);
    plan.limited_by = room.limit_for_load(wanted);
    plan.splits.truncate(room.for_load() as usize);
    room.take(count(plan.splits.len()));
}

/// The number of shards that the peak load requires.
pub(crate) fn shards_to_keep(history: &History) -> u32 {
    shards_for(history.peak() * PEAK_FACTOR)
}
