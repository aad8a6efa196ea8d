//! Collects everything that the console and `anabranch status STREAM` show about one stream.

use std::sync::Arc;

use anabranch_catalog::autoscaler::{ScalingReport, WindowStatus};
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::Stream;
use anabranch_wire::Action;

use crate::history::reshards;
use crate::hot_keys::{KeyNames, hottest_keys};
use crate::overview::{
    Assessment, StreamReaders, consumers, recent_histories, shards, size, status,
};
use crate::pipes::forget_stopped_workers;
use crate::shapes::{Autoscaling, ScheduledWindow, StreamDetails};
use crate::{Readers, Sources, queues, traffic};

/// The details of `stream`. `readers` has those of this stream only, and `allowed` the operations of the caller.
pub async fn describe_stream(
    sources: Sources<'_>,
    readers: Readers<'_>,
    stream: &Arc<Stream>,
    allowed: Vec<String>,
) -> StreamDetails {
    let histories = recent_histories(sources, std::slice::from_ref(stream));
    let queues = queues::measure(sources, readers);
    let sizes = sources.shards.sizes(std::slice::from_ref(stream));
    let (histories, servers, queues, sizes) =
        tokio::join!(histories, sources.server_problems(&readers), queues, sizes);
    let shards = shards(sources, stream, &histories);
    let lags: Vec<_> = readers.lags.iter().collect();
    let pipes = readers.pipes.to_vec();
    let mut consumers = consumers(&lags, &pipes, readers.roles);
    forget_stopped_workers(&mut consumers, &pipes);
    let queues: Vec<_> = queues.iter().collect();
    let of_stream = StreamReaders {
        consumers: &consumers,
        pipes: &pipes,
        queues: &queues,
    };
    let Assessment {
        mut status,
        problems,
    } = status(sources, stream, &histories, &shards, of_stream, &servers).await;
    status.has_unknown_lag |= readers.unavailable.is_some();
    status.size = Some(size(stream, &sizes));
    let scaling = sources.status.scaling(stream);
    let may_read = allowed
        .iter()
        .any(|operation| operation == Action::GetRecords.name());
    let key_names = if may_read {
        KeyNames::Shown
    } else {
        KeyNames::Hidden
    };
    let hottest_keys = hottest_keys(sources, stream, &shards, key_names).await;
    let closed = stream.shards.values().filter(|it| it.status.is_closed());
    StreamDetails {
        now: sources.now.as_millis(),
        stream: status,
        retention_hours: stream.retention_hours,
        is_encrypted: stream.encryption.is_some(),
        created_at: stream.created.as_millis(),
        problems,
        limits: traffic::limits(&sources.limits(stream)),
        shards,
        closed_shards: closed.map(|shard| shard.id.to_string()).collect(),
        purged_at: stream.purge.as_ref().map(|purge| purge.time.as_millis()),
        consumers,
        pipes,
        hottest_keys,
        reshards: reshards(stream),
        autoscaling: scaling.map(|report| autoscaling(report, stream)),
        allowed,
    }
}

fn autoscaling(report: ScalingReport, stream: &Stream) -> Autoscaling {
    Autoscaling {
        is_paused: report.is_paused,
        is_dry_run: report.is_dry_run,
        min_shards: report.min_shards,
        max_shards: report.max_shards,
        open_shards: stream.open_shard_count(),
        recommended_shards: report.recommended_shards,
        load: report.load,
        throttled_share: report.throttled_share,
        waiting: report.waiting,
        limited: report.limited,
        hot_keys: report.hot_keys,
        last_decision: report.last_decision,
        last_decision_at: report.last_decision_at.map(Timestamp::as_millis),
        next_merge_at: report.next_merge_at.map(Timestamp::as_millis),
        active_window: report.windows.active.map(window),
        next_window: report.windows.next.map(window),
        invalid_windows: report.invalid_windows,
    }
}

fn window(window: WindowStatus) -> ScheduledWindow {
    ScheduledWindow {
        name: window.name,
        min_shards: window.min_shards,
        start: window.start.as_millis(),
        end: window.end.as_millis(),
    }
}
