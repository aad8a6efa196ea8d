//! Reports the load of this pod's shards to the operator and the gateways.

use std::collections::HashSet;
use std::time::Duration;

use anabranch_domain::{Resolution, Timestamp};
use anabranch_shard_api::{Malformed, load_reports, messages, proto as pb};

use crate::local::shards::ServedShards;

pub(super) fn loads(
    served: &ServedShards,
    request: &pb::LoadsRequest,
) -> Result<pb::LoadsResponse, Malformed> {
    let requested: HashSet<_> = request
        .sketches_of
        .iter()
        .map(|uid| messages::uid_from(uid))
        .collect::<Result<_, _>>()?;
    let slots = if request.is_only_sketched {
        let slots = served.slots.get_each(requested.iter().copied());
        slots.into_iter().flatten().collect()
    } else {
        served.slots.all()
    };
    let loads = slots.into_iter().filter_map(|slot| {
        let uid = slot.shard.uid;
        let counts = slot.used_counters()?.counts();
        let sketch = requested
            .contains(&uid)
            .then(|| served.sketch_of(uid))
            .flatten();
        Some(messages::load_to(uid, counts, sketch.as_ref()))
    });
    let reports = if request.with_reports {
        served.reports()
    } else {
        Vec::new()
    };
    Ok(pb::LoadsResponse {
        loads: loads.collect(),
        reports: reports
            .iter()
            .map(|(slot, report)| load_reports::to_message(slot.shard.uid, report))
            .collect(),
        reporter: served.reporter.clone(),
    })
}

pub(super) fn history(
    served: &ServedShards,
    request: &pb::LoadHistoryRequest,
) -> Result<pb::LoadHistoryResponse, Malformed> {
    let period = Duration::from_secs(request.period_seconds.into());
    let resolution = Resolution::from_period(period).ok_or(Malformed("period_seconds"))?;
    let since = Timestamp::from_millis(request.since_ms);
    let mut periods = Vec::new();
    for uid in &request.uids {
        let uid = messages::uid_from(uid)?;
        let history = served.histories.periods(uid, resolution, since);
        periods.extend(history.into_iter().map(|it| messages::period_to(uid, it)));
    }
    let gaps = served.histories.gaps.since(since);
    let gaps = gaps.into_iter().map(|gap| pb::LoadGap {
        start_ms: gap.start.as_millis(),
        end_ms: gap.end.as_millis(),
    });
    let gaps = gaps.collect();
    Ok(pb::LoadHistoryResponse { periods, gaps })
}
