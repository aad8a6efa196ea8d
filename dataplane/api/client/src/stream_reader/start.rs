//! Where a reader of a whole stream starts in each shard.

use anabranch_wire::shapes::{GetRecordsInput, GetRecordsOutput};
use anabranch_wire::{Action, ErrorKind, Timestamp};
use tokio::sync::OnceCell;

use super::polling;
use crate::{CallError, Kinesis, Position, StreamAddress};

/// The start of a reader in all shards of a stream. A sequence number is valid only in its own shard, so the other shards
/// start when its record arrived.
#[derive(Debug)]
pub struct StreamStart {
    stream: String,
    from: Position,
    /// When the record with the sequence number in `from` has arrived.
    arrival: OnceCell<Option<Timestamp>>,
}

impl StreamStart {
    pub fn new(stream: &str, from: Position) -> Self {
        Self {
            stream: stream.to_owned(),
            from,
            arrival: OnceCell::new(),
        }
    }

    pub fn position(&self) -> &Position {
        &self.from
    }

    /// The start in `shard`. For a sequence number, the first call reads its record: just after a reshard, the time in the number is
    /// later than the arrival of the record.
    pub async fn in_shard(&self, kinesis: &Kinesis, shard: &str) -> Result<Position, CallError> {
        let position = self.from.in_shard(shard);
        let Position::Time(time) = position else {
            return Ok(position);
        };
        let arrival = self
            .arrival
            .get_or_try_init(|| self.read_arrival(kinesis))
            .await?;
        let start = arrival.map_or(time, |arrival| arrival.min(time));
        Ok(Position::Time(start))
    }

    /// The arrival time of the first record at the start, if that is a sequence number.
    async fn read_arrival(&self, kinesis: &Kinesis) -> Result<Option<Timestamp>, CallError> {
        let (Position::At(number) | Position::After(number)) = &self.from else {
            return Ok(None);
        };
        let Some(shard) = self.from.shard() else {
            return Ok(None);
        };

        let at = Position::At(number.clone());
        let shard_iterator = match polling::iterator_at(kinesis, &self.stream, &shard, &at).await {
            // The shard has expired, and so have the records of that time in the others.
            Err(error) if error.is(ErrorKind::ResourceNotFoundException) => return Ok(None),
            iterator => iterator?,
        };
        let input = GetRecordsInput {
            shard_iterator,
            stream_arn: StreamAddress::of(&self.stream).arn,
            limit: Some(1),
            ..GetRecordsInput::default()
        };
        let output: GetRecordsOutput = kinesis.call(Action::GetRecords, &input).await?;
        Ok(output
            .records
            .first()
            .and_then(|record| record.approximate_arrival_timestamp))
    }
}
