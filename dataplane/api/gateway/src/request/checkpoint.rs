//! Verifies the positions that clients have stored, sequence numbers and iterators, against the records of the shard.
//!
//! After a restore from a backup, new records get the ordinals of lost ones. So an ordinal alone proves nothing, and a
//! reader that starts there would skip records. Invariant: a position is honoured exactly or rejected.

use std::time::Duration;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::iterator::ShardIterator;
use anabranch_domain::sequence_number::Relation;
use anabranch_domain::{HighWatermark, InitialState, SequenceNumber, ShardPhase, Timestamp};
use anabranch_shard_api::{ReadError, ReadFrom, ReadLimits, Reader, Resume};
use anabranch_wire::{ApiError, ErrorKind};
use tokio::time::sleep;

use super::position::{self, PositionContext, Side};
use crate::services::Services;

/// A follower can serve a record a moment before the leader does.
const APPLY_DELAY_MAX: Duration = Duration::from_millis(200);

/// The times in the numbers of a new shard are up to two seconds ahead, and one more for each reshard in that second.
const START_DELAY_MAX: Duration = Duration::from_secs(5);

/// What a shard has at an ordinal.
enum Found {
    Record {
        arrival: Timestamp,
    },
    /// There was a record, which has expired or is damaged. A reader must be able to continue after it.
    Lost,
    End(HighWatermark),
}

/// A shard whose records are looked up.
#[derive(Clone, Copy)]
struct Lookup<'a> {
    services: &'a Services,
    stream: &'a Stream,
    shard: &'a Shard,
}

impl Lookup<'_> {
    async fn find(self, ordinal: u64) -> Result<Found, ApiError> {
        let stream = self.stream;
        let shard = self.shard;
        // No entry fits, so the shard returns only the ordinal and the arrival time.
        let limits = ReadLimits {
            entry_bytes_max: 0,
            ..ReadLimits::new(1, 1)
        };
        let shards = &self.services.shards;
        let from = ReadFrom::Ordinal(ordinal);
        let batch = match shards
            .read(stream, shard, from, limits, Reader::Search)
            .await
        {
            Ok(batch) => batch,
            // The client retries. Without the record, a lost position would pass for a valid one.
            Err(failed) if !failed.is_damage() => return Err(self.error(&failed)),
            Err(failed) => {
                return match shards.high_watermark(stream, shard).await {
                    Ok(end) if ordinal < end.next_ordinal => Ok(Found::Lost),
                    _ => Err(self.error(&failed)),
                };
            }
        };
        if ordinal < batch.high_watermark.next_ordinal {
            return Ok(match batch.first() {
                Some((first, arrival)) if first == ordinal => Found::Record { arrival },
                _ => Found::Lost,
            });
        }
        if batch.may_be_behind && !batch.is_at_end_of_closed() {
            let unknown = "no replica can confirm the end of the shard".to_owned();
            return Err(self.error(&ReadError::Unavailable(unknown)));
        }
        Ok(Found::End(batch.high_watermark))
    }

    fn error(self, failed: &ReadError) -> ApiError {
        position::read_error(
            self.services,
            self.stream,
            self.shard,
            failed,
            "cannot verify a position",
        )
    }

    /// The Kinesis Client Library logs this type of error and continues with the children. It would retry any other for ever.
    fn lost_shard(self) -> ApiError {
        let message = format!(
            "Shard {} in stream {} {} with its volumes. Continue with its child shards at TRIM_HORIZON.",
            self.shard.id,
            self.stream.name,
            ApiError::LOST_SHARD
        );
        ApiError::new(ErrorKind::ResourceNotFoundException, message)
    }

    fn number(self, ordinal: u64, arrival: Timestamp) -> SequenceNumber {
        SequenceNumber::record(self.shard.created, self.shard.id, ordinal, arrival)
    }

    /// Whether a single server has stored the record since its start, in a shard that it found then. No continuation number
    /// for such a record has the time of its event, so a number with a later time is that of a lost record, and the clock is behind.
    fn may_replace_lost_record(self, arrival: Timestamp) -> bool {
        let started = self.services.catalog.opened_at();
        started.is_some_and(|started| {
            self.stream.created < started && (started..=self.services.now()).contains(&arrival)
        })
    }

    /// The ordinal at which a reader starts. `None` if the shard has not issued `number`.
    async fn resolve(self, number: SequenceNumber, side: Side) -> Result<Option<u64>, ApiError> {
        if number == self.shard.starting_sequence_number() {
            return Ok(Some(0));
        }
        let ordinal = number.ordinal();
        let next = number.ordinal() + 1;
        let arrival = match self.find(ordinal).await? {
            Found::Record { arrival } => arrival,
            Found::Lost if side == Side::After || number.is_continuation() => {
                return Ok(Some(next));
            }
            Found::Lost => return Ok(Some(ordinal)),
            Found::End(end) => {
                let is_ending = match self.shard.ending_sequence_number() {
                    Some(ending) => number == ending,
                    // The catalog of another gateway can be ahead.
                    None => {
                        ordinal == SequenceNumber::ORDINAL_MAX && end.phase == ShardPhase::Closed
                    }
                };
                if !is_ending && has_lost_all_records(self.stream, self.shard, end) {
                    return Err(self.lost_shard());
                }
                return Ok(is_ending.then_some(end.next_ordinal));
            }
        };
        Ok(match number.relation_to(&self.number(ordinal, arrival)) {
            Relation::Same if side == Side::At => Some(ordinal),
            Relation::Same | Relation::Continues => Some(next),
            Relation::Later => {
                let is_strict = self.may_replace_lost_record(arrival);
                let is_issued = match self.find(next).await? {
                    Found::Record { arrival } if is_strict => {
                        number.time_secs() == self.number(next, arrival).time_secs()
                    }
                    Found::Record { arrival } => number.can_precede(&self.number(next, arrival)),
                    Found::End(_) => !is_strict,
                    Found::Lost => true,
                };
                is_issued.then_some(next)
            }
            Relation::Foreign => None,
        })
    }
}

