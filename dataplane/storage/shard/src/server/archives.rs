//! The gRPC service for archived shards (ADR 31).

use std::sync::Arc;

use anabranch_domain::tiering::Archive;
use anabranch_domain::{StreamUid, with_causes};
use anabranch_shard_api::proto::archive_service_server::{ArchiveService, ArchiveServiceServer};
use anabranch_shard_api::{
    ArchivedShard, Malformed, OwnedShardRef, ReadError, messages, proto as pb,
};
use anabranch_store::run_blocking;
use tonic::{Request, Response, Status};

use super::{RpcResult, ShardServer, malformed};
use crate::{ShardManifest, ShardRegistry};

/// The most shards in one response, which keeps it below a megabyte.
const PAGE: usize = 2_000;

pub(super) struct ArchiveServer {
    registry: Arc<ShardRegistry>,
    manifest: Arc<ShardManifest>,
}

impl ShardServer {
    pub(super) fn archive_service(&self) -> ArchiveServiceServer<ArchiveServer> {
        ArchiveServiceServer::new(ArchiveServer {
            registry: Arc::clone(&self.served.registry),
            manifest: Arc::clone(&self.manifest),
        })
    }
}

impl ArchiveServer {
    /// What the bucket has of a shard that is archived, or that could be. With `is_audit`, the chunks of an archived shard are
    /// listed first, so that a missing one shows in the status.
    async fn archive_of(
        &self,
        shard: &OwnedShardRef,
        is_audit: bool,
    ) -> Result<Option<Archive>, ReadError> {
        let archives = self.registry.archives();
        if let Some(archived) = archives.open_if_archived(&self.manifest, shard).await? {
            if is_audit {
                archived.has_all_chunks().await?;
            }
            return archived.unexpired_archive().await.map(Some);
        }
        match self.registry.known(shard.uid) {
            Some(log) if self.manifest.has(shard.uid) => log.archivable().await,
            _ => Ok(None),
        }
    }
}

#[tonic::async_trait]
impl ArchiveService for ArchiveServer {
    async fn describe_archive(
        &self,
        request: Request<pb::DescribeArchiveRequest>,
    ) -> RpcResult<pb::DescribeArchiveResponse> {
        let request = request.into_inner();
        let shard = messages::shard_from(request.shard.as_ref()).map_err(malformed)?;
        let listed = self.registry.archives().listed(&shard);
        if listed.is_some_and(|it| it.retention_hours < request.retention_hours) {
            return Err(Status::unavailable(
                "its catalog has an outdated retention period",
            ));
        }
        let archive = self
            .archive_of(&shard, request.is_audit)
            .await
            .map_err(|error| Status::unavailable(with_causes(&error)))?;
        Ok(Response::new(pb::DescribeArchiveResponse {
            archive: archive.map(Into::into),
        }))
    }

    async fn list_archives(
        &self,
        request: Request<pb::ListArchivesRequest>,
    ) -> RpcResult<pb::ListArchivesResponse> {
        let request = request.into_inner();
        let stream = request.stream_uid[..].try_into();
        let stream = StreamUid::from_bytes(stream.map_err(|_| malformed(Malformed("stream_uid")))?);
        let after = messages::uid_from(&request.after).ok();
        let manifest = Arc::clone(&self.manifest);
        let read = move || manifest.archive_copy().page(stream, after, PAGE);
        let page = run_blocking(&**self.registry.store(), read)
            .await
            .flatten()
            .map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(pb::ListArchivesResponse {
            shards: page.iter().map(ArchivedShard::to_message).collect(),
        }))
    }
}
