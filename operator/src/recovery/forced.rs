//! Carries out the forced recovery that the annotation of a `DataStream` asks for.

use anabranch_catalog::Catalog as _;
use anabranch_crds::{DataStream, labels};
use anabranch_domain::catalog::{SetShardBoundaries, Stream};
use kube::ResourceExt as _;
use tracing::error;

use super::majority::{Step, TRIGGER, describe, next_step};
use super::observe::Volumes;
use super::reconcile::RecoveryController;

pub(super) fn is_forced(object: &DataStream) -> bool {
    let value = object.annotations().get(labels::FORCE_RECOVERY);
    value.is_some_and(|value| value == labels::ACCEPT_DATA_LOSS)
}

pub(super) fn force_command(object: &DataStream) -> String {
    format!(
        "kubectl annotate --overwrite datastream {} {}={}",
        object.name_any(),
        labels::FORCE_RECOVERY,
        labels::ACCEPT_DATA_LOSS
    )
}

impl RecoveryController {
    /// Takes the next step. Each is safe to repeat.
    pub(super) async fn force(
        &self,
        object: &DataStream,
        stream: &Stream,
        volumes: &Volumes,
    ) -> anyhow::Result<()> {
        match next_step(stream, volumes) {
            Step::Force(shards) => {
                let mut forced = Vec::new();
                let mut outcome = Ok(());
                for (lost, closing) in &shards {
                    match self
                        .remote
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
                self.catalog.commit(change.into()).await?;
            }
            Step::Wait => {}
            // It must not stay as a permission for the next loss.
            Step::Done => {
                self.remove_annotation(object, labels::FORCE_RECOVERY)
                    .await?;
            }
        }
        Ok(())
    }
}