/// Whether a forced recovery has closed the log of `shard`, which ends at `end`, without a record. Any other close gives the
/// log a time, except that of a restore.
fn has_lost_all_records(stream: &Stream, shard: &Shard, end: HighWatermark) -> bool {
    let is_restored = stream.lost_shards.iter().any(|lost| shard.id < lost.start);
    end.phase == ShardPhase::Closed
        && end.next_ordinal == 0
        && end.last_arrival <= InitialState::of(shard).arrival_floor
        && !is_restored
}

/// The ordinal of the first record at or after `number`. Rejects a number that the shard has not issued.
pub(crate) async fn ordinal_of(
    services: &Services,
    context: PositionContext<'_>,
    number: SequenceNumber,
    side: Side,
) -> Result<u64, ApiError> {
    let stream = context.stream;
    let shard = context.shard;
    let lookup = Lookup {
        services,
        stream,
        shard,
    };
    let mut ordinal = lookup.resolve(number, side).await?;
    if ordinal.is_none() && shard.replicas.len() > 1 {
        sleep(APPLY_DELAY_MAX).await;
        ordinal = lookup.resolve(number, side).await?;
    }
    ordinal.ok_or_else(|| {
        let because = " because the shard has no such record. If the stream was restored from a backup, start \
                       this shard again at TRIM_HORIZON, and keep the checkpoints of the others";
        position::invalid_number(number.text().as_str(), context, because)
    })
}

/// Holds a put to a single server that has just started, until the numbers of its records get a later second than any before.
/// If the data directory is an older copy, that second tells the new records from the lost ones.
pub(crate) async fn outlast_earlier_numbers(services: &Services, stream: &Stream) {
    let Some(started) = services.catalog.opened_at() else {
        return;
    };
    let now = services.now();
    let latest = started.plus(START_DELAY_MAX);
    if stream.created >= started || !(started..latest).contains(&now) {
        return;
    }
    let open = stream.shards.values().filter(|it| it.status.is_routable());
    let found = open.filter(|shard| shard.opened_at.is_some_and(|at| at <= started));
    let numbers = found.map(|shard| SequenceNumber::record(shard.created, shard.id, 0, started));
    let used = numbers.map(|it| it.time_secs()).max().unwrap_or(0);
    let unused = Timestamp::from_secs(used + 1).min(latest);
    if now < unused {
        sleep(unused.saturating_since(now)).await;
    }
}

