//! `UpdateStreamWarmThroughput`: sets the throughput for which an on-demand stream keeps shards.

use anabranch_access::Caller;
use anabranch_domain::catalog::{ChangeError, ScaleStream, Stream, UpdateStreamWarmThroughput};
use anabranch_wire::shapes::{UpdateStreamWarmThroughputInput, UpdateStreamWarmThroughputOutput};
use anabranch_wire::{ApiError, ErrorKind};

use crate::request::addressing::StreamAddress;
use crate::request::errors::ErrorContext;
use crate::request::{addressing, change, errors, parse, render};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    caller: &Caller,
    input: UpdateStreamWarmThroughputInput,
) -> Result<UpdateStreamWarmThroughputOutput, ApiError> {
    let mibps = parse::count(input.warm_throughput_mibps)?;
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let snapshot = services.snapshot();
    let account = &snapshot.account;
    let stream = addressing::stream(&snapshot, address);
    let is_missing = |error: &ApiError| error.kind == ErrorKind::ResourceNotFoundException;
    // AWS checks the account before it looks for the stream.
    if stream.as_ref().is_err_and(is_missing)
        && !account.billing_commitment.is_enabled_at(services.now())
    {
        let resource = address.name();
        let refusal = ChangeError::WarmThroughputNeedsCommitment;
        return Err(errors::from_change_error(
            &refusal,
            ErrorContext { account, resource },
        ));
    }
    let stream = stream?;
    let change = UpdateStreamWarmThroughput {
        stream: stream.name.clone(),
        mibps,
    };
    let after = change::commit(services, change.into(), stream.name.as_str()).await?;
    scale_up(services, caller, &stream, mibps).await?;
    change::wait_until_active(services, &stream.name, stream.uid).await;
    Ok(UpdateStreamWarmThroughputOutput {
        stream_arn: Some(after.account.stream_arn(&stream.name).to_string()),
        stream_name: Some(stream.name.to_string()),
        warm_throughput: Some(render::warm_throughput(mibps)),
    })
}

/// Adds shards until the stream can accept `mibps` (1 MiB/s per shard). Never removes shards: the autoscaler does this
/// later, if the load stays low.
async fn scale_up(
    services: &Services,
    caller: &Caller,
    stream: &Stream,
    mibps: u32,
) -> Result<(), ApiError> {
    if mibps <= stream.open_shard_count() {
        return Ok(());
    }
    let reason = format!(
        "{}: {mibps} MiB/s",
        change::reason(caller, "UpdateStreamWarmThroughput")
    );
    let change = ScaleStream {
        stream: stream.name.clone(),
        target: mibps,
        reason,
    };
    change::commit(services, change.into(), stream.name.as_str()).await?;
    Ok(())
}
