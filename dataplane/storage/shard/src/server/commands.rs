//! Executes the commands of one message concurrently, so that their writes share an fsync.

use std::sync::Arc;

use anabranch_domain::Timestamp;
use anabranch_shard_api::proto::command::Kind;
use anabranch_shard_api::proto::refused::Reason;
use anabranch_shard_api::proto::shard_service_server::ShardService as _;
use anabranch_shard_api::{Closing, proto as pb, refused};
use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, FuturesUnordered};
use tonic::{Request, Status};

use super::{ShardServer, control_response, malformed};

/// Limits a response to about 100 KiB.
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
                let result = server.run_command(command).await.unwrap_or_else(|status| {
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
        let Some(kind) = command.kind else {
            return Err(Status::unimplemented("unknown command"));
        };
        match kind {
            Kind::Creation(request) => self.creation_step(request).await,
            Kind::Facts(request) => {
                let response = self.facts(Request::new(request)).await?;
                Ok(response.into_inner().into())
            }
            Kind::Create(request) => Ok(self.create_directly(request.shard).await?.into()),
            Kind::Close(request) => Ok(self.close(request).await?.into()),
            Kind::Activate(request) => Ok(self.activate(request).await?.into()),
        }
    }

    async fn close(&self, request: pb::CloseRequest) -> Result<Option<pb::Refused>, Status> {
        let closing = Closing::from_message(&request).map_err(malformed)?;
        let shard_ref = match self.shard_ref(request.shard.as_ref()) {
            Ok(shard_ref) => shard_ref,
            Err(error) => return error.into_refused().map(Some),
        };
        let handle = self.served.handle(shard_ref.borrowed());
        let closed = handle.close(closing.epoch, closing.children).await;
        if closed.is_ok() {
            self.served.metrics.close(shard_ref.uid);
        }
        Ok(control_response(closed).refused)
    }

    async fn activate(&self, request: pb::ActivateRequest) -> Result<Option<pb::Refused>, Status> {
        let shard_ref = match self.shard_ref(request.shard.as_ref()) {
            Ok(shard_ref) => shard_ref,
            Err(error) => return error.into_refused().map(Some),
        };
        let handle = self.served.handle(shard_ref.borrowed());
        let floor = Timestamp::from_millis(request.floor_ms);
        Ok(control_response(handle.activate(request.epoch, floor).await).refused)
    }
}
