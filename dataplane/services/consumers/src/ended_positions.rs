//! Removes the positions of enhanced fan-out consumers whose shard, stream or consumer is gone.
//!
//! The tables do not know the catalog. But they remove a position that is a year old, so an ended position is stored
//! again with the time 0. This is safe even with a stale catalog: positions serve only to measure the lag.

use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::Snapshot;
use anabranch_shard_api::{StateClient, StateError};
use anabranch_wire::lease::Lease;

use crate::lease::{LeaseKey, STORE_POSITIONS, call_tables, leases};

/// A gateway can know a new shard or consumer before this process does, so a position is kept for at least this time.
const AGE_MIN: Duration = Duration::from_mins(1);
/// The positions of one round, which make a request of about 500 KiB.
const POSITIONS_MAX: usize = 2_000;

pub(crate) async fn remove(
    snapshot: &Snapshot,
    states: &dyn StateClient,
    now: Timestamp,
) -> Result<(), StateError> {
    let ended: Vec<_> = leases(snapshot, states)
        .await?
        .into_iter()
        .filter(|listed| has_ended(&listed.lease, snapshot, now))
        .take(POSITIONS_MAX)
        .map(|listed| Lease {
            renewal: "0".to_owned(),
            ..listed.lease
        })
        .collect();
    if !ended.is_empty() {
        let body = serde_json::to_vec(&ended).expect("text only");
        call_tables(snapshot, states, STORE_POSITIONS, body.into()).await?;
    }
    Ok(())
}

pub(crate) fn has_ended(position: &Lease, snapshot: &Snapshot, now: Timestamp) -> bool {
    let stored_secs = position.renewal.parse().unwrap_or(0);
    let is_old = (1..now.minus(AGE_MIN).as_secs()).contains(&stored_secs);
    let Some(key) = LeaseKey::of(position).filter(|_| position.is_fan_out && is_old) else {
        return false;
    };
    let Some(stream) = key.stream.and_then(|name| snapshot.streams.get(name)) else {
        return true;
    };
    let consumer = stream.consumers.get(position.application.as_str());
    key.stream_created != Some(stream.created.as_secs())
        || !stream.shards.contains_key(&key.shard)
        || consumer.is_none_or(|consumer| stored_secs < consumer.created.as_secs())
}
