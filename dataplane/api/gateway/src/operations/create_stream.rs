//! `CreateStream`: creates a provisioned or on-demand stream.

use anabranch_access::Caller;
use anabranch_domain::catalog::{ChangeError, CreateStream, RecordDistribution, StreamMode};
use anabranch_domain::names::INTERNAL_PREFIX;
use anabranch_domain::quota::{OPEN_SHARDS_MAX, cap_shards};
use anabranch_domain::{ShardUid, StreamName, StreamUid};
use anabranch_wire::ApiError;
use anabranch_wire::shapes::CreateStreamInput;

use crate::request::errors::ErrorContext;
use crate::request::{change, errors, parse};
use crate::services::Services;

/// The members of a valid request.
#[derive(Debug, PartialEq, Eq)]
struct Requested {
    name: StreamName,
    mode: StreamMode,
    shard_count: Option<u32>,
    warm_throughput_mibps: Option<u32>,
    max_record_size_kib: Option<u32>,
    record_distribution: Option<RecordDistribution>,
}

fn validate(input: &CreateStreamInput) -> Result<Requested, ApiError> {
    let mode = match &input.stream_mode_details {
        // Without mode and shard count, AWS creates an on-demand stream with four shards (recorded).
        None if input.shard_count.is_none() => StreamMode::OnDemand,
        None => StreamMode::Provisioned,
        Some(details) => parse::stream_mode(&details.stream_mode)?,
    };
    if mode == StreamMode::OnDemand && input.shard_count.is_some() {
        return Err(errors::invalid_argument(
            "ShardCount cannot be set while creating stream in On-Demand StreamMode",
        ));
    }
    let name = parse::stream_name(&input.stream_name)?;
    if name.is_internal() {
        return Err(errors::invalid_argument(format!(
            "Stream names that begin with {INTERNAL_PREFIX} are reserved for Anabranch: choose another name."
        )));
    }
    let record_distribution = input
        .record_distribution_strategy
        .as_deref()
        .map(parse::record_distribution)
        .transpose()?;
    if mode == StreamMode::Provisioned && record_distribution == Some(RecordDistribution::Auto) {
        return Err(errors::invalid_argument(
            "RecordDistributionStrategy can only be set for On-Demand streams",
        ));
    }
    Ok(Requested {
        name,
        mode,
        shard_count: input.shard_count.map(parse::count).transpose()?,
        warm_throughput_mibps: input.warm_throughput_mibps.map(parse::count).transpose()?,
        max_record_size_kib: input.max_record_size_in_kib.map(parse::count).transpose()?,
        record_distribution,
    })
}

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: CreateStreamInput,
) -> Result<(), ApiError> {
    let requested = validate(&input)?;
    let shard_count = CreateStream::shard_count(
        requested.mode,
        requested.shard_count,
        requested.warm_throughput_mibps,
    )
    .map_err(|refusal| {
        errors::from_change_error(
            &refusal,
            ErrorContext {
                account: &services.snapshot().account,
                resource: requested.name.as_str(),
            },
        )
    })?;
    refuse_beyond_limit(services, shard_count.get(), requested.name.as_str())?;
    let uid = StreamUid::from_bits(services.entropy.random_u128());
    let shard_uids = (0..shard_count.get())
        .map(|_| ShardUid::from_bits(services.entropy.random_u128()))
        .collect();
    let change = CreateStream {
        name: requested.name.clone(),
        uid,
        mode: requested.mode,
        shard_uids,
        tags: input.tags.unwrap_or_default(),
        max_record_size_kib: requested.max_record_size_kib,
        warm_throughput_mibps: requested.warm_throughput_mibps,
        record_distribution: requested.record_distribution,
    };
    change::commit(services, change.into(), requested.name.as_str()).await?;
    change::wait_until_active(services, &requested.name, uid).await;
    Ok(())
}

/// Checks the limit before creating the shard IDs, which need memory. A request may ask for two billion shards.
fn refuse_beyond_limit(services: &Services, shards: u32, stream: &str) -> Result<(), ApiError> {
    let snapshot = services.snapshot();
    let open = snapshot.totals().open_shards;
    let limit = match snapshot.limits.shards_per_account {
        Some(limit) if shards <= OPEN_SHARDS_MAX => limit,
        limit => cap_shards(limit),
    };
    if open + u64::from(shards) <= u64::from(limit) {
        return Ok(());
    }
    let refusal = ChangeError::ShardLimit {
        open,
        limit,
        additional: shards,
    };
    Err(errors::from_change_error(
        &refusal,
        ErrorContext {
            account: &snapshot.account,
            resource: stream,
        },
    ))
}
