//! Writes records as dead letters, or discards them. The fixed costs of that are paid once for many records.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anabranch_pipe_api::pipe_state::RecordId;
use anabranch_pipes_records::{Batch, UserRecord};
use tracing::warn;

use super::remember::remember;
use super::{Run, cause_of, within};
use crate::dead_letters::{DeadLetters, Failure, LETTERS_MAX, NewLetter, Stage};
use crate::model::retry::{FailureCondition, Part, RETRY_BACKOFF};
use crate::status::report::Place;
use crate::tasks::Stop;

/// How long the destination may take for each started MiB of dead letters.
const DEAD_LETTER_TIMEOUT: Duration = Duration::from_mins(1);

/// Records that get no further attempt. They become one dead letter for each shard.
#[derive(Debug)]
pub(crate) struct Undeliverable {
    pub(crate) part: Part<UserRecord>,
    pub(crate) condition: FailureCondition,
    pub(crate) stage: Stage,
}

impl Run {
    /// Writes the records as dead letters, or discards them. Only then are the records finished.
    pub(crate) async fn dead_letter(
        &self,
        place: Place,
        mut all: Vec<Undeliverable>,
    ) -> Result<(), Stop> {
        if all.is_empty() {
            return Ok(());
        }
        self.check_purge().await?;
        let mut letters = Vec::new();
        for undeliverable in &mut all {
            let Part { records, verdict } = &mut undeliverable.part;
            verdict.reason = self.report.without_secrets(&verdict.reason);
            let failure = Failure {
                reason: undeliverable.condition,
                verdict,
                stage: undeliverable.stage,
                time: 0,
            };
            for records in records.chunk_by(|a, b| a.shard == b.shard) {
                let batch = Batch::of(&self.source, records);
                letters.push(NewLetter { batch, failure });
            }
        }

        if let Some(destination) = &self.outputs.dead_letters {
            for group in letters.chunks(LETTERS_MAX) {
                self.write_letters(place, &**destination, group.to_vec())
                    .await?;
            }
            if self.checkpoint_target().is_some() {
                // A replay does not wait for a worker that has lost its lease, but the target takes its next checkpoint.
                self.journal.confirm_lease().await?;
            }
        } else {
            letters.iter().try_for_each(|letter| self.discard(letter))?;
        }

        let records = letters.iter().flat_map(|letter| letter.batch.records);
        let count = records.clone().count() as u64;
        {
            let mut ledger = self.journal.ledger();
            records.for_each(|record| ledger.replace(record, 0));
        }
        if let Some(NewLetter { batch, failure }) = letters.first() {
            // The error can quote the record, so only the status and the dead letter have it.
            warn!(
                pipe = self.source.pipe,
                shard = batch.shard,
                first = batch.first_sequence_number(),
                records = count,
                "records dead-lettered or discarded"
            );
            self.given_up.fetch_add(count, Relaxed);
            self.report.given_up(count, &failure.verdict.reason);
        }
        self.report.clear(place);
        Ok(())
    }

    fn discard(&self, NewLetter { batch, failure }: &NewLetter<'_>) -> Result<(), Stop> {
        remember(self, batch.records, &failure.verdict.reason)
    }

    /// Retries until the destination has each letter, or a user has skipped it.
    async fn write_letters(
        &self,
        place: Place,
        destination: &dyn DeadLetters,
        mut pending: Vec<NewLetter<'_>>,
    ) -> Result<(), Stop> {
        let mut backoff = RETRY_BACKOFF;
        while !pending.is_empty() {
            let records = pending.iter().flat_map(|letter| letter.batch.records);
            let bytes: usize = records.map(|record| record.data.len()).sum();
            let limit = DEAD_LETTER_TIMEOUT * u32::try_from((bytes >> 20) + 1).unwrap_or(u32::MAX);
            let stamp = self.report.letters.stamp(self.services.now());
            for letter in &mut pending {
                letter.failure.time = stamp.time;
            }
            let results = within(limit, destination.put_some(&pending)).await;
            let results = results.unwrap_or_else(|error| vec![Err(error)]);

            let mut is_written = results.iter().map(Result::is_ok);
            for letter in pending.extract_if(.., |_| is_written.next() == Some(true)) {
                let count = letter.batch.records.len() as u64;
                self.report.totals.lock().add_letter(stamp.time, count);
            }
            drop(stamp);
            if results.iter().any(Result::is_ok) {
                backoff.reset();
                self.report.clear(place);
            }
            let Some(error) = results.into_iter().find_map(Result::err) else {
                continue;
            };

            // The letter has a name of its own, because a user who has skipped the record expects to find it among the dead letters.
            let batch = pending[0].batch;
            let letter = RecordId {
                shard_id: batch.shard.to_owned(),
                sequence_number: format!("(dead letter of {})", batch.first_sequence_number()),
            };
            if self.report.is_skipped(&letter.sequence_number) {
                self.discard(&pending.remove(0))?;
                continue;
            }
            let problem = format!("{error} (a skip discards this dead letter)");
            self.report
                .trouble_at(place, cause_of(&error)?, &problem, letter);
            self.pause(&mut backoff).await?;
        }
        Ok(())
    }
}
