//! Turns "now" and "how long ago" into times of the server. Records have the server's time, and the clock of this machine may
//! be wrong.

use std::time::Duration;

use anabranch_client::{CallError, Kinesis, Position};
use anabranch_wire::shapes::ListStreamsInput;
use anabranch_wire::{Action, Timestamp};

/// Replaces [`Position::Ago`] by a time of the server. Other positions need no call.
pub(crate) async fn resolve(kinesis: &Kinesis, position: Position) -> Result<Position, CallError> {
    let Position::Ago(ago) = position else {
        return Ok(position);
    };
    ask_for_time(kinesis).await?;
    let millis = i64::try_from(ago.as_millis()).unwrap_or(i64::MAX);
    let time = kinesis.server_now().as_millis().saturating_sub(millis);
    Ok(Position::Time(Timestamp(time.max(0))))
}

/// A time after all records that the server had before the call, and not after any that it gets when the call has returned.
/// The header `Date` has whole seconds, so that takes up to a second.
pub(crate) async fn boundary(kinesis: &Kinesis) -> Result<Timestamp, CallError> {
    ask_for_time(kinesis).await?;
    let Some(server) = kinesis.server_time() else {
        return Ok(kinesis.server_now());
    };
    let uncertainty = Duration::from_millis(server.latest.abs_diff(server.earliest));
    tokio::time::sleep(uncertainty).await;
    Ok(Timestamp(server.latest))
}

/// Makes a call, unless a response has shown the time of the server already.
pub(crate) async fn ask_for_time(kinesis: &Kinesis) -> Result<(), CallError> {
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
    Ok(())
}
