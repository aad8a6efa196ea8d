//! Turns "now" and "how long ago" into times of the server. Records have the server's time, and the clock of this machine may
//! be wrong.

use std::time::{Duration, SystemTime};

use anabranch_client::{CallError, Kinesis, Position, ServerTime, timestamp};
use anabranch_wire::shapes::ListStreamsInput;
use anabranch_wire::{Action, Timestamp};

/// Replaces [`Position::Ago`] by a time of the server. Other positions need no call.
pub(crate) async fn resolve(kinesis: &Kinesis, position: Position) -> Result<Position, CallError> {
    let Position::Ago(ago) = position else {
        return Ok(position);
    };
    let server = bounds(kinesis).await?;
    Ok(Position::Time(time_before(ago, server, local_millis())))
}

/// A time after all records that the server had before the call, and not after any that it gets when the call has returned.
/// The header `Date` has whole seconds, so that takes up to a second.
pub(crate) async fn boundary(kinesis: &Kinesis) -> Result<Timestamp, CallError> {
    let server = bounds(kinesis).await?;
    let uncertainty = Duration::from_millis(server.latest.abs_diff(server.earliest));
    tokio::time::sleep(uncertainty).await;
    Ok(Timestamp(server.latest))
}

/// The present time of the server. If its responses have no header `Date`, that of this machine.
async fn bounds(kinesis: &Kinesis) -> Result<ServerTime, CallError> {
    if kinesis.server_time().is_none() {
        let input = ListStreamsInput {
            limit: Some(1),
            ..ListStreamsInput::default()
        };
        match kinesis
            .call_without_output(Action::ListStreams, &input)
            .await
        {
            // A denial has the header too, so the caller needs no permission.
            Ok(()) | Err(CallError::Refused { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    let local = local_millis();
    Ok(kinesis.server_time().unwrap_or(ServerTime {
        earliest: local,
        latest: local,
    }))
}

fn local_millis() -> i64 {
    timestamp(SystemTime::now()).as_millis()
}

/// The local time is finer, so it counts if it is within the bounds. Otherwise the lower bound does, which skips no record.
fn time_before(ago: Duration, server: ServerTime, local: i64) -> Timestamp {
    let now = if (server.earliest..=server.latest).contains(&local) {
        local
    } else {
        server.earliest
    };
    let millis = i64::try_from(ago.as_millis()).unwrap_or(i64::MAX);
    Timestamp(now.saturating_sub(millis).max(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_counts_back_from_the_time_of_the_server() {
        let server = ServerTime {
            earliest: 100_000,
            latest: 101_000,
        };
        let before = |seconds, local| time_before(Duration::from_secs(seconds), server, local).0;
        assert_eq!(before(40, 100_300), 60_300);
        assert_eq!(before(40, 220_000), 60_000);
        assert_eq!(before(40, 5_000), 60_000);
        assert_eq!(before(u64::MAX, 100_300), 0);
    }
}
