//! Asks the shard pods about closed shards, and writes their answers.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{Archiving, with_causes};
use anabranch_domain::ShardUid;
use anabranch_domain::tiering::Archive;
use anabranch_process::{Clock as _, SystemClock};
use anabranch_shard_api::{ArchiveCheck, with_serving_pods};
use futures_util::stream::{self, StreamExt as _};
use tokio::time::sleep;
use tracing::{debug, info, instrument, warn};

use super::controller::ArchiveController;
use super::plan::{Due, Question, Schedule, advanced, agreed};

/// Names the work in the text of a failure.
const WORK: &str = "archiving closed shards";
const INTERVAL: Duration = Duration::from_secs(15);
/// After this many rounds in a row, a write that has no effect is not explained by conflicts.
const ATTEMPTS_MAX: u32 = 4;
const CONCURRENT_SHARDS: usize = 16;

impl ArchiveController {
    /// Runs until dropped.
    pub(crate) async fn run(self) {
        let mut schedule = Schedule::default();
        let mut attempts = HashMap::new();
        loop {
            if let Err(failure) = self.round(&mut schedule, &mut attempts).await {
                warn!(%failure, "archived shards not written, retrying");
                let error = with_causes(failure.as_ref());
                self.context
                    .failures
                    .record(None, WORK, &error, Instant::now());
            } else {
                self.context.failures.end(None, WORK);
            }
            sleep(INTERVAL).await;
        }
    }

    /// Asks the questions that are due, and writes the answers. For each shard that still has no archive, `attempts`
    /// counts the rounds that have written one.
    #[instrument(skip_all, fields(namespace = self.context.namespace))]
    async fn round(
        &self,
        schedule: &mut Schedule,
        attempts: &mut HashMap<ShardUid, u32>,
    ) -> anyhow::Result<()> {
        let catalog = self.context.catalog.snapshot();
        let all = schedule.round(&catalog, SystemClock.now());
        let mut questions = Vec::new();
        for due in &all {
            questions.push(async move { (due, self.ask(due).await) });
        }

        let answers = stream::iter(questions).buffer_unordered(CONCURRENT_SHARDS);
        let mut answered = Vec::new();
        let mut writes = Vec::new();
        for (due, answer) in answers.collect::<Vec<_>>().await {
            let stream = &due.stream.name;
            let shard = &*due.shard;
            match answer {
                Ok(archive) => {
                    answered.push(due);
                    writes.extend(archive.map(|archive| Archiving {
                        stream,
                        shard,
                        archive,
                    }));
                }
                // The health of the pods, and the condition of the backup, say why.
                Err(failure) => {
                    debug!(%stream, shard = %shard.id, failure, "archive not described, retrying");
                }
            }
        }

        // Until records have left the volumes, a release without a bucket can still take over.
        if !self.context.catalog.archives().has_archived_records()
            && !writes.iter().any(|write| write.archive.has_records())
        {
            writes.retain(|write| write.shard.archive.is_some());
        }
        self.context
            .catalog
            .archives()
            .archive_shards(&writes)
            .await?;

        let earlier = std::mem::take(attempts);
        for due in answered {
            schedule.note_answered(due);
        }
        for write in writes.iter().filter(|write| write.shard.archive.is_none()) {
            let count = earlier
                .get(&write.shard.uid)
                .map_or(1, |count| count.saturating_add(1));
            attempts.insert(write.shard.uid, count);
            if count == 1 {
                info!(stream = %write.stream, shard = %write.shard.id, "archiving closed shard");
            }
        }

        self.context
            .catalog
            .archives()
            .clear_replicas_of_archived_shards()
            .await?;
        anyhow::ensure!(
            attempts.values().all(|it| *it < ATTEMPTS_MAX),
            "the definition of Shard lacks spec.archive: apply the CRDs of this release"
        );
        Ok(())
    }

    /// Returns the archive to record, if any. For a first archive, all replicas must agree. Afterwards, one answer is
    /// enough.
    async fn ask(&self, due: &Due) -> Result<Option<Archive>, String> {
        let shard = with_serving_pods(&due.stream, &due.shard);
        let check = if due.question == Question::Audit {
            ArchiveCheck::Audit
        } else {
            ArchiveCheck::Regular
        };
        let mut answers = Vec::new();
        let mut failure = "no pod knows the shard".to_owned();
        for pod in &shard.replicas {
            // The wait for a silent pod would hold up the shards of all other pods.
            let is_silent = self
                .context
                .health
                .latest()
                .is_some_and(|report| report.unreachable.contains(pod));
            let answer = if is_silent {
                Err(format!("pod {pod} is unreachable"))
            } else {
                self.archives
                    .describe_archive(&due.stream, &shard, pod, check)
                    .await
                    .map_err(|error| error.to_string())
            };
            match (shard.archive, answer) {
                (None, Ok(None)) => return Ok(None),
                (None, answer) => answers.push(answer?),
                (Some(known), Ok(Some(answer))) => {
                    return Ok(advanced(known, answer, due.question));
                }
                (Some(_), Ok(None)) => {}
                (Some(_), Err(error)) => failure = error,
            }
        }

        match shard.archive {
            None => Ok(agreed(&answers)),
            Some(_) => Err(failure),
        }
    }
}
