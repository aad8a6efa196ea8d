//! Keeps a run from delivering records that were purged after it had read them.
//!
//! Before a request with records, the run asks the server of its stream for the last purge. After a new one, the pipe starts again at
//! its stored positions. That drops all that it has read ahead, and the gap in the ordinals then shows what it has missed.

use std::time::Duration;

use anabranch_pipe_api::purge::PURGE_NOTICE;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::Run;
use crate::model::retry::RETRY_BACKOFF;
use crate::status::report::Cause;
use crate::tasks::Stop;

/// How long a mirror waits for the answer of its source.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(2);
/// A mirror relies on an answer for this many times the duration of its question, so that a distant source costs little throughput.
const ROUND_TRIPS: u32 = 20;

#[derive(Debug)]
pub(crate) struct PurgeWatch {
    /// The answer from before the run has read a record.
    purged_before: i64,
    /// When the run has to ask again. The lock makes the other lanes wait for the answer.
    next_question: Mutex<Instant>,
}

impl PurgeWatch {
    pub(crate) fn new(purged_before: i64) -> Self {
        Self {
            purged_before,
            next_question: Mutex::new(Instant::now()),
        }
    }
}

impl Run {
    /// Fails with [`Stop::Purged`] if the stream was purged since the run began.
    pub(crate) async fn check_purge(&self) -> Result<(), Stop> {
        let mut next_question = self.purges.next_question.lock().await;
        let asked = Instant::now();
        if asked < *next_question {
            return Ok(());
        }
        let is_mirror = self.pipe().source.is_some();
        let purged_before = if is_mirror {
            self.ask_source().await
        } else {
            self.tasks.unless_stopped(self.ask_own_server()).await?
        };
        if purged_before > self.purges.purged_before {
            return Err(Stop::Purged);
        }
        let round_trips = is_mirror.then(|| asked.elapsed() * ROUND_TRIPS);
        *next_question = asked + PURGE_NOTICE.max(round_trips.unwrap_or_default());
        Ok(())
    }

    /// Without an answer, a mirror delivers what it has read, because its source may be lost.
    async fn ask_source(&self) -> i64 {
        let asking = self.services.purge(&self.pipe().stream);
        match timeout(SOURCE_TIMEOUT, asking).await {
            Ok(Ok(purge)) => purge.purged_before,
            Ok(Err(_)) | Err(_) => self.purges.purged_before,
        }
    }

    /// Waits until the server answers.
    async fn ask_own_server(&self) -> i64 {
        let place = self.report.new_place();
        let mut backoff = RETRY_BACKOFF;
        loop {
            match self.services.purge(&self.pipe().stream).await {
                Ok(purge) => {
                    self.report.clear(place);
                    return purge.purged_before;
                }
                Err(error) => self
                    .report
                    .trouble(place, Cause::Stream, &error.to_string()),
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }
}
