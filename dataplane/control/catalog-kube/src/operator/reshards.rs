//! Accepts or rejects the `Reshard` objects that users create, and ends those that must not be executed.

use std::sync::Arc;

use anabranch_catalog::CatalogError;
use anabranch_crds::reshard::ReshardPhase;
use anabranch_crds::{DataStream, Reshard, labels};
use anabranch_domain::StreamName;
use anabranch_domain::catalog::{
    Change, MergeShards, ReshardId, ReshardKind, ScaleStream, SetShardBoundaries, SplitShard,
    Stream,
};
use k8s_openapi::api::core::v1::ObjectReference;
use kube::{Resource as _, ResourceExt};
use serde_json::{Value, json};

use crate::client::{Planned, ignore_conflict};
use crate::fields::{accepted_number, is_of_user, is_restored};
use crate::kind::Kind;
use crate::operator::common_writes::deletion;
use crate::shared::Shared;
use crate::view::View;
use crate::writes::{Verb, Write};
use crate::{projection, rendering};

/// What becomes of a pending `Reshard`.
enum Decision {
    /// With the status to write.
    Accept(Value),
    /// With the reason.
    Reject(String),
    /// The stream is busy, so the reshard stays pending.
    Wait,
}

/// Decides on the `Reshard` objects of users.
pub struct Reshards {
    pub(super) shared: Arc<Shared>,
}

impl Reshards {
    /// Accepts or rejects a `Reshard` of a user. Returns the reason of a rejection.
    pub async fn accept_reshard(&self, object: &str) -> Result<Option<String>, CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let mut rejection = None;
        let planned = {
            let view = self.shared.view();
            let Some(reshard) = view
                .objects
                .reshards
                .get(object)
                .filter(|it| is_pending(it))
            else {
                return Ok(None);
            };
            let stream = view.name_of.get(&reshard.spec.stream);
            let kind = projection::reshard_kind(reshard);
            let reason = reshard.spec.reason.clone();
            let owner = view.objects.streams.get(&reshard.spec.stream);
            let decision = match (stream, kind) {
                _ if owner.is_some_and(|owner| is_restored(reshard, owner)) => Decision::Reject(
                    "it was restored from a backup, and is not repeated".to_owned(),
                ),
                (None, _) => Decision::Reject("the DataStream does not exist".to_owned()),
                (_, None) => Decision::Reject("the spec is invalid".to_owned()),
                (Some(stream), Some(kind)) => self.validate_reshard(stream, kind, reason),
            };
            let status = match decision {
                Decision::Wait => return Ok(None),
                Decision::Accept(status) => status,
                Decision::Reject(message) => {
                    let status = json!({ "phase": "Failed", "message": message });
                    rejection = Some(message);
                    status
                }
            };

            let write = |verb| Write {
                kind: Kind::Reshard,
                name: object.to_owned(),
                stream: reshard.spec.stream.clone(),
                verb,
            };
            // A backup may drop the status, and keeps annotations.
            let mark = owner.filter(|_| rejection.is_none()).map(|owner| {
                let annotations = json!({ labels::MADE_FOR: owner.metadata.uid });
                Verb::Patch(json!({ "metadata": { "annotations": annotations } }))
            });
            let status_patch = Verb::PatchStatus(json!({ "status": status }));
            let writes = mark.into_iter().chain([status_patch]).map(write).collect();
            Planned::on(&view.objects, writes)
        };
        ignore_conflict(self.shared.execute(planned).await)?;
        Ok(rejection)
    }

    /// Tries the reshard on the newest snapshot, so that the rules of the domain decide.
    fn validate_reshard(&self, stream: &StreamName, kind: ReshardKind, reason: String) -> Decision {
        let snapshot = self.shared.newest.load_full();
        let is_busy = snapshot
            .streams
            .get(stream)
            .is_none_or(|stream| !stream.is_serving() || stream.running_reshard().is_some());
        if is_busy {
            return Decision::Wait;
        }
        let change: Change = match kind {
            ReshardKind::Split {
                shard,
                new_starting_hash_key,
            } => SplitShard {
                stream: stream.clone(),
                shard,
                new_starting_hash_key,
                reason,
            }
            .into(),
            ReshardKind::Merge { shard, adjacent } => MergeShards {
                stream: stream.clone(),
                shard,
                adjacent,
                reason,
            }
            .into(),
            ReshardKind::Uniform { target } => ScaleStream {
                stream: stream.clone(),
                target,
                reason,
            }
            .into(),
            ReshardKind::Boundaries { added, removed } => SetShardBoundaries {
                stream: stream.clone(),
                added,
                removed,
                decided_on: None,
                reason,
            }
            .into(),
        };
        let after = match snapshot.apply(&change, self.shared.clock.now()) {
            Ok((after, _)) => after,
            Err(error) => return Decision::Reject(error.to_string()),
        };
        match after.streams[stream].reshards.get_max() {
            Some((_, reshard)) => Decision::Accept(rendering::reshard_status(reshard)),
            None => Decision::Wait,
        }
    }

    /// Ends the running reshard of `stream` if it has no child shard yet, so that the stream is active again. Returns false if
    /// there is no such reshard, or if another client has just changed its objects.
    ///
    /// Operations begin under the same write lock. So either this call sees their children, or their commit is refused.
    pub async fn withdraw(&self, stream: &StreamName) -> Result<bool, CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let planned = {
            let view = self.shared.view();
            let snapshot = self.shared.newest.load();
            let known = snapshot.streams.get(stream);
            let Some(writes) = known.and_then(|it| withdrawal(&view, it)) else {
                return Ok(false);
            };
            Planned::on(&view.objects, writes)
        };
        let written = self.shared.execute(planned).await;
        let is_withdrawn = written.is_ok();
        ignore_conflict(written).map(|()| is_withdrawn)
    }

    /// The names of all `Reshard` objects that are neither accepted nor rejected yet.
    pub fn pending_reshards(&self) -> Vec<String> {
        let view = self.shared.view();
        let pending = view.objects.reshards.values().filter(|it| is_pending(it));
        pending.map(ResourceExt::name_any).collect()
    }

    /// The reference to a `Reshard` object, for events.
    pub fn reshard_reference(&self, object: &str) -> Option<ObjectReference> {
        let view = self.shared.view();
        view.objects
            .reshards
            .get(object)
            .map(|reshard| reshard.object_ref(&()))
    }

    /// The reference to a stream's `Reshard` with this number, for events.
    pub fn reshard_reference_of(
        &self,
        stream: &StreamName,
        id: ReshardId,
    ) -> Option<ObjectReference> {
        let view = self.shared.view();
        let object = view.object_of_stream(stream)?;
        let mut reshards = view.objects.reshards_of(&object);
        let reshard = reshards.find(|reshard| accepted_number(reshard) == Some(id.number()))?;
        Some(reshard.object_ref(&()))
    }
}

