//! Counts the records that have expired or were purged before a pipe has processed them.
//!
//! They are no lag, and the pipe counts them only when it reads on. Until then, it seems to have processed everything.

use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_pipe_api::pipe_state::PipeOrigin;
use anabranch_shard_api::{ReadError, ShardClient};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};

use crate::application::{Kind, Next, applications};
use crate::lag::CONCURRENCY;
use crate::lease::{Checkpoint, ListedLease};

/// The records of `stream` that `pipe` has not passed, and that are gone. A shard that has expired as a whole counts as one.
pub async fn missed_records(
    snapshot: &Snapshot,
    stream: &Stream,
    pipe: &str,
    leases: &[ListedLease],
    origin: Option<&PipeOrigin>,
    shards: &dyn ShardClient,
) -> Result<u64, ReadError> {
    let all = applications(snapshot, leases);
    let found = all.iter().find(|application| {
        let reads_stream = application.streams.iter().any(|it| it.uid == stream.uid);
        application.kind == Kind::Pipe && application.name == pipe && reads_stream
    });
    let Some(application) = found else {
        return Ok(0);
    };

    let account = &snapshot.account.id;
    let created = stream.created.as_secs();
    let stream_key = format!("{account}:{}:{created}", stream.name);
    let mut requests = Vec::new();
    for (id, position) in application.positions(stream) {
        let checkpoint = application.leases.get(&id).map(|it| Checkpoint::of(it));
        let next = match (checkpoint, position.next) {
            (_, Next::Finished) => None,
            (Some(Checkpoint::Record(_)), Next::Ordinal(next)) => Some(next),
            // The records that were gone before the pipe began are not its own.
            _ => origin.and_then(|origin| origin.first(&stream_key, &id.to_string())),
        };
        if let Some(next) = next {
            requests.push(gone_from(stream, position.shard, next, shards).boxed());
        }
    }
    let expired_shards = application.leases.iter().filter(|(id, lease)| {
        !stream.shards.contains_key(*id) && Checkpoint::of(lease) != Checkpoint::ShardEnd
    });
    let expired_shards = expired_shards.count() as u64;
    let answers = stream::iter(requests).buffer_unordered(CONCURRENCY);
    let counts: Vec<u64> = answers.try_collect().await?;
    Ok(counts.iter().sum::<u64>() + expired_shards)
}

/// How many records from the ordinal `next` on are gone.
async fn gone_from(
    stream: &Stream,
    shard: &Shard,
    next: u64,
    shards: &dyn ShardClient,
) -> Result<u64, ReadError> {
    // In this order, a put between the two answers cannot count as gone.
    let end = shards.high_watermark(stream, shard).await?.next_ordinal;
    let unread = shards.unread(stream, shard, next).await?.records;
    Ok(end.saturating_sub(next).saturating_sub(unread))
}