/// The number of the record before `ordinal`, or the start of the shard.
pub(crate) async fn number_before(
    services: &Services,
    stream: &Stream,
    shard: &Shard,
    ordinal: u64,
) -> Result<SequenceNumber, ApiError> {
    let Some(last) = ordinal.checked_sub(1) else {
        return Ok(shard.starting_sequence_number());
    };
    let lookup = Lookup {
        services,
        stream,
        shard,
    };
    if let Found::Record { arrival } = lookup.find(last).await? {
        return Ok(lookup.number(last, arrival));
    }
    // Another replica may still have the record. It accepts each time from that arrival to the next one.
    let time = match lookup.find(ordinal).await? {
        Found::Record { arrival } => arrival,
        Found::End(end) => end.last_arrival,
        Found::Lost => services.now(),
    };
    Ok(lookup.number(last, time))
}

/// Where a read with `iterator` starts. Rejects an iterator from before a restore if its last record is lost.
pub(crate) async fn start_of(
    services: &Services,
    stream: &Stream,
    shard: &Shard,
    iterator: &ShardIterator,
) -> Result<ReadFrom, ApiError> {
    let from = position::read_from(iterator.position);
    let (ReadFrom::Ordinal(ordinal) | ReadFrom::Resume(Resume { ordinal, .. })) = from else {
        return Ok(from);
    };
    let is_of_earlier_run = |started: &Timestamp| match iterator.issuer {
        Some(issuer) => issuer.started_at != *started,
        None => iterator.issued_at <= *started,
    };
    let Some(started) = services.catalog.opened_at().filter(is_of_earlier_run) else {
        return Ok(from);
    };
    let lookup = Lookup {
        services,
        stream,
        shard,
    };
    let is_lost = match ordinal.checked_sub(1) {
        None => false,
        Some(last) => match lookup.find(last).await? {
            // An arrival in the future comes from a wrong clock, and proves nothing.
            Found::Record { arrival } => {
                iterator.issued_at.min(started) < arrival && arrival <= services.now()
            }
            Found::Lost => false,
            Found::End(_) => true,
        },
    };
    if is_lost {
        // Clients answer this error with a new iterator for their checkpoint, which is verified as well.
        return Err(ApiError::new(
            ErrorKind::ExpiredIteratorException,
            "Iterator expired. The shard no longer has the records before it. The stream may have been restored \
             from a backup.",
        ));
    }
    // The log index of the iterator can be that of a lost entry.
    Ok(ReadFrom::Ordinal(ordinal))
}

#[cfg(test)]
mod tests {
    use anabranch_domain::ShardId;
    use anabranch_domain::catalog::LostShards;

    use super::*;
    use crate::fixture::two_shards;

    #[test]
    fn only_an_empty_log_that_was_closed_by_force_has_lost_all_records() {
        let mut stream = two_shards();
        let shard = Shard::clone(&stream.shards[&ShardId::FIRST]);
        let floor = InitialState::of(&shard).arrival_floor;
        let end = |phase, next_ordinal, last_arrival| HighWatermark {
            next_ordinal,
            last_arrival,
            phase,
            end_index: 3,
        };
        let forced = end(ShardPhase::Closed, 0, floor);
        assert!(has_lost_all_records(&stream, &shard, forced));
        for other in [
            end(ShardPhase::Open, 0, floor),
            end(ShardPhase::Closed, 1, floor),
            end(ShardPhase::Closed, 0, shard.created),
        ] {
            assert!(!has_lost_all_records(&stream, &shard, other), "{other:?}");
        }

        stream.lost_shards.push(LostShards {
            restore: 1,
            start: stream.next_shard,
            end: ShardId::new(100_000).expect("small"),
        });
        assert!(!has_lost_all_records(&stream, &shard, forced), "restored");
    }
}
