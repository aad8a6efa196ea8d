//! Serves the gRPC calls with which the operator recovers streams from this volume (ADR 19).

use std::collections::HashSet;
use std::sync::Arc;

use anabranch_domain::names::INTERNAL_PREFIX;
use anabranch_domain::{ShardPhase, Timestamp};
use anabranch_raft::Journal;
use anabranch_shard_api::proto::refused::Reason;
use anabranch_shard_api::{CatalogEntry, Closing, Malformed, messages, proto as pb, refused};
use anabranch_store::LogError;
use anabranch_store::entry::{Close, EntryKind};
use tracing::warn;

use super::ShardServer;

/// Only entries of the Raft group itself precede an activation.
const ENTRIES_BEFORE_ACTIVATION_MAX: usize = 32;

/// `None` if the entry is trimmed or unreadable.
async fn activated_at(journal: &Arc<Journal>) -> Option<Timestamp> {
    let read = Arc::clone(journal);
    let indexes = journal.visible()?;
    let first_open = journal.read_blocking(move || {
        let indexes = indexes.take(ENTRIES_BEFORE_ACTIVATION_MAX);
        let mut headers = indexes.map_while(|index| read.envelope(index).ok()?);
        Ok::<_, LogError>(headers.find(|it| it.phase != ShardPhase::AwaitingActivation))
    });
    let header = first_open.await.ok()??;
    (header.kind == EntryKind::Activate).then_some(header.time)
}

impl ShardServer {
    pub(super) async fn stored_logs(&self) -> Result<pb::ListLogsResponse, Malformed> {
        let copy = self.manifest.catalog_copy();
        let entries = copy.entries().await;
        let mut logs = Vec::new();
        for shard in self.manifest.all() {
            let shard_ref = messages::shard_from(Some(&shard))?;
            let registry = &self.served.registry;
            let handle = registry.shard(shard_ref.uid, shard_ref.initial_state());
            let mut log = pb::StoredLog {
                shard: Some(shard),
                entry: entries.get(&shard_ref.uid).map(CatalogEntry::to_message),
                ..pb::StoredLog::default()
            };
            if let Ok(summary) = handle.summary().await {
                let voters = handle.group().leadership().roles().voters;
                let last = handle.journal().with(|state| state.last).flatten();
                log.last_term = last.map_or(0, |last| last.term);
                log.last_index = last.map_or(0, |last| last.index);
                if log.entry.is_none() {
                    log.activated_ms = activated_at(handle.journal())
                        .await
                        .map(Timestamp::as_millis);
                }
                log.epoch = summary.epoch;
                log.children = summary.children.iter().map(|id| id.index()).collect();
                // After a start, the last records are applied only when a leader is elected.
                let end = handle.journal().entry_position();
                log.facts = Some(pb::Facts {
                    next_ordinal: end.map_or(summary.next_ordinal, |it| it.first_ordinal),
                    voters: voters.iter().map(messages::replica_to).collect(),
                    ..messages::facts_to(&summary)
                });
            }
            logs.push(log);
        }
        let deleted = copy.deleted().await.into_iter();
        Ok(pb::ListLogsResponse {
            disk_uid: self.manifest.disk().to_be_bytes().to_vec().into(),
            logs,
            deleted: deleted.map(|uid| uid.to_bytes().to_vec().into()).collect(),
        })
    }

    pub(super) async fn become_only_voter(
        &self,
        request: &pb::ForceLeaderRequest,
    ) -> Result<Option<pb::Refused>, Malformed> {
        let uid = messages::uid_from(&request.uid)?;
        let closing = request.close.as_ref().map(Closing::from_message);
        let close = closing
            .transpose()?
            .map(|Closing { epoch, children }| Close { epoch, children });
        let Some(shard) = self.manifest.get(uid) else {
            let text = format!("shard {uid} is not in this pod's shard manifest");
            return Ok(Some(refused(Reason::NoReplica, text)));
        };
        let registry = Arc::clone(&self.served.registry);
        let handle = registry.shard(uid, messages::shard_from(Some(&shard))?.initial_state());
        if let Err(error) = handle.load().await {
            return Ok(Some(refused(Reason::Failed, error)));
        }
        let voters = handle.group().leadership().roles().voters;
        let expected = request.voters.iter().map(messages::replica_from);
        if !voters.contains(&self.own) || voters != expected.collect::<Result<Vec<_>, _>>()? {
            let text = "this replica does not vote, or knows other voters than the request";
            return Ok(Some(refused(Reason::StaleEpoch, text)));
        }
        warn!(stream = shard.stream, shard = shard.id, %uid, "forced to be the only voter");
        // In a task, so that the shard gets its new handle even if the caller goes away.
        let own = self.own.clone();
        let forced = tokio::spawn(async move { registry.force_leader(&handle, &own, close).await });
        Ok(match forced.await {
            Ok(forced) => forced.err().map(|error| refused(Reason::Failed, error)),
            Err(error) => Some(refused(Reason::OutcomeUnknown, error)),
        })
    }

    /// Deletes the log before the manifest entry. If the pod dies in between, it still knows that there is a log to
    /// delete.
    pub(super) async fn delete_log(
        &self,
        request: &pb::DestroyRequest,
    ) -> Result<Option<pb::Refused>, Malformed> {
        let uid = messages::uid_from(&request.uid)?;
        let registry = &self.served.registry;
        let is_internal = self
            .manifest
            .get(uid)
            .is_some_and(|shard| shard.stream.starts_with(INTERNAL_PREFIX));
        if !request.is_final
            && !is_internal
            && let Some(tier) = registry.tier()
            && let Some(shard) = registry.known(uid)
            && !Box::pin(tier.release_log(shard.group(), registry.clock().now())).await
        {
            let reason =
                "the log stays, because the bucket cannot be listed or lacks some of its records";
            return Ok(Some(refused(Reason::Failed, reason)));
        }
        let deletion = async {
            self.served.registry.destroy(uid).await?;
            if request.is_final {
                self.manifest.catalog_copy().note_deleted(uid).await?;
            }
            Ok::<_, LogError>(self.manifest.remove(uid).await?)
        };
        let destroyed = deletion.await;
        if let Err(failed) = &destroyed {
            warn!(shard = %uid, %failed, "failed to delete shard");
        }
        self.served.remove_deleted(&HashSet::from([uid]));
        Ok(destroyed.err().map(|error| refused(Reason::Failed, error)))
    }
}