/// The writes that end the running reshard of `stream`. `None` if it may have begun an operation.
fn withdrawal(view: &View, stream: &Stream) -> Option<Vec<Write>> {
    let reshard = stream.running_reshard()?;
    let owner = view.object_of_stream(&stream.name)?;
    let mut objects = view.objects.reshards_of(&owner);
    let object = objects.find(|it| accepted_number(it) == Some(reshard.id.number()))?;
    // The status can list operations whose shards the watch has not delivered yet.
    let has_begun = reshard.has_begun() || object.status.iter().any(|it| !it.running.is_empty());
    if has_begun || view.inconsistent.contains(&stream.name) {
        return None;
    }
    // Without this write, the next reshard could get the same number.
    let numbering = json!({ "status": { "nextReshard": stream.next_reshard.number() } });
    let ending = if is_of_user(object) {
        let message = "it was withdrawn before it changed any shard";
        Verb::PatchStatus(json!({ "status": { "phase": "Failed", "message": message } }))
    } else {
        Verb::Delete
    };
    let write = |kind, name, verb| Write {
        kind,
        name,
        stream: owner.clone(),
        verb,
    };
    Some(vec![
        write(Kind::Stream, owner.clone(), Verb::PatchStatus(numbering)),
        write(Kind::Reshard, object.name_any(), ending),
    ])
}

/// Whether the reshard is neither accepted nor rejected yet.
fn is_pending(reshard: &Reshard) -> bool {
    let phase = reshard.status.as_ref().map(|status| status.phase);
    accepted_number(reshard).is_none() && phase != Some(ReshardPhase::Failed)
}

/// Deletes the restored reshards that have a number. A new reshard needs their names.
pub(crate) fn restored_reshards(view: &View, object: &DataStream) -> Vec<Write> {
    reshard_deletions(view, object, |reshard| is_restored(reshard, object))
}

/// Deletes all accepted reshards that are not complete. They were planned for other shards, or for a deleted stream.
pub(crate) fn outdated_reshards(view: &View, object: &DataStream) -> Vec<Write> {
    reshard_deletions(view, object, |reshard| {
        let phase = reshard.status.as_ref().map(|status| status.phase);
        !matches!(phase, Some(ReshardPhase::Done | ReshardPhase::Failed))
    })
}

fn reshard_deletions(
    view: &View,
    object: &DataStream,
    is_chosen: impl Fn(&Reshard) -> bool,
) -> Vec<Write> {
    let stream = object.name_any();
    let reshards = view.objects.reshards_of(&stream);
    let chosen =
        reshards.filter(|reshard| accepted_number(reshard).is_some() && is_chosen(reshard));
    let deletions = chosen.map(|reshard| deletion(Kind::Reshard, reshard.name_any(), &stream));
    deletions.collect()
}
