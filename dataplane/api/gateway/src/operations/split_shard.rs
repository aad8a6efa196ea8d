//! `SplitShard`: splits a shard into two.

use anabranch_access::Caller;
use anabranch_domain::catalog::{Account, SplitShard, Stream};
use anabranch_domain::{HashKey, ShardId};
use anabranch_wire::ApiError;
use anabranch_wire::shapes::SplitShardInput;

use crate::request::addressing::StreamAddress;
use crate::request::errors::SplitTarget;
use crate::request::{addressing, change, errors, parse};
use crate::services::Services;

/// A valid request. The hash key is `None` if it exceeds 128 bits, which the service model allows.
#[derive(Debug, PartialEq, Eq)]
struct Requested {
    shard: ShardId,
    new_starting_hash_key: Option<HashKey>,
}

fn validate(input: &SplitShardInput, stream: &str, account: &str) -> Result<Requested, ApiError> {
    let shard = parse::shard_id(&input.shard_to_split, stream, account)?;
    Ok(Requested {
        shard,
        new_starting_hash_key: input.new_starting_hash_key.parse().ok(),
    })
}

pub(crate) async fn execute(
    services: &Services,
    caller: &Caller,
    input: SplitShardInput,
) -> Result<(), ApiError> {
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let snapshot = services.snapshot();
    let requested = validate(&input, address.name(), snapshot.account.id.as_str())?;
    let stream = addressing::stream(&services.snapshot(), address)?;
    let Some(new_starting_hash_key) = requested.new_starting_hash_key else {
        return Err(hash_key_too_large(
            &snapshot.account,
            &stream,
            requested.shard,
            &input.new_starting_hash_key,
        ));
    };
    let reason = change::reason(caller, "SplitShard");
    let change = SplitShard {
        stream: stream.name.clone(),
        shard: requested.shard,
        new_starting_hash_key,
        reason,
    };
    change::commit(services, change.into(), stream.name.as_str()).await?;
    change::wait_until_active(services, &stream.name, stream.uid).await;
    Ok(())
}

fn hash_key_too_large(account: &Account, stream: &Stream, shard: ShardId, key: &str) -> ApiError {
    match stream.shards.get(&shard) {
        None => errors::shard_not_found(shard, stream.name.as_str(), account.id.as_str()),
        Some(found) => {
            let start = found.range.start();
            let end = found.range.end();
            let target = SplitTarget {
                shard: &shard,
                stream: stream.name.as_str(),
                start: &start,
                end: &end,
            };
            errors::split_out_of_range(key, &target, account.id.as_str())
        }
    }
}
