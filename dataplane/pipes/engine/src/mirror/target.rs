//! Asks the target of a mirror whether it still has the copies that it has acknowledged, and reports a loss. Also reports the
//! settings in which the target does not fit the source.

use anabranch_client::CallError;
use anabranch_wire::shapes::StreamDescriptionSummary;
use futures_util::StreamExt as _;
use futures_util::stream::iter;

use crate::mirror::creation::{find_target, missing_target};
use crate::mirror::settings::differences;
use crate::model::witnesses::{LossCause, TargetLoss, TargetStream, Witness, Witnesses};
use crate::run::Run;

/// How many shards of the target are asked at a time.
const LOOKUPS_MAX: usize = 32;
const HOUR_MILLIS: i64 = 3_600_000;
/// A closed shard can expire during a check. So a copy is looked up only if it has this much time left.
const EXPIRY_MARGIN_MILLIS: i64 = 30_000;

/// Reports a loss if the target is not the stream that has the earlier copies, or too many of them are unchecked.
pub(crate) async fn identify_target(
    run: &Run,
    source: &StreamDescriptionSummary,
) -> Result<(), CallError> {
    let name = run.pipe().local_stream();
    let summary = find_target(run).await?;
    run.report.compared_target(match &summary {
        Some(target) => differences(source, target),
        None => vec![missing_target(run, source)],
    });
    let mut witnesses = run.report.witnesses.lock();
    if let Some(summary) = &summary {
        let retention = i64::from(summary.retention_period_hours) * HOUR_MILLIS;
        witnesses.expire(run.services.server_now() - retention + EXPIRY_MARGIN_MILLIS);
    }
    let stream = summary.as_ref().map(|summary| TargetStream {
        name: name.to_owned(),
        created: summary.stream_creation_timestamp.as_millis(),
    });
    if witnesses.replace_stream(stream) {
        lose(run, &mut witnesses, LossCause::Replaced);
    } else if witnesses.is_overfull() {
        lose(run, &mut witnesses, LossCause::Unchecked);
    }
    drop(witnesses);
    run.report.saw_target(&run.source.pipe);
    Ok(())
}

/// If this succeeds, the target has all copies that it had acknowledged before the call, or their loss is reported.
pub(super) async fn check_target(
    run: &Run,
    source: &StreamDescriptionSummary,
) -> Result<(), CallError> {
    identify_target(run, source).await?;
    let shards = run.report.witnesses.lock().by_shard();
    let mut answers = iter(shards)
        .map(|known| has_copies_in_shard(run, known))
        .buffer_unordered(LOOKUPS_MAX);
    let mut result = Ok(());
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(true) => {}
            Ok(false) => {
                lose(
                    run,
                    &mut run.report.witnesses.lock(),
                    LossCause::MissingCopy,
                );
                run.report.saw_target(&run.source.pipe);
                return Ok(());
            }
            // The other shards are still asked, or their witnesses would pile up.
            Err(error) => result = Err(error),
        }
    }
    result
}

async fn has_copies_in_shard(run: &Run, known: Vec<Witness>) -> Result<bool, CallError> {
    let stream = run.pipe().local_stream();
    for &witness in &known {
        if !run.services.target_has(stream, witness).await? {
            return Ok(false);
        }
        let now = run.services.server_now();
        run.report.witnesses.lock().found(witness, &known, now);
    }
    Ok(true)
}

/// The times are read under the lock of the witnesses, so they are later than each copy that is forgotten.
fn lose(run: &Run, witnesses: &mut Witnesses, cause: LossCause) {
    let now = run.services.server_now();
    let at_source = run.services.source_time();
    witnesses.lose(TargetLoss {
        cause,
        found_at: now,
        latest_arrival: at_source.map_or(now, |time| *time.end()),
    });
}
