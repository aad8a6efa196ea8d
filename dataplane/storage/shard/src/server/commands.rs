//! Executes the commands of one message concurrently, so that their writes share an fsync.

use std::sync::Arc;

use anabranch_shard_api::proto::command::Kind;
use anabranch_shard_api::proto::refused::Reason;
use anabranch_shard_api::proto::shard_service_server::ShardService as _;
use anabranch_shard_api::{proto as pb, refused};
use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, FuturesUnordered};
use tonic::{Request, Status};

use super::ShardServer;

/// About 100 KiB.
const RESULTS_PER_MESSAGE_MAX: usize = 512;

impl ShardServer {
    pub(super) fn run_commands(
        &self,
        request: pb::CommandsRequest,
    ) -> BoxStream<'static, Result<pb::CommandsResponse, Status>> {
        let server = Arc::new(self.clone());
        let running = FuturesUnordered::new();
        for (index, command) in (0..).zip(request.commands) {
            let server = Arc::clone(&server);
            running.push(async move {
                let result = server.run_command(command).await;
                let result = result.unwrap_or_else(|status| {
                    Some(refused(Reason::Failed, status.message())).into()
                });
                pb::CommandResult { index, ..result }
            });
        }
        let chunks = running.ready_chunks(RESULTS_PER_MESSAGE_MAX);
        let responses = chunks.map(|results| Ok(pb::CommandsResponse { results }));
        responses.boxed()
    }

    async fn run_command(
        self: Arc<Self>,
        command: pb::Command,
    ) -> Result<pb::CommandResult, Status> {
        let kind = command.kind;
        let refused = match kind.ok_or_else(|| Status::unimplemented("unknown command"))? {
            Kind::Facts(it) => return Ok(self.facts(Request::new(it)).await?.into_inner().into()),
            Kind::Creation(it) => return self.creation_step(it).await,
            Kind::Create(it) => self.create(Request::new(it)).await?.into_inner().refused,
            Kind::Close(it) => self.close(Request::new(it)).await?.into_inner().refused,
            Kind::Activate(it) => self.activate(Request::new(it)).await?.into_inner().refused,
        };
        Ok(refused.into())
    }
}
