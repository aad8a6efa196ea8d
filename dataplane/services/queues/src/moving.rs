//! Moves a queue to a time in its stream, because another site has processed the records before that time.

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Queue, Stream};
use anabranch_shard_api::ReadFrom;

use crate::api::{Direction, QueueError};
use crate::protocol::{Command, Move};
use crate::queues::Queues;

impl Queues {
    /// Lets the queue deliver no record from before `time`. Its dead letters from before that time stay.
    pub async fn move_to(
        &self,
        stream: &Stream,
        queue: &Queue,
        time: Timestamp,
        direction: Direction,
    ) -> Result<(), QueueError> {
        self.open(stream, queue).await?;
        let command = Move {
            cursors: self.cursors_at(stream, ReadFrom::Timestamp(time)).await?,
            may_go_back: direction == Direction::Any,
        };
        self.command(stream, queue, Command::Move(command)).await?;
        self.backlogs.lock().remove(&queue.uid);
        Ok(())
    }
}
