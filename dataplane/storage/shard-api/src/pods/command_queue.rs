//! Sends the commands for many logs to a pod in one message.
//!
//! One message at a time waits for the pod to take it. The commands that arrive meanwhile form the next one. Results
//! return one by one, so a command that waits for an election delays no other.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tonic::{Status, Streaming};

use crate::pods::Client;
use crate::pods::liveness::LATE_AFTER;
use crate::pods::responses::within;
use crate::proto as pb;
use crate::proto::command::Kind;

/// Timeout of one command. Creating a log, or freeing the space of a large one, waits for the disk.
pub(crate) const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// About 250 KiB with five replicas.
const COMMANDS_PER_MESSAGE_MAX: usize = 1_024;

type Reply = oneshot::Sender<Result<pb::CommandResult, Status>>;

pub(crate) struct CommandQueue {
    client: Client,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    waiting: Vec<Waiting>,
    /// Whether [`CommandQueue::send_all`] runs.
    is_sending: bool,
}

struct Waiting {
    command: pb::Command,
    reply: Reply,
}

/// The commands of one message, and the receivers of their results in the same order.
struct Message {
    commands: Vec<pb::Command>,
    replies: Vec<Reply>,
}

impl CommandQueue {
    pub(crate) fn new(client: Client) -> Arc<Self> {
        Arc::new(Self {
            client,
            queue: Mutex::default(),
        })
    }

    pub(crate) async fn execute(self: &Arc<Self>, kind: Kind) -> Result<pb::CommandResult, Status> {
        self.enqueue(pb::Command { kind: Some(kind) }).await
    }

    /// Never returns. A pod may die after it has taken a message, and only a further call shows that.
    pub(super) async fn keep_probing(self: &Arc<Self>) {
        loop {
            sleep(LATE_AFTER).await;
            let _ = self.enqueue(pb::Command::default()).await;
        }
    }

    async fn enqueue(self: &Arc<Self>, command: pb::Command) -> Result<pb::CommandResult, Status> {
        let (reply, result) = oneshot::channel();
        {
            let mut queue = self.queue.lock();
            queue.waiting.push(Waiting { command, reply });
            if !std::mem::replace(&mut queue.is_sending, true) {
                tokio::spawn(Arc::clone(self).send_all());
            }
        }
        let late = |_| Status::deadline_exceeded(format!("no response within {COMMAND_TIMEOUT:?}"));
        let result = timeout(COMMAND_TIMEOUT, result).await.map_err(late)?;
        result.unwrap_or_else(|_| Err(Status::unavailable("the command got no result")))
    }

    /// Leaves out the commands whose callers have gone. `None` ends the sending.
    fn next_message(&self) -> Option<Message> {
        let mut queue = self.queue.lock();
        queue.waiting.retain(|waiting| !waiting.reply.is_closed());
        let count = queue.waiting.len().min(COMMANDS_PER_MESSAGE_MAX);
        queue.is_sending = count > 0;
        let taken = queue.waiting.drain(..count);
        let (commands, replies) = taken
            .map(|waiting| (waiting.command, waiting.reply))
            .unzip();
        (count > 0).then_some(Message { commands, replies })
    }

    async fn send_all(self: Arc<Self>) {
        loop {
            // Lets the caller add the commands of its other shards.
            tokio::task::yield_now().await;
            let Some(Message { commands, replies }) = self.next_message() else {
                return;
            };
            match self.send(commands).await {
                Ok(results) => drop(tokio::spawn(deliver(results, replies))),
                Err(status) => fail(replies, &status),
            }
        }
    }

    async fn send(
        &self,
        commands: Vec<pb::Command>,
    ) -> Result<Streaming<pb::CommandsResponse>, Status> {
        let mut client = self.client.clone();
        let call = client.commands(pb::CommandsRequest { commands });
        within(COMMAND_TIMEOUT, call).await
    }
}

async fn deliver(mut results: Streaming<pb::CommandsResponse>, replies: Vec<Reply>) {
    let mut replies: Vec<_> = replies.into_iter().map(Some).collect();
    let receive = async {
        while let Some(response) = results.message().await? {
            for result in response.results {
                let reply = replies.get_mut(result.index as usize);
                if let Some(reply) = reply.and_then(Option::take) {
                    let _ = reply.send(Ok(result));
                }
            }
        }
        Ok::<_, Status>(())
    };
    if let Ok(Err(status)) = timeout(COMMAND_TIMEOUT, receive).await {
        fail(replies.into_iter().flatten(), &status);
    }
}

fn fail(replies: impl IntoIterator<Item = Reply>, status: &Status) {
    for reply in replies {
        let _ = reply.send(Err(status.clone()));
    }
}
