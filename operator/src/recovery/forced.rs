//! Carries out the forced recovery that the annotation of a `DataStream` asks for.

use anabranch_catalog::Catalog as _;
use anabranch_crds::{DataStream, labels};
use anabranch_domain::catalog::{SetShardBoundaries, Stream};
use anabranch_shard_api::{LogsError, ShardLogs as _, ShardTarget};
use futures_util::future::try_join_all;
use tracing::error;

use super::controller::RecoveryController;
use super::force_request::{force_command, is_forced};
use super::majority::{ForcedShard, NewLog, Step, TRIGGER, describe, lost_majorities, next_step};
use super::volumes::Volumes;
use crate::events::EventMessage;
use crate::health::conditions::list;

impl RecoveryController {
    /// Takes the next step of the forced recovery. Each step is safe to repeat.
    pub(super) async fn force(
        &self,
        object: &DataStream,
        stream: &Stream,
        volumes: &Volumes,
    ) -> anyhow::Result<()> {
        if !is_forced(object) {
            let text = format!(
                "the annotation is removed, because its value does not accept a loss. To accept it: {}",
                force_command(object)
            );
            self.report(object, "ForcedRecoveryIgnored", text);
            return Ok(self
                .remove_annotation(object, labels::FORCE_RECOVERY)
                .await?);
        }

        // Another reshard that has not begun may wait for slots for any length of time.
        let catalog = &self.context.catalog;
        let other = stream
            .running_reshard()
            .filter(|it| it.trigger() != Some(TRIGGER));
        let mut withdrawn = None;
        if other.is_some()
            && !lost_majorities(stream, volumes).is_empty()
            && catalog.reshards().withdraw(&stream.name).await?
        {
            withdrawn = catalog.snapshot().streams.get(&stream.name).cloned();
        }
        let stream = withdrawn.as_deref().unwrap_or(stream);

        match next_step(stream, volumes) {
            Step::Force(shards) => {
                let mut forced = Vec::new();
                let mut outcome = Ok(());
                for ForcedShard { lost, closing } in &shards {
                    match self
                        .volumes
                        .force_leader(lost.survivor, closing.as_ref())
                        .await
                    {
                        Ok(()) => {
                            error!(stream = %stream.name, kept = describe(&[*lost]), "forced the recovery of a shard");
                            forced.push(*lost);
                        }
                        Err(failure) => outcome = Err(failure),
                    }
                }
                if !forced.is_empty() {
                    let text = format!("recovered without a majority: {}", describe(&forced));
                    self.report(object, TRIGGER, text);
                }
                outcome?;
            }
            Step::CreateLogs(logs) => {
                let mut creations = Vec::new();
                for log in logs {
                    creations.push(self.create_log(stream, log));
                }
                try_join_all(creations).await?;
            }
            Step::Reshard { added, removed } => {
                let change = SetShardBoundaries {
                    stream: stream.name.clone(),
                    added,
                    removed,
                    decided_on: Some(stream.epoch),
                    reason: format!(
                        "{TRIGGER}: new shards replace those that may have lost records"
                    ),
                };
                self.context.catalog.commit(change.into()).await?;
            }
            Step::Wait => {}
            Step::WaitForPods(pods) => {
                let text = format!(
                    "the forced recovery waits for {}: bring these pods back, or give them empty volumes",
                    list(pods.iter().map(ToString::to_string))
                );
                self.report(object, "ForcedRecoveryWaits", text);
            }
            // The annotation must not stay, because it would also accept the next loss.
            Step::Done => {
                let text =
                    "no shard lacks a majority of its volumes now, so the annotation is removed";
                let message =
                    EventMessage::normal("ForcedRecoveryEnded", "Recover", text.to_owned());
                self.context.emit(object, message);
                self.remove_annotation(object, labels::FORCE_RECOVERY)
                    .await?;
            }
        }
        Ok(())
    }

    async fn create_log(&self, stream: &Stream, log: NewLog<'_>) -> Result<(), LogsError> {
        match log {
            NewLog::Empty(child) => self.logs.create(ShardTarget::of(stream, child)).await,
            NewLog::Lost { shard, holder } => {
                let target = ShardTarget::of(stream, shard);
                self.logs.create_without_majority(target, &holder).await
            }
        }
    }
}
